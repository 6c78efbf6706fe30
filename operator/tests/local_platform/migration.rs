//! Tests `import` and `export` with realistic files.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use broker_policy::PasswordHash;
use serde_json::{Value, json};

use super::support::OPERATOR;

/// It holds the sessions of the user `u`.
const DATABASE: &[u8] =
    include_bytes!("../../../broker/shared/mosquitto/tests/databases/2.0.11.db");
/// YAML parses most of these as non-strings.
const USERS: [&str; 7] = ["007", "1e3", "null", "on", "u", "y", "~"];

pub(super) struct Directory(tempfile::TempDir);

impl Directory {
    pub(super) fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    /// A copy of a Docker volume whose text files were saved on Windows.
    fn with_volume() -> Self {
        let dir = Self::new();
        for (name, text) in [
            (
                "mosquitto.conf",
                "persistence true\npersistence_location /var/lib/mosquitto/\ninclude_dir /mosquitto/config/conf.d\n",
            ),
            ("conf.d/a.conf", "listener 1883\npassword_file /mosquitto/config/passwd\n"),
            ("passwd", &passwords()),
        ] {
            dir.write(
                &format!("volume/config/{name}"),
                format!("\u{FEFF}{}", text.replace('\n', "\r\n")),
            );
        }
        dir.write("volume/data/mosquitto.db", DATABASE);
        dir
    }

    pub(super) fn path(&self) -> &Path {
        self.0.path()
    }

    pub(super) fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.0.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.0.path().join(name)).unwrap()
    }

    /// Standard output, or standard error after a failure.
    pub(super) fn run(&self, line: &str) -> Result<String, String> {
        test_kit::outcome(Command::new(OPERATOR).args(line.split(' ')).current_dir(&self.0))
    }

    #[track_caller]
    fn refuses(&self, line: &str, advice: &str) {
        let error = self.run(&format!("{line} -o refused")).unwrap_err();
        assert!(error.contains(advice), "{error}");
        assert!(!self.0.path().join("refused").exists());
    }
}

fn passwords() -> String {
    let hash = PasswordHash::pbkdf2_sha512(b"secret", b"twelve bytes", 1).unwrap();
    USERS.map(|name| format!("{name}:{}\n", hash.as_str())).concat()
}

#[test]
fn a_copied_volume_is_imported_into_private_files_that_nothing_overwrites() {
    let dir = Directory::with_volume();
    let printed = dir.run("import volume").unwrap();
    assert!(printed.contains("users: 7") && !printed.contains("$7$"), "{printed}");
    for name in ["secrets.yaml", "state.backup", "report.md"] {
        let found = fs::metadata(dir.path().join("imported").join(name)).unwrap();
        assert_eq!(found.permissions().mode() & 0o777, 0o600, "{name}");
    }
    dir.run("import volume/config/mosquitto.conf -o again").unwrap();
    for line in ["import volume --name other", "export again -o imported"] {
        assert!(dir.run(line).unwrap_err().contains("choose another with --output"));
    }
    assert_eq!(dir.read("imported/cluster.yaml"), dir.read("again/cluster.yaml"));
}

#[test]
fn files_outside_a_copy_are_read_only_on_request() {
    let dir = Directory::with_volume();
    let conf =
        format!("listener 1883\npassword_file {}/volume/config/passwd\n", dir.path().display());
    dir.write("copy/mosquitto.conf", conf);
    dir.refuses("import copy", "add --in-place");
    dir.write("copy/one/passwd", "");
    dir.write("copy/two/passwd", "");
    dir.refuses("import copy", "copy the correct file");
    assert!(dir.run("import copy --in-place").unwrap().contains("users: 7"));
}

#[test]
fn bad_input_of_an_import_says_what_to_do_and_writes_nothing() {
    let dir = Directory::with_volume();
    dir.refuses("import volume/data", "specify the configuration file");
    dir.refuses("import volume --name Fleet", "lower-case");
    dir.refuses("import volume --replicas 2", "1, or 3 to 15");
    dir.refuses("import volume --database gone.db", "gone.db");
    dir.refuses("import volume --ca-key volume/config/passwd", "--ca-certificate");
    let newer = [&DATABASE[..22], &[7], &DATABASE[23..]].concat();
    for (content, advice) in [
        (&newer[..], "has version 7"),
        (&DATABASE[..100], "copy the file again"),
        (b"SQLite format 3", "not a mosquitto.db"),
    ] {
        dir.write("volume/data/mosquitto.db", content);
        dir.refuses("import volume", advice);
        assert_eq!(dir.read("volume/data/mosquitto.db"), content);
    }
    assert!(dir.run("import volume --without-database").unwrap().contains("was not read"));
}

#[test]
fn an_export_takes_one_cluster_from_a_list_and_rejects_a_truncated_backup() {
    let dir = Directory::with_volume();
    dir.run("import volume -n iot").unwrap();
    dir.run("import volume/data/mosquitto.db -n other -o other").unwrap();
    let files =
        ["imported/cluster", "imported/users", "imported/secrets", "other/cluster", "other/users"];
    let text = files.map(|name| dir.read(&format!("{name}.yaml"))).concat();
    let items: Vec<Value> =
        serde_saphyr::from_str_multiple(std::str::from_utf8(&text).unwrap()).unwrap();
    dir.write("all.json", json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string());
    dir.refuses("export all.json", "--cluster: iot/mosquitto, other/mosquitto");
    dir.refuses("export imported/users.yaml", "no MqttCluster");
    dir.write("cut", &dir.read("imported/state.backup")[..400]);
    dir.refuses("export imported --backup cut", "use another copy");
    dir.run(
        "export all.json --cluster iot/mosquitto --backup imported/state.backup --prefix /etc/m",
    )
    .unwrap();
    assert_eq!(dir.read("exported/passwords"), passwords().as_bytes());
    assert!(dir.read("exported/mosquitto.db").starts_with(&DATABASE[..23]));
    let conf = String::from_utf8(dir.read("exported/mosquitto.conf")).unwrap();
    assert!(conf.contains("password_file /etc/m/passwords\n"), "{conf}");
}

#[test]
fn the_next_steps_quote_the_dir_for_a_shell() {
    let printed = Directory::with_volume().run("import volume -o a;b").unwrap();
    assert!(printed.contains("kubectl apply -f 'a;b'"), "{printed}");
}

#[test]
fn an_emqx_import_reads_nothing_outside_its_directory() {
    let dir = Directory::new();
    dir.write("outside.conf", "mqtt.max_inflight = 7");
    dir.write("emqx/emqx.conf", "include \"../outside.conf\"");
    dir.refuses("import emqx", "../outside.conf is not in the input");
    std::os::unix::fs::symlink("../outside.conf", dir.path().join("emqx/link.conf")).unwrap();
    dir.write("emqx/emqx.conf", "include \"link.conf\"");
    dir.refuses("import emqx/emqx.conf", "link.conf: it is not a regular file inside the input");
    dir.write("emqx/emqx.conf", "");
    std::os::unix::fs::symlink("../outside.conf", dir.path().join("emqx/cluster.hocon")).unwrap();
    dir.refuses("import emqx", "cluster.hocon: it is not a regular file inside the input");
}

#[test]
fn a_named_emqx_file_is_merged_with_the_variables_beside_it() {
    let dir = Directory::new();
    let rules = "authorization.sources = [{type = file, rules = \"\"\"\n{deny, all}.\n\"\"\"}]";
    dir.write("emqx/cluster.hocon", rules);
    dir.write(
        "emqx/emqx.env",
        "EMQX_AUTHENTICATION__1__BACKEND=built_in_database\nEMQX_MQTT__MAX_INFLIGHT=7",
    );
    dir.run("import emqx/cluster.hocon").unwrap();
    let cluster = String::from_utf8(dir.read("imported/cluster.yaml")).unwrap();
    assert!(cluster.contains("inflightMax: 7") && !cluster.contains("acceptAll"), "{cluster}");
}

#[test]
fn the_directories_of_an_emqx_package_are_read() {
    let dir = Directory::new();
    dir.write("root/etc/emqx/emqx.conf", "");
    dir.write("root/var/lib/emqx/configs/cluster.hocon", "mqtt.max_inflight = 7");
    dir.run("import root").unwrap();
    let cluster = String::from_utf8(dir.read("imported/cluster.yaml")).unwrap();
    assert!(cluster.contains("inflightMax: 7"), "{cluster}");
}

#[test]
fn a_linked_directory_is_reported_as_unread() {
    for (name, text) in [("in/emqx.conf", ""), ("in/config.xml", "<hivemq/>")] {
        let dir = Directory::new();
        dir.write(name, text);
        dir.write("outside/settings", "");
        std::os::unix::fs::symlink("../outside", dir.path().join("in/data")).unwrap();
        assert!(dir.run("import in").unwrap().contains("data/(symbolic link)"), "{name}");
    }
}

#[test]
fn a_restriction_keeps_the_cluster_closed_however_deep_its_file_lies() {
    let dir = Directory::new();
    dir.write("in/emqx.conf", "");
    let is_open = |output: &str| {
        dir.run(&format!("import in -o {output}")).unwrap();
        String::from_utf8(dir.read(&format!("{output}/cluster.yaml")))
            .unwrap()
            .contains("acceptAll")
    };
    assert!(is_open("before"));
    dir.write(&format!("in/{}run.sh", "a/".repeat(20)), "EMQX_AUTHENTICATION__1__BACKEND=http");
    assert!(!is_open("after"));
}

#[test]
fn a_directory_that_cannot_be_listed_is_reported_as_unread() {
    let dir = Directory::new();
    dir.write("in/emqx.conf", "");
    // Permissions do not stop root, but a path that is too long does. Each part is short enough.
    let half = format!("{}/", "a".repeat(200)).repeat(12);
    dir.write(&format!("lower/{half}file"), "");
    dir.write(&format!("in/{half}file"), "");
    let (lower, nested) = (dir.path().join("lower"), dir.path().join(format!("in/{half}lower")));
    fs::rename(&lower, &nested).unwrap();
    let printed = dir.run("import in");
    fs::rename(&nested, &lower).unwrap();
    assert!(printed.unwrap().contains("(unreadable directory)"));
}

#[test]
fn an_input_with_too_many_or_too_large_files_is_refused() {
    let dir = Directory::new();
    dir.write("in/emqx.conf", "");
    let file = fs::File::options().write(true).open(dir.path().join("in/emqx.conf")).unwrap();
    file.set_len(257 << 20).unwrap();
    dir.refuses("import in", "more than 256 MiB");
    file.set_len(0).unwrap();
    (0..20_000).for_each(|number| dir.write(&format!("in/more/{number}"), ""));
    dir.refuses("import in", "too many files");
}

#[test]
fn the_import_recognises_emqx_and_hivemq_and_takes_a_user_file() {
    let dir = Directory::new();
    dir.write(
        "both/emqx/emqx.conf",
        "authentication {mechanism = password_based, backend = built_in_database}",
    );
    dir.write("both/hivemq/config.xml", "<hivemq/>");
    dir.write("users.csv", "user_id;password\r\npump;pw\r\n");
    dir.refuses("import both", "specify the directory of one");
    dir.refuses("import both/emqx --in-place", "is for Mosquitto's files");
    dir.refuses("import both/hivemq --users users.csv", "--users is for EMQX");
    assert!(dir.run("import both/emqx --users users.csv -o e").unwrap().contains("users: 1"));
    dir.run("import both/hivemq/config.xml -o h").unwrap();
    assert!(String::from_utf8(dir.read("h/cluster.yaml")).unwrap().contains("name: hivemq"));
}
