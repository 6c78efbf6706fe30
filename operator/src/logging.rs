//! Structured logs on standard error. IO.

use clap::ValueEnum;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::ParseError;

/// The log format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// One JSON object per line, for a log collector.
    Json,
    /// Human-readable text.
    Text,
}

/// Silences modules that log API errors in `Debug` format. Callers log those errors themselves.
const QUIET: &str = "kube_client::client=off,kube_runtime::watcher=off";

/// Initialises logging. `filter` is a level (`info`) or a per-module list, as in
/// `info,operator::policy_sync=debug`.
///
/// # Errors
/// `filter` is invalid, or logging is already initialised.
pub fn start(filter: &str, format: LogFormat) -> anyhow::Result<()> {
    let filter = parse(filter)
        .map_err(|error| anyhow::anyhow!("--log {filter}: {error}; use a level such as info"))?;
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    let started = match format {
        LogFormat::Json => builder.json().flatten_event(true).try_init(),
        LogFormat::Text => builder.with_target(false).try_init(),
    };
    started.map_err(|error| anyhow::anyhow!("cannot initialise logging: {error}"))
}

fn parse(filter: &str) -> Result<EnvFilter, ParseError> {
    // An explicit filter for these modules takes precedence.
    if filter.contains("kube_") {
        return EnvFilter::try_new(filter);
    }
    EnvFilter::try_new(format!("{filter},{QUIET}"))
}

#[cfg(test)]
mod tests {
    use tracing::{Level, enabled};
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    #[test]
    fn the_client_library_logs_api_server_errors_only_on_request() {
        let tells = |filter: &str| {
            let subscriber = tracing_subscriber::registry().with(parse(filter).unwrap());
            tracing::subscriber::with_default(subscriber, || {
                let watcher = enabled!(target: "kube_runtime::watcher", Level::WARN);
                (enabled!(target: "operator::kubernetes", Level::WARN), watcher)
            })
        };
        assert_eq!(tells("info"), (true, false));
        assert_eq!(tells("info,kube_runtime=debug"), (true, true));
        assert!(parse("loud=quite").is_err());
    }
}
