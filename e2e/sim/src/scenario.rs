//! The simulation's clients and their workloads.

use std::sync::Arc;

use broker_core::types::QoS;

use crate::client::{
    FOREVER_SECONDS, Numbers, PublisherPlan, SubscriberPlan, Topic, hurry, listen, listen_once,
    neighbour, oversleep, publish, subscribe, wander, watch,
};
use crate::cluster::Cluster;
use crate::environment::{sleep, spawn};
use crate::event::Client;
use crate::policy::{DENIED_PREFIX, INTRUDER, LIMITED, REVOKED, REVOKED_PREFIX};
use crate::random::Random;

/// Topics of retained messages.
pub(crate) const RETAINED_PREFIX: &str = "retained/";

/// The client ID that two clients compete for.
const WANDERER: &str = "wanderer";

const PUBLISHERS: usize = 2;

/// The client whose session expires.
const BRIEF: &str = "brief";

/// Its Session Expiry Interval, which exceeds the clock skew.
const BRIEF_SECONDS: u32 = 15;

/// The client ID prefix of clients that first connect during faults.
const LATE: &str = "late-";

/// Each late client's subscriptions.
const LATE_PREFIXES: [&[&str]; 5] =
    [&["late/0/"], &["late/1/"], &["late/2/"], &["late/3/"], &["late/4/"]];

/// The client ID prefix of short-lived subscribers without durable sessions.
const LIVE: &str = "live-";

const LIVE_CLIENTS: usize = 2;

/// The client ID prefix of clients that repeatedly subscribe to retained topics.
const WATCHER: &str = "watcher-";

const WATCHERS: usize = 3;

/// Whether a client's session outlives its connections.
pub(crate) fn is_durable(client: &str) -> bool {
    client != WANDERER
        && !["reader-", LIVE, WATCHER].iter().any(|prefix| client.starts_with(prefix))
}

/// Whether a client first connected during faults.
pub(crate) fn is_late(client: &str) -> bool {
    client.starts_with(LATE)
}

/// Starts the durable subscribers: one to all topics, one to some, and one restricted by an ACL.
pub(crate) fn start_subscribers(cluster: &Cluster, random: &mut Random, numbers: &Numbers) {
    let most: &[&str] = &["t/", RETAINED_PREFIX, DENIED_PREFIX, REVOKED_PREFIX];
    let plans: [(&str, &'static [&'static str], QoS, u32); 4] = [
        ("most", most, QoS::ExactlyOnce, FOREVER_SECONDS),
        ("some", &["t/"], QoS::ExactlyOnce, FOREVER_SECONDS),
        (LIMITED, &["t/0/"], QoS::AtLeastOnce, FOREVER_SECONDS),
        (BRIEF, &["t/"], QoS::AtLeastOnce, BRIEF_SECONDS),
    ];
    for (client, prefixes, qos, expiry_seconds) in plans {
        let plan = SubscriberPlan { client: Arc::from(client), prefixes, qos, expiry_seconds };
        let random = Random::new(random.number(), client);
        spawn(subscribe(cluster.clone(), plan, random, numbers.clone()));
    }
    spawn(oversleep(cluster.clone(), Random::new(random.number(), "sleeper"), numbers.clone()));
}

/// Starts the clean sessions that stay through the faults: subscribers to ordinary and retained
/// messages, and shared subscriptions with one and two members.
pub(crate) async fn start_steady_listeners(
    cluster: &Cluster,
    mut random: Random,
    numbers: &Numbers,
) {
    let groups = ["solo.0", "pair.0", "pair.1"].map(|name| (name, "t/"));
    for (name, prefix) in groups.into_iter().chain([("values", RETAINED_PREFIX)]) {
        listen_once(cluster, &format!("{LIVE}{name}"), prefix, &mut random, numbers).await;
    }
    spawn(listen(cluster.clone(), format!("{LIVE}steady").into(), 90_000, random, numbers.clone()));
}

/// Starts the clients that connect during faults: clean sessions, and new durable sessions with
/// filters that no other client uses, and careless neighbours.
fn start_late(cluster: &Cluster, random: &mut Random, numbers: &Numbers) {
    for (number, prefixes) in LATE_PREFIXES.iter().enumerate() {
        let client: Client = format!("{LATE}{number}").into();
        let (qos, expiry_seconds) = (QoS::ExactlyOnce, FOREVER_SECONDS);
        let plan = SubscriberPlan { client, prefixes, qos, expiry_seconds };
        let pause = random.millis(500, 22_000);
        let random = Random::new(random.number(), "late");
        let (cluster, numbers) = (cluster.clone(), numbers.clone());
        spawn(async move {
            sleep(pause).await;
            subscribe(cluster, plan, random, numbers).await;
        });
    }
    if cluster.features.neighbours {
        spawn(neighbour::crowd(
            cluster.clone(),
            Random::new(random.number(), "neighbour"),
            numbers.clone(),
        ));
    }
    for number in (0..LIVE_CLIENTS).filter(|_| cluster.features.visitors) {
        let client: Client = format!("{LIVE}{number}").into();
        let random = Random::new(random.number(), "live");
        spawn(listen(cluster.clone(), client, 9_000, random, numbers.clone()));
    }
}

/// Starts the publishers and the remaining clients.
pub(crate) fn start_publishers(cluster: &Cluster, random: &mut Random, numbers: &Numbers) {
    let topic = |name: String, qos, is_retained| Topic { name: name.into(), qos, is_retained };
    let mut plans: Vec<PublisherPlan> = (0..PUBLISHERS)
        .map(|number| PublisherPlan {
            client: format!("publisher-{number}").into(),
            topics: vec![
                topic(format!("t/{number}/1"), QoS::AtLeastOnce, false),
                topic(format!("t/{number}/2"), QoS::ExactlyOnce, false),
            ],
            window: 8,
            pause: 250,
            leaves_percent: 0,
        })
        .collect();
    for plan in &mut plans {
        for prefix in LATE_PREFIXES.concat() {
            plan.topics.push(topic(format!("{prefix}{}", plan.client), QoS::AtLeastOnce, false));
        }
        let prefix = LATE_PREFIXES[0][0];
        plan.topics.push(topic(format!("{prefix}2/{}", plan.client), QoS::ExactlyOnce, false));
    }
    plans.push(PublisherPlan {
        client: Arc::from("retainer"),
        topics: (0..3)
            .map(|number| topic(format!("{RETAINED_PREFIX}{number}"), QoS::AtLeastOnce, true))
            .collect(),
        // Each value is sent only once the previous one's outcome is known.
        window: 1,
        pause: if cluster.features.frequent_values { 20 } else { 400 },
        leaves_percent: 0,
    });
    plans.push(PublisherPlan {
        client: Arc::from("fickle"),
        topics: vec![topic("t/fickle".to_owned(), QoS::ExactlyOnce, false)],
        window: 4,
        pause: 300,
        leaves_percent: 15,
    });
    let denied = vec![
        topic(format!("{DENIED_PREFIX}x"), QoS::AtLeastOnce, false),
        topic(format!("{DENIED_PREFIX}2"), QoS::ExactlyOnce, false),
        topic(format!("{DENIED_PREFIX}retained"), QoS::AtLeastOnce, true),
    ];
    let revoked = vec![topic(format!("{REVOKED_PREFIX}x"), QoS::AtLeastOnce, false)];
    for (client, topics) in [(INTRUDER, denied), (REVOKED, revoked)] {
        let client = Client::from(client);
        plans.push(PublisherPlan { client, topics, window: 2, pause: 500, leaves_percent: 0 });
    }
    for plan in plans {
        let random = Random::new(random.number(), &plan.client);
        spawn(publish(cluster.clone(), plan, random, numbers.clone()));
    }
    start_late(cluster, random, numbers);
    for number in (0..WATCHERS).filter(|_| cluster.features.visitors) {
        let client: Client = format!("{WATCHER}{number}").into();
        let random = Random::new(random.number(), "watcher");
        spawn(watch(cluster.clone(), client, random, numbers.clone()));
    }
    if !cluster.features.takeovers {
        return;
    }
    spawn(hurry(cluster.clone(), Random::new(random.number(), "hasty"), numbers.clone()));
    for rival in ["rival 1", "rival 2"] {
        let random = Random::new(random.number(), rival);
        spawn(wander(cluster.clone(), Arc::from(WANDERER), random, numbers.clone()));
    }
}
