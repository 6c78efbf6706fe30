//! The benchmarked WebAssembly modules. Each rejects a one-byte payload, to prove that it runs.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use broker_config::ExtensionLimits;
use mqtt_client::{ReasonCode, Session};
use test_kit::guest::{Module, hook};

use crate::brokers::until;
use crate::instructions::workload::{acknowledged, connect};

pub(crate) const BY_WORDS: &str = "a hook that reads 64 bytes, eight at a time";
pub(crate) const BY_BYTES: &str = "a hook that reads them byte by byte";

/// 64 bytes.
pub(super) const PAYLOAD: &str =
    r#"{"id":17,"temperature":21.5,"hpa":1013,"on":true,"state":"idle"}"#;
/// The payload after `edit.c` has transformed it.
pub(super) const EDITED: &str =
    r#"{"id":17,"temperature":21.5,"hpa":1013,"on":true,"state":"idle","site":"north"}"#;

/// Copies the payload to the start of the guest's memory.
const READ: &str = "(if (i32.ne (call $read PAYLOAD 0 64) 64) (then (return REFUSE)))";
/// Fuel per loop iteration of [`greedy`].
const TURN_FUEL: u32 = 6;

pub(crate) fn publish_and_deliver() -> Vec<u8> {
    let body = format!("{READ} PASS");
    Module::new().hook("publish", &body).hook("deliver", &body).bytes()
}

pub(crate) fn by_words() -> Vec<u8> {
    let add = |sum: String, word: u32| format!("(i64.add {sum} (i64.load {}))", 8 * word);
    let sum = (1..8).fold("(i64.load 0)".to_owned(), add);
    hook("publish", &format!("{READ} (i64.store 64 {sum}) PASS"))
}

pub(crate) fn by_bytes() -> Vec<u8> {
    let sum = "(loop $next
        (local.set $j (i32.add (local.get $j) (i32.load8_u (local.get $i))))
        (br_if $next (i32.ne (local.tee $i (i32.add (local.get $i) 1)) 64)))";
    hook("publish", &format!("{READ} {sum} (i32.store 64 (local.get $j)) PASS"))
}

/// A module that uses 95% of the default fuel per message.
pub(super) fn greedy() -> Vec<u8> {
    let turns = ExtensionLimits::DEFAULT.fuel / 100 * 95 / TURN_FUEL;
    let spin = "(loop $turn (br_if $turn (local.tee $i (i32.sub (local.get $i) 1))))";
    hook("publish", &format!("{READ} (local.set $i {turns}) {spin} PASS"))
}

/// Compiles `edit.c` to a module.
pub(super) fn edit_module(dir: &Path) -> Result<Vec<u8>> {
    let options = [
        "--target=wasm32-wasi",
        "-mexec-model=reactor",
        "-mbulk-memory",
        "-Wl,--stack-first,--strip-all",
    ];
    let module = compile(dir, "edit.wasm", &options);
    Ok(fs::read(module.context("apt install clang lld wasi-libc libclang-rt-dev-wasm32")?)?)
}

/// Compiles `edit.c` to a plugin of Mosquitto.
pub(super) fn edit_plugin(dir: &Path) -> Result<PathBuf> {
    compile(dir, "edit.so", &["-shared", "-fPIC"]).context("apt install clang mosquitto-dev")
}

fn compile(dir: &Path, output: &str, options: &[&str]) -> Result<PathBuf> {
    fs::write(dir.join("edit.c"), include_str!("edit.c"))?;
    fs::write(dir.join("dunlin.h"), include_str!("../../../../sdk/c/dunlin.h"))?;
    let mut command = Command::new("clang");
    command.args(options).args(["-O2", "-o", output, "edit.c"]).current_dir(dir);
    let done = command.output().context("cannot start clang")?;
    ensure!(done.status.success(), "clang: {}", String::from_utf8_lossy(&done.stderr));
    Ok(dir.join(output))
}

/// Writes the module to the directory, and returns its `broker.toml` table.
pub(crate) fn table(dir: &Path, module: &[u8], topic: &str) -> Result<String> {
    let file = dir.join("module.wasm");
    fs::write(&file, module)?;
    Ok(format!(
        "[[extension]]\nname = \"bench\"\nfile = {file:?}\ntopics = [\"{topic}/#\"]\n\
         limits = {{ timeout_ms = 120000 }}\n"
    ))
}

/// Waits until the module is called for the topic, so that the measurement includes it.
pub(crate) fn until_called(address: SocketAddr, topic: &str) -> Result<()> {
    let mut client = connect(address, "probe", Session::Clean)?;
    until(&format!("an extension handles {topic}"), || {
        let reason = acknowledged(&mut client, topic, b"?")?;
        ensure!(reason == ReasonCode::NotAuthorized, "unexpected reason {reason:?}");
        Ok(())
    })
}
