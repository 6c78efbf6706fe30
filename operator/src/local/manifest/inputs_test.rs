//! Tests of files and directories as values of `-f`.

use super::loader::LoadResult;
use super::loader_test::{Fixture, reader, told, user};

/// Four files with one user each, after a first read of `values`.
fn project(values: &[&str]) -> Fixture {
    let mut env = Fixture::new(&[]);
    for (file, name) in [("x/u.yaml", "a"), ("y/u.yaml", "b"), ("y/v.yaml", "c"), ("y/.w,1", "d")] {
        env.write(file, &user(name, ""));
    }
    env.loader = reader(env.dir.path(), values);
    assert_eq!(env.read().diagnostics, []);
    env
}

fn sources(reading: &LoadResult) -> String {
    let all = reading.objects.iter().map(|(id, stored)| format!("{}={}", id.name, stored.source));
    Vec::from_iter(all).join(" ")
}

#[test]
fn files_and_directories_mix_and_each_file_is_read_once() {
    for (values, expected) in [
        (&["y"][..], "b=u.yaml c=v.yaml"),
        (&["y/u.yaml"], "b=u.yaml"),
        (&["y/.w,1"], "d=.w,1"),
        (&["y/u.yaml", "x"], "a=x/u.yaml b=y/u.yaml"),
        (&["x", "x/", "x/u.yaml", "x/u.yaml", "y/../x/u.yaml"], "a=x/u.yaml"),
    ] {
        assert_eq!(sources(&project(values).read()), expected, "{values:?}");
    }
}

#[test]
fn a_missing_file_keeps_its_objects_and_is_reported_unless_it_is_being_replaced() {
    let mut env = project(&["y/u.yaml"]);
    env.remove("y/u.yaml");
    assert_eq!(env.read().diagnostics, []);
    let reading = env.read_patiently();
    assert!(told(&reading)[0].starts_with("u.yaml: ") && sources(&reading) == "b=u.yaml");
    env.write("y/u.yaml", &user("e", ""));
    assert_eq!(sources(&env.read_patiently()), "e=u.yaml");
}

#[test]
fn a_missing_directory_keeps_its_objects_and_does_not_block_other_edits() {
    let mut env = project(&["x", "y"]);
    std::fs::remove_dir_all(env.dir.path().join("x")).unwrap();
    env.remove("y/u.yaml");
    let reading = env.read_patiently();
    assert_eq!((&*sources(&reading), told(&reading).len()), ("a=x/u.yaml c=y/v.yaml", 1));
}

#[test]
fn a_broken_file_keeps_only_its_own_objects_after_a_restart_with_more_inputs() {
    let mut env = project(&["x"]);
    env.write("x/u.yaml", "kind: [\n");
    env.loader = reader(env.dir.path(), &["x", "y"]);
    env.read();
    env.remove("y/u.yaml");
    assert_eq!(sources(&env.read_patiently()), "a=u.yaml c=y/v.yaml");
}
