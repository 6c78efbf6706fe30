//! The examples in Go, C and AssemblyScript, built by their own compilers.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use mqtt_client::Options;
use serde_json::json;
use test_kit::{has, left_out, tool};
use test_servers::Web;

use super::{Rig, assert_has, digest};
use crate::support::peer::{Peer, Reply, reply};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Runs a command that must succeed, and returns its output.
fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

fn command(line: &str) -> Command {
    let mut words = line.split(' ');
    let mut command = Command::new(words.next().unwrap());
    command.args(words);
    command
}

/// AssemblyScript's compiler, if the two other toolchains are there too.
fn toolchains() -> Option<PathBuf> {
    let compiler = tool("assemblyscript/node_modules/assemblyscript/bin/asc.js");
    if !has(&["go", "clang", "wasm-ld", "node"]) {
        return None;
    }
    let finds = |question: &str| {
        Path::new(&run(command("clang --target=wasm32-wasi").arg(question))).is_file()
    };
    if !finds("-print-file-name=crt1-reactor.o") || !finds("-print-libgcc-file-name") {
        left_out("apt install wasi-libc libclang-rt-dev-wasm32");
        return None;
    }
    if !run(&mut command("go list -f {{context.ReleaseTags}} unsafe")).contains("go1.27") {
        left_out("Go 1.27 or newer");
        return None;
    }
    compiler
}

/// An example's module. It is built again only if one of its sources has changed.
/// `build` gives the command that writes it to a file.
fn built(example: &str, sources: &[&str], build: impl FnOnce(&OsStr) -> Command) -> Vec<u8> {
    let dir = root().join(format!("examples/extension-{example}"));
    let text = Vec::from_iter(sources.iter().flat_map(|it| fs::read(dir.join(it)).unwrap()));
    let cache = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let file = cache.join(format!("extension-{example}-{}.wasm", digest(&text)));
    if !file.exists() {
        fs::create_dir_all(cache).unwrap();
        // A build that is interrupted must leave nothing under the final name.
        let scratch = tempfile::tempdir_in(cache).unwrap();
        let module = scratch.path().join("module.wasm");
        run(build(module.as_os_str()).current_dir(dir));
        fs::rename(module, &file).unwrap();
    }
    fs::read(file).unwrap()
}

/// The login, the timestamp and the refusal of wildcards.
fn modules(assemblyscript: &Path) -> [Vec<u8>; 3] {
    let login = built("login", &["go.mod", "main.go", "dunlin.go"], |module| {
        let mut go = command("go build -buildmode=c-shared -buildvcs=false -trimpath -ldflags=-s");
        go.envs([("GOOS", "wasip1"), ("GOARCH", "wasm")]).arg("-o").arg(module);
        go
    });
    let sources = ["Makefile", "timestamp.c", "../../sdk/c/dunlin.h"];
    let timestamp = built("timestamp", &sources, |module| {
        let mut make = command("make --silent");
        make.env_remove("MAKEFLAGS").env("MODULE", module);
        make
    });
    let sources = ["package-lock.json", "asconfig.json", "index.ts"];
    let no_wildcards = built("no-wildcards", &sources, |module| {
        let mut node = command("node --enable-source-maps");
        node.arg(assemblyscript).arg("--outFile").arg(module);
        node
    });
    [login, timestamp, no_wildcards]
}

/// `ann` is a pump, and `bob` is in no group.
fn login_service() -> Web {
    Web::start(|request| {
        let login = request.headers["authorization"].strip_prefix("Basic ").unwrap();
        let (status, body) = match &STANDARD.decode(login).unwrap()[..] {
            _ if request.headers["x-api-key"] != "sesame" => (403, ""),
            b"ann:secret" => (200, "staff\r\npumps\r\n"),
            b"bob:secret" => (200, ""),
            b"ann:wrong" => (401, ""),
            b"ann:outage" => (503, ""),
            _ => (404, ""),
        };
        (status, body.to_owned())
    })
}

/// Everybody may read, and only the group `pumps` may publish.
fn start([login, timestamp, no_wildcards]: &[Vec<u8>; 3], service: &Web) -> Rig {
    let mut rig = Rig::new();
    let (permissions, key) = (rig.path("rights.json"), rig.path("key"));
    let acl = json!({"acltype": "publishClientSend", "topic": "#", "allow": true});
    let document = json!({
        "defaultACLAccess": {"publishClientSend": false, "publishClientReceive": true, "subscribe": true},
        "clients": [],
        "groups": [{"groupname": "pumps", "roles": [{"rolename": "report"}]}],
        "roles": [{"rolename": "report", "acls": [acl]}],
    });
    fs::write(&permissions, document.to_string()).unwrap();
    fs::write(&key, "sesame\n").unwrap();
    rig.replace("[policy]\n", &format!("[policy]\ndocument = {permissions:?}\n"));
    let (url, server) = (service.url("/login"), service.url(""));
    // Go has the default fuel.
    let keys = format!(
        "settings.url = {url:?}\nsecrets.key = {key:?}\nallow.logins = true\n\
         allow.http = [{server:?}]\nlimits.fuel = 100000000"
    );
    let tables = [
        rig.table("login", login, &keys),
        // With so little fuel, a call never leaves its worker.
        rig.table("timestamp", timestamp, "settings.property = \"arrived\"\nlimits.fuel = 10000"),
        rig.table("no-wildcards", no_wildcards, ""),
    ];
    rig.start_with(&tables.concat());
    rig.until_runs("login", login);
    rig.until_runs("timestamp", timestamp);
    rig.until_runs("no-wildcards", no_wildcards);
    rig
}

fn log_in(rig: &Rig, name: &str, password: &str) -> (Peer, Reply) {
    let mut peer = Peer::open(rig.alone.address);
    let answer = peer.connect(&Options::new(name).login(Some(name), Some(password.as_bytes())));
    (peer, answer)
}

#[test]
fn the_go_c_and_assemblyscript_examples_behave_as_documented() {
    let Some(assemblyscript) = toolchains() else { return };
    let service = login_service();
    let rig = start(&modules(&assemblyscript), &service);

    let refusal = |reason: &str| reply(0x86, &format!("extension login: {reason}"));
    assert_eq!(log_in(&rig, "ann", "wrong").1, refusal("wrong name or password"));
    assert_eq!(
        log_in(&rig, "ann", &"x".repeat(20_000)).1,
        refusal("name and password are too long")
    );
    let (_, (stranger, reason)) = log_in(&rig, "eve", "secret");
    assert!(
        matches!(stranger, 0x86 | 0x87) && !reason.contains("extension"),
        "{stranger} {reason}"
    );
    assert_eq!(log_in(&rig, "ann", "outage").1.0, 0x88);
    assert_has(&rig.until_logged("login", "failed"), &["the login service answered 503"]);
    let [mut ann, mut bob] = ["ann", "bob"].map(|name| {
        let (peer, answer) = log_in(&rig, name, "secret");
        assert_eq!(answer, reply(0, ""));
        peer
    });
    assert_eq!(bob.publish("pumps/bob", "1").0, 0x87);

    let no_wildcard = reply(0xa2, "extension no-wildcards: name each topic, without + or #");
    for filter in ["#", "pumps/+", "$share/g/pumps/#", "$share/g/+/ann"] {
        assert_eq!(bob.subscribe(filter), no_wildcard, "{filter}");
    }
    let mut bob = bob.subscribed("$share/g/pümps").subscribed("pumps/ann");

    let before = Timestamp::now().as_millisecond();
    ann.pass("pumps/ann", "21.5", 1);
    let (name, time) = bob.message_with(|message| {
        assert_eq!(message.payload, b"21.5");
        let (name, time) = message.properties.user_properties.into_iter().last().unwrap();
        (name.to_owned(), time.parse::<Timestamp>().unwrap().as_millisecond())
    });
    assert_eq!(name, "arrived");
    // The broker's clock never goes back, so it may differ a little from the system's.
    let around = before - 1_000..Timestamp::now().as_millisecond() + 1_000;
    assert!(around.contains(&time), "{time} is not in {around:?}");
}
