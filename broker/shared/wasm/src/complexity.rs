//! Limits what a few bytes of a module can cost to compile.
//!
//! wasmi's `EnforcedLimits` are fixed, and reject the data segments of ordinary Go modules.

use wasmparser::{BinaryReaderError, Parser, Payload};

const DECLARATIONS_MAX: u64 = 250_000;
const LOCALS_MAX: u64 = 4_000_000;
/// Each call or branch copies this many values at most.
const PARAMETERS_MAX: usize = 128;
const RESULTS_MAX: usize = 16;

/// Syntax errors are left to the compiler, which stops at the same place.
pub(crate) fn check(module: &[u8]) -> Result<(), String> {
    match exceeded_limit(module) {
        Ok(Some(what)) => Err(format!("the module has {what}: build it optimised, or split it")),
        Ok(None) | Err(_) => Ok(()),
    }
}

fn exceeded_limit(module: &[u8]) -> Result<Option<String>, BinaryReaderError> {
    let (mut declarations, mut locals) = (0, 0);
    for payload in Parser::new(0).parse_all(module) {
        declarations += u64::from(match payload? {
            Payload::TypeSection(types) => {
                for of in types.clone().into_iter_err_on_gc_types() {
                    let of = of?;
                    if of.params().len() > PARAMETERS_MAX || of.results().len() > RESULTS_MAX {
                        return Ok(Some(format!(
                            "a function with over {PARAMETERS_MAX} parameters or {RESULTS_MAX} results"
                        )));
                    }
                }
                types.count()
            }
            Payload::CodeSectionEntry(body) => {
                for group in body.get_locals_reader()? {
                    locals += u64::from(group?.0);
                }
                0
            }
            Payload::ImportSection(section) => section.count(),
            Payload::FunctionSection(section) => section.count(),
            Payload::GlobalSection(section) => section.count(),
            Payload::ExportSection(section) => section.count(),
            Payload::DataSection(section) => section.count(),
            // An element takes at least one byte.
            Payload::ElementSection(section) => section.range().len() as u32 / 4,
            _ => 0,
        });
        if declarations > DECLARATIONS_MAX {
            return Ok(Some(format!(
                "over {DECLARATIONS_MAX} functions, globals and other declarations"
            )));
        }
        if locals > LOCALS_MAX {
            return Ok(Some(format!("over {LOCALS_MAX} local variables")));
        }
    }
    Ok(None)
}

#[test]
fn a_small_module_that_is_expensive_to_compile_is_rejected() {
    let leb =
        |number: usize| [number as u8 | 0x80, (number >> 7) as u8 | 0x80, (number >> 14) as u8];
    let section = |id: u8, count: usize, item: &[u8]| {
        [&[id][..], &leb(3 + count * item.len()), &leb(count), &item.repeat(count)].concat()
    };
    let error = |functions, locals, parameters| {
        let signature = [&[0x60][..], &leb(parameters), &vec![0x7f; parameters], &[0]].concat();
        let body = [&[6, 1][..], &leb(locals), &[0x7f, 0x0b]].concat();
        let module = [
            b"\0asm\x01\0\0\0".to_vec(),
            section(1, 1, &signature),
            section(3, functions, &[0]),
            section(10, functions, &body),
        ];
        crate::load(&module.concat()).err().unwrap()
    };
    assert!(error(300, 20_000, 0).contains("local variables"));
    assert!(error(260_000, 0, 0).contains("declarations"));
    assert!(error(1, 0, 129).contains("128 parameters"));
    assert!(!error(100, 100, 128).contains("split it"));
}
