//! Runs extension hooks on all filters of a SUBSCRIBE or UNSUBSCRIBE before any takes effect.

use broker_policy::authorizer::strip_share_prefix;

use crate::codec::ReasonCode;
use crate::codec::packet::{Subscribe, SubscribeFilter};
use crate::connection::{ConnectionSlot, Connections, PauseReason};
use crate::engine::receive::{Handled, Interrupt};
use crate::engine::split_borrows::Validation;
use crate::hooks::{HookEvent, HookResult, Ticket};
use crate::types::{Millis, PacketId, QoS};

impl Validation<'_> {
    /// Collects the hook results for a packet's filters, up to the subscription limit. A blocked
    /// packet is retried with one more hook result.
    #[cold]
    pub(in crate::engine) fn run_filter_hooks<'a>(
        &mut self,
        now: Millis,
        slot: ConnectionSlot,
        subjects: impl Iterator<Item = HookEvent<'a>>,
    ) -> Handled<Vec<HookResult>> {
        let earlier =
            self.connections.hooks_mut(slot).map(|it| std::mem::take(&mut it.hook_results));
        let mut hook_results = earlier.unwrap_or_default();
        let written: Vec<_> = subjects.take(self.config.sessions.subscription_limit()).collect();
        // Shared subscriptions are presented again without `$share/GROUP/`.
        let shared = || {
            written.iter().enumerate().filter_map(|(at, it)| Some((at, unshared_hook_event(*it)?)))
        };
        let real = shared().map(|(_, (_, subject))| subject);
        for subject in written.iter().copied().chain(real).skip(hook_results.len()) {
            let Some(hook_result) = self.call_hooks(now, slot, Ticket::Packet, subject) else {
                self.connections.client_hooks(slot).hook_results = hook_results;
                return Err(Interrupt::Blocked(PauseReason::Extension));
            };
            hook_results.push(hook_result);
        }
        for (second, (first, (text, _))) in (written.len()..).zip(shared()) {
            // Leaves `Pass` behind, so that a retry of the packet changes nothing.
            let real = std::mem::replace(&mut hook_results[second], HookResult::Pass);
            merge_hook_results(text, &mut hook_results[first], real);
        }
        Ok(hook_results)
    }
}

/// The text of a shared subscription, and the same request for its real filter.
fn unshared_hook_event(subject: HookEvent<'_>) -> Option<(&str, HookEvent<'_>)> {
    match subject {
        HookEvent::Subscribe(text, qos) => {
            Some((text, HookEvent::Subscribe(strip_share_prefix(text)?, qos)))
        }
        HookEvent::Unsubscribe(text) => {
            Some((text, HookEvent::Unsubscribe(strip_share_prefix(text)?)))
        }
        _ => None,
    }
}

/// Applies the hook result for the real filter, unless a hook has refused or replaced `text` itself.
fn merge_hook_results(text: &str, written: &mut HookResult, real: HookResult) {
    let qos_max = match &*written {
        HookResult::Pass => QoS::ExactlyOnce,
        HookResult::Filter(same, qos) if **same == *text => *qos,
        _ => return,
    };
    match real {
        HookResult::Filter(filter, qos) => {
            let group = &text[..text.len() - strip_share_prefix(text).map_or(0, str::len)];
            let filter = strip_share_prefix(&filter).unwrap_or(&filter);
            *written = HookResult::Filter(format!("{group}{filter}").into(), qos.min(qos_max));
        }
        HookResult::Refused(_) | HookResult::Failed(_) => *written = real,
        _ => {}
    }
}

impl Connections {
    /// Uses the first rejection's text as the acknowledgement's Reason String.
    pub(in crate::engine) fn set_hook_reason(
        &mut self,
        slot: ConnectionSlot,
        id: PacketId,
        hook_results: &[HookResult],
    ) {
        if let Some((_, text)) = hook_results.iter().find_map(HookResult::refusal) {
            self.set_reason_string(slot, Some(id), text.reveal());
        }
    }
}

/// Applies a hook result to a filter.
pub(in crate::engine) fn filter_after_hook<'a>(
    filter: &'a str,
    hook_result: Option<&'a HookResult>,
) -> Result<&'a str, ReasonCode> {
    match hook_result {
        Some(HookResult::Filter(other, _)) => Ok(other),
        Some(HookResult::Refused(refusal) | HookResult::Failed(refusal)) => Err(refusal.code),
        _ => Ok(filter),
    }
}

/// Applies the hook results to a SUBSCRIBE's filters. Hooks cannot raise the requested QoS.
pub(in crate::engine) fn subscriptions_after_hooks<'a>(
    subscribe: &Subscribe<'a>,
    hook_results: &'a [HookResult],
) -> impl Iterator<Item = Result<SubscribeFilter<'a>, ReasonCode>> + use<'a> {
    subscribe.filters.iter().enumerate().map(|(position, mut one)| {
        one.filter = filter_after_hook(one.filter, hook_results.get(position))?;
        if let Some(HookResult::Filter(_, qos)) = hook_results.get(position) {
            one.options.qos = one.options.qos.min(*qos);
            // [MQTT-3.8.3-4]
            one.options.no_local &= !crate::topic::is_shared(one.filter);
        }
        Ok(one)
    })
}
