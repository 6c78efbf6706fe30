//! Tests of WASI imports, and of abort messages from language runtimes.

use broker_extension::Hook::Publish;
use broker_extension::HookOutput;
use test_kit::guest::Module;

use super::{Bench, assert_has, event, repeated, telling, told};

/// `$print` writes text to a file, and returns the errno. It stores the count at 8.
const ITEMS: &str = r#"
    (import "wasi_snapshot_preview1" "fd_close" (func $fd_close (param i32) (result i32)))
    (func $print (param $file i32) (param $at i32) (param $n i32) (result i32)
      (i32.store 0 (local.get $at)) (i32.store 4 (local.get $n))
      (call $fd_write (local.get $file) 0 1 8))"#;

fn bench(body: &str, keys: &str) -> Bench {
    Bench::new(&Module::new().with(ITEMS).hook("publish", body).bytes(), keys)
}

#[test]
fn a_guest_has_a_clock_and_randomness_and_no_files_arguments_or_variables() {
    let is_cleared = |call| format!("(i64.store 0 -1L) (call ${call}) (i64.eqz (i64.load 0))");
    let long = format!("(call $print 1 '{}') (i32.load 8)", "x".repeat(1_500));
    for (text, said) in [
        ("(call $clock_time_get 0 1L 0) (i32.load 0)", "7000000"),
        ("(call $random_get 0 2) (call $same 0 2 '??')", "1"),
        ("(call $random_get 0 13)", "29"),
        (&is_cleared("args_sizes_get 0 4"), "1"),
        (&is_cleared("environ_sizes_get 0 4"), "1"),
        ("(i32.or (call $args_get 0 0) (i32.or (call $environ_get 0 0) (call $sched_yield)))", "0"),
        ("(i32.store 0 9) (call $poll_oneoff 0 0 1 0) (i32.load 0)", "0"),
        ("(call $fd_close 3)", "8"),
        ("(call $print 3 'x')", "8"),
        (&long, "1024"),
    ] {
        let mut bench = bench(&telling(text), "");
        bench.pass_time(7);
        assert_eq!(told(bench.call(&mut event(Publish))), said, "{text}");
    }
}

#[test]
fn printed_lines_go_to_the_log_if_that_is_granted_and_a_flood_is_only_counted() {
    let body = r"(call $print 1 'one\0atw') (call $print 1 'o\0a') (call $print 2 'three\0a') PASS";
    let denied = ["the extension may not write to the log: set allow.log"];
    for (keys, lines) in [("allow.log = true", &["one", "two", "three"][..]), ("", &denied)] {
        let mut bench = bench(body, keys);
        assert_eq!(bench.call(&mut event(Publish)).result, Ok(HookOutput::Pass));
        assert_eq!(bench.lines(), lines);
    }
    let flood = repeated(50, &format!("(drop (call $print 1 '{}'))", r"\0a".repeat(10))) + "PASS";
    let mut bench = bench(&flood, "allow.log = true");
    assert_eq!(bench.call(&mut event(Publish)).result, Ok(HookOutput::Pass));
    assert_eq!(bench.setup.shared_state.stats(false).log_dropped, 400);
    assert!(bench.guest.fuel() > 500_000, "each line is paid for");
}

#[test]
fn the_last_output_of_a_guest_runtime_is_in_the_failure_even_without_a_log() {
    // An AssemblyScript string is length-prefixed UTF-16.
    let abort = r"(call $abort (i32.add (drop '\04\00\00\00n\00o\00') 4)
        (i32.add (drop '\02\00\00\00f\00') 4) 12 3) PASS";
    for (body, said) in [
        (
            r"(call $print 2 'panic: nil map\0a\0agoroutine 1') (call $proc_exit 2) PASS",
            "panic: nil map (the module exited with code 2)",
        ),
        (
            r"(call $print 1 'only output\0a') (call $proc_exit 0) PASS",
            "failed: the module exited with code 0",
        ),
        (
            "(call $print 2 'noise') (call $write REASON 'index 9') unreachable",
            "failed: index 9 (the module trapped",
        ),
        (abort, "aborted at f:12: no"),
        ("(call $abort 0 -1 1 1) PASS", "aborted at :1:"),
    ] {
        let mut bench = bench(body, "");
        assert_has(bench.call(&mut event(Publish)).result.unwrap_err().reveal(), said);
        assert!(!bench.guest.is_ready());
    }
}
