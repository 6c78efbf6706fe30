//! Tests `mqtt-operator plan`, and the capacity of a local cluster.

use std::path::Path;
use std::process::Command;

use serde_json::Value;
use test_kit::outcome;

use super::support::{LocalFixture, OPERATOR, broker};

const FLEET: &str = "--devices 50000 --rate 0.1 --payload 512 --qos 1 --offline 10%";

fn plan(arguments: &str) -> Result<String, String> {
    outcome(Command::new(OPERATOR).arg("plan").args(arguments.split(' ')))
}

#[test]
fn a_plan_has_the_same_sizes_as_text_json_and_manifest() {
    let text = plan(FLEET).unwrap();
    let json: Value = serde_json::from_str(&plan(&format!("{FLEET} -o json")).unwrap()).unwrap();
    let yaml: Value = serde_yaml::from_str(&plan(&format!("{FLEET} -o yaml")).unwrap()).unwrap();
    assert_eq!(json["manifest"], yaml);
    assert!(text.starts_with(&format!("{} brokers for 50000 devices", json["brokers"])), "{text}");
    for (name, path) in [
        ("CPU", "resources/requests/cpu"),
        ("memory", "resources/limits/memory"),
        ("disk", "storage/size"),
    ] {
        let size = yaml.pointer(&format!("/spec/{path}")).unwrap().as_str().unwrap();
        assert!(
            text.lines().any(|line| line.split_whitespace().take(2).eq([name, size])),
            "{text}"
        );
    }
    let hardware = json["figures"]["hardware"].as_str().unwrap();
    for assumption in
        ["5000 devices are offline for 1h", "1800000 in total", "30% headroom", hardware]
    {
        assert!(text.contains(assumption), "{text}");
    }
}

#[test]
fn a_plan_warns_about_backups_only_if_its_stream_exceeds_the_s3_limit() {
    for (age, words) in [("24h", "only the new messages"), ("1200h", "Backups to S3 support")] {
        let text = plan(&format!("{FLEET} --stream {age}")).unwrap();
        assert!(text.contains(words), "{text}");
    }
}

#[test]
fn a_rate_may_be_a_fraction() {
    assert!(plan("--devices 600 --rate 1/60").unwrap().contains(" 10 deliveries per second"));
}

#[test]
fn half_a_million_devices_need_three_brokers_and_five_million_one_cluster() {
    assert!(
        plan("--devices 500000 --rate 1/60").unwrap().starts_with("3 brokers for 500000 devices")
    );
    let text = plan("--devices 5000000 --rate 1/60 --broker-memory 64Gi").unwrap();
    assert!(text.lines().next().unwrap().ends_with("brokers for 5000000 devices"), "{text}");
}

#[test]
fn a_plan_says_when_one_cluster_is_not_enough() {
    let text = plan("--devices 50000000 --rate 0").unwrap();
    assert!(text.starts_with("One cluster can't serve this fleet: each of 15 brokers"), "{text}");
}

#[test]
fn bad_input_to_a_plan_gets_a_message() {
    let refused = |arguments: &str, message: &str| {
        let complaint = plan(arguments).unwrap_err();
        assert!(complaint.contains(message), "{arguments}: {complaint}");
    };
    refused("--devices 0 --rate 1", "--devices must be from 1");
    refused("--devices -5 --rate 1", "a whole number above 0");
    refused("--devices 5 --rate 0,1", "as in 0.1");
    for rate in ["-1", "NaN", "inf", "1/0"] {
        refused(&format!("--devices 5 --rate {rate}"), "--rate must be from 0");
    }
    for (arguments, message) in [
        ("--qos 3", "--qos must be 0, 1 or 2"),
        ("--payload 8Mi", "--payload must be below 7Mi"),
        ("--payload 1KB", "as in 512, 4Ki"),
        ("--offline 110%", "--offline must be from 0% to 100%"),
        ("--offline 0.1", "as in 10%"),
        ("--headroom -1%", "--headroom must be"),
        ("--outage 2y", "as in 365d, 1h30m"),
        ("--outage 500ms", "must be whole seconds"),
        ("--offline 50% --outage 48h --subscribers 1000", "--outage of at most 100000s"),
        ("--brokers 2", "--brokers must be from 3 to 15"),
        ("--filters 0", "--filters must be"),
        ("--subscribers 0", "--subscribers must be"),
        ("--broker-memory 16", "--broker-memory must be"),
        ("--name Fleet -o yaml", "lower-case"),
        ("--figures missing.json", "--figures missing.json"),
        ("--figures Cargo.toml", "mqtt-bench capacity"),
    ] {
        refused(&format!("--devices 5 --rate 1 {arguments}"), message);
    }
}

#[test]
fn a_plan_reads_the_figures_that_the_benchmark_writes() {
    let Some(env) = LocalFixture::with_brokers() else { return };
    let bench = Path::new(OPERATOR).with_file_name("mqtt-bench");
    if !bench.is_file() {
        return test_kit::left_out("cargo build --workspace");
    }
    let file = env.manifest("figures.json");
    let arguments = "capacity --devices 120 --clients 30 --rates 100 --seconds 1";
    let mut command = Command::new(bench);
    command.args(arguments.split(' ')).arg("--binaries").arg(broker().unwrap().parent().unwrap());
    outcome(command.arg("--file").arg(&file)).unwrap();
    let json = plan(&format!("--devices 9 --rate 1 -o json --figures {}", file.display())).unwrap();
    let json: Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json["figures"]["command"], format!("mqtt-bench {arguments}"));
}

#[test]
fn the_benchmark_of_a_fleet_runs_with_tiny_sizes() {
    let bench = Path::new(OPERATOR).with_file_name("mqtt-bench");
    if !bench.is_file() {
        return test_kit::left_out("cargo build --workspace");
    }
    // A snapshot needs 64 MiB of traffic, which takes too long without optimisation.
    let arguments = "fleet --only filters,queues,scrape,listing,backup,broadcast,join,deaths,plan \
                     --filters 30 --connections 30 --sessions 30 --clients 30 --durable-percent 100 \
                     --queues 3 --queue-length 4 --planned 40 --watch-millis 200";
    let mut command = Command::new(bench);
    // The kernel does not count writes to an in-memory /tmp.
    command.args(arguments.split(' ')).env("TMPDIR", env!("CARGO_TARGET_TMPDIR"));
    let table = outcome(&mut command).unwrap();
    for row in [
        "workers: 16",
        "30 offline sessions",
        "12 messages of 512 B",
        "during a join",
        "when the leader dies",
        "MB planned",
    ] {
        assert!(table.contains(row), "{row} in\n{table}");
    }
}

#[test]
fn a_local_cluster_warns_of_its_queues_once_and_says_how_full_it_is() {
    let Some(mut env) = LocalFixture::with_brokers() else { return };
    // An idle broker fills more than a tenth of this budget.
    let small = "replicas: 1\n  retained: {bytesMax: 1Gi}\n  \
                 brokerConfig: {limits: {memory_bytes_max: 134217728}}";
    env.edit("cluster.yaml", "replicas: 3", small);
    env.up_until_ready();
    env.until("the wide table shows the memory", || {
        let table = String::from_utf8(env.run("get", &["mqc", "-o", "wide"]).stdout).unwrap();
        table.contains("CAPACITY") && table.contains("memory ")
    });
    let printed = env.printed();
    assert_eq!(
        printed.matches("raise brokerConfig.limits.memory_bytes_max").count(),
        1,
        "{printed}"
    );
}
