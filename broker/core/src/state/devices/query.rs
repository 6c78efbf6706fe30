//! Searches the device registry for the admin API. Pure. Scans read a copy, without a lock.

use std::net::SocketAddr;

use broker_admin_api::{
    Device, DeviceQuery, DeviceRefusal, PersonRequest, RefusalKind, contains_term,
};
use broker_policy::Policy;
use serde::{Deserialize, Serialize};

use super::entry::{Alert, Entry, Packed, Refusal};
use super::{ConnectionInfo, DeviceOperation};
use crate::loss_reason::LossReason;
use crate::personal_data::has_topic;
use crate::state::{Operation, ReplicatedState};
use crate::types::{ClientId, Millis};

/// Client IDs per erasure operation.
const ERASURES_MAX: usize = 256;

/// What a search counts besides its page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DevicePaging {
    /// Nothing.
    List,
    /// The matches after the page.
    CountRest,
    /// The offline matches up to the end of a page of online ones.
    CountOffline,
}

/// What only the worker of a connected device knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiveActivity {
    /// When it last sent a packet.
    pub seen_at: Millis,
    /// When its last message on this connection was accepted.
    pub published_at: Option<Millis>,
}

/// Updates a device with what its worker knows. `date` converts cluster time.
pub fn update_device(device: &mut Device, live: LiveActivity, date: impl Fn(Millis) -> u64) {
    device.last_seen_ms = date(live.seen_at);
    device.last_published_ms = device.last_published_ms.max(live.published_at.map(date));
    device.is_refusal_current &= !has_outlived_refusal(device);
}

/// Whether the device has worked since a takeover, or since another login with its ID failed.
fn has_outlived_refusal(device: &Device) -> bool {
    device.refusal.as_ref().is_some_and(|it| match it.kind {
        RefusalKind::Connect => it.at_ms < device.last_seen_ms,
        kind => !kind.is_current(it.at_ms, device.connected_at_ms, device.last_seen_ms),
    })
}

impl ReplicatedState {
    /// The registry's entry for a client ID.
    #[must_use]
    pub fn device(&self, client_id: &str) -> Option<Device> {
        let table = self.devices.lock();
        let packed = table.get(client_id)?.clone();
        let entry = packed.entry()?;
        let last_seen = table.last_seen(&entry);
        drop(table);
        Some(self.describe_device(&entry, last_seen))
    }

    /// Up to `limit` matches after a client ID, and the number of others that `paging` counts.
    /// The registry lags behind online devices, so their workers may yet rule them out.
    #[must_use]
    pub fn find_devices(
        &self,
        now: Millis,
        (query, policy): (&DeviceQuery, &Policy),
        after: Option<&str>,
        (limit, paging): (usize, DevicePaging),
    ) -> (Vec<Device>, u64) {
        let table = self.devices.lock().clone();
        let is_older = |at: Millis, seconds: u64| seconds == 0 || now.since(at) / 1_000 >= seconds;
        let lists_assigned =
            query.include_assigned || query.username.is_some() || query.only_previous_password;
        let is_match = |it: &Entry<'_>| {
            query.online.is_none_or(|online| online == it.owner.is_some())
                && (lists_assigned || !it.connection.has_assigned_id())
                && query.username.as_ref().is_none_or(|name| it.username == Some(name))
                && (!query.only_refused
                    || (it.has_current_refusal() || self.is_dropping(it) == Some(true))
                        && self.describe_device(it, it.last_seen).is_refusal_current)
                && (!query.only_previous_password || self.has_previous_password(it, policy))
                && is_older(it.silent_from(), query.not_published_for_seconds)
                && (query.not_seen_for_seconds == 0
                    || is_older(table.last_seen(it), query.not_seen_for_seconds))
                && (contains_term(it.client_id, &query.search)
                    || it.username.is_some_and(|name| contains_term(name, &query.search)))
        };
        let mut matches = table.iter_after(after).filter_map(Packed::entry).filter(is_match);
        let describe = |it: Entry<'_>| self.describe_device(&it, table.last_seen(&it));
        let mut offline = 0;
        let is_listed = |it: &Entry<'_>| {
            let is_counted = paging == DevicePaging::CountOffline && it.owner.is_none();
            offline += u64::from(is_counted);
            !is_counted
        };
        let page = matches.by_ref().filter(is_listed).take(limit).map(describe).collect();
        (page, if paging == DevicePaging::CountRest { matches.count() as u64 } else { offline })
    }

    /// Whether the user's password is being rotated, and the device has not logged in with the new one.
    fn has_previous_password(&self, device: &Entry<'_>, policy: &Policy) -> bool {
        let user = device.username.and_then(|name| policy.client(name));
        user.and_then(|it| it.previous_password.as_ref()).is_some_and(|previous| {
            device.connection.protocol_level & ConnectionInfo::ROTATED == 0
                || self.time().date_of(device.connection.connected_at).0 / 1_000 < previous.since
        })
    }

    /// Encoded operations that erase a user's devices, and other devices' refusals with its topics.
    #[must_use]
    pub fn device_erasures(&self, person: &PersonRequest) -> Vec<Vec<u8>> {
        let (table, mut own, mut others) = (self.devices.lock().clone(), Vec::new(), Vec::new());
        for entry in table.iter_after(None).filter_map(Packed::entry) {
            if entry.username == Some(&person.username) {
                own.push(ClientId::new(entry.client_id));
            } else if entry.refusal.and_then(|it| it.topic).is_some_and(|it| has_topic(person, it))
            {
                others.push(ClientId::new(entry.client_id));
            }
        }
        let own = own.chunks(ERASURES_MAX).map(|it| DeviceOperation::Forget(it.into()));
        let others =
            others.chunks(ERASURES_MAX).map(|it| DeviceOperation::ForgetRefusals(it.into()));
        let encode = |operation| {
            let mut encoded = Vec::new();
            let _ = Operation::Devices(operation).encode(&mut encoded);
            encoded
        };
        own.chain(others).map(encode).collect()
    }

    fn describe_device(&self, entry: &Entry<'_>, last_seen: Millis) -> Device {
        let (mut device, date) = (Device::default(), |at| self.time().date_of(at).0);
        device.client_id = entry.client_id.to_owned();
        device.username = entry.username.map(str::to_owned);
        device.address = entry
            .connection
            .address
            .map(|it| SocketAddr::new(it.ip().to_canonical(), it.port()).to_string());
        device.online = entry.owner.is_some();
        device.since_ms = date(entry.since());
        device.connected_at_ms = date(entry.connection.connected_at);
        device.last_seen_ms = date(last_seen);
        device.last_published_ms = entry.activity.published_at.map(date);
        device.has_assigned_id = entry.connection.has_assigned_id();
        let firing = Alert::ALL.into_iter().filter(|it| entry.activity.firing[*it as usize]);
        device.alerts = firing.map(|it| it.name().to_owned()).collect();
        device.sequence = entry.sequence;
        device.disconnect_reason = entry.disconnect.map(|it| it.1.to_owned());
        let reason = entry.refusal_reason();
        set_refusal(&mut device, entry.refusal.zip(reason), date);
        let is_current = entry.has_current_refusal()
            && !has_outlived_refusal(&device)
            && entry.refusal.is_some_and(|it| {
                it.kind != RefusalKind::QueueFull || it.at >= entry.connection.connected_at
            });
        // A durable queue is full until it has drained, whether or not its report was stored.
        device.is_refusal_current = match (self.is_dropping(entry), reason) {
            (Some(is_dropping), Some(LossReason::QueueFull)) => is_dropping,
            (Some(true), _) if !is_current || reason == Some(LossReason::NoSubscribers) => {
                let full = Refusal {
                    at: entry.since(),
                    kind: RefusalKind::QueueFull,
                    topic: None,
                    rule: "",
                };
                set_refusal(&mut device, Some((full, LossReason::QueueFull)), date);
                true
            }
            _ => is_current,
        };
        device
    }

    /// Whether the device's durable queue is dropping messages. `None` if it has none.
    fn is_dropping(&self, entry: &Entry<'_>) -> Option<bool> {
        Some(self.sessions.shard(entry.client_id).get(entry.client_id)?.is_dropping)
    }
}

fn set_refusal(
    device: &mut Device,
    refusal: Option<(Refusal<'_>, LossReason)>,
    date: impl Fn(Millis) -> u64,
) {
    device.refusal = refusal.map(|(it, _)| DeviceRefusal {
        at_ms: date(it.at),
        kind: it.kind,
        topic: it.topic.map(str::to_owned),
        rule: it.rule.to_owned(),
    });
    device.refusal_reason = refusal.map(|it| it.1.name().to_owned());
    device.refusal_headline = refusal.map(|it| it.1.headline().to_owned());
}
