//! Alerting rules. Each has a section in `docs/reference/alerts.md`. Pure.

mod rules_schemas_streams;

use std::time::Duration;

use serde_json::{Value, json};

use crate::rollout::HaltReason;

const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
/// The shortest lifetime of a certificate that is renewed 30 days before its end.
const FULL_LIFETIME: u64 = 90 * DAY;

/// Clients are affected, or will be soon.
const CRITICAL: &str = "critical";
/// Action is required, but clients are still served.
const WARNING: &str = "warning";

/// The `Upgrading` reasons that require manual intervention.
const HALTED: [HaltReason; 3] =
    [HaltReason::BrokerNotReady, HaltReason::ClientsRefused, HaltReason::VersionNotAvailable];

/// The cluster that alerts are about.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'a> {
    /// Its namespace.
    pub namespace: &'a str,
    /// Its name.
    pub name: &'a str,
    /// Whether it has ever had a quorum. This suppresses alerts during initial set-up.
    pub is_bootstrapped: bool,
    /// The lifetime of its brokers' certificates.
    pub leaf_lifetime: Duration,
    /// The size of a broker's volume.
    pub volume_bytes: u64,
}

/// In `expression`, `$brokers` selects the series of the cluster's brokers, and `$cluster` the
/// operator's series about the cluster.
struct Alert {
    name: &'static str,
    severity: &'static str,
    expression: String,
    pending_seconds: u64,
    summary: &'static str,
}

impl Alert {
    fn rule(&self, about: &str, mut labels: Value, runbook: &str) -> Value {
        labels["severity"] = self.severity.into();
        json!({
            "alert": self.name,
            "expr": self.expression.split_whitespace().collect::<Vec<_>>().join(" "),
            "for": format!("{}s", self.pending_seconds),
            "labels": labels,
            "annotations": {
                "summary": self.summary,
                "description": format!("{about}: {}", self.summary),
                "runbook_url": format!("{runbook}#{}", self.name.to_lowercase()),
            },
        })
    }
}

/// The spec of a cluster's PrometheusRule, which is also a rule file for Prometheus.
#[must_use]
pub fn cluster_rules(subject: &Subject<'_>, runbook: &str) -> Value {
    let Subject { namespace, name, .. } = subject;
    let brokers = format!(r#"namespace="{namespace}",pod=~"{name}-[0-9]+""#);
    let cluster = format!(r#"mqtt_namespace="{namespace}",mqtt_cluster="{name}""#);
    let about = format!("MqttCluster {namespace}/{name}")
        + "{{ with $labels.pod }}, broker {{ . }}{{ end }}"
        + "{{ with $labels.certificate }}, {{ . }} certificate{{ end }}"
        + "{{ with $labels.secret }} in Secret {{ . }}, entry {{ $labels.entry }}{{ end }}"
        + "{{ with $labels.source }}, source {{ . }}{{ end }}"
        + "{{ with $labels.check }}, {{ . }} of {{ $labels.scope }}{{ end }}"
        + "{{ with $labels.kind }}, {{ . }} {{ $labels.name }}{{ end }}"
        + "{{ with $labels.schema }}, schema {{ . }}{{ end }}"
        + "{{ with $labels.extension }}, extension {{ . }}{{ end }}"
        + "{{ with $labels.stream }}, stream {{ . }}{{ end }}"
        + "{{ with $labels.group }}, group {{ . }}{{ end }}"
        + "{{ with $labels.reason }}, reason {{ . }}{{ end }}";
    let mut alerts = Vec::new();
    if subject.is_bootstrapped {
        alerts.extend(consensus());
        alerts.extend(changes());
        alerts.push(rotation());
        alerts.push(backups());
    }
    alerts.extend(certificates(subject.leaf_lifetime));
    alerts.extend(disk(subject.volume_bytes));
    alerts.extend(hosts());
    alerts.extend(messages());
    alerts.push(identity_providers());
    alerts.extend(revocation_checks());
    alerts.extend(rules_schemas_streams::integrations());
    alerts.extend(rules_schemas_streams::schemas());
    alerts.extend(rules_schemas_streams::extensions());
    alerts.extend(rules_schemas_streams::streams());
    let rules = alerts.into_iter().map(|alert| {
        let expression = match NEED_RUNNING_BROKERS.contains(&alert.name) {
            true => format!(r#"({}) unless on () mqtt_operator_cluster_condition{{$cluster,reason="Hibernated"}}"#, alert.expression),
            false => alert.expression.clone(),
        };
        let expression =
            expression.replace("$brokers", &brokers).replace("$cluster", &cluster);
        let labels = json!({"namespace": namespace, "mqtt_cluster": name});
        Alert { expression, ..alert }.rule(&about, labels, runbook)
    });
    let rules: Vec<Value> = rules.collect();
    json!({"groups": [{"name": format!("dunlin.{namespace}.{name}"), "rules": rules}]})
}

/// The alerts that a hibernated cluster would fire.
const NEED_RUNNING_BROKERS: [&str; 3] =
    ["MqttNoQuorum", "MqttVoterMissing", "MqttRightsNotEnforced"];

/// The same for the operator that runs in `namespace`.
#[must_use]
pub fn operator_rules(namespace: &str, runbook: &str) -> Value {
    let alert = Alert {
        name: "MqttOperatorDown",
        severity: CRITICAL,
        expression: format!(r#"absent(mqtt_operator_leader{{namespace="{namespace}"}} == 1)"#),
        pending_seconds: 5 * MINUTE,
        summary: "No operator is the leader, so ACLs are not updated and certificates are not renewed.",
    };
    let about = format!("Namespace {namespace}");
    let rule = alert.rule(&about, json!({"namespace": namespace}), runbook);
    json!({"groups": [{"name": "dunlin.operator", "rules": [rule]}]})
}

fn consensus() -> [Alert; 4] {
    let members = r#"mqtt_broker_raft_members{$brokers,part="voter"}"#;
    // Without `vector(0)`, a cluster whose brokers are all gone would have no series and no alert.
    let voters = format!("(max({members}) or vector(0))");
    // A voter counts only if it has enough peer links for a quorum.
    let present = format!(
        r#"(count(max by (pod) (mqtt_broker_raft_role{{$brokers,role=~"leader|follower"}}) == 1
        and max by (pod) (mqtt_broker_peer_links{{$brokers,direction="dialled"}})
        >= floor(max by (pod) ({members}) / 2)) or vector(0))"#
    );
    // The operator's metrics distinguish a failed scrape from a failed cluster.
    let no_quorum = format!(
        r#"{present} <= {voters} / 2 unless on ()
        mqtt_operator_cluster_condition{{$cluster,condition="QuorumHealthy",status="True"}}
        unless on () mqtt_broker_raft_hears_leader{{$brokers}} == 1"#
    );
    [
        Alert {
            name: "MqttNoQuorum",
            severity: CRITICAL,
            expression: no_quorum.clone(),
            pending_seconds: MINUTE,
            summary: "Most voters are down or partitioned, so nothing can be committed.",
        },
        Alert {
            name: "MqttNoLeader",
            severity: CRITICAL,
            expression: format!(
                "max(mqtt_broker_raft_hears_leader{{$brokers}}) == 0 unless ({no_quorum})"
            ),
            pending_seconds: MINUTE,
            summary: "There is no Raft leader although enough voters are up, so nothing can be committed.",
        },
        Alert {
            name: "MqttVoterMissing",
            severity: WARNING,
            expression: format!("{present} < clamp_min({voters}, 1) unless ({no_quorum})"),
            pending_seconds: 10 * MINUTE,
            summary: "A voter is down, partitioned or not scraped. Another failure may cost the quorum.",
        },
        Alert {
            name: "MqttLinkUnstable",
            severity: WARNING,
            // A rollout closes each of a broker's at most six links once.
            expression: r#"increase(mqtt_broker_peer_links_closed_total{$brokers}[5m]) > 10
                or mqtt_operator_cluster_condition{$cluster,condition="LinksStable",reason="LinkDown"}"#
                .into(),
            pending_seconds: 2 * MINUTE,
            summary: "Peer links are down or keep closing, so messages may not reach other brokers.",
        },
    ]
}

/// Renewal is due when a third of the lifetime is left. So the thresholds shrink with a lifetime
/// below 90 days, or they would fire for healthy certificates.
fn certificates(lifetime: Duration) -> [Alert; 3] {
    let scaled = |seconds: u64| seconds * lifetime.as_secs().min(FULL_LIFETIME) / FULL_LIFETIME;
    let within = |days: u64| {
        format!(
            "min by (certificate) (mqtt_broker_certificate_not_after_seconds{{$brokers}} > 0)
            - time() < {}",
            scaled(days * DAY),
        )
    };
    // The operator knows every certificate, its lifetime and its Secret. The brokers know what they
    // really serve, and report it while the operator is down.
    let either = |days: &str, served: String| {
        format!(
            r#"max by (certificate, secret, entry)
            (mqtt_operator_certificates_expiring{{$cluster,days=~"{days}"}} > 0)
            or on (certificate) ({served})"#
        )
    };
    [
        Alert {
            name: "MqttCertificateNotRenewed",
            severity: WARNING,
            expression: either("30", format!("{} unless {}", within(30), within(14))),
            // A renewal at the last moment needs time to reach the pods.
            pending_seconds: scaled(HOUR).max(5 * MINUTE),
            summary: "A certificate expires within 30 days, and its renewal is overdue. \
                The condition CertificatesRenewed says what to do.",
        },
        Alert {
            name: "MqttCertificateExpiring",
            severity: WARNING,
            expression: either("14", format!("{} unless {}", within(14), within(7))),
            pending_seconds: MINUTE,
            summary: "A certificate expires within 14 days. \
                The condition CertificatesRenewed says what to do.",
        },
        Alert {
            name: "MqttCertificateAboutToExpire",
            severity: CRITICAL,
            expression: either("7|0", within(7)),
            pending_seconds: MINUTE,
            summary: "A certificate expires within 7 days, or has expired. \
                The condition CertificatesRenewed says what to do.",
        },
    ]
}

fn disk(volume_bytes: u64) -> [Alert; 2] {
    let free = "mqtt_broker_disk_free_bytes{$brokers}";
    [
        Alert {
            name: "MqttDiskFilling",
            severity: WARNING,
            // The log grows until each snapshot, so a trend on a nearly empty volume means nothing.
            expression: format!(
                "min by (pod) (predict_linear({free}[1h], {}) < 0 and {free} < {})",
                12 * HOUR,
                volume_bytes / 2,
            ),
            pending_seconds: 15 * MINUTE,
            summary: "At the rate of the last hour, the disk will be full within 12 hours.",
        },
        Alert {
            name: "MqttDiskFull",
            severity: CRITICAL,
            expression: "max by (pod) (mqtt_broker_disk_low{$brokers}) == 1".into(),
            pending_seconds: MINUTE,
            summary: "The disk is nearly full, so durable and retained messages are refused.",
        },
    ]
}

fn hosts() -> [Alert; 6] {
    let repairs = |state: &str| {
        format!(r#"max by (pod) (mqtt_broker_storage_repairs{{$brokers,state="{state}"}}) > 0"#)
    };
    [
        Alert {
            name: "MqttDiskHung",
            severity: CRITICAL,
            expression: "max by (pod) (mqtt_broker_disk_hung{$brokers}) == 1".into(),
            pending_seconds: MINUTE,
            summary: "A broker's disk completes no writes, so it cannot store messages or vote.",
        },
        Alert {
            name: "MqttStorageRepaired",
            severity: WARNING,
            expression: repairs("repaired"),
            pending_seconds: MINUTE,
            summary: "A broker repaired damaged data in the last 24 hours. Its disk may be failing.",
        },
        Alert {
            name: "MqttStorageDamaged",
            severity: WARNING,
            expression: repairs("repairing"),
            pending_seconds: 5 * MINUTE,
            summary: "A broker has damaged or diverged data, and the repair has not completed.",
        },
        Alert {
            name: "MqttDataLost",
            severity: CRITICAL,
            expression: repairs("lost"),
            pending_seconds: MINUTE,
            summary: "A broker lost stored data in the last 24 hours.",
        },
        Alert {
            name: "MqttClockSkew",
            severity: WARNING,
            expression: "max by (pod) (mqtt_broker_clock_skewed{$brokers}) == 1".into(),
            pending_seconds: 5 * MINUTE,
            summary: "A broker's clock differs from the cluster time.",
        },
        Alert {
            name: "MqttClusterThreadBusy",
            severity: WARNING,
            expression:
                "max by (pod) (rate(mqtt_broker_cluster_turn_seconds_sum{$brokers}[5m])) > 0.8"
                    .into(),
            pending_seconds: 10 * MINUTE,
            summary: "The thread that replicates and forwards messages is over 80% busy.",
        },
    ]
}

fn messages() -> [Alert; 3] {
    [
        Alert {
            name: "MqttMessagesDropped",
            severity: WARNING,
            // A single drop in the first group fires the alert. Other drops must persist.
            expression: r#"sum by (reason) (
                increase(mqtt_broker_messages_dropped_total{$brokers,
                    reason=~"queue_full|disk_full|forward_malformed"}[15m])
                or increase(mqtt_broker_messages_dropped_total{$brokers,reason="slow_consumer"}[3m])
                or increase(mqtt_broker_forward_batches_dropped_total{$brokers}[3m])) > 0"#
                .into(),
            pending_seconds: 5 * MINUTE,
            summary: "Messages are dropped before they reach their subscribers.",
        },
        Alert {
            name: "MqttSessionQueueFilling",
            severity: WARNING,
            expression: "max by (limit) (mqtt_broker_durable_queue_used_percent{$brokers}) > 50 \
                or max by (limit) (mqtt_broker_memory_queue_used_percent{$brokers}) > 50"
                .into(),
            pending_seconds: MINUTE,
            summary: "A session's queue, or the space for all of them, is over half full.",
        },
        Alert {
            name: "MqttQueueAging",
            severity: WARNING,
            expression:
                r#"max(mqtt_broker_durable_queue_age_seconds{$brokers,client="connected"}) > 600"#
                    .into(),
            pending_seconds: 5 * MINUTE,
            summary: "A connected client is more than 10 minutes behind its queue.",
        },
    ]
}

fn changes() -> [Alert; 2] {
    let halted = HALTED.map(HaltReason::as_str).join("|");
    [
        Alert {
            name: "MqttRightsNotEnforced",
            severity: CRITICAL,
            // The reason label is dropped, because each change would restart the pending time.
            expression: r#"max(mqtt_operator_cluster_condition{$cluster,condition="PolicyInSync",
                status="False",reason!="NoBrokerServes"}
                or (mqtt_broker_policy_behind{$brokers} == 1
                and mqtt_broker_clients_connected{$brokers} > 0))"#
                .into(),
            pending_seconds: 5 * MINUTE,
            summary: "A broker serves clients without the latest users and ACLs.",
        },
        Alert {
            name: "MqttRolloutStopped",
            severity: WARNING,
            expression: format!(
                r#"max(mqtt_operator_cluster_condition{{$cluster,condition="Upgrading",
                reason=~"{halted}"}} or
                mqtt_operator_cluster_condition{{$cluster,condition="Reverted",status="True"}})"#
            ),
            pending_seconds: 5 * MINUTE,
            summary: "A rollout has stopped or was rolled back.",
        },
    ]
}

fn rotation() -> Alert {
    Alert {
        name: "MqttRotationHeld",
        severity: WARNING,
        // The range bridges a restart of the operator, which would restart the pending time.
        expression: "max(max_over_time(mqtt_operator_rotation_waiting{$cluster}[5m])) > 0".into(),
        pending_seconds: HOUR,
        summary: "A CA rotation is waiting for a broker or a manual step, so the old keys stay in use.",
    }
}

fn backups() -> Alert {
    Alert {
        name: "MqttBackupFailing",
        severity: WARNING,
        // The range bridges a restart of the operator, which would restart the pending time.
        expression: "max(max_over_time(mqtt_operator_failing_backups{$cluster}[5m])) > 0".into(),
        pending_seconds: HOUR,
        summary: "A scheduled backup keeps failing, so the latest archive is increasingly out of date.",
    }
}

fn identity_providers() -> Alert {
    Alert {
        name: "MqttIdentitySourceDown",
        severity: CRITICAL,
        // Only a response closes the circuit breaker, so it stays open on an idle broker.
        expression: "max by (source) (mqtt_broker_identity_breaker_open{$brokers} == 1
            and increase(mqtt_broker_identity_failures_total{$brokers}[5m]) > 0)"
            .into(),
        pending_seconds: 2 * MINUTE,
        summary: "An identity provider keeps failing, so its users cannot log in.",
    }
}

fn revocation_checks() -> [Alert; 2] {
    let any = |name: &str| {
        format!("max by (check, scope) (mqtt_broker_revocation_check_{name}{{$brokers}}) == 1")
    };
    [
        Alert {
            name: "MqttRevocationNotRefreshed",
            severity: WARNING,
            expression: format!("{} unless {}", any("failing"), any("stale")),
            pending_seconds: 30 * MINUTE,
            summary: "A CRL or an OCSP response cannot be refreshed.",
        },
        Alert {
            name: "MqttRevocationStale",
            severity: CRITICAL,
            expression: any("stale"),
            pending_seconds: 5 * MINUTE,
            summary: "A CRL or an OCSP staple is out of date or missing.",
        },
    ]
}
