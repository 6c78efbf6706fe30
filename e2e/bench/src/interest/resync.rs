//! Measures how quickly a killed and restarted broker receives all its peers' filters.

use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use broker_admin_api::path;
use serde::Serialize;

use crate::brokers::{ANSWERS_WITHIN, Node};

/// The resynchronisation timeout.
const KNOWS_WITHIN: Duration = Duration::from_secs(60);
/// The metrics polling interval, which limits the timing resolution.
const LOOK: Duration = Duration::from_millis(5);

/// The resynchronisation times of a restarted broker.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Resync {
    /// Seconds from the start of its process to the first link with another broker.
    pub linked_seconds: f64,
    /// Seconds from that link until it had received all peer filters.
    pub known_seconds: f64,
}

/// Kills and restarts the broker, and waits until it is ready and has `filters` peer filters.
///
/// # Errors
/// The restart or the resynchronisation fails or times out.
pub(super) fn measure(node: &mut Node, filters: usize) -> Result<Resync> {
    node.kill();
    let started = Instant::now();
    node.start()?;
    let (mut linked, mut known_at) = (None, None);
    loop {
        // The admin API is unavailable during start-up.
        if let Ok((200, metrics)) = node.admin.call("GET", path::METRICS, "", ANSWERS_WITHIN) {
            let value = |name: &str| value(&metrics, name);
            let has_links = ["dialled", "accepted"].iter().any(|direction| {
                value(&format!("mqtt_broker_peer_links{{direction=\"{direction}\"}}")) > Some(0.0)
            });
            if linked.is_none() && has_links {
                linked = Some(started.elapsed());
            }
            let known = value("mqtt_broker_interest_filters{of=\"peers\"}").unwrap_or(0.0);
            if let Some(linked) = linked.filter(|_| known >= filters as f64) {
                let known = *known_at.get_or_insert_with(|| started.elapsed());
                // The broker accepts clients slightly later.
                let readiness = node.admin.call("GET", path::READYZ, "", ANSWERS_WITHIN);
                if readiness.is_ok_and(|(code, _)| code == 200) {
                    let known_seconds = (known - linked).as_secs_f64();
                    return Ok(Resync { linked_seconds: linked.as_secs_f64(), known_seconds });
                }
            }
        }
        ensure!(
            started.elapsed() < KNOWS_WITHIN,
            "{} had not received {filters} filters, or was not ready, {KNOWS_WITHIN:?} after starting: {}",
            node.name,
            node.log.display()
        );
        std::thread::sleep(LOOK);
    }
}

/// The value of a metric, named as its line begins.
fn value(metrics: &str, name: &str) -> Option<f64> {
    let line = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?;
    line.trim().parse().ok()
}

impl fmt::Display for Resync {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "a killed broker reaches its peers {:.2} s after restarting, and has all filters {:.2} \
             s later",
            self.linked_seconds, self.known_seconds
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_metric_is_found_by_its_whole_name() {
        let metrics = "# HELP a b\na_b 1\na{of=\"own\"} 2\na{of=\"peers\"} 3\n";
        assert_eq!(value(metrics, "a{of=\"peers\"}"), Some(3.0));
        assert_eq!((value(metrics, "a_b"), value(metrics, "a")), (Some(1.0), None));
    }
}
