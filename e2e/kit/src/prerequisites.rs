//! Skips tests whose prerequisites are missing. Such a test returns early and reports them.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::PathBuf;

/// Set by `run-tests` to the file that lists skipped tests: `test`, a tab, `need`.
const LEFT_OUT_FILE: &str = "DUNLIN_TEST_LEFT_OUT";

/// Executables whose Debian package has a different name.
const PACKAGES: [(&str, &[&str]); 14] = [
    ("age", &["age-keygen"]),
    ("default-jdk-headless", &["javac"]),
    ("default-jre-headless", &["java"]),
    ("dnsmasq-base", &["dnsmasq"]),
    ("etcd-server", &["etcd"]),
    ("ldap-utils", &["ldapmodify"]),
    ("lld", &["wasm-ld"]),
    ("mariadb-server", &["mariadbd", "mariadb-install-db"]),
    ("mosquitto", &["mosquitto_ctrl", "mosquitto_passwd"]),
    ("mosquitto-clients", &["mosquitto_pub", "mosquitto_rr", "mosquitto_sub"]),
    ("nodejs", &["node"]),
    ("postgresql", &["initdb", "psql"]),
    ("prometheus", &["promtool"]),
    ("strongswan-pki libstrongswan-standard-plugins", &["pki"]),
];

/// Whether skipping tests is forbidden: `DUNLIN_TEST_REQUIRE` is `all`.
#[must_use]
pub fn is_all_required() -> bool {
    std::env::var_os("DUNLIN_TEST_REQUIRE").is_some_and(|what| what == "all")
}

/// Reports the calling test as skipped. `need` describes the missing prerequisite, identically for
/// all tests that share it. Call it on the test's own thread.
///
/// # Panics
/// `DUNLIN_TEST_REQUIRE` is `all`, or the list can't be written.
pub fn left_out(need: &str) {
    assert!(!is_all_required(), "DUNLIN_TEST_REQUIRE=all, but this test needs: {need}");
    eprintln!("left out; it needs: {need}");
    if let Some(path) = std::env::var_os(LEFT_OUT_FILE) {
        let line = format!("{}\t{need}\n", std::thread::current().name().unwrap_or_default());
        let file = OpenOptions::new().create(true).append(true).open(path);
        file.and_then(|mut file| file.write_all(line.as_bytes())).expect("a writable list");
    }
}

fn or_left_out(found: Option<PathBuf>, need: &str) -> Option<PathBuf> {
    if found.is_none() {
        left_out(need);
    }
    found
}

/// Finds an executable on `PATH`, or in the server directories of Debian and Kubernetes' tests. If
/// it is missing, the test is [`left_out`].
#[must_use]
pub fn program(name: &str) -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).unwrap_or_default();
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let path = variable("PATH");
    let dirs = versions.map(|version| version.path().join("bin"));
    let dirs = dirs.chain(std::env::split_paths(&path));
    let dirs = dirs.chain(["/usr/sbin".into(), variable("KUBEBUILDER_ASSETS").into()]);
    let found = dirs.map(|dir| dir.join(name)).find(|file| file.is_file());
    let package = PACKAGES.iter().find(|(_, programs)| programs.contains(&name));
    let need = match name {
        "minio" => "conda-forge's minio-server".to_owned(),
        "go" => "Go 1.27 or newer".to_owned(),
        "kubectl" => "kubectl, on PATH".to_owned(),
        _ => format!("apt install {}", package.map_or(name, |(package, _)| package)),
    };
    or_left_out(found, &need)
}

/// Whether all these programs are installed. Each missing one is reported, as by [`program`].
#[must_use]
pub fn has(programs: &[&str]) -> bool {
    programs.iter().filter(|name| program(name).is_none()).count() == 0
}

/// Whether the C compiler can link with `-lNAME`. If it can't, the test is [`left_out`].
#[must_use]
pub fn has_library(name: &str) -> bool {
    let mut cc = std::process::Command::new("cc");
    cc.arg(format!("-print-file-name=lib{name}.so"));
    let file = cc.output().ok().and_then(|output| String::from_utf8(output.stdout).ok());
    let file = file.map(|line| PathBuf::from(line.trim())).filter(|file| file.is_file());
    let package = if name.starts_with("paho-mqtt") { "paho-mqtt" } else { name };
    or_left_out(file, &format!("apt install lib{package}-dev")).is_some()
}

/// Whether Rust can build extensions. If it can't, the test is [`left_out`].
#[must_use]
pub fn has_rust_for_wasm() -> bool {
    let mut rustc = std::process::Command::new("rustc");
    rustc.args(["--print", "target-libdir", "--target", "wasm32-unknown-unknown"]);
    let dir = rustc.output().ok().and_then(|output| String::from_utf8(output.stdout).ok());
    let dir = dir.map(|line| PathBuf::from(line.trim())).filter(|dir| dir.is_dir());
    or_left_out(dir, "rustup target add wasm32-unknown-unknown").is_some()
}

/// A file or directory that `make test-tools` has fetched. Without it, the test is [`left_out`].
#[must_use]
pub fn tool(name: &str) -> Option<PathBuf> {
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let cache = cache.or_else(|| Some(std::env::home_dir()?.join(".cache")));
    let path = cache.map(|cache| cache.join("dunlin/tools").join(name));
    or_left_out(
        path.filter(|path| path.exists()),
        "make test-tools, with python3-venv, npm and maven",
    )
}

/// The kubeconfig of the API server that `make test` started. Without one, the test is [`left_out`].
#[must_use]
pub fn kubeconfig() -> Option<PathBuf> {
    let path = std::env::var_os("DUNLIN_TEST_APISERVER").map(PathBuf::from);
    or_left_out(path, "etcd and kube-apiserver, on PATH or in KUBEBUILDER_ASSETS")
}

/// A binary of the previous version. If it is not built, the test is [`left_out`].
#[must_use]
pub fn previous(name: &str) -> Option<PathBuf> {
    let broker = std::env::var_os("DUNLIN_PREVIOUS_BROKER").map(PathBuf::from);
    let path = broker.map(|broker| broker.with_file_name(name));
    or_left_out(path.filter(|path| path.is_file()), "make test-previous")
}
