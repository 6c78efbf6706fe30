//! Tests of fuel, resumable calls, and memory and stack limits.

use broker_extension::Hook::Publish;
use broker_extension::{Field, HookOutput, Step};
use test_kit::guest::Module;

use super::{Bench, answer, assert_has, event, repeated, zeros};

/// The fuel of a call with this body.
fn fuel(body: &str) -> u64 {
    let mut bench = Bench::with(Publish, &format!("{body} PASS"), "");
    assert_eq!(bench.call(&mut event(Publish)).result, Ok(HookOutput::Pass));
    bench.guest.fuel()
}

#[test]
fn a_sliced_call_has_the_same_result_and_fuel_use_as_an_unsliced_one() {
    // Some slices end in an import of each type of result.
    let add = "(local.set $j (i32.add (local.get $j) (i32.add (call $secret 'key') (call $read TOPIC 0 9))))
        (local.set $j (i32.add (local.get $j) (i32.wrap_i64 (call $number QOS))))
        (call $write CONTENT_TYPE 'a')";
    let body = repeated(30, add)
        + "(call $write PAYLOAD (call $decimal (i64.extend_i32_u (local.get $j))))";
    let (whole, mut bench) = (fuel(&body), Bench::with(Publish, &(body + "PASS"), ""));
    for slice in [1, 50, 700, 12_000] {
        let (mut message, mut fuel, mut steps) = (event(Publish), slice, 0);
        let ending = loop {
            match bench.guest.advance(&mut message, fuel) {
                Step::Needs(needs) => (fuel, steps) = (needs.max(slice), steps + 1),
                Step::Ended(ending) => break ending,
                Step::Requests(request) => panic!("unexpected {request:?}"),
            }
            assert!(!bench.guest.is_ready());
        };
        assert_eq!(
            (ending.result, message.text(Field::Payload)),
            (Ok(HookOutput::Pass), Some("300"))
        );
        assert_eq!(bench.guest.fuel(), whole, "in slices of {slice}");
        assert!(steps >= whole / (slice + 1_200) - 1, "{steps} slices of {slice}");
    }
}

#[test]
fn one_block_of_many_imports_stops_where_its_slice_ends() {
    let mut bench = Bench::with(Publish, &("(call $secret 'key')".repeat(100) + "PASS"), "");
    assert!(matches!(bench.guest.advance(&mut event(Publish), 5_000), Step::Needs(_)));
    assert!((5_000..6_200).contains(&bench.guest.fuel()), "{}", bench.guest.fuel());
}

#[test]
fn imports_consume_fuel_for_their_work_and_their_bytes() {
    assert!(fuel("(call $read TOPIC 0 64)") < 100);
    assert!((1_000..1_200).contains(&fuel("(call $setting 'a')")));
    assert!(fuel(&format!("(call $write PAYLOAD {})", zeros(40_000))) >= 5_000);
    assert!(fuel(&format!("(call $random {})", zeros(40_000))) >= 40_000);
}

/// An interpreter may use its own stack for each instruction. A test's thread has little of that.
#[test]
fn each_kind_of_endless_loop_is_confined_by_its_fuel() {
    let items = "(table funcref (elem $nothing)) (func $nothing)";
    for turn in [
        "",
        "(call $nothing)",
        "(call_indirect (local.get $i))",
        "(drop (memory.grow (local.get $i)))",
        "(drop (table.grow (ref.null func) (local.get $i)))",
        "(memory.fill 0 0 60000)",
        "(drop (call $read TOPIC 0 9))",
        "(drop (call $poll_oneoff 0 0 1 0))",
    ] {
        let module = Module::new()
            .with(items)
            .hook("publish", &format!("(loop $again {turn} (br $again)) PASS"));
        let mut bench = Bench::new(&module.bytes(), "limits.fuel = 500000");
        assert_has(
            bench.call(&mut event(Publish)).result.expect_err(turn).reveal(),
            "used all its fuel of 500000",
        );
        assert!((498_000..502_000).contains(&bench.guest.fuel()), "{turn}: {}", bench.guest.fuel());
        assert!(!bench.guest.is_ready());
    }
}

#[test]
fn memory_grows_to_its_limit_and_no_further() {
    let mut bench = Bench::with(Publish, "(memory.grow 1) PASS", "limits.memory_bytes = 131072");
    assert_eq!(bench.call(&mut event(Publish)).result, Ok(HookOutput::Pass));
    assert_has(
        bench.call(&mut event(Publish)).result.unwrap_err().reveal(),
        "exceeded its 128 KiB of memory",
    );
    assert_eq!(bench.guest.memory_bytes(), 128 << 10);
}

#[test]
fn a_growth_that_outlasts_its_slice_happens_once() {
    let body = "(local.set $i (i32.add (memory.grow 40) (table.grow (ref.null func) 90000)))
        (call $write PAYLOAD (call $decimal (i64.extend_i32_u
          (i32.add (local.get $i) (i32.add (memory.size) (table.size))))))";
    let module = Module::new().with("(table +2 funcref)").hook("publish", &format!("{body} PASS"));
    for slice in [1, 100_000] {
        let (mut bench, mut message, mut fuel) =
            (Bench::new(&module.bytes(), ""), event(Publish), slice);
        while let Step::Needs(needs) = bench.guest.advance(&mut message, fuel) {
            fuel = needs.max(slice);
        }
        assert_eq!(message.text(Field::Payload), Some("90046"), "in slices of {slice}");
    }
}

#[test]
fn traps_and_endless_recursions_are_confined_to_their_call() {
    for body in ["unreachable", "(i32.div_u 1 (local.get $i))", "(i32.load 65533)"] {
        assert_has(
            &answer(Publish, body, "").expect_err(body),
            "publish failed: the module trapped: ",
        );
    }
    for locals in [0, 2_000] {
        let deeper = format!("(func $deeper (local {}) (call $deeper))", "i64 ".repeat(locals));
        let module = Module::new().with(&deeper).hook("publish", "(call $deeper) PASS");
        let ending = Bench::new(&module.bytes(), "").call(&mut event(Publish));
        assert_has(ending.result.unwrap_err().reveal(), "check for infinite recursion");
    }
}
