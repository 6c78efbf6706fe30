//! Links a module's imports to the host functions.

use broker_extension::Halt;
use broker_extension::abi::{ARGUMENTS_MAX, Import};
use wasmi::{Caller, Error, FuncType, Linker, Module, Val, ValType};

use crate::instance::Data;

/// A function's signature in the notation of the import table.
pub(crate) fn signature(function: &FuncType) -> String {
    let letter = |kind: &ValType| match kind {
        ValType::I32 => 'i',
        ValType::I64 => 'I',
        _ => '?',
    };
    let (parameters, results) = (function.params().iter(), function.results().iter());
    parameters.map(letter).chain([':']).chain(results.map(letter)).collect()
}

pub(crate) fn link(module: &Module) -> Result<Linker<Data>, String> {
    let mut linker = Linker::new(module.engine());
    // Go imports some functions twice.
    linker.allow_shadowing(true);
    for wanted in module.imports() {
        let (from, name, function) = (wanted.module(), wanted.name(), wanted.ty().func());
        let import = Import::resolve(from, name, &function.map(signature).unwrap_or_default())?;
        let linked = match function {
            // Every hook calls this import. Statically typed arguments save a third of the time.
            _ if import == Import::Read => {
                linker.func_wrap(from, name, |caller: Caller<'_, Data>, a: i32, b: i32, c: i32| {
                    let mut arguments = [0; ARGUMENTS_MAX];
                    arguments[..3].copy_from_slice(&[a, b, c].map(i64::from));
                    call_import(caller, Import::Read, &arguments).map(|length| length as i32)
                })
            }
            Some(function) => {
                let is_wide = function.results() == [ValType::I64];
                linker.func_new(from, name, function.clone(), move |caller, given, results| {
                    let mut arguments = [0; ARGUMENTS_MAX];
                    for (argument, value) in arguments.iter_mut().zip(given) {
                        *argument = value.i32().map(i64::from).or(value.i64()).unwrap_or_default();
                    }
                    let result = call_import(caller, import, &arguments)?;
                    results.fill(if is_wide { Val::I64(result) } else { Val::I32(result as i32) });
                    Ok(())
                })
            }
            None => continue,
        };
        linked.map_err(|error| error.to_string())?;
    }
    Ok(linker)
}

#[inline]
fn call_import(
    mut caller: Caller<'_, Data>,
    import: Import,
    arguments: &[i64; ARGUMENTS_MAX],
) -> Result<i64, Error> {
    let memory = caller.data().memory.ok_or_else(|| Error::new("the module has no memory"))?;
    let (bytes, data) = memory.data_and_store_mut(&mut caller);
    let result = data.host.call_import(import, arguments, bytes);
    let (cost, left) = (data.host.take_fuel(), caller.get_fuel()?);
    caller.set_fuel(left.saturating_sub(cost))?;
    let data = caller.data_mut();
    data.excess_fuel += cost.saturating_sub(left);
    // The interpreter checks fuel only between blocks, and a block may contain any number of calls.
    let result = result.and_then(|value| match data.excess_fuel > 0 {
        true => {
            data.pending_result = Some(value);
            Err(Halt::Waits)
        }
        false => Ok(value),
    });
    result.map_err(|halt| {
        data.halt = Some(halt);
        Error::i32_exit(0)
    })
}
