//! Derives an engine's settings from the configuration file. Pure.

use std::sync::Arc;

use broker_config::{Config, Durability};
use broker_policy::Quotas;

use super::{
    AcknowledgeWhen, AutoSubscription, DelayedLimits, DurabilityRule, EngineConfig, ListenerRates,
    UNCOMMITTED_BYTES_MAX,
};
use crate::codec::packet::{RetainHandling, SubscriptionOptions};
use crate::state::DelayLimits;
use crate::topic::{Rewrite, RewriteAction};
use crate::types::QoS;

impl EngineConfig {
    /// The settings for each of a broker's `workers`. The node ID is not known yet.
    #[must_use]
    pub fn of(config: &Config, workers: u8) -> Self {
        let share = |total: u64| total.div_ceil(u64::from(workers));
        Self {
            mqtt: config.mqtt.clone(),
            sessions: config.sessions,
            retained: config.retained,
            redirect: config.redirect.clone(),
            uncommitted_bytes_max: share(UNCOMMITTED_BYTES_MAX).max(UNCOMMITTED_BYTES_MAX / 4),
            clients_max: config.limits.clients_max,
            listener_rates: listener_rates(config),
            listeners: empty_if_all_default(
                config.listeners.iter().map(|it| it.mqtt.clone()).collect(),
            ),
            durability_rules: config.durability_rules.iter().map(durability_rule).collect(),
            rewrites: config.rewrites.iter().map(rewrite).collect(),
            auto_subscriptions: config.auto_subscriptions.iter().map(auto_subscription).collect(),
            delayed: delayed_limits(config),
            devices: config.devices,
            ..Self::default()
        }
    }
}

/// Per-listener values; empty if all are the default, so the engine skips the lookup.
fn empty_if_all_default<T: Default + PartialEq>(all: Vec<T>) -> Arc<[T]> {
    if all.iter().all(|one| *one == T::default()) { Arc::default() } else { all.into() }
}

/// Publish rate limits per listener.
fn listener_rates(config: &Config) -> Arc<[ListenerRates]> {
    let quotas = |publishes: u32, bytes: u64| Quotas {
        connections: None,
        publishes_per_second: (publishes > 0).then_some(publishes),
        bytes_per_second: (bytes > 0).then_some(bytes),
    };
    let rates = config.listeners.iter().map(|it| it.limits).map(|limits| ListenerRates {
        client: quotas(limits.client_publishes_per_second, limits.client_bytes_per_second),
        all: quotas(limits.publishes_per_second, limits.bytes_per_second),
    });
    empty_if_all_default(rates.collect())
}

fn durability_rule(configured: &broker_config::DurabilityRule) -> DurabilityRule {
    let when = match configured.durability {
        Durability::Quorum | Durability::Local => AcknowledgeWhen::Committed,
        Durability::Memory => AcknowledgeWhen::Proposed,
    };
    DurabilityRule { filter: configured.filter.as_str().into(), when }
}

fn rewrite(configured: &broker_config::Rewrite) -> Rewrite {
    let action = match configured.action {
        broker_config::RewriteAction::Publish => RewriteAction::Publish,
        broker_config::RewriteAction::Subscribe => RewriteAction::Subscribe,
        broker_config::RewriteAction::All => RewriteAction::All,
    };
    Rewrite::new(action, &configured.source, &configured.destination)
}

fn auto_subscription(configured: &broker_config::AutoSubscription) -> AutoSubscription {
    let options = SubscriptionOptions {
        qos: QoS::from_u8(configured.qos).unwrap_or(QoS::ExactlyOnce),
        no_local: configured.no_local,
        retain_as_published: configured.retain_as_published,
        retain_handling: match configured.send_retained {
            true => RetainHandling::SendAtSubscribe,
            false => RetainHandling::DoNotSend,
        },
    };
    AutoSubscription { filter: configured.filter.as_str().into(), options }
}

/// Delayed message limits: each worker's share, and the total for the replicated state.
fn delayed_limits(config: &Config) -> DelayedLimits {
    let limits = config.delayed;
    if limits.messages_max == 0 {
        return DelayedLimits::NONE;
    }
    let size = |total: u64| usize::try_from(total).unwrap_or(usize::MAX);
    DelayedLimits {
        messages_max: size(limits.messages_max.into()),
        // Any message that can be published must fit.
        bytes_max: size(limits.bytes_max).max(config.mqtt.packet_bytes_max as usize),
        seconds_max: limits.seconds_max,
        replicated: DelayLimits {
            messages_max: limits.messages_max.into(),
            bytes_max: limits.bytes_max,
        },
    }
}
