//! Runs extension modules on the wasmi interpreter. Pure.
//!
//! This crate validates a module, links its imports, and enforces its fuel and memory limits. Hooks
//! and services are implemented in `broker-extension`.

mod complexity;
mod imports;
mod instance;
mod limits;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use broker_extension::abi::PREFIX;
use broker_extension::{Hooks, Host, Instance, ModuleMetadata, Program};
use wasmi::{CompilationMode, Config, Engine, Linker, Module};

use instance::{Data, Running};

/// Limits on a guest's call depth and value stack size.
const DEPTH_MAX: usize = 4_096;
const STACK_BYTES_MAX: usize = 1 << 20;
/// Stacks cached for reuse.
const STACKS_KEPT: usize = 32;

/// A module with its own engine, so that dropping the module frees its code.
struct Compiled {
    module: Module,
    linker: Linker<Data>,
    hooks: Hooks,
}

/// Validates and eagerly compiles a module, in time proportional to its size.
///
/// # Errors
/// The module is invalid or unsupported.
pub fn load(bytes: &[u8]) -> Result<Arc<dyn Program>, String> {
    // All brokers compile the same record, including at startup. A panic would crash them all.
    std::panic::catch_unwind(|| compile(bytes)).unwrap_or_else(|_| {
        Err("the interpreter panicked on this module: report this bug, and attach the module"
            .into())
    })
}

fn compile(bytes: &[u8]) -> Result<Arc<dyn Program>, String> {
    ModuleMetadata::check_size(bytes.len())?;
    match bytes {
        [0, b'a', b's', b'm', _, _, 1, 0, ..] => {
            return Err(
                "the file is a component, but the broker runs only core modules: build it \
                for wasm32-unknown-unknown or wasm32-wasip1"
                    .into(),
            );
        }
        [0, b'a', b's', b'm', ..] => {}
        _ => {
            return Err(
                "the file is not a WebAssembly module: use the compiled .wasm file, uncompressed \
                 and in binary format"
                    .into(),
            );
        }
    }
    complexity::check(bytes)?;
    let mut config = Config::default();
    config.consume_fuel(true).compilation_mode(CompilationMode::Eager).ignore_custom_sections(true);
    // A start function cannot be suspended, however long it runs.
    config.allow_start_fn(false).wasm_multi_memory(false).set_max_cached_stacks(STACKS_KEPT);
    config.set_max_recursion_depth(DEPTH_MAX).set_max_stack_height(STACK_BYTES_MAX);
    let engine = Engine::new(&config);
    let module = Module::new(&engine, bytes).map_err(|error| {
        if Module::new(&Engine::new(config.allow_start_fn(true)), bytes).is_ok() {
            return "the module has a start function: export it as _initialize \
                    (AssemblyScript: --exportStart _initialize)"
                .to_owned();
        }
        let why: String = error.to_string().chars().filter(|c| !c.is_control()).take(300).collect();
        format!("the module is damaged, or uses a feature such as SIMD or threads: {why}")
    })?;
    let names: Vec<_> = module.exports().map(|export| export.name()).collect();
    let hooks = Hooks::from_exports(names.iter().copied())?;
    check_exports(&module, hooks)?;
    Ok(Arc::new(Compiled { linker: imports::link(&module)?, module, hooks }))
}

fn check_exports(module: &Module, hooks: Hooks) -> Result<(), String> {
    if module.get_export("memory").is_none_or(|export| export.memory().is_none()) {
        return Err("the module must export its memory under the name memory".into());
    }
    if module.get_export("_start").is_some() && module.get_export("_initialize").is_none() {
        return Err("the module is a command, which exits after its main function: build it as a \
            library (Go: -buildmode=c-shared; C: -mexec-model=reactor; Rust: cdylib; \
            AssemblyScript: --exportStart _initialize)"
            .into());
    }
    let hooks = hooks.iter().map(|hook| (format!("{PREFIX}{hook}"), ":i", "an i32"));
    for (name, wanted, result) in hooks.chain([("_initialize".to_owned(), ":", "nothing")]) {
        let Some(export) = module.get_export(&name) else { continue };
        if export.func().is_none_or(|function| imports::signature(function) != wanted) {
            return Err(format!(
                "{name} must be a function without parameters that returns {result}"
            ));
        }
    }
    Ok(())
}

impl Program for Compiled {
    fn hooks(&self) -> Hooks {
        self.hooks
    }

    fn instantiate(&self, host: Host) -> Result<Box<dyn Instance>, String> {
        Ok(Box::new(Running::new(&self.module, &self.linker, host)?))
    }
}
