//! Runs a stream reader that is not in a consumer group.

use broker_policy::Action;

use super::send::SendResult;
use super::{Reader, TURN_WORK, Turn, WaitFor, item_cost, read_stream};
use crate::engine::split_borrows::Streams;
use crate::state::streams::{Item, Read};
use crate::state::{Position, ReaderState};
use crate::topic::matches;

/// Minimum interval between saves of a durable position that no queue fill updates.
const SAVE_MILLIS: u64 = 1_000;

/// The interval while no message matches. A stale position would look like loss after a crash.
const IDLE_SAVE_MILLIS: u64 = 300_000;

impl Streams<'_> {
    pub(super) fn replay(&mut self, turn: &mut Turn<'_>, reader: &mut Reader) -> WaitFor {
        if !reader.may_propose(turn.now) || reader.is_filling {
            return WaitFor::Outcome;
        }
        let mut unconfirmed = reader.state.position;
        let next = self.continue_replay(turn, reader, &mut unconfirmed);
        if !turn.batch.is_empty() {
            // Only the replicated state may advance the position past these messages.
            let to = std::mem::replace(&mut reader.state.position, unconfirmed);
            self.propose_batch(turn, reader, Some(to));
            return WaitFor::Outcome;
        }
        if self.sessions.get(turn.key.slot).is_some_and(|session| session.durable.is_some()) {
            let (offset, save_at) =
                (reader.state.position.offset, reader.saved.1.plus(SAVE_MILLIS));
            reader.due_at = turn.now.plus(IDLE_SAVE_MILLIS);
            if offset > reader.saved.0 && turn.now < save_at {
                reader.due_at = save_at;
            } else if offset > reader.saved.0 {
                reader.saved = (offset, turn.now);
                self.save_reader_position(turn.key.slot, &reader.state);
            }
        }
        next
    }

    /// `unconfirmed` becomes the position of the first message of the turn's batch.
    fn continue_replay(
        &mut self,
        turn: &mut Turn<'_>,
        reader: &mut Reader,
        unconfirmed: &mut Position,
    ) -> WaitFor {
        let state = &mut reader.state;
        let may_replay = self.sessions.get(turn.key.slot).is_some_and(|session| {
            session.authorizer.allows(Action::Replay, &state.selection.filter)
                && session.authorizer.stream_denial(&state.selection.stream, None, true).is_none()
        });
        while turn.work < TURN_WORK {
            turn.work += 1;
            let offset = state.position.offset;
            let page = match read_stream(turn.store.streams(), &state.selection, offset, turn.now) {
                Read::Page(page) => page,
                Read::Loading => return WaitFor::Change,
                Read::Gone => return WaitFor::Gone,
                Read::End => {
                    reader.has_begun = true;
                    return WaitFor::Message;
                }
                Read::Overtaken(first) => {
                    if reader.has_begun {
                        self.report_stream_gap(turn, state, first.saturating_sub(offset));
                    }
                    state.position.offset = first;
                    continue;
                }
            };
            reader.has_begun = true;
            for item in page.iter() {
                state.position.offset = item.offset;
                if turn.work >= TURN_WORK {
                    return WaitFor::Turn;
                }
                turn.work += item_cost(&item);
                if !self.reader_wants_item(turn, state, &item) {
                    continue;
                }
                if item.id <= state.past_id && !may_replay {
                    return WaitFor::Denied(Action::Replay);
                }
                if turn.batch.is_empty() {
                    *unconfirmed = state.position;
                }
                if let SendResult::Waits(next) = self.send_stream_item(turn, state, &item, 0) {
                    return next;
                }
            }
            state.position.offset = page.end();
        }
        WaitFor::Turn
    }

    fn reader_wants_item(&self, turn: &Turn<'_>, reader: &ReaderState, item: &Item<'_>) -> bool {
        let is_own = || {
            let session = self.sessions.get(turn.key.slot);
            session.is_some_and(|session| session.client_id.as_str() == item.client_id())
        };
        item.id >= reader.position.least_id
            && item.expires_at > turn.now
            && matches(&reader.selection.filter, item.topic())
            && !(reader.options.no_local && is_own())
    }
}
