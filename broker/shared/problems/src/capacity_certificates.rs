//! Capacity and certificate problems. Pure.

use std::cmp::Reverse;

use std::collections::BTreeMap;

use broker_admin_api::ProblemSeverity::{Critical, Warning};
use broker_admin_api::{
    BrokerStatus, Fill, NearLimit, Problem, ProblemSeverity, ProblemSubject, Usage,
};

use super::{HealthInputs, as_sentence, problem};

/// A disk with this much free space is never reported as nearly full.
const AMPLE_DISK_BYTES: u64 = 2 << 30;
/// A stand-alone broker's certificate is renewed manually, which needs more notice.
const NOTICE_ALONE_SECONDS: i64 = 7 * 24 * 3_600;
/// A cluster's certificates may live for only a day, and the operator reports a failed renewal.
const NOTICE_IN_CLUSTER_SECONDS: i64 = 3_600;

/// The resource name, its usage unless only a [`NearLimit`] has it, the effect of reaching the limit, and the next step.
type Limit = (&'static str, fn(&Usage) -> Fill, &'static str, &'static str);

const LIMITS: [Limit; 14] = [
    (
        "disk space",
        |usage| match usage.disk.max.saturating_sub(usage.disk.used) < AMPLE_DISK_BYTES {
            true => usage.disk,
            false => Fill::default(),
        },
        "messages that must be stored are rejected",
        "Enlarge the disk, or delete sessions with long queues.",
    ),
    (
        "memory",
        |usage| usage.memory,
        "new clients are rejected",
        "Give the broker more memory, or delete sessions with long queues.",
    ),
    (
        "connections",
        |usage| usage.connections,
        "new clients are rejected",
        "Raise the connection limit, or spread the clients over more brokers.",
    ),
    (
        "durable sessions",
        |usage| usage.sessions,
        "the users with the most sessions get no new ones",
        "Delete abandoned sessions, or raise the limit.",
    ),
    ("queued messages", |usage| usage.queued_messages, QUEUES_FULL, LONG_QUEUES),
    ("queued bytes", |usage| usage.queued_bytes, QUEUES_FULL, LONG_QUEUES),
    (
        "session queue",
        |_| Fill::default(),
        "a session's queue refuses its publishers",
        "`devices --refused` lists the full queues. Make their clients read, delete their sessions, or raise the limit.",
    ),
    ("retained messages", |usage| usage.retained_messages, NOT_RETAINED, OLD_RETAINED),
    ("retained bytes", |usage| usage.retained_bytes, NOT_RETAINED, OLD_RETAINED),
    ("delayed messages", |_| Fill::default(), NOT_DELAYED, MANY_DELAYED),
    ("delayed bytes", |_| Fill::default(), NOT_DELAYED, MANY_DELAYED),
    (
        "will bytes",
        |_| Fill::default(),
        "the largest users' wills are not replicated",
        "Use smaller wills, or raise the limit.",
    ),
    (
        "subscription bytes",
        |_| Fill::default(),
        "the largest sessions get no new subscriptions",
        "Unsubscribe from unused topics, or give the broker more memory.",
    ),
    (
        "consumer groups",
        |_| Fill::default(),
        "the users with the most groups of a stream get no new ones",
        "Give all replicas of an application the same group name.",
    ),
];
const LONG_QUEUES: &str =
    "Sort the clients by queue length. Delete abandoned sessions, or raise the limit.";
const QUEUES_FULL: &str = "the largest queues count as full";
const NOT_DELAYED: &str = "the largest users' delayed messages are rejected";
const MANY_DELAYED: &str = "Delete obsolete delayed messages, or raise the limit.";
const NOT_RETAINED: &str = "the largest users' new messages are not retained";
const OLD_RETAINED: &str = "Delete obsolete retained messages, or raise the limit.";

/// The limits that any broker has reached (`Critical`) or is approaching (`Warning`).
pub fn limit_problems(statuses: &[&BrokerStatus], severity: ProblemSeverity) -> Vec<Problem> {
    let one = |(what, fill, effect, next_step): Limit| {
        let near = |of: &BrokerStatus| {
            of.near_limits
                .iter()
                .filter(|it| it.limit == what && it.team.is_none())
                .max_by_key(|it| it.usage.percent())
                .cloned()
        };
        let percent = |of: &BrokerStatus| {
            let usage = of.usage?;
            // Disk pressure is a problem of its own.
            let disk = if of.health.disk_pressure { Fill::default() } else { usage.disk };
            fill(&Usage { disk, ..usage }).percent().or_else(|| near(of)?.usage.percent())
        };
        let full = statuses.iter().filter_map(|of| Some((&of.name, percent(of)?)));
        let full: Vec<_> = full.filter(|(_, percent)| *percent >= NearLimit::PERCENT).collect();
        let title = match (full.iter().map(|(_, percent)| *percent).max()?, severity) {
            (100, Critical) => format!("The {what} limit has been reached"),
            (..100, Warning) => format!("The {what} limit is almost reached"),
            _ => return None,
        };
        let uses: Vec<_> =
            full.iter().map(|(name, used)| format!("{name} uses {used} %")).collect();
        let fullest = statuses.iter().filter_map(|of| near(of)).max_by_key(|it| it.usage.percent());
        let users = fullest
            .filter(|it| !it.largest.is_empty())
            .map(|it| format!(" Largest users: {}.", it.largest_text()));
        let detail = format!(
            "Broker {}. At the limit, {effect}.{}",
            uses.join(", "),
            users.unwrap_or_default()
        );
        Some(problem(severity, ProblemSubject::Capacity, None, [&title, &detail, next_step]))
    };
    let quotas = (severity == Warning).then(|| quota_problems(statuses)).into_iter().flatten();
    LIMITS.into_iter().filter_map(one).chain(quotas).collect()
}

/// The team quotas that are nearly used. They are only warnings, since the cluster works as specified.
fn quota_problems<'a>(statuses: &[&'a BrokerStatus]) -> impl Iterator<Item = Problem> + use<'a> {
    let mut all = Vec::from_iter(statuses.iter().flat_map(|it| &it.near_limits));
    all.sort_by_key(|it| (&it.team, &it.limit, Reverse(it.usage.percent())));
    all.dedup_by_key(|it| (&it.team, &it.limit));
    all.into_iter().filter_map(|near| {
        let (team, percent) = (near.team.as_ref()?, near.usage.percent()?);
        let title = format!("Team {team} uses {percent} % of its limit of {}", near.limit);
        let detail = format!("Largest users: {}.", near.largest_text());
        let next_step = "Ask the team to use less, or raise its quotaPercent.";
        Some(problem(Warning, ProblemSubject::Capacity, None, [&title, &detail, next_step]))
    })
}

impl HealthInputs<'_> {
    pub(super) fn expired_certificates(&self) -> Vec<Problem> {
        self.certificate_problems(Critical, "has expired", |left| left <= 0)
    }

    pub(super) fn expiring_certificates(&self) -> Vec<Problem> {
        let (notice, words) = match self.is_standalone {
            true => (NOTICE_ALONE_SECONDS, "expires within a week"),
            false => (NOTICE_IN_CLUSTER_SECONDS, "expires within an hour"),
        };
        self.certificate_problems(Warning, words, |left| (1..=notice).contains(&left))
    }

    fn certificate_problems(
        &self,
        severity: ProblemSeverity,
        words: &str,
        is_meant: impl Fn(i64) -> bool,
    ) -> Vec<Problem> {
        let next_step = match self.is_standalone {
            true => "Replace the certificate files. The broker reloads them automatically.",
            false => "Run `kubectl mqtt why` to learn why it was not renewed.",
        };
        let mut problems = Vec::new();
        for BrokerStatus { name, certificates, .. } in self.statuses() {
            let server = ("server", &certificates.server, "Clients");
            for (kind, served, others) in [server, ("peer", &certificates.peer, "Other brokers")] {
                if served.as_ref().is_some_and(|of| is_meant(of.not_after.saturating_sub(self.now)))
                {
                    let title = format!("The {kind} certificate of {name} {words}");
                    let detail = format!("{others} reject an expired certificate.");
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

    /// Rejected certificate files.
    pub(super) fn rejected_certificate_files(&self) -> Vec<Problem> {
        let refused = self.statuses().filter_map(|BrokerStatus { name, certificates, .. }| {
            let why = as_sentence(&certificates.last_reload_error.as_ref()?.message);
            let title = format!("Broker {name} rejected its new certificate files");
            let detail = format!("{why} The previous files remain in use.");
            let texts = [&title, &detail, "Correct the file named in the cause."];
            Some(problem(Warning, ProblemSubject::Certificate, Some(name), texts))
        });
        refused.collect()
    }

    pub(super) fn revocation_problems(&self) -> Vec<Problem> {
        let checks = self.statuses().flat_map(|status| &status.certificates.revocation_checks);
        let stale = checks.filter_map(|of| Some((&of.origin, (of.stale.as_ref()?, &of.failure))));
        let stale = BTreeMap::from_iter(stale).into_iter().map(|(origin, (stale, failure))| {
            let title = format!("Revocation data from {origin} is out of date");
            let detail = as_sentence(
                &failure.as_ref().map_or(stale.clone(), |why| format!("{stale}; {why}")),
            );
            let texts = [&title, &detail, "Renew the CRL, or make its server reachable."];
            problem(Warning, ProblemSubject::Certificate, None, texts)
        });
        stale.collect()
    }
}
