//! The problems of what runs out: room and certificates. Pure.

use std::collections::BTreeMap;

use broker_admin_api::ProblemSeverity::{Critical, Warning};
use broker_admin_api::{BrokerStatus, Fill, Problem, ProblemSeverity, ProblemSubject, Usage};

use super::{Facts, cause, problem};

const NEARLY_FULL_PERCENT: u64 = 90;
/// A disk with this much room is not nearly full, however large it is.
const AMPLE_DISK_BYTES: u64 = 2 << 30;
/// People renew a stand-alone broker's certificate.
const NOTICE_ALONE_SECONDS: i64 = 7 * 24 * 3_600;
/// A cluster's certificates may live for only a day, and the operator reports a failed renewal.
const NOTICE_IN_CLUSTER_SECONDS: i64 = 3_600;

/// What it limits, how full that is, what happens at the limit, and the next step.
type Limit = (&'static str, fn(&Usage) -> Fill, &'static str, &'static str);

const LIMITS: [Limit; 8] = [
    (
        "disk space",
        |usage| match usage.disk.max.saturating_sub(usage.disk.used) < AMPLE_DISK_BYTES {
            true => usage.disk,
            false => Fill::default(),
        },
        "messages that must be stored are refused",
        "Enlarge the disk, or delete sessions with long queues.",
    ),
    (
        "memory",
        |usage| usage.memory,
        "new clients are refused",
        "Give the broker more memory, or delete sessions with long queues.",
    ),
    (
        "connections",
        |usage| usage.connections,
        "new clients are refused",
        "Raise the limit of connections, or spread the clients over more brokers.",
    ),
    (
        "durable sessions",
        |usage| usage.sessions,
        "no further session is stored",
        "Delete the sessions of clients that are gone, or raise the limit.",
    ),
    ("queued messages", |usage| usage.queued_messages, "messages are dropped", LONG_QUEUES),
    ("queued bytes", |usage| usage.queued_bytes, "messages are dropped", LONG_QUEUES),
    ("retained messages", |usage| usage.retained_messages, NOT_RETAINED, OLD_RETAINED),
    ("retained bytes", |usage| usage.retained_bytes, NOT_RETAINED, OLD_RETAINED),
];
const LONG_QUEUES: &str =
    "Sort the clients by queue. Delete those that are gone, or raise the limit.";
const NOT_RETAINED: &str = "no further message is retained";
const OLD_RETAINED: &str = "Delete retained messages that nobody needs, or raise the limit.";

impl Facts<'_> {
    /// The limits that some broker has reached (`Critical`), or else is near to (`Warning`).
    pub(super) fn limits(&self, severity: ProblemSeverity) -> Vec<Problem> {
        let one = |(what, fill, effect, next_step): Limit| {
            let percent = |of: &BrokerStatus| fill(of.usage.as_ref()?).percent();
            let full = self.statuses().filter_map(|of| Some((&of.name, percent(of)?)));
            let full: Vec<_> =
                full.filter(|(_, percent)| *percent >= NEARLY_FULL_PERCENT).collect();
            let title = match (full.iter().map(|(_, percent)| *percent).max()?, severity) {
                (100, Critical) => format!("The limit of {what} is reached"),
                (..100, Warning) => format!("The limit of {what} is near"),
                _ => return None,
            };
            let uses: Vec<_> =
                full.iter().map(|(name, used)| format!("{name} uses {used} %")).collect();
            let detail = format!("Broker {}. At the limit, {effect}.", uses.join(", "));
            Some(problem(severity, ProblemSubject::Capacity, None, [&title, &detail, next_step]))
        };
        LIMITS.into_iter().filter_map(one).collect()
    }

    pub(super) fn expired_certificates(&self) -> Vec<Problem> {
        self.certificates(Critical, "has expired", |left| left <= 0)
    }

    pub(super) fn expiring_certificates(&self) -> Vec<Problem> {
        let (notice, words) = match self.is_alone {
            true => (NOTICE_ALONE_SECONDS, "expires within a week"),
            false => (NOTICE_IN_CLUSTER_SECONDS, "expires within an hour"),
        };
        self.certificates(Warning, words, |left| (1..=notice).contains(&left))
    }

    fn certificates(
        &self,
        severity: ProblemSeverity,
        words: &str,
        is_meant: impl Fn(i64) -> bool,
    ) -> Vec<Problem> {
        let next_step = match self.is_alone {
            true => "Replace its files. The broker reads them again by itself.",
            false => "Run `kubectl mqtt why` to learn why it was not renewed.",
        };
        let mut problems = Vec::new();
        for BrokerStatus { name, certificates, .. } in self.statuses() {
            let server = ("server", &certificates.server, "Clients");
            for (kind, served, others) in [server, ("peer", &certificates.peer, "Other brokers")] {
                if served.as_ref().is_some_and(|of| is_meant(of.not_after.saturating_sub(self.now)))
                {
                    let title = format!("The {kind} certificate of {name} {words}");
                    let detail = format!("{others} refuse an expired certificate.");
                    let texts = [&title, &detail, next_step];
                    problems.push(problem(
                        severity,
                        ProblemSubject::Certificate,
                        Some(name),
                        texts,
                    ));
                }
            }
        }
        problems
    }

    /// Files that were refused, and checks of revocation that are out of date.
    pub(super) fn certificate_files(&self) -> Vec<Problem> {
        let refused = self.statuses().filter_map(|BrokerStatus { name, certificates, .. }| {
            let why = cause(&certificates.last_reload_error.as_ref()?.message);
            let title = format!("Broker {name} refuses its new certificate files");
            let detail = format!("{why} The earlier files stay in force.");
            let texts = [&title, &detail, "Correct the file that the cause names."];
            Some(problem(Warning, ProblemSubject::Certificate, Some(name), texts))
        });
        let checks = self.statuses().flat_map(|status| &status.certificates.revocation_checks);
        let stale = checks.filter_map(|of| Some((&of.origin, (of.stale.as_ref()?, &of.failure))));
        let stale = BTreeMap::from_iter(stale).into_iter().map(|(origin, (stale, failure))| {
            let title = format!("The revocations of {origin} are out of date");
            let detail =
                cause(&failure.as_ref().map_or(stale.clone(), |why| format!("{stale}; {why}")));
            let texts = [&title, &detail, "Renew the list, or make its server reachable."];
            problem(Warning, ProblemSubject::Certificate, None, texts)
        });
        refused.chain(stale).collect()
    }
}
