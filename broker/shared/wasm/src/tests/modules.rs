//! Tests of module loading and startup, and their errors.

use std::collections::BTreeMap;

use broker_config::ExtensionSpec;
use broker_extension::abi::{IMPORTS, Verdict};
use broker_extension::{Field, Hook, HookOutput, MODULE_BYTES_MAX, Number, run_dry};
use test_kit::guest::{self, Module, hook, padded, wasm};

use super::{Bench, assert_has, event};
use crate::load;

const MEMORY: &str = r#"(memory (export "memory") 1)"#;
const VERSION: &str = r#"(func (export "dunlin_abi_1"))"#;
const HOOK: &str = r#"(func (export "dunlin_publish") (result i32) i32.const 0)"#;

fn module(items: &[&str]) -> Vec<u8> {
    wasm(&format!("(module {})", items.concat()))
}

/// A minimal module, preceded by these items.
fn with(items: &str) -> Vec<u8> {
    module(&[items, MEMORY, VERSION, HOOK])
}

#[test]
fn the_guests_of_tests_know_the_whole_abi_by_its_names_and_numbers() {
    fn names<T: ToString>(all: &[T]) -> String {
        Vec::from_iter(all.iter().map(T::to_string)).join(" ").to_uppercase()
    }
    let ours = [names(Field::ALL), names(Number::ALL), names(Verdict::ALL)];
    assert_eq!(ours, [guest::FIELDS, guest::NUMBERS, guest::VERDICTS]);
    let theirs = guest::IMPORTS
        .iter()
        .flat_map(|(from, all)| all.split(' ').map(move |it| format!("{from} {it}")));
    let ours =
        IMPORTS.iter().map(|(_, from, name, signature)| format!("{from} {name}:{signature}"));
    assert_eq!(Vec::from_iter(ours), Vec::from_iter(theirs));
}

#[test]
fn a_module_of_up_to_16_mib_loads_with_all_its_hooks() {
    let all = Hook::ALL.iter().fold(Module::new(), |module, hook| module.hook(hook.name(), "PASS"));
    let program = load(&padded(all.bytes(), MODULE_BYTES_MAX)).unwrap();
    assert_eq!(Vec::from_iter(program.hooks().iter()), Hook::ALL);
    let twice = r#"(import "dunlin" "remove" (func (param i32)))"#.repeat(2);
    assert_eq!(load(&with(&twice)).unwrap().hooks().names(), ["publish"]);
}

#[test]
fn an_invalid_module_file_is_refused_with_a_remedy() {
    let wrong_hook = r#"(func (export "dunlin_timer") (param i32) (result i32) i32.const 0)"#;
    for (bytes, said) in [
        (Vec::new(), "not a WebAssembly module"),
        (b"(module)".to_vec(), "in binary format"),
        (b"\x1f\x8b\x08".to_vec(), "uncompressed"),
        (b"\0asm\x0d\0\x01\0".to_vec(), "is a component"),
        (b"\0asm".to_vec(), "is damaged"),
        (with("")[..30].to_vec(), "is damaged"),
        (with("(func (result i32))"), "is damaged"),
        (with("(func (drop (v128.const i64x2 0 0)))"), "SIMD"),
        (with("(memory 1)"), "uses a feature"),
        (padded(with(""), MODULE_BYTES_MAX + 1), "larger than 16 MiB"),
        (with("(func $main) (start $main)"), "export it as _initialize"),
        (with(r#"(func (export "_start"))"#), "is a command"),
        (module(&[MEMORY, HOOK]), "does not export dunlin_abi_1"),
        (module(&[MEMORY, HOOK, r#"(func (export "dunlin_abi_2"))"#]), "is for ABI version 2"),
        (module(&[MEMORY, VERSION]), "exports no hook: export at least one of start, connect"),
        (with(r#"(func (export "dunlin_publsh"))"#), "dunlin_publsh is not a hook"),
        (module(&[VERSION, HOOK]), "must export its memory"),
        (module(&[VERSION, HOOK, r#"(func (export "memory"))"#]), "must export its memory"),
        (
            with(wrong_hook),
            "dunlin_timer must be a function without parameters that returns an i32",
        ),
        (with(r#"(global (export "dunlin_timer") i32 (i32.const 0))"#), "must be a function"),
        (with(r#"(func (export "_initialize") (param i32))"#), "that returns nothing"),
        (
            with(r#"(import "env" "system" (func))"#),
            "imports env.system, which the broker does not provide",
        ),
        (with(r#"(import "dunlin" "a\nb" (func))"#), "imports dunlin.a b, which"),
        (with(r#"(import "env" "table" (table 1 funcref))"#), "imports env.table, which"),
        (
            with(r#"(import "dunlin" "read" (func (param f32)))"#),
            "dunlin.read with a signature that differs",
        ),
        (
            with(r#"(import "dunlin" "read" (global i32))"#),
            "dunlin.read with a signature that differs",
        ),
    ] {
        assert_has(&load(&bytes).err().expect(said), said);
    }
}

#[test]
fn a_module_that_does_not_fit_its_limits_gets_no_instance() {
    let large = module(&[r#"(memory (export "memory") 3)"#, VERSION, HOOK]);
    assert!(Bench::unstarted(&large, "limits.memory_bytes = 196608").is_ok());
    for (bytes, said) in [
        (large, "starts with 192 KiB of memory: raise its memory limit"),
        (with(r#"(data (i32.const 65535) "ab")"#), "cannot instantiate the module"),
        (with("(table 100001 funcref)"), "cannot instantiate the module"),
        (with(&"(table 1 funcref)".repeat(5)), "cannot instantiate the module"),
    ] {
        assert_has(
            &Bench::unstarted(&bytes, "limits.memory_bytes = 131072").err().expect(said),
            said,
        );
    }
}

#[test]
fn initialize_runs_before_start_and_both_have_more_fuel_than_a_hook() {
    let spin = "(loop $again (global.set $n (i32.add (global.get $n) 1))
        (br_if $again (i32.rem_u (global.get $n) 5000)))";
    let module = Module::new()
        .with(&format!("(global $n (mut i32) 0) (func (export \"_initialize\") {spin})"))
        .hook("start", &format!("{spin} (select PASS FAIL (i32.eq (global.get $n) 10000))"))
        .hook("publish", &format!("{spin} PASS"));
    let mut bench = Bench::new(&module.bytes(), "limits.fuel = 1000");
    assert_eq!(
        bench.call(&mut event(Hook::Timer)).result,
        Ok(HookOutput::Pass),
        "it has no such hook"
    );
    assert_has(
        bench.call(&mut event(Hook::Publish)).result.unwrap_err().reveal(),
        "all its fuel of 1000",
    );
}

#[test]
fn a_dry_run_finds_a_start_that_no_broker_could_finish() {
    let mut spec = ExtensionSpec::default();
    spec.allow.http = vec!["login.example".into()];
    let run = |module: &[u8], spec: &ExtensionSpec| {
        run_dry(&*load(module).unwrap(), spec, BTreeMap::new(), 0)
    };
    let needs_unit = hook(
        "start",
        "(call $write REASON 'set unit') (select FAIL PASS (i32.eq (call $setting 'unit') NONE))",
    );
    assert_eq!(run(&needs_unit, &spec).unwrap_err(), "start failed: set unit");
    let traps =
        Module::new().with(r#"(func (export "_initialize") unreachable)"#).hook("timer", "PASS");
    assert_has(&run(&traps.bytes(), &spec).unwrap_err(), "start failed: the module trapped");
    let fetches = hook("start", "(call $http 'GET' 'https://login.example' '' '') FAIL");
    assert_eq!(run(&fetches, &spec), Ok(()));
    spec.settings.insert("unit".into(), "bar".into());
    assert_eq!(run(&needs_unit, &spec), Ok(()));
}
