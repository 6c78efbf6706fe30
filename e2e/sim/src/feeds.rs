//! Two integration queues (feeds) with a member on every broker. The history models each as a
//! subscriber, so the delivery invariants cover both, and the order invariant the ordered one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use broker_cluster::feeds::Feeds;
use broker_core::feed::{FeedMember, FeedSpec, Queued};
use broker_core::types::QoS;

use crate::cluster::Cluster;
use crate::environment::{Simulated, sleep, spawn};
use crate::event::{Event, MessageId};
use crate::history::History;
use crate::liveness::within;
use crate::node::Node;

const ORDERED: &str = "feed-ordered";

/// The feed whose members consume concurrently.
pub(crate) const UNORDERED: &str = "feed-unordered";

/// Sessions subscribe to the first prefix from the start, and to the second only later.
const PREFIXES: [&str; 2] = ["t/", "late/"];

/// How long a target takes for a batch, and the wait before another attempt.
const PAUSE: Duration = Duration::from_millis(100);

/// The time limit for the feeds to become active on every broker.
const IN_EFFECT: Duration = Duration::from_secs(30);

/// The identifiers that members have seen.
#[derive(Default)]
struct Seen {
    messages: BTreeMap<u64, MessageId>,
    qos2: BTreeMap<MessageId, u64>,
}

/// Activates the feeds on every broker. On timeout, returns the unmet condition.
pub(crate) async fn start(cluster: &Cluster) -> Option<String> {
    spawn(follow_processes(cluster.clone()));
    let missing = within(IN_EFFECT, || {
        let mut nodes = cluster.nodes().into_iter();
        let node = nodes.find(|node| node.raft.state().feeds().version() == 0)?;
        Some(format!("{} has no feeds", node.id))
    });
    let missing = missing.await;
    for name in [ORDERED, UNORDERED] {
        for prefix in PREFIXES {
            cluster.history.note(Event::Subscribed { client: name.into(), prefix });
        }
    }
    missing
}

/// Starts the feed members on each new process.
async fn follow_processes(cluster: Cluster) {
    let mut known: Vec<Option<Arc<Node>>> = vec![None; cluster.size()];
    let seen = Arc::<Mutex<Seen>>::default();
    loop {
        for (place, known) in known.iter_mut().enumerate() {
            let Some(node) = cluster.node(place) else { continue };
            if known.replace(Arc::clone(&node)).is_some_and(|known| Arc::ptr_eq(&known, &node)) {
                continue;
            }
            for name in [ORDERED, UNORDERED] {
                let feeds = Feeds::new(node.raft.clone());
                let serving = serve(feeds, name, cluster.history.clone(), Arc::clone(&seen));
                let life = node.life.clone();
                spawn(async move { life.during(serving).await });
            }
        }
        sleep(PAUSE).await;
    }
}

async fn serve(feeds: Feeds<Simulated>, name: &str, history: History, seen: Arc<Mutex<Seen>>) {
    let specs = [ORDERED, UNORDERED].map(|name| FeedSpec {
        name: name.to_owned(),
        filters: PREFIXES.map(|prefix| format!("{prefix}#")).into(),
        messages_max: u64::MAX,
        bytes_max: u64::MAX,
        is_ordered: name == ORDERED,
        ..FeedSpec::default()
    });
    loop {
        if feeds.declare(1, specs.to_vec()).await.is_ok()
            && let Ok(member) = feeds.join(name).await
        {
            while let Ok(batch) = member.read(8, usize::MAX).await {
                sleep(PAUSE).await;
                for queued in &batch {
                    let seen = &mut seen.lock().unwrap_or_else(PoisonError::into_inner);
                    match seen.check(queued) {
                        Ok(message) => history.note(Event::Received {
                            client: name.into(),
                            message,
                            qos: QoS::AtLeastOnce,
                            is_retained: false,
                        }),
                        Err(what) => history.violate(format!("feeds: {what}")),
                    }
                    member.acknowledge(&[queued.number]);
                }
            }
        }
        sleep(PAUSE).await;
    }
}

impl Seen {
    /// Checks that each ID identifies one message, and that a QoS 2 message has only one ID.
    fn check(&mut self, queued: &Queued) -> Result<MessageId, String> {
        let (id, publish) = (queued.stamp.id, queued.message.as_publish().ok_or("no PUBLISH")?);
        let seq = String::from_utf8_lossy(publish.payload).parse().map_err(|_| "no number")?;
        let message = MessageId { topic: publish.topic.into(), seq };
        if *self.messages.entry(id).or_insert_with(|| message.clone()) != message {
            return Err(format!("{message} has the identifier of another message"));
        }
        if publish.qos == QoS::ExactlyOnce && *self.qos2.entry(message.clone()).or_insert(id) != id
        {
            return Err(format!("{message} has two identifiers"));
        }
        Ok(message)
    }
}
