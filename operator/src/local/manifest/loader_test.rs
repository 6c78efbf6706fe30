//! Tests of manifest loading with edited, invalid and moved files.

use std::path::Path;

use jiff::Timestamp;

use super::loader::LoadResult;
use super::{Identity, Inputs, Kind, Loader, Objects};

const CLUSTER: &str = "apiVersion: mqtt.dunlin.io/v1alpha1\nkind: MqttCluster\nmetadata: {name: fleet}\nspec: {version: 0.1.0}\n";

pub(super) fn user(name: &str, extra: &str) -> String {
    format!(
        "apiVersion: mqtt.dunlin.io/v1alpha1\nkind: MqttUser\nmetadata: {{name: {name}}}\nspec:\n  clusterRef: {{name: fleet}}\n{extra}"
    )
}

/// Reads these values of `-f`, which are relative to `root`.
pub(super) fn reader(root: &Path, values: &[&str]) -> Loader {
    Loader::new(Inputs::open(&Vec::from_iter(values.iter().map(|it| root.join(it)))).unwrap().0)
}

pub(super) struct Fixture {
    pub(super) dir: tempfile::TempDir,
    pub(super) loader: Loader,
    objects: Objects,
    writes: u64,
    /// The time, in milliseconds.
    now: i64,
}

impl Fixture {
    pub(super) fn new(files: &[(&str, &str)]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let loader = reader(dir.path(), &["."]);
        let mut env = Self { dir, loader, objects: Objects::new(), writes: 0, now: 1_000_000 };
        files.iter().for_each(|(name, text)| env.write(name, text));
        env
    }

    /// Writes a file, with another time stamp each time.
    pub(super) fn write(&mut self, name: &str, text: &str) {
        self.writes += 1;
        let path = self.dir.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, text).unwrap();
        let time = std::time::UNIX_EPOCH + std::time::Duration::from_secs(self.writes);
        std::fs::File::options().write(true).open(&path).unwrap().set_modified(time).unwrap();
    }

    pub(super) fn remove(&self, name: &str) {
        std::fs::remove_file(Path::new(self.dir.path()).join(name)).unwrap();
    }

    pub(super) fn read(&mut self) -> LoadResult {
        let now = Timestamp::from_millisecond(self.now).unwrap();
        let reading = self.loader.read(&self.objects, now);
        self.objects = reading.objects.clone();
        reading
    }

    /// Reads now, and again after the deletion grace period.
    pub(super) fn read_patiently(&mut self) -> LoadResult {
        self.read();
        self.now += 1_000;
        self.read()
    }

    fn generation(&self, kind: Kind, name: &str) -> Option<i64> {
        let identity = Identity { kind, namespace: "default".into(), name: name.into() };
        self.objects.get(&identity).and_then(|stored| stored.object.metadata().generation)
    }
}

pub(super) fn told(reading: &LoadResult) -> Vec<String> {
    reading.diagnostics.iter().map(ToString::to_string).collect()
}

#[test]
fn all_documents_of_all_files_are_read() {
    let users = format!("{}---\n{}", user("a", ""), user("b", "  authentication: {x509: {}}\n"));
    let mut env =
        Fixture::new(&[("cluster.yaml", CLUSTER), ("users.yml", &users), ("notes.txt", "x")]);
    let reading = env.read();
    assert!(reading.diagnostics.is_empty(), "{:?}", told(&reading));
    assert_eq!(reading.objects.len(), 3);
    assert_eq!(env.generation(Kind::User, "b"), Some(1));
}

#[test]
fn an_edit_raises_the_generation_of_the_changed_objects() {
    let users = format!("{}---\n{}", user("a", ""), user("b", ""));
    let mut env = Fixture::new(&[("users.yaml", &users)]);
    env.read();
    let before = env.objects.clone();
    env.write("users.yaml", &format!("{}---\n{}", user("a", ""), user("b", "  suspended: true\n")));
    let reading = env.read();
    assert_eq!(env.generation(Kind::User, "a"), Some(1));
    assert_eq!(env.generation(Kind::User, "b"), Some(2));
    let same = before.iter().filter(|(id, old)| reading.objects[*id].object.ptr_eq(&old.object));
    assert_eq!(same.count(), 1, "what was not edited is the very same object");
}

#[test]
fn a_rejected_edit_keeps_the_active_object_and_reports_the_location_and_fix() {
    let mut env = Fixture::new(&[("users.yaml", &user("a", ""))]);
    env.read();
    env.write("users.yaml", &user("a", "  quotas: {connections: 0}\n"));
    let reading = env.read();
    assert_eq!(reading.objects.len(), 1);
    assert_eq!(env.generation(Kind::User, "a"), Some(1));
    let told = told(&reading);
    assert_eq!(told.len(), 1, "{told:?}");
    assert!(told[0].starts_with("users.yaml:6: MqttUser a: spec.quotas.connections: "), "{told:?}");
    env.write("users.yaml", &user("a", "  quotas: {connections: 7}\n"));
    assert!(env.read().diagnostics.is_empty());
    assert_eq!(env.generation(Kind::User, "a"), Some(2));
}

#[test]
fn an_unknown_field_is_refused_with_its_line() {
    let mut env = Fixture::new(&[("users.yaml", &user("a", "  grups: [x]\n"))]);
    let told = told(&env.read());
    assert_eq!(told.len(), 1, "{told:?}");
    assert!(told[0].starts_with("users.yaml:6: MqttUser a: spec.grups"), "{told:?}");
}

#[test]
fn a_file_with_invalid_yaml_keeps_its_objects_and_blocks_no_other_file() {
    let mut env = Fixture::new(&[("a.yaml", &user("a", "")), ("b.yaml", &user("b", ""))]);
    env.read();
    env.write("a.yaml", "kind: [\n");
    env.write("b.yaml", &user("b", "  suspended: true\n"));
    let reading = env.read();
    assert_eq!(reading.objects.len(), 2);
    assert_eq!(env.generation(Kind::User, "b"), Some(2));
    let told = told(&reading);
    assert!(told[0].starts_with("a.yaml:") && told[0].contains("invalid YAML"), "{told:?}");
}

#[test]
fn a_bad_document_does_not_stop_its_neighbours() {
    let text = format!("{}---\nkind: MqttUser\n---\n{}", user("a", ""), user("b", ""));
    let mut env = Fixture::new(&[("users.yaml", &text)]);
    let reading = env.read();
    assert_eq!(reading.objects.len(), 2);
    let told = told(&reading);
    assert!(told[0].starts_with("users.yaml:"), "{told:?}");
    assert!(told[0].contains("(document 2): metadata.name must be lower-case"), "{told:?}");
}

#[test]
fn duplicate_keys_are_errors() {
    let mut env = Fixture::new(&[("users.yaml", &user("a", "  groups: [x]\n  groups: [y]\n"))]);
    let told = told(&env.read());
    assert!(told[0].starts_with("users.yaml:7:") && told[0].contains("duplicate"), "{told:?}");
}

#[test]
fn deleted_files_and_documents_take_their_objects_with_them() {
    let users = format!("{}---\n{}", user("a", ""), user("b", ""));
    let mut env = Fixture::new(&[("cluster.yaml", CLUSTER), ("users.yaml", &users)]);
    env.read();
    env.write("users.yaml", &user("a", ""));
    assert_eq!(env.read_patiently().objects.len(), 2);
    env.remove("users.yaml");
    assert_eq!(env.read_patiently().objects.len(), 1);
}

#[test]
fn a_briefly_missing_empty_or_half_written_file_deletes_nothing() {
    let users = format!("{}---\n{}", user("a", "  authentication: {x509: {}}\n"), user("b", ""));
    let mut env = Fixture::new(&[("users.yaml", &users)]);
    let before = env.read().objects;
    let in_a_line = &users[..users.find("authentication").unwrap() + 3];
    let after_a = &users[..users.find("---").unwrap()];
    for half in [None, Some(""), Some(in_a_line), Some(after_a), Some("---\n")] {
        match half {
            None => env.remove("users.yaml"),
            Some(text) => env.write("users.yaml", text),
        }
        for _ in 0..2 {
            env.now += 400;
            let reading = env.read();
            assert!(reading.is_deleting, "{half:?}");
            assert!(reading.diagnostics.is_empty(), "{half:?}: {:?}", told(&reading));
            let same = before.iter().filter(|(identity, old)| {
                reading.objects.get(*identity).is_some_and(|new| new.object.ptr_eq(&old.object))
            });
            assert_eq!(same.count(), 2, "{half:?}");
        }
        env.write("users.yaml", &users);
        assert!(!env.read().is_deleting);
        env.now += 5_000;
        assert_eq!(env.read().objects.len(), 2);
    }
    env.write("users.yaml", "");
    assert_eq!(env.read_patiently().objects.len(), 2, "first the file is believed to be empty,");
    env.now += 1_000;
    assert_eq!(env.read().objects.len(), 0, "then its users to be deleted");
}

#[test]
fn a_file_without_a_last_line_break_is_read_a_second_later() {
    let mut env = Fixture::new(&[("users.yaml", user("a", "").trim_end())]);
    assert_eq!(env.read().objects.len(), 1, "a new one at once");
    env.write("users.yaml", user("a", "  suspended: true").trim_end());
    assert!(env.read().is_deleting);
    assert_eq!(env.generation(Kind::User, "a"), Some(1));
    env.now += 1_000;
    assert!(!env.read().is_deleting);
    assert_eq!(env.generation(Kind::User, "a"), Some(2));
}

#[test]
fn the_items_of_a_list_as_kubectl_prints_it_are_objects() {
    let item = |name: &str, extra: &str| {
        format!(
            "- apiVersion: mqtt.dunlin.io/v1alpha1\n  kind: MqttUser\n  metadata:\n    creationTimestamp: \
             \"2026-01-01T00:00:00Z\"\n    generation: 3\n    name: {name}\n    namespace: iot\n    \
             resourceVersion: \"7\"\n    uid: x\n  spec:\n    clusterRef:\n      name: fleet\n{extra}"
        )
    };
    let list = |items: &[String]| {
        let items = items.concat();
        format!("apiVersion: v1\nitems:\n{items}kind: List\nmetadata:\n  resourceVersion: \"\"\n")
    };
    let mut env = Fixture::new(&[("users.yaml", &list(&[item("a", ""), item("b", "")]))]);
    let reading = env.read();
    assert!(reading.diagnostics.is_empty(), "{:?}", told(&reading));
    assert_eq!(reading.objects.len(), 2);
    env.write("users.yaml", &list(&[item("a", ""), item("b", "    grups: []\n")]));
    let reading = env.read();
    let told = told(&reading);
    assert!(
        told[0].starts_with("users.yaml:15 (document 2): MqttUser iot_b: spec.grups"),
        "{told:?}"
    );
    assert!(reading.diagnostics[0].is_refusal);
}

#[test]
fn a_malformed_list_is_reported_with_advice_and_deletes_nothing() {
    let mut env = Fixture::new(&[("a.yaml", &user("a", ""))]);
    env.read();
    let wrong = [
        ("apiVersion: v1\nkind: List\n", "a.yaml:1: items of a List must be an array"),
        ("apiVersion: v1\nkind: List\nitems:\n", "a.yaml:3: items of a List must be an array"),
        ("kind: List\nitems: []\n", "a.yaml:1: apiVersion of a List must be v1"),
    ];
    for (text, message) in wrong {
        env.write("a.yaml", text);
        let reading = env.read_patiently();
        assert!(told(&reading)[0].starts_with(message), "{:?}", told(&reading));
        assert_eq!((reading.objects.len(), reading.diagnostics[0].is_refusal), (1, true));
    }
    env.write("a.yaml", "apiVersion: v1\nkind: List\nitems: []\n");
    assert!(env.read_patiently().objects.is_empty());
}

#[test]
fn a_user_that_is_missing_after_a_restart_is_waited_for_while_its_cluster_is_there() {
    let users = format!("{}---\n{}", user("a", ""), user("b", ""));
    let mut env = Fixture::new(&[("cluster.yaml", CLUSTER), ("users.yaml", &users)]);
    env.read();
    let restart = |env: &mut Fixture, files: &[(&str, &str)]| {
        let before = std::mem::take(&mut env.objects);
        *env = Fixture::new(files);
        env.objects = before;
        env.loader = reader(env.dir.path(), &["."]).mark_previously_read();
        env.read()
    };
    let reading = restart(&mut env, &[("cluster.yaml", CLUSTER)]);
    assert_eq!((reading.objects.len(), reading.is_deleting), (3, true));
    let reading = restart(&mut env, &[("cluster.yaml", CLUSTER), ("users.yaml", "kind: [\n")]);
    assert_eq!((reading.objects.len(), reading.is_deleting), (3, false), "a slip deletes nothing");
    env.write("users.yaml", &user("a", ""));
    assert_eq!(env.read_patiently().objects.len(), 2);
    let reading = restart(&mut env, &[]);
    assert_eq!((reading.objects.len(), reading.is_deleting), (0, false), "all is gone, and kept");
}

#[test]
fn a_briefly_dangling_symlink_deletes_nothing() {
    let mut env = Fixture::new(&[("cluster.yaml", CLUSTER), ("away.txt", &user("a", ""))]);
    let link = env.dir.path().join("users.yaml");
    std::os::unix::fs::symlink("away.txt", &link).unwrap();
    assert_eq!(env.read().objects.len(), 2);
    env.remove("away.txt");
    let reading = env.read();
    assert_eq!(reading.objects.len(), 2);
    let told = told(&reading);
    assert!(told[0].starts_with("users.yaml") && told[0].contains("cannot read"), "{told:?}");
    env.write("away.txt", &user("b", ""));
    assert_eq!(env.generation(Kind::User, "a"), Some(1));
    let reading = env.read_patiently();
    assert!(reading.diagnostics.is_empty());
    assert_eq!((env.generation(Kind::User, "a"), env.generation(Kind::User, "b")), (None, Some(1)));
    std::fs::remove_file(&link).unwrap();
    assert_eq!(env.read_patiently().objects.len(), 1);
}

#[test]
fn of_two_objects_with_one_name_the_first_is_in_effect() {
    let mut env =
        Fixture::new(&[("a.yaml", &user("a", "")), ("b.yaml", &user("a", "  suspended: true\n"))]);
    let told = told(&env.read());
    assert!(
        told[0].starts_with("b.yaml") && told[0].contains("already defined in a.yaml"),
        "{told:?}"
    );
}

#[test]
fn unknown_kinds_are_noted_and_near_misses_corrected() {
    let mut env = Fixture::new(&[
        ("a.yaml", "apiVersion: v1\nkind: Service\nmetadata: {name: x}\n"),
        ("b.yaml", "apiVersion: mqtt.dunlin.io/v1alpha1\nkind: MQTTUser\nmetadata: {name: x}\n"),
        ("c.yaml", "apiVersion: mqtt.dunlin.io/v1\nkind: MqttUser\nmetadata: {name: x}\n"),
    ]);
    let reading = env.read();
    let told = told(&reading);
    assert!(told[0].contains("kind Service is ignored"), "{told:?}");
    assert!(!reading.diagnostics[0].is_refusal);
    assert!(told[1].contains("use MqttUser"), "{told:?}");
    assert!(told[2].contains("apiVersion must be mqtt.dunlin.io/v1alpha1"), "{told:?}");
}

#[test]
fn a_misspelt_kind_of_ours_deletes_nothing() {
    let mut env = Fixture::new(&[("a.yaml", &user("a", ""))]);
    env.read();
    env.write("a.yaml", &user("a", "").replace("MqttUser", "MqttUsr"));
    let reading = env.read_patiently();
    assert_eq!(reading.objects.len(), 1);
    assert!(reading.diagnostics[0].is_refusal, "{:?}", told(&reading));
    assert!(told(&reading)[0].contains("unknown kind MqttUsr"), "{:?}", told(&reading));
}

#[test]
fn fields_that_are_ignored_locally_are_reported_in_one_line() {
    let text = CLUSTER
        .replace("0.1.0", "0.1.0, image: {pullPolicy: Always}, resources: {limits: {cpu: '1'}}");
    let mut env = Fixture::new(&[("cluster.yaml", &text)]);
    let reading = env.read();
    assert_eq!(reading.objects.len(), 1);
    let told = told(&reading);
    assert_eq!(told.len(), 1);
    assert!(told[0].contains("spec.image, spec.resources: ignored without Kubernetes"), "{told:?}");
}

#[test]
fn secrets_are_read_from_both_fields() {
    let good = "apiVersion: v1\nkind: Secret\nmetadata: {name: s}\ndata: {a: aGk=}\nstringData: {b: plain}\n";
    let bad = "apiVersion: v1\nkind: Secret\nmetadata: {name: t}\ndata: {a: '%%'}\n";
    let mut env = Fixture::new(&[("s.yaml", good), ("t.yaml", bad)]);
    let reading = env.read();
    let told = told(&reading);
    assert_eq!(told.len(), 1);
    assert!(told[0].contains("data.a: must be base64"), "{told:?}");
    let stored = reading.objects.values().next().unwrap();
    let super::ManifestObject::Secret(secret) = &stored.object else { panic!() };
    assert_eq!(secret.1["a"], b"hi");
    assert_eq!(secret.1["b"], b"plain");
}

#[test]
fn transition_rules_compare_with_the_active_object() {
    let mistyped = user("a", "").replace("fleet", "flet");
    let mut env = Fixture::new(&[("cluster.yaml", CLUSTER), ("users.yaml", &mistyped)]);
    env.read();
    env.write("users.yaml", &user("a", ""));
    assert_eq!(told(&env.read()), [""; 0], "a reference to no cluster can be corrected");
    env.write("users.yaml", &user("a", "").replace("fleet", "another"));
    let told = told(&env.read());
    assert!(told[0].contains("clusterRef can't change"), "{told:?}");
}

#[test]
fn a_bridge_that_is_missing_after_a_restart_is_waited_for() {
    let bridge = user("far", "  remote: {address: 'mqtt://far'}\n").replace("User", "Bridge");
    let mut env = Fixture::new(&[("cluster.yaml", CLUSTER), ("far.yaml", &bridge)]);
    env.read();
    env.remove("far.yaml");
    env.loader = reader(env.dir.path(), &["."]).mark_previously_read();
    assert_eq!(env.read().objects.len(), 2);
    assert_eq!(env.read_patiently().objects.len(), 1);
}

#[test]
fn exponential_yaml_aliases_across_documents_abort_only_their_own_file() {
    let level =
        |n: usize| format!("  a{n}: &a{n} [{}]\n", vec![format!("*a{}", n - 1); 10].join(","));
    let bomb = format!(
        "kind: MqttUser\nspec:\n  a0: &a0 [x]\n{}---\n",
        (1..4).map(level).collect::<String>()
    );
    let modest = |n| {
        user(&format!("u{n}"), "").replace("{name: fleet}", "{name: &n fleet}\n  # *n") + "---\n"
    };
    let users = (0..20).map(modest).collect::<String>();
    let mut env = Fixture::new(&[("a.yaml", &bomb.repeat(3000)), ("b.yaml", &(users + CLUSTER))]);
    let reading = env.read();
    let told = told(&reading);
    assert!(told.len() == 9 && told[8].contains("split the file"), "{told:#?}");
    assert_eq!(reading.objects.len(), 21);
}
