//! Whether the brokers can hold all queues when they are full. Pure.

use operator_api::measure;

use super::wanted::Draft;
use crate::cluster::ValidatedCluster;

/// A volume also holds the log and snapshots.
const VOLUME_PER_QUEUED_BYTE: u64 = 3;
/// The memory of one queued message, roughly.
const INDEX_BYTES: i128 = 150;
/// A broker's budget leaves a quarter of its memory limit free.
const MEMORY_PER_INDEX_BYTE: i128 = 4;

/// What the brokers lack for the queues' limits, with advice; `None` if the queues fit.
pub(super) fn shortage(cluster: &ValidatedCluster, drafts: &[Draft]) -> Option<String> {
    let queues = drafts.iter().filter_map(|draft| draft.record.as_ref().ok()?.queue());
    let bytes = queues.clone().map(|queue| queue.bytes_max).fold(0, u64::saturating_add);
    let bytes_max = cluster.storage.size_bytes / VOLUME_PER_QUEUED_BYTE;
    if bytes > bytes_max {
        return Some(format!(
            "the cluster's queues may grow to {}Mi together, but a volume has room for {}Mi: \
             lower spec.queue.bytesMax, or raise the MqttCluster's spec.storage.size",
            bytes >> 20,
            bytes_max >> 20
        ));
    }
    let memory = measure::quantity(&cluster.resources.limits.get("memory")?.0)? / 1_000_000_000;
    let messages: i128 = queues.map(|queue| i128::from(queue.messages_max)).sum();
    let messages_max = memory / MEMORY_PER_INDEX_BYTE / INDEX_BYTES;
    (messages > messages_max).then(|| {
        format!(
            "the cluster's queues may grow to {messages} messages together, but a broker has \
             memory for about {messages_max}: lower spec.queue.messagesMax, or raise the \
             MqttCluster's spec.resources.limits.memory"
        )
    })
}
