//! Under load, `why` must name each troubled client's cause, and blame no healthy client.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use mqtt_bench::target::Login;
use mqtt_client::QoS::AtLeastOnce;
use mqtt_client::{Message, Options};
use test_kit::within;

use super::cluster::{APPLICATION, Cluster};
use super::manifests::{PASSWORD, VICTIM};
use super::neighbours::Habit;
use crate::chaos::client::{Link, Shared, Transport};

const WITHIN: Duration = Duration::from_secs(30);

type Provoke = fn(&mut Link) -> Result<()>;

/// Each troubled client is named after its reason. No ACL allows a topic that starts with `$`.
const TROUBLES: [(&str, Provoke); 4] = [
    ("publish_denied", |it| it.publish(Message::new("$typo", b"1", AtLeastOnce)).map(drop)),
    ("subscribe_denied", |it| it.subscribe(&["$typo"], AtLeastOnce)),
    ("no_subscribers", |it| it.publish(Message::new("typo", b"1", AtLeastOnce)).map(drop)),
    ("packet_too_large", |it| {
        it.publish(Message::new("t", &vec![0; 8 << 20], AtLeastOnce)).map(drop)
    }),
];

/// Asks about a neighbour's user. It must be blamed while it runs into a limit, and for nothing else.
pub(super) fn check_neighbour(
    cluster: &Cluster,
    habit: Habit,
    is_troubled: &AtomicBool,
) -> Result<()> {
    let user = habit.name();
    within(WITHIN).until(&user, || {
        let refused = cluster.up.ctl(&["devices", "--refused", "--search", &user])?;
        let mut causes = Vec::new();
        for client in refused["devices"].as_array().into_iter().flatten().take(3) {
            let client = client["client_id"].as_str().unwrap_or_default();
            let why = cluster.up.ctl(&["why", &format!("device/{client}")])?;
            causes.extend(
                why["device"]["refusal_reason"]
                    .as_str()
                    .filter(|_| why["verdict"] == "problem")
                    .map(str::to_owned),
            );
        }
        causes.retain(|it| it != "no_subscribers");
        ensure!(causes.iter().all(|it| habit.troubles().contains(&it.as_str())), "{refused}");
        ensure!(!causes.is_empty() || !is_troubled.load(Ordering::Relaxed), "no cause: {refused}");
        println!("{user}: why names {causes:?}");
        Ok(())
    })
}

pub(super) fn check(cluster: &Cluster, shared: &Shared, transport: &Transport) -> Result<()> {
    let open = |client: &str, node: usize, password: &str| {
        let login = Login { username: VICTIM.to_owned(), password: Some(password.to_owned()) };
        let address = shared.addresses[node % shared.addresses.len()];
        Link::open_over(transport.clone(), address, Options::new(client), &login)
    };
    let mut links = vec![open("taken_over", 0, PASSWORD)?, open("taken_over", 1, PASSWORD)?];
    drop(open("connect_rejected", 2, PASSWORD)?);
    for (node, (reason, provoke)) in TROUBLES.into_iter().enumerate() {
        let mut link = open(reason, node, PASSWORD)?;
        // The refusal may show as an error.
        let _ = provoke(&mut link);
        links.push(link);
    }
    for reason in TROUBLES.map(|it| it.0).into_iter().chain(["taken_over", "connect_rejected"]) {
        within(WITHIN).until(reason, || {
            if reason == "connect_rejected" {
                ensure!(open(reason, 0, "a typo").is_err(), "a wrong password is accepted");
            }
            let why = cluster.up.ctl(&["why", &format!("device/{reason}")])?;
            ensure!(
                why["verdict"] == "problem" && why["device"]["refusal_reason"] == reason,
                "{why}"
            );
            Ok(())
        })?;
    }
    let healthy = cluster.up.ctl(&["devices", "--online", "--search", APPLICATION])?;
    let healthy = healthy["devices"].as_array().cloned().unwrap_or_default();
    ensure!(!healthy.is_empty(), "no well-behaved client is registered");
    for client in healthy.iter().filter_map(|it| it["client_id"].as_str()) {
        let why = cluster.up.ctl(&["why", &format!("device/{client}")])?;
        ensure!(why["verdict"] == "healthy", "a well-behaved client is blamed: {why}");
    }
    Ok(())
}
