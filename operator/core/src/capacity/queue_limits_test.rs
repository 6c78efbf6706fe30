//! Tests of the `QueuesFit` condition.

use super::queues_fit;
use crate::cluster::fixture::validated;
use crate::condition::{ConditionStatus, Finding};

const GIGABYTE: &str = "resources: {limits: {memory: 1Gi}}";

fn finding(fields: &str) -> Finding {
    queues_fit(&validated(&format!("{{version: 0.1.0, {fields}}}"))).unwrap()
}

#[track_caller]
fn warns(fields: &str, reason: &str, text: &str) {
    let finding = finding(fields);
    assert_eq!((finding.status, &*finding.reason), (ConditionStatus::False, reason));
    assert!(finding.message.contains(text), "{}", finding.message);
}

#[test]
fn default_limits_raise_no_warning() {
    assert_eq!(finding("").status, ConditionStatus::True);
    for memory in ["512Mi", "1.5Gi", "8Gi"] {
        let finding = finding(&format!("resources: {{limits: {{memory: {memory}}}}}"));
        assert_eq!(finding.status, ConditionStatus::True, "{finding:?}");
    }
}

#[test]
fn limits_beyond_the_memory_are_a_warning() {
    for fields in [
        "retained: {bytesMax: 1Gi}",
        "brokerConfig: {sessions: {queued_bytes_total_max: 500000000}}",
        "brokerConfig: {sessions: {durable_cache_bytes: 500000000}}",
        "brokerConfig: {sessions: {queued_messages_total_max: 9000000000000000000}}",
        "brokerConfig: {limits: {memory_bytes_max: 4000000000}}",
    ] {
        warns(&format!("{GIGABYTE}, {fields}"), "MemoryTooSmall", "raise resources.limits.memory");
    }
}

#[test]
fn limits_beyond_the_disk_raise_a_warning_with_the_required_size() {
    let queues = "brokerConfig: {sessions: {durable_bytes_max: 5368709120}}";
    warns(queues, "DiskTooSmall", "need 13Gi of disk");
    assert_eq!(
        finding(&format!("{queues}, storage: {{size: 13Gi}}")).status,
        ConditionStatus::True
    );
    assert_eq!(finding(&format!("{queues}, durability: memory")).status, ConditionStatus::True);
    warns("resources: {limits: {memory: 32Gi}}", "DiskTooSmall", "storage.size is 10Gi");
    warns("sessions: {queuedBytesMax: 20Gi}", "DiskTooSmall", "sessions.queuedBytesMax (20Gi)");
    warns(&format!("{queues}, {GIGABYTE}"), "MemoryTooSmall", "of disk");
}

#[test]
fn fifty_million_messages_fit_into_a_small_memory_and_one_session_may_hold_millions() {
    let finding = finding(
        "resources: {limits: {memory: 8Gi}}, storage: {size: 64Gi}, \
         sessions: {queuedMessagesMax: 30000000, queuedBytesMax: 16Gi}, \
         brokerConfig: {sessions: {durable_bytes_max: 29000000000, queued_messages_total_max: 50000000}}",
    );
    assert_eq!(finding.status, ConditionStatus::True, "{finding:?}");
}

#[test]
fn a_queue_limit_above_the_total_limit_raises_a_warning() {
    let fields = format!("{GIGABYTE}, sessions: {{queuedBytesMax: 1Gi}}");
    warns(&fields, "QueueAboveTotal", "together may queue 154Mi");
    warns(&format!("{fields}, durability: memory"), "QueueAboveTotal", "queued_bytes_total_max");
}

#[test]
fn the_memory_limit_of_the_pod_template_counts() {
    let pod = format!("podTemplate: {{spec: {{containers: [{{name: broker, {GIGABYTE}}}]}}}}");
    let fields = "resources: {limits: {memory: 8Gi}}, retained: {bytesMax: 1Gi}";
    warns(&format!("{fields}, {pod}"), "MemoryTooSmall", "can use 538Mi");
}

#[test]
fn without_kubernetes_resources_and_volumes_do_not_count() {
    let mut cluster =
        validated(&format!("{{version: 0.1.0, {GIGABYTE}, retained: {{bytesMax: 20Gi}}}}"));
    cluster.platform = crate::cluster::Platform::Local;
    assert_eq!(queues_fit(&cluster).unwrap().status, ConditionStatus::True);
}
