//! The messages of a feed by number. A clone for a snapshot shares their chunks. Pure.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::stored::StoredMessage;

/// Most items of a chunk.
const CHUNK: usize = 512;

#[derive(Debug, Clone)]
pub(crate) struct Item {
    pub(crate) number: u64,
    /// The attachment of the member that it was given to, or the common lane.
    pub(crate) lane: u64,
    pub(crate) message: StoredMessage,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Items {
    /// None is empty.
    chunks: VecDeque<Arc<VecDeque<Item>>>,
    len: usize,
}

impl Items {
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// The lowest number.
    pub(crate) fn oldest(&self) -> Option<u64> {
        Some(self.chunks.front()?.front()?.number)
    }

    /// Adds an item whose number is above all others.
    pub(crate) fn push(&mut self, item: Item) {
        self.len += 1;
        match self.chunks.back_mut() {
            Some(last) if last.len() < CHUNK => Arc::make_mut(last).push_back(item),
            _ => self.chunks.push_back(Arc::new([item].into())),
        }
    }

    pub(crate) fn remove(&mut self, number: u64) -> Option<Item> {
        let place = self.chunk_of(number);
        let chunk = self.chunks.get_mut(place)?;
        let position = chunk.binary_search_by_key(&number, |item| item.number).ok()?;
        let chunk = Arc::make_mut(chunk);
        let item = chunk.remove(position);
        self.len -= 1;
        if chunk.is_empty() {
            self.chunks.remove(place);
        } else if chunk.len() * 8 < chunk.capacity() {
            chunk.shrink_to_fit();
        }
        item
    }

    /// The items with a number above `number`, in order. Numbers begin at 1.
    pub(crate) fn after(&self, number: u64) -> impl Iterator<Item = &Item> {
        let chunks = self.chunks.range(self.chunk_of(number)..);
        chunks.flat_map(move |chunk| chunk.range(chunk.partition_point(|it| it.number <= number)..))
    }

    fn chunk_of(&self, number: u64) -> usize {
        self.chunks.partition_point(|chunk| chunk.back().is_some_and(|last| last.number < number))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::router::Message;
    use crate::stored::{Cache, MessageStore};
    use crate::types::{Millis, QoS};

    #[test]
    fn items_leave_in_any_order_and_a_clone_keeps_them() {
        let message = Message::from_frame(QoS::AtLeastOnce, false, Millis::NEVER, []);
        let message = Cache::default().keep(Arc::new(message));
        let (mut items, mut model) = (Items::default(), BTreeSet::new());
        for number in (1..3_000).step_by(2) {
            items.push(Item { number, lane: 0, message: message.clone() });
            model.insert(number);
        }
        let clone = items.clone();
        for number in (900..2_200).chain((0..3_001).map(|step| step * 77 % 3_001)) {
            assert_eq!(items.remove(number).map(|item| item.number), model.take(&number));
            assert_eq!((items.len(), items.oldest()), (model.len(), model.first().copied()));
            let next = items.after(number / 2).map(|item| &item.number).take(3);
            assert!(next.eq(model.range(number / 2 + 1..).take(3)));
        }
        assert_eq!((items.len(), clone.after(0).count()), (0, 1_500));
    }
}
