//! Searches the device registry for the admin API. Pure. Scans read a copy, without a lock.

use std::net::SocketAddr;

use broker_admin_api::{Device, DeviceQuery, DeviceRefusal, PersonRequest, contains_term};
use broker_policy::Policy;

use super::entry::{Entry, Packed};
use super::{ConnectionInfo, DeviceOperation, DeviceTable};
use crate::personal_data::has_topic;
use crate::state::{Operation, ReplicatedState};
use crate::types::{ClientId, Millis};

/// Client IDs per erasure operation.
const ERASURES_MAX: usize = 256;

impl ReplicatedState {
    /// The registry's entry for a client ID.
    #[must_use]
    pub fn device(&self, client_id: &str) -> Option<Device> {
        let table = self.devices.lock();
        Some(self.describe_device(&table, &table.get(client_id)?.entry()?))
    }

    /// Up to `limit` matches after a client ID, and the number of further matches.
    #[must_use]
    pub fn find_devices(
        &self,
        now: Millis,
        (query, policy): (&DeviceQuery, &Policy),
        after: Option<&str>,
        limit: usize,
    ) -> (Vec<Device>, u64) {
        let table = self.devices.lock().clone();
        let silence = query.not_seen_for_seconds.saturating_mul(1_000);
        let is_match = |it: &Entry<'_>| {
            query.online.is_none_or(|online| online == it.owner.is_some())
                && query.username.as_ref().is_none_or(|name| it.username == Some(name))
                && (!query.only_refused || it.has_current_refusal())
                && (!query.only_previous_password || self.has_previous_password(it, policy))
                && (silence == 0 || now.since(table.last_seen(it)) >= silence)
                && (contains_term(it.client_id, &query.search)
                    || it.username.is_some_and(|name| contains_term(name, &query.search)))
        };
        let mut matches = table.iter_after(after).filter_map(Packed::entry).filter(is_match);
        let page =
            matches.by_ref().take(limit).map(|it| self.describe_device(&table, &it)).collect();
        (page, matches.count() as u64)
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

    fn describe_device(&self, table: &DeviceTable, entry: &Entry<'_>) -> Device {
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
        device.last_seen_ms = date(table.last_seen(entry));
        device.sequence = entry.sequence;
        device.disconnect_reason = entry.disconnect.map(|it| it.1.to_owned());
        device.refusal = entry.refusal.map(|it| DeviceRefusal {
            at_ms: date(it.at),
            kind: it.kind,
            topic: it.topic.map(str::to_owned),
            rule: it.rule.to_owned(),
        });
        device
    }
}
