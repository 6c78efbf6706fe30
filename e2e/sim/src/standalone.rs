//! A stand-alone broker has no peer to repair from. A flipped bit may cost the message that it
//! hits, and the broker must report that.

use std::time::Duration;

use crate::client::{Numbers, Script};
use crate::cluster::Cluster;
use crate::counters::Count;
use crate::environment::sleep;
use crate::event::Event;
use crate::node::crash;
use crate::random::Random;
use crate::{faults, liveness, policy};

const PREFIX: &str = "kept/";

/// Long enough for a subscription or a snapshot.
const PAUSE: Duration = Duration::from_secs(2);

pub(crate) async fn play(
    cluster: &Cluster,
    random: &mut Random,
    numbers: &Numbers,
) -> Result<(), String> {
    let mut absent = Script::connect(cluster, 0, "absent", true, random, numbers).await?;
    absent.subscribe(PREFIX);
    sleep(PAUSE).await;
    drop(absent);
    // Otherwise the bit could hit the log entry that creates the session, and so its whole queue.
    cluster.nodes().iter().for_each(|node| node.raft.messages().request_snapshot());
    sleep(3 * PAUSE).await;
    let mut publisher = Script::connect(cluster, 0, "publisher", false, random, numbers).await?;
    let count = 20 + random.below(100);
    for seq in 0..count {
        publisher.store(&format!("{PREFIX}{seq}"), seq, 100, true).await?;
    }
    sleep(random.millis(0, 1000)).await;

    let (disk, kind) = (cluster.disk(0), Count::StandaloneDamaged);
    disk.volume().write_back();
    crash(cluster, 0, true, "its disk is damaged", Duration::ZERO);
    let files = disk.volume().image();
    if let Some(what) = faults::damage(&disk, random, Count::BitFlipped, &files) {
        cluster.history.note(Event::Fault { kind, what });
    }
    sleep(PAUSE).await;
    disk.volume().failure = None;
    liveness::serving(cluster).await.map_or(Ok(()), Err)?;
    policy::establish(cluster).await;

    let mut absent = Script::connect(cluster, 0, "absent", true, random, numbers).await?;
    let queued = absent.collect(count).await.len() as u64;
    absent.subscribe(PREFIX);
    let retained = absent.collect(count).await.len() as u64;
    let is_reported = cluster.nodes().iter().any(|node| node.loss().is_some());
    if queued.min(retained) + u64::from(is_reported) < count {
        return Err(format!(
            "{queued} queued and {retained} retained messages of {count} are left (loss reported: {is_reported})"
        ));
    }
    Ok(())
}
