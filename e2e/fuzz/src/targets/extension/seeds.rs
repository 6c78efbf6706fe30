//! The seed corpus of scripts and modules.

use super::ALL_GRANTS;

/// Each is a hook with its lines.
const SCRIPTS: [(&str, &str); 21] = [
    ("publish", "read payload *8\nwrite payload 'new\nwrite topic 'out/a\nset_number retain 1"),
    ("publish", "append properties 'a\nappend properties 'b\nwrite response_topic 'r\nnumber qos"),
    ("publish", "write payload *1000\nset_number payload_format 1\nset_number expiry 9"),
    ("publish", "write topic 'other/#\nremove payload"),
    ("publish", "40 write payload *60000"),
    ("publish", "write reason 'no\nset_number code 151\nreturn refuse"),
    ("publish", "70 publish 'out/% 'p '\x01\0\0\0a\x01\0\0\0b 't 'c 1 0\ndisconnect 'c"),
    ("publish fed", "publish 'out/a 'p ' ' ' 0 0\nwrite payload 'p\ntrap"),
    ("deliver", "write content_type 't\npublish 'out/a 'p ' ' ' 0 0\nreturn discard"),
    ("subscribe", "write topic '$share/g/+/#\nset_number qos 0"),
    ("unsubscribe", "write topic 'a/#/b"),
    ("connect", "58 set_attribute '% *100\nattribute 'A\nset_attribute 'A '\nread address *9"),
    ("authenticate", "read password *9\nwrite username 'v\nappend groups 'g\nreturn allow"),
    ("authenticate auth", "write reply 'r\nwrite state 's\nreturn challenge"),
    ("authorise", "set_number lifetime 5\nretained 'in/a\nretained 'b\nreturn allow"),
    ("disconnect", "20 store_set '% *9 1\nstore_get 'A\nstore_delete 'B\nstore_add 'n 7 0"),
    ("timer", "120 log 1 *1100\n58 count 'n% 1\ngauge 'nA -1\nnumber time\nnumber leader"),
    ("start", "setting 'a\nsecret 'a\nrandom *9\nread result *9\nwrite reason 'r\nreturn fail"),
    ("event", "fd_write 2 &\0\0\0\0\x70\0\0\0 1 2000\nclock_time_get 0 0 2000\nabort 9 9 1 1"),
    ("event", "random_get *9\nargs_sizes_get 2000 2004\npoll_oneoff 0 0 0 2000\nproc_exit 1"),
    (
        "connect",
        "3 http 'POST 'https://listed.test/a?b '\x01\0\0\0a\x01\0\0\0b 'body\nread headers *9\n\
         respond 307 /next\nrespond 200 - body\nrespond 302 https://other.test/\nrespond fails",
    ),
];

/// The bodies of hooks.
const BODIES: [(&str, &str); 4] = [
    ("publish", "(call $write (i32.const 0) (i32.const 0) (i32.const 5)) (i32.const 0)"),
    ("deliver", "(call $read (i32.const 1) (i32.const 9) (i32.const 9)) (memory.grow)"),
    ("timer", "(loop (br_if 0 (call $log (i32.const 1) (i32.const 0) (i32.const 5)))) unreachable"),
    (
        "start",
        "(call $http (i32.const 5) (i32.const 3) (i32.const 8) (i32.const 19)
           (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 0))",
    ),
];

pub(super) fn all() -> Vec<Vec<u8>> {
    let scripts = SCRIPTS.into_iter().flat_map(|(hook, lines)| {
        [ALL_GRANTS, ""].map(|grants| format!("{hook} {grants}\n{lines}").into_bytes())
    });
    scripts.chain(BODIES.map(|(hook, body)| module(hook, body))).collect()
}

fn module(hook: &str, body: &str) -> Vec<u8> {
    let text = format!(
        r#"(module
          (import "dunlin" "read" (func $read (param i32 i32 i32) (result i32)))
          (import "dunlin" "write" (func $write (param i32 i32 i32)))
          (import "dunlin" "log" (func $log (param i32 i32 i32) (result i32)))
          (import "dunlin" "http" (func $http (param i32 i32 i32 i32 i32 i32 i32 i32) (result i32)))
          (memory (export "memory") 1) (data (i32.const 0) "out/aGEThttps://listed.test")
          (func (export "dunlin_abi_1")) (func (export "dunlin_{hook}") (result i32) {body}))"#
    );
    let module = wat::parse_str(text).expect("a well formed module");
    assert_eq!(broker_wasm::load(&module).err(), None);
    module
}
