//! Checks that the brokers have capacity for all integration queues and streams. Pure.

use broker_config::QueueSpec;
use operator_api::measure;

use super::desired::Draft;
use crate::capacity::{Bytes, stream_disk};
use crate::cluster::ValidatedCluster;

/// A volume also holds the log and snapshots.
const VOLUME_PER_QUEUED_BYTE: u64 = 3;
/// The memory of one queued message, roughly.
const INDEX_BYTES: i128 = 150;
/// A broker's budget leaves a quarter of its memory limit free.
const MEMORY_PER_INDEX_BYTE: i128 = 4;

/// The storage that queues and streams need at their limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StorageDemand {
    pub(super) queued_bytes: u64,
    pub(super) queued_messages: u64,
    pub(super) stream_bytes: u64,
}

impl StorageDemand {
    pub(super) const fn of_queue(queue: &QueueSpec) -> Self {
        Self { queued_bytes: queue.bytes_max, queued_messages: queue.messages_max, stream_bytes: 0 }
    }

    pub(super) fn of_all(drafts: &[Draft]) -> Self {
        let each = drafts.iter().filter_map(|draft| Some(draft.record.as_ref().ok()?.room()));
        each.fold(Self::default(), |sum, one| Self {
            queued_bytes: sum.queued_bytes.saturating_add(one.queued_bytes),
            queued_messages: sum.queued_messages.saturating_add(one.queued_messages),
            stream_bytes: sum.stream_bytes.saturating_add(one.stream_bytes),
        })
    }
}

/// Describes the brokers' capacity shortfall, with advice; `None` if there is none.
pub(super) fn capacity_shortfall(
    cluster: &ValidatedCluster,
    room: StorageDemand,
) -> Option<String> {
    queue_shortfall(cluster, room).or_else(|| stream_shortfall(cluster, room))
}

fn stream_shortfall(cluster: &ValidatedCluster, room: StorageDemand) -> Option<String> {
    let queues = room.queued_bytes.saturating_mul(VOLUME_PER_QUEUED_BYTE);
    let (needed, size) =
        (stream_disk(room.stream_bytes).saturating_add(queues), cluster.storage.size_bytes);
    (needed > size).then(|| {
        let [streams, needed, size] = [room.stream_bytes, needed, size].map(Bytes);
        format!(
            "the cluster's streams may grow to {streams}, and need {needed} of disk together with \
             its queues, but a volume has {size}: lower an MqttStream's spec.retention.bytes, or \
             raise the MqttCluster's spec.storage.size"
        )
    })
}

fn queue_shortfall(cluster: &ValidatedCluster, room: StorageDemand) -> Option<String> {
    let bytes = room.queued_bytes;
    let bytes_max = cluster.storage.size_bytes / VOLUME_PER_QUEUED_BYTE;
    if bytes > bytes_max {
        return Some(format!(
            "the cluster's queues may grow to {}Mi together, but a volume has capacity for {}Mi: \
             lower spec.queue.bytesMax, or raise the MqttCluster's spec.storage.size",
            bytes >> 20,
            bytes_max >> 20
        ));
    }
    let memory = measure::quantity(&cluster.resources.limits.get("memory")?.0)? / 1_000_000_000;
    let messages = i128::from(room.queued_messages);
    let messages_max = memory / MEMORY_PER_INDEX_BYTE / INDEX_BYTES;
    (messages > messages_max).then(|| {
        format!(
            "the cluster's queues may grow to {messages} messages together, but a broker has \
             memory for about {messages_max}: lower spec.queue.messagesMax, or raise the \
             MqttCluster's spec.resources.limits.memory"
        )
    })
}
