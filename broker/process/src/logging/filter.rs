//! The log filter: broker events are filtered by level; library events must be enabled by name.
//! Pure.

use broker_config::LogLevel;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

/// Name prefixes of the broker's crates.
const OWN: [&str; 2] = ["broker", "mqtt_broker"];

/// Builds the filter from `level` and `RUST_LOG`, which takes precedence. Also returns any
/// `RUST_LOG` parse error.
pub(super) fn build(level: LogLevel, variable: Option<&str>) -> (EnvFilter, Option<String>) {
    let configured = own_crate_directives(level.as_str());
    let Some(text) = variable.filter(|text| !text.trim().is_empty()) else {
        return (EnvFilter::new(configured), None);
    };
    match EnvFilter::builder().parse(directives(text)) {
        Ok(filter) => (filter, None),
        Err(error) => (EnvFilter::new(configured), Some(error.to_string())),
    }
}

/// Enables audit lines at every log level.
pub(super) fn with_audit(filter: EnvFilter) -> EnvFilter {
    let directive = format!("{}=info", super::AUDIT_TARGET).parse();
    directive.into_iter().fold(filter, EnvFilter::add_directive)
}

/// Rewrites `RUST_LOG` so that a bare level applies only to the broker's crates.
fn directives(text: &str) -> String {
    let meant = text.split(',').map(str::trim).map(|part| match part.parse::<LevelFilter>() {
        Ok(_) if !part.is_empty() => own_crate_directives(part),
        _ => with_crate_directive(part),
    });
    meant.collect::<Vec<_>>().join(",")
}

/// Adds the equivalent crate directive: `broker::tls` also matches `broker_tls`.
fn with_crate_directive(directive: &str) -> String {
    let Some(module) = directive.strip_prefix("broker::") else { return directive.to_owned() };
    let module = module.replacen("forwarding", "integrations", 1);
    let moved = ["cluster", "process", "services", "kinds", "admin"]
        .map(|name| format!(",broker_{name}::{module}"));
    format!("{directive},broker_{module}{}", moved.concat())
}

fn own_crate_directives(level: &str) -> String {
    OWN.map(|name| format!("{name}={level}")).join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_level_without_a_target_applies_only_to_the_brokers_own_events() {
        let own = "broker=debug,mqtt_broker=debug";
        assert_eq!(directives("debug"), own);
        assert_eq!(directives("debug, openraft=info"), format!("{own},openraft=info"));
        assert_eq!(directives("openraft"), "openraft");
        for (old, new) in [
            ("tls::crl", "tls::crl"),
            ("admin", "admin"),
            ("history", "admin::history"),
            ("login", "services::login"),
            ("forwarding::rule", "kinds::integrations::rule"),
        ] {
            assert!(
                directives(&format!("broker::{old}=debug"))
                    .contains(&format!(",broker_{new}=debug"))
            );
        }
        assert_eq!(build(LogLevel::Debug, None).0.to_string().matches("debug").count(), 2);
        assert_eq!(build(LogLevel::Debug, Some("")).0.to_string().matches("debug").count(), 2);
        let (filter, misspelt) = build(LogLevel::Debug, Some("openraft=loud"));
        assert!(misspelt.is_some() && filter.to_string().contains("broker=debug"), "{filter}");
    }
}
