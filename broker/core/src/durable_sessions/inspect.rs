//! Durable sessions as the admin API shows them. A shard is locked only for moments. Pure.

use broker_admin_api::{ClientDetail, ClientSummary};

use super::SHARDS;
use super::record::SessionRecord;
use super::store::SessionStore;
use crate::session::inspect::{PORTION, filters, queued, unix_seconds};

impl SessionStore {
    /// Visits the sessions without a connection. No lock is held during a visit.
    pub fn for_each_offline(&self, mut visit: impl FnMut(ClientSummary)) {
        for number in 0..SHARDS {
            let mut after: Option<String> = None;
            loop {
                let shard = self.shard_at(number);
                let portion = shard.iter_after(after.as_deref()).take(PORTION);
                let portion: Vec<_> = portion.map(|record| summary(record)).collect();
                drop(shard);
                let Some(last) = portion.last() else { break };
                after = Some(last.client_id.clone());
                portion.into_iter().filter(|client| !client.connected).for_each(&mut visit);
            }
        }
    }

    /// Fills in the queue of a durable session, which its engine doesn't know.
    pub fn count_queue(&self, client: &mut ClientSummary) {
        if client.durable
            && let Some(record) = self.shard(&client.client_id).get(&client.client_id)
        {
            (client.queued_messages, client.queued_bytes) = (record.messages, record.bytes);
        }
    }

    /// One session. It reads queued messages from their files, and leaves out unreadable ones.
    #[must_use]
    pub fn client(&self, client_id: &str) -> Option<ClientDetail> {
        let shard = self.shard(client_id);
        let record = shard.get(client_id)?;
        let mut oldest = Vec::new();
        record.read(record.first_seq, ClientDetail::QUEUE_MAX, &mut oldest);
        let mut detail = ClientDetail {
            summary: summary(record),
            session_expiry_seconds: record.expiry_seconds,
            will_topic: record.will.as_ref().map(|will| will.message.topic().to_owned()),
            filters: filters(record.subscriptions.iter().map(|one| (&*one.filter, one.options))),
            ..ClientDetail::default()
        };
        drop(shard);
        detail.queue.extend(oldest.into_iter().filter_map(|outbound| {
            let message = outbound.message?.load().ok()?;
            Some(queued(&message, outbound.qos))
        }));
        Some(detail)
    }
}

fn summary(record: &SessionRecord) -> ClientSummary {
    let user = broker_policy::realm::split(record.username.as_deref());
    ClientSummary {
        client_id: record.client_id.as_str().to_owned(),
        username: user.name.map(str::to_owned),
        source: user.source.map(str::to_owned),
        connected: record.holder.is_some(),
        durable: true,
        subscriptions: record.subscriptions.len() as u64,
        queued_messages: record.messages,
        queued_bytes: record.bytes,
        expires_at: unix_seconds(record.expires_at),
        ..ClientSummary::default()
    }
}
