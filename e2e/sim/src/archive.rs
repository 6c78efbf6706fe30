//! A stream that is written before the faults. Neither damage, nor a wrong clock, nor the temporary
//! removal of its definition may cost a message. At the end it may fill the disks.

use std::time::Duration;

use broker_core::state::streams::StreamSpec;

use crate::client::{Numbers, Script};
use crate::cluster::Cluster;
use crate::counters::Count;
use crate::disk::{LARGE_BYTES, SIZES};
use crate::environment::{date_at, elapsed, sleep, spawn};
use crate::event::Event;
use crate::features::LIFETIME_SECONDS;
use crate::liveness::{self, within};
use crate::random::Random;

const NAME: &str = "archive";
const TOPIC: &str = "archive/a";
const MESSAGES: u64 = 12;

/// The time limit for a definition to take effect, and for disk space to be released.
const PATIENCE: Duration = Duration::from_secs(90);

/// How far the agreed date may be behind the true one.
const CLOCK_MARGIN: Duration = Duration::from_secs(3);

/// Small enough for the stream to seal chunks, which then move to segments.
const BYTES_MAX: u64 = 64 << 10;

fn spec(bytes_max: u64) -> StreamSpec {
    StreamSpec {
        name: NAME.to_owned(),
        filters: vec![TOPIC.to_owned()],
        bytes_max,
        age_millis_max: Some(u64::from(LIFETIME_SECONDS) * 1000),
        refuses: false,
        groups: Vec::new(),
    }
}

/// Defines the stream, and waits until every broker has that definition.
async fn define(cluster: &Cluster, bytes_max: u64) -> Result<(), String> {
    cluster.archive.send_replace(Some(spec(bytes_max)));
    let missing = || {
        let mut nodes = cluster.nodes().into_iter();
        let node =
            nodes.find(|it| !it.raft.state().streams().specs().contains(&spec(bytes_max)))?;
        Some(format!("{} does not apply a retention of {bytes_max} bytes", node.id))
    };
    within(PATIENCE, missing).await.map_or(Ok(()), Err)
}

pub(crate) async fn write(
    cluster: &Cluster,
    random: &mut Random,
    numbers: &Numbers,
) -> Result<(), String> {
    define(cluster, BYTES_MAX).await?;
    let mut client = Script::connect(cluster, 0, "archivist", false, random, numbers).await?;
    for seq in 0..MESSAGES {
        client.store(TOPIC, seq, 400, false).await?;
    }
    Ok(())
}

/// Removes the definition for a while, or misspells its name.
pub(crate) fn remove_definition(cluster: &Cluster, random: &mut Random) {
    if !cluster.features.archive {
        return;
    }
    let typo = StreamSpec { name: "archiv".to_owned(), ..spec(BYTES_MAX) };
    cluster.archive.send_replace(random.percent(50).then_some(typo));
    let (cluster, pause) = (cluster.clone(), random.millis(500, 5000));
    let what = format!("{NAME} has no definition for {pause:.1?}");
    cluster.history.note(Event::Fault { kind: Count::DefinitionRemoved, what });
    spawn(async move {
        sleep(pause).await;
        if !cluster.is_ending() {
            cluster.archive.send_replace(Some(spec(BYTES_MAX)));
        }
    });
}

/// Checks that every broker replays all messages.
pub(crate) async fn read(
    cluster: &Cluster,
    random: &mut Random,
    numbers: &Numbers,
) -> Result<(), String> {
    define(cluster, BYTES_MAX).await?;
    for place in 0..cluster.size() {
        let mut client =
            Script::connect(cluster, place, "historian", false, random, numbers).await?;
        client.subscribe(&format!("$stream/{NAME}/@first/"));
        let found = client.collect(MESSAGES).await;
        if !found.iter().copied().eq(0..MESSAGES) {
            return Err(format!("place {place} replays {found:?} of {MESSAGES} messages"));
        }
        cluster.history.count(Count::ArchivesRead);
    }
    read_by_time(cluster, random, numbers).await
}

/// Publishes through every broker, one of which may have a wrong clock. A replay from the true date
/// or age must then return exactly these messages.
async fn read_by_time(
    cluster: &Cluster,
    random: &mut Random,
    numbers: &Numbers,
) -> Result<(), String> {
    let (since, count) = (elapsed().saturating_sub(CLOCK_MARGIN), cluster.size() as u64);
    for place in 0..cluster.size() {
        let mut client =
            Script::connect(cluster, place, "archivist", false, random, numbers).await?;
        client.store(TOPIC, MESSAGES + place as u64, 40, false).await?;
    }
    for (place, by_date) in (0..cluster.size()).flat_map(|place| [(place, true), (place, false)]) {
        let mut client =
            Script::connect(cluster, place, "historian", false, random, numbers).await?;
        let age = elapsed().saturating_sub(since).as_millis();
        let start = if by_date { date_at(since) } else { format!("-{age}ms") };
        client.subscribe(&format!("$stream/{NAME}/@{start}/"));
        let found = client.collect(count).await;
        if !found.iter().copied().eq(MESSAGES..MESSAGES + count) {
            return Err(format!("place {place} replays {found:?} from {start}"));
        }
    }
    Ok(())
}

/// Publishes through the only broker with a large disk. The cluster must refuse messages before it
/// stalls, and accept them again once the retention is lower.
pub(crate) async fn fill_disks(
    cluster: &Cluster,
    random: &mut Random,
    numbers: &Numbers,
) -> Result<(), String> {
    define(cluster, LARGE_BYTES / 16).await?;
    let large = random.place(cluster.size());
    for place in (0..cluster.size()).filter(|place| *place != large) {
        let free = (16 + random.below(12)) * SIZES.log_segment_bytes;
        cluster.disk(place).volume().shrink(free);
        let what = format!("place {place} has {free} free bytes");
        cluster.history.note(Event::Fault { kind: Count::DiskSmall, what });
    }
    let mut client = Script::connect(cluster, large, "filler", false, random, numbers).await?;
    let mut seq = MESSAGES;
    while client.publish(TOPIC, seq, 4_000, false).await? < 0x80 {
        seq += 1;
        if seq > 500 {
            return Err("the cluster accepts more than a quorum can store".to_owned());
        }
        sleep(Duration::from_millis(100)).await;
    }
    define(cluster, 4 << 10).await?;
    let low = || {
        let node = cluster.nodes().into_iter().find(|node| !node.is_ready());
        let low = node.map(|node| format!("{} accepts nothing after a lower retention", node.id));
        liveness::not_serving(cluster).or(low)
    };
    within(PATIENCE, low).await.map_or(Ok(()), Err)
}
