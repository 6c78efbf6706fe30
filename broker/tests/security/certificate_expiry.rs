//! Certificate expiry reporting on a stand-alone broker.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::support::mosquitto::Mosquitto;
use crate::support::{eventually, metrics};
use rcgen::{BasicConstraints, IsCa};
use test_kit::certificates::{ALWAYS, Leaf, named};

const DAY: u64 = 86_400;

/// Writes a year-old `NAME.crt` and `NAME.key` with `days_left`. Returns the expiry time.
fn write(broker: &Mosquitto, name: &str, days_left: u64) -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let at = |second| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(second);
    let mut params = named(name, &["localhost"], ALWAYS);
    (params.not_before, params.not_after) = (at(now - 365 * DAY), at(now + days_left * DAY));
    if name == "ca" {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }
    Leaf::self_signed(&params).write(broker.directory.path(), name);
    now + days_left * DAY
}

fn end_of(broker: &Mosquitto, file: &str) -> Option<u64> {
    let (_, page) = metrics::get(broker.metrics, "/metrics").ok()?;
    let mut lines =
        page.lines().filter(|line| line.contains("certificate_file_not_after_seconds{"));
    lines.find_map(|line| line.split_once(&format!("{file}\"}} "))?.1.parse().ok())
}

#[test]
fn each_file_has_a_metric_and_one_warning_that_track_the_certificate_in_use() {
    let mut broker = Mosquitto::new();
    let (server, ca) = (write(&broker, "server", 10), write(&broker, "ca", 20));
    broker.start_with(
        "listener PORT 127.0.0.1\ncertfile server.crt\nkeyfile server.key\ncafile ca.crt\n\
         require_certificate true\n",
    );
    broker.log_with(&["a certificate expires soon", "server.crt", "CN=server"]);
    broker.log_with(&["a certificate expires soon", "ca.crt", "with a renewed certificate"]);
    assert_eq!(
        (end_of(&broker, "server.crt"), end_of(&broker, "ca.crt")),
        (Some(server), Some(ca))
    );

    write(&broker, "other", 400);
    std::fs::copy(broker.path("other.crt"), broker.path("server.crt")).unwrap();
    broker.log("new TLS files are refused");
    assert_eq!(end_of(&broker, "server.crt"), Some(server), "the old one serves");
    let next = write(&broker, "ca", 200);
    eventually("other files go on", || end_of(&broker, "ca.crt").filter(|end| *end == next));

    let renewed = write(&broker, "server", 300);
    eventually("the metric follows", || {
        end_of(&broker, "server.crt").filter(|end| *end == renewed)
    });
    assert_eq!(broker.lines_with("a certificate expires soon").len(), 2);
}
