//! The process's open file limit, which also limits connections. IO: two system calls.

use broker_cluster::inter_thread::AdmissionLimits;
use broker_config::Config;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Descriptors reserved for the Raft log, snapshots, peers, admin API and runtimes.
const FILES_RESERVED: u64 = 512;
/// The highest listener limit, treated as unlimited.
const CONNECTIONS_UNLIMITED: u32 = 10_000_000;

/// Raises the soft limit to the hard limit, and warns if the listeners allow more connections.
/// Returns the limit; `None` if unlimited.
pub(super) fn raise_open_files(config: &Config) -> Option<u64> {
    let limits = getrlimit(Resource::Nofile);
    let allowed = match limits.maximum {
        maximum if maximum == limits.current => limits.current,
        maximum => match setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
            Ok(()) => maximum,
            Err(error) => {
                tracing::warn!(%error, "cannot raise the open file limit");
                limits.current
            }
        },
    };
    // An unlimited listener implicitly uses the system limit.
    let asked = config.listeners.iter().map(|l| l.limits.connections);
    let asked = asked.filter(|count| *count < CONNECTIONS_UNLIMITED);
    let wanted: u64 = FILES_RESERVED + asked.map(u64::from).sum::<u64>();
    // `None`: there is no limit.
    tracing::info!(open_files = allowed, "open file limit");
    if let Some(allowed) = allowed.filter(|allowed| *allowed < wanted) {
        tracing::info!(
            allowed,
            wanted,
            "the open file limit is below the listeners' connection limits: raise it, or lower them"
        );
    }
    allowed
}

/// Connection limits as configured (0: unlimited), capped by the open file limit so that excess
/// clients receive a reason instead of a failed accept.
pub(super) fn admission_limits(config: &Config, open_files: Option<u64>) -> AdmissionLimits {
    let configured = |count: u32| if count == 0 { u32::MAX } else { count };
    let files = open_files.map_or(u64::MAX, |files| files.saturating_sub(FILES_RESERVED).max(1));
    let connections = match config.limits.connections_max {
        0 => files,
        count => files.min(count.into()),
    };
    AdmissionLimits {
        connections,
        per_address: configured(config.limits.connections_per_address_max),
        per_user: configured(config.limits.connections_per_user_max),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use broker_config::Config;

    fn config(limits: &str) -> Config {
        let text = format!(
            "data_dir = '/d'\n[limits]\n{limits}\n[policy]\n\
             [[listeners]]\nname = 'a'\nprotocol = 'mqtt'\nport = 1\nacknowledge_plaintext = true\n"
        );
        Config::parse(&text).unwrap()
    }

    #[test]
    fn connections_are_capped_by_open_files_and_0_disables_the_other_limits() {
        let of = |limits, files| admission_limits(&config(limits), files);
        assert_eq!(of("", Some(10_000)).connections, 10_000 - FILES_RESERVED);
        assert_eq!(
            of("connections_max = 20000", Some(10_000)).connections,
            10_000 - FILES_RESERVED
        );
        assert_eq!(of("connections_max = 20", Some(10_000)).connections, 20);
        assert_eq!(of("connections_max = 20", None).connections, 20);
        assert_eq!(of("", None), AdmissionLimits::NONE);
        let set = of("connections_per_address_max = 3\nconnections_per_user_max = 4", None);
        assert_eq!((set.per_address, set.per_user), (3, 4));
    }
}
