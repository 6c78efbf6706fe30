//! Lists, replays and discards dead letters.

use std::time::{Duration, Instant};

use broker_admin_api::{
    DeadLetterList, DeadLetterName, DeadLetterQuery, DeadLetterRequest, DeadLettersTaken,
    IntegrationKind, Listing, NumberedDeadLetter,
};
use broker_cluster::feeds::Feeds;
use broker_core::feed::{FeedError, PublishOutcome, Queued};
use broker_core::types::Millis;
use broker_process::blocking::spawn_blocking;

use super::plan::Key;
use super::{Integrations, dead_letter_format};

/// The default list length.
const LIST_DEFAULT: u64 = 100;
/// Maximum dead letters per list or replay batch.
const PAGE_MAX: u64 = 1_000;
/// A request starts no further batch after this time.
const STEPS_TIMEOUT: Duration = Duration::from_secs(3);

/// Why a request for dead letters failed.
#[derive(Debug, thiserror::Error)]
pub enum DeadLetterError {
    /// The rule or bridge does not exist.
    #[error("no {kind} {name:?} has dead letters: specify an active rule, bridge or extension")]
    Unknown {
        /// The requested kind.
        kind: &'static str,
        /// The requested name.
        name: String,
    },
    /// The queue cannot be read or changed.
    #[error(transparent)]
    Feed(#[from] FeedError),
}

/// The action to apply to dead letters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disposal {
    /// Queue them again.
    Replay,
    /// Delete them.
    Discard,
}

impl Integrations {
    /// Lists the oldest dead letters of a rule or bridge.
    pub async fn dead_letters(
        &self,
        request: &DeadLetterRequest,
    ) -> Result<DeadLetterList, DeadLetterError> {
        let (key, total) = self.find(request.kind, &request.name)?;
        let letters = self.read_oldest(&key, request.limit, dead_letter_format::describe).await?;
        Ok(DeadLetterList { total, letters })
    }

    /// Lists up to `limit` dead letters, and fewer if they are large.
    pub async fn dead_letter_page(
        &self,
        query: &DeadLetterQuery,
        limit: usize,
    ) -> Result<Listing<NumberedDeadLetter>, DeadLetterError> {
        let (key, _) = self.find(query.kind, &query.name)?;
        let page = self.read_page(&key, query.after, limit as u64).await?;
        let last = page.last().map_or(query.after, |it| it.number);
        let describe = |it: &Queued| NumberedDeadLetter {
            number: it.number,
            letter: dead_letter_format::describe(it),
        };
        let more = !self.read_page(&key, last, 1).await?.is_empty();
        Ok(Listing { items: page.iter().map(describe).collect(), more })
    }

    /// A client's newest dead letter that was stored after a time, with the name of its queue, such
    /// as `rule/hot`. Searches up to 5,000 of each queue.
    pub async fn dead_letter_of(&self, client_id: &str, since: Millis) -> Option<(String, Queued)> {
        let keys = Vec::from_iter(self.entries.borrow().iter().map(|it| it.health.key.clone()));
        let (first, mut found) = (self.env.raft.state().time().first_id(since), None);
        for key in keys.iter().filter(|it| self.find(it.kind, &it.name).is_ok_and(|it| it.1 > 0)) {
            let mut after = first;
            for _ in 0..5 {
                let page = self.read_page(key, after, PAGE_MAX).await.unwrap_or_default();
                let Some(last) = page.last() else { break };
                after = last.number;
                let own = page.into_iter().rfind(|it| it.stamp.client_id == client_id);
                found = own.map(|it| (key.feed(), it)).or(found);
            }
        }
        found
    }

    /// Reads one dead letter; `None` if it was replayed or discarded.
    pub async fn dead_letter(
        &self,
        name: &DeadLetterName,
    ) -> Result<Option<Queued>, DeadLetterError> {
        let (key, _) = self.find(name.kind, &name.name)?;
        let next = self.read_page(&key, name.number.saturating_sub(1), 1).await?.pop();
        Ok(next.filter(|it| it.number == name.number))
    }

    /// Replays or discards one dead letter.
    pub async fn replay_or_discard_one(
        &self,
        name: &DeadLetterName,
        disposal: Disposal,
    ) -> Result<DeadLettersTaken, DeadLetterError> {
        let Some(letter) = self.dead_letter(name).await? else {
            return Ok(DeadLettersTaken::default());
        };
        let taken =
            self.consume_page(&Key::new(name.kind, &name.name), &[letter], disposal).await?;
        Ok(DeadLettersTaken { taken, remaining: 1 - taken })
    }

    /// Reads the oldest dead letters or flagged messages.
    pub(super) async fn read_oldest<T>(
        &self,
        key: &Key,
        limit: Option<u64>,
        describe: fn(&Queued) -> T,
    ) -> Result<Vec<T>, FeedError> {
        let limit = limit.unwrap_or(LIST_DEFAULT).min(PAGE_MAX);
        let (mut letters, mut after, started) = (Vec::new(), 0, Instant::now());
        while (letters.len() as u64) < limit && started.elapsed() < STEPS_TIMEOUT {
            let page = self.read_page(key, after, limit - letters.len() as u64).await?;
            let Some(last) = page.last() else { break };
            after = last.number;
            letters.extend(page.iter().map(describe));
        }
        Ok(letters)
    }

    /// Processes only existing dead letters, so one that fails again is not replayed twice.
    pub async fn replay_or_discard(
        &self,
        request: &DeadLetterRequest,
        disposal: Disposal,
    ) -> Result<DeadLettersTaken, DeadLetterError> {
        let (key, total) = self.find(request.kind, &request.name)?;
        Ok(self.consume_oldest(&key, request.limit.unwrap_or(total).min(total), disposal).await?)
    }

    /// Replays or discards the given number of oldest messages.
    pub(super) async fn consume_oldest(
        &self,
        key: &Key,
        mut remaining: u64,
        disposal: Disposal,
    ) -> Result<DeadLettersTaken, FeedError> {
        let (mut taken, mut after, started) = (0, 0, Instant::now());
        while remaining > 0 && started.elapsed() < STEPS_TIMEOUT {
            let page = self.read_page(key, after, remaining).await?;
            let Some(last) = page.last() else {
                return Ok(DeadLettersTaken { taken, remaining: 0 });
            };
            after = last.number;
            let count = self.consume_page(key, &page, disposal).await?;
            (taken, remaining) = (taken + count, remaining - count);
            if count < page.len() as u64 {
                break;
            }
        }
        Ok(DeadLettersTaken { taken, remaining })
    }

    /// Returns how many of these dead letters were replayed or discarded.
    async fn consume_page(
        &self,
        key: &Key,
        page: &[Queued],
        disposal: Disposal,
    ) -> Result<u64, FeedError> {
        let numbers = match disposal {
            Disposal::Replay => self.replay(key, page).await?,
            Disposal::Discard => page.iter().map(|kept| kept.number).collect(),
        };
        self.env.feeds.remove(&key.dead_letter_feed(), &numbers).await?;
        Ok(numbers.len() as u64)
    }

    /// Requeues the dead letters that fit without evicting messages. Returns their numbers.
    async fn replay(&self, key: &Key, page: &[Queued]) -> Result<Vec<u64>, FeedError> {
        if key.kind == IntegrationKind::Extension {
            return self.replay_hooks(key, page).await;
        }
        let mut queue = super::queue_status(&self.env.feeds, &self.env.feeds.specs(), &key.feed())
            .ok_or(FeedError::Lost)?;
        let fitting =
            page.iter().map(|kept| dead_letter_format::replay(key, kept)).take_while(|letter| {
                queue.messages += 1;
                // The stored form of a stamp is shorter than its JSON.
                queue.bytes +=
                    (letter.message.bytes() + broker_records::json_bytes(&letter.stamp)) as u64;
                queue.messages == 1
                    || queue.messages <= queue.messages_max && queue.bytes <= queue.bytes_max
            });
        let fitting: Vec<_> = fitting.collect();
        Ok(committed_numbers(page, self.env.feeds.publish(&fitting).await?))
    }

    /// Publishes an extension's dead letters again.
    async fn replay_hooks(&self, key: &Key, page: &[Queued]) -> Result<Vec<u64>, FeedError> {
        let mut numbers = Vec::new();
        for is_delivery in [false, true] {
            let part = Vec::from_iter(
                page.iter()
                    .filter(|it| dead_letter_format::is_deliver_failure(it) == is_delivery)
                    .cloned(),
            );
            let (letters, places) = dead_letter_format::replay_hooks(key, &part);
            // A delivery has already been validated and transformed. Validation may block.
            let feeds = if is_delivery {
                Feeds::new(self.env.raft.clone())
            } else {
                self.env.feeds.clone()
            };
            let publishing = spawn_blocking(move || feeds.publish(&letters)).await;
            let outcomes = publishing.map_err(|_| FeedError::Unavailable)?.await?;
            let outcomes = places.iter().map(|at| match &outcomes[*at] {
                // The corrected hook has given its verdict.
                PublishOutcome::Refused(_) => PublishOutcome::Yes,
                other => other.clone(),
            });
            numbers.extend(committed_numbers(&part, outcomes.collect()));
        }
        Ok(numbers)
    }

    fn find(&self, kind: IntegrationKind, name: &str) -> Result<(Key, u64), DeadLetterError> {
        let key = Key::new(kind, name);
        match self
            .env
            .feeds
            .lag(&key.dead_letter_feed())
            .filter(|_| key.kind != IntegrationKind::Schema)
        {
            Some(lag) => Ok((key, lag.messages)),
            None => Err(DeadLetterError::Unknown { kind: key.kind.as_str(), name: key.name }),
        }
    }

    async fn read_page(&self, key: &Key, after: u64, count: u64) -> Result<Vec<Queued>, FeedError> {
        let (feeds, feed) = (self.env.feeds.clone(), key.dead_letter_feed());
        let read = move || feeds.peek(&feed, after, count.min(PAGE_MAX) as usize);
        spawn_blocking(read).await.map_err(|_| FeedError::Unreadable)?
    }
}

/// The numbers of the dead letters whose replay is committed.
fn committed_numbers(page: &[Queued], answers: Vec<PublishOutcome>) -> Vec<u64> {
    let is_committed =
        |answer: &PublishOutcome| matches!(answer, PublishOutcome::Yes | PublishOutcome::Marked(_));
    page.iter()
        .zip(answers)
        .filter(|(_, answer)| is_committed(answer))
        .map(|(kept, _)| kept.number)
        .collect()
}
