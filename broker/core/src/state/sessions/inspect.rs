//! Admin API views of durable sessions. Shards are locked only briefly. Pure.

use std::borrow::Cow;

use broker_admin_api::{ClientDetail, ClientDrops, ClientPage, ClientSummary, ListedClient};
use broker_policy::{Policy, realm};

use super::record::SessionRecord;
use super::table::Slot;
use crate::session::Since;
use crate::session::inspect::{filters, queued_summary, unix_seconds};
use crate::state::store::ReplicatedState;
use crate::types::Claim;

/// A summary of a durable session's queue, which the engine does not store.
#[derive(Debug, Default)]
pub(crate) struct StoredQueue {
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
    pub(crate) waiting_since: Option<i64>,
    pub(crate) drops: ClientDrops,
}

impl ReplicatedState {
    /// Adds the offline sessions of these shards to the page.
    pub fn list_offline(&self, shards: impl Iterator<Item = usize>, page: &mut ClientPage<'_>) {
        if let Some(query) = page.plain_query() {
            let after = query.after.as_ref().map(|last| last.client_id.clone());
            return self.sessions.interleave_shards(shards, after, |_, shard, after| {
                let slots =
                    shard.table.slots_after(after.as_deref()).filter(|it| shard.is_offline(*it));
                page.offer_sorted(slots, |slot| Some(self.list_entry(shard.table.at(slot)?)))
                    .map(Some)
            });
        }
        self.sessions.interleave_shards(shards, 0, |_, shard, from| {
            let offline = |slot| shard.table.at(slot).filter(|_| shard.is_offline(slot));
            let slots = from..shard.table.slot_count();
            page.offer_some(slots, |slot| Some(self.list_entry(offline(slot as Slot)?)))
        });
    }

    /// The claim of a session, if it is offline. A later connection has a newer claim.
    #[must_use]
    pub fn offline_claim(&self, client_id: &str) -> Option<Claim> {
        let shard = self.sessions.shard(client_id);
        shard.get(client_id).filter(|record| record.holder.is_none()).map(|record| record.claim)
    }

    /// The queue of a session; an empty one if there is no such session.
    pub(crate) fn queue_of(&self, client_id: &str) -> StoredQueue {
        let shard = self.sessions.shard(client_id);
        shard.get(client_id).map_or_else(StoredQueue::default, |record| StoredQueue {
            messages: record.messages,
            bytes: record.bytes,
            waiting_since: self.list_entry(record).waiting_since(),
            drops: drops(record),
        })
    }

    /// One session's details. Reads queued messages from disk, and omits unreadable ones.
    #[must_use]
    pub fn client_detail(&self, client_id: &str, policy: &Policy) -> Option<ClientDetail> {
        let shard = self.sessions.shard(client_id);
        let record = shard.get(client_id)?;
        let mut oldest = Vec::new();
        record.read(0..u64::MAX, ClientDetail::QUEUE_MAX, &mut oldest);
        let readers = self.consumers.readers_of(client_id);
        let ordinary = record.subscriptions.iter().map(|one| (&*one.filter, one.options));
        let mut detail = ClientDetail {
            summary: self.list_entry(record).summary(),
            session_expiry_seconds: record.expiry_seconds,
            will_topic: record.will.as_ref().map(|will| will.message.topic().to_owned()),
            filters: filters(ordinary.chain(readers.iter().map(|reader| reader.as_subscription()))),
            drops: drops(record),
            groups: policy.groups_of(record.username.as_deref()),
            ..ClientDetail::default()
        };
        drop(shard);
        detail.queue.extend(oldest.into_iter().filter_map(|outbound| {
            let message = outbound.message?.load().ok()?;
            Some(queued_summary(&message, outbound.qos))
        }));
        Some(detail)
    }

    fn list_entry<'a>(&self, record: &'a SessionRecord) -> Listed<'a> {
        Listed { record, started_at: self.started_at() }
    }
}

fn drops(record: &SessionRecord) -> ClientDrops {
    let (queue_full, expired) = (record.dropped_full.into(), record.dropped_expired.into());
    ClientDrops { queue_full, expired, ..ClientDrops::NONE }
}

struct Listed<'a> {
    record: &'a SessionRecord,
    started_at: Since,
}

impl ListedClient for Listed<'_> {
    fn client_id(&self) -> &str {
        self.record.client_id.as_str()
    }

    fn username(&self) -> Option<&str> {
        realm::login_name(self.record.username.as_deref())
    }

    fn address(&self) -> Option<Cow<'_, str>> {
        None
    }

    fn connected(&self) -> bool {
        self.record.holder.is_some()
    }

    fn queued_messages(&self) -> u64 {
        self.record.messages
    }

    fn dropped_messages(&self) -> u64 {
        drops(self.record).total()
    }

    fn waiting_since(&self) -> Option<i64> {
        Some(self.record.queue.front()?.since().or(self.started_at).unix_seconds())
    }

    fn summary(self) -> ClientSummary {
        let user = realm::split(self.record.username.as_deref());
        ClientSummary {
            client_id: self.client_id().to_owned(),
            username: user.name.map(str::to_owned),
            source: user.provider.map(str::to_owned),
            connected: self.connected(),
            durable: true,
            subscriptions: self.record.subscriptions.len() as u64,
            queued_messages: self.record.messages,
            queued_bytes: self.record.bytes,
            dropped_messages: self.dropped_messages(),
            waiting_since: self.waiting_since(),
            expires_at: unix_seconds(self.record.expires_at),
            ..ClientSummary::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use broker_admin_api::ClientQuery;
    use broker_policy::external_user::ExternalUser;
    use broker_policy::{Client, Group, GroupMembership, Record};

    use super::*;
    use crate::state::testing::*;
    use crate::state::{AttachForm, Operation, SHARDS};
    use crate::types::{Millis, QoS};

    #[test]
    fn message_wait_time_counts_from_arrival_or_from_broker_start_after_a_snapshot() {
        let mut machine = Machine::new();
        let [away, _] = ["away", "here"].map(|id| session(id, machine.attach(id)));
        machine.subscribe(away, "#", QoS::AtLeastOnce);
        machine.run_one(detach(away, 0));
        let arrival = machine.now.0 as i64 / 1_000;
        for _ in 0..2 {
            machine.publish("t", "x", QoS::AtLeastOnce);
            machine.now = machine.now.plus_seconds(2);
        }
        let listed = |machine: &Machine| -> Vec<_> {
            let mut page = ClientPage::owning(ClientQuery::default());
            machine.store.list_offline(0..SHARDS, &mut page);
            page.finish().clients.into_iter().map(|one| one.waiting_since).collect()
        };
        assert_eq!(listed(&machine), [Some(arrival)]);
        machine.restore();
        machine.store.set_started_at(Millis(77_000));
        assert_eq!(listed(&machine), [Some(77)]);
    }

    #[test]
    fn a_session_shows_the_groups_from_its_client_record_or_its_provider() {
        let groups = vec![GroupMembership::new("pumps")];
        let client = Client { username: "ann".into(), groups, ..Client::default() };
        let group = Group { name: "pumps".into(), ..Group::default() };
        let policy = Policy::from_records([Record::Group(group), Record::Client(client)]).unwrap();
        let groups = vec!["staff".to_owned()];
        let bob = ExternalUser { source: "ldap".into(), groups, ..ExternalUser::default() };
        let mut machine = Machine::new();
        for (username, expected) in [("ann", "pumps"), (&*bob.stored_name("bob"), "staff")] {
            let form = AttachForm { username: Some(username), ..attach_form("a") };
            machine.run_one(Operation::Attach(form));
            assert_eq!(machine.store.client_detail("a", &policy).unwrap().groups, [expected]);
        }
    }
}
