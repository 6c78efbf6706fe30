//! A chunked FIFO queue with bounded work per operation. Pure.
//!
//! The front is a ring buffer and the rest is in chunks. Growth moves at most one chunk, and a
//! snapshot's clone shares the chunks copy-on-write.

use std::collections::VecDeque;
use std::sync::Arc;

/// Items per chunk, and the maximum in the front buffer.
const CHUNK: usize = 64;

/// First in, first out, with access by position. An empty one is a null pointer.
#[derive(Debug, Clone)]
pub(crate) struct Queue<T>(Option<Box<Parts<T>>>);

#[derive(Debug, Clone)]
struct Parts<T> {
    /// Never empty.
    front: VecDeque<T>,
    /// All but the last are full.
    rest: VecDeque<Arc<Vec<T>>>,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T: Clone> Queue<T> {
    pub(crate) fn len(&self) -> usize {
        let Some(parts) = &self.0 else { return 0 };
        let rest = parts.rest.back().map(|last| (parts.rest.len() - 1) * CHUNK + last.len());
        parts.front.len() + rest.unwrap_or(0)
    }

    pub(crate) fn front(&self) -> Option<&T> {
        self.0.as_ref()?.front.front()
    }

    pub(crate) fn get(&self, position: usize) -> Option<&T> {
        let parts = self.0.as_ref()?;
        match position.checked_sub(parts.front.len()) {
            None => parts.front.get(position),
            Some(behind) => parts.rest.get(behind / CHUNK)?.get(behind % CHUNK),
        }
    }

    pub(crate) fn get_mut(&mut self, position: usize) -> Option<&mut T> {
        let parts = self.0.as_mut()?;
        match position.checked_sub(parts.front.len()) {
            None => parts.front.get_mut(position),
            Some(behind) => {
                Arc::make_mut(parts.rest.get_mut(behind / CHUNK)?).get_mut(behind % CHUNK)
            }
        }
    }

    pub(crate) fn push_back(&mut self, item: T) {
        let Some(parts) = &mut self.0 else {
            self.0 = Some(Box::new(Parts { front: [item].into(), rest: VecDeque::new() }));
            return;
        };
        match parts.rest.back_mut() {
            None if parts.front.len() < CHUNK => parts.front.push_back(item),
            Some(last) if last.len() < CHUNK => Arc::make_mut(last).push(item),
            _ => parts.rest.push_back(Arc::new(vec![item])),
        }
    }

    pub(crate) fn pop_front(&mut self) -> Option<T> {
        let parts = self.0.as_mut()?;
        let item = parts.front.pop_front();
        if parts.front.is_empty() {
            match parts.rest.pop_front() {
                Some(next) => parts.front = Arc::unwrap_or_clone(next).into(),
                None => self.0 = None,
            }
        }
        item
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> + Clone {
        self.iter_from(0)
    }

    /// The items from a position on. Skipping costs nothing.
    pub(crate) fn iter_from(&self, position: usize) -> impl Iterator<Item = &T> + Clone {
        (position..).map_while(|position| self.get(position))
    }
}

impl<T: Clone> Extend<T> for Queue<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, items: I) {
        items.into_iter().for_each(|item| self.push_back(item));
    }
}

/// Equal items make equal queues, wherever the chunks begin.
impl<T: Clone + PartialEq> PartialEq for Queue<T> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_behaves_as_a_ring_at_every_length() {
        let (mut queue, mut ring) = (Queue::default(), VecDeque::new());
        for (pushes, pops) in [(1, 1), (255, 3), (5, 256), (700, 300), (513, 1), (0, 2_000)] {
            for item in 0..pushes {
                queue.push_back(item);
                ring.push_back(item);
            }
            *queue.get_mut(ring.len() - 1).unwrap() += 7;
            *ring.back_mut().unwrap() += 7;
            assert!(queue.iter_from(ring.len() / 2).eq(ring.range(ring.len() / 2..)));
            (0..pops).for_each(|_| assert_eq!(queue.pop_front(), ring.pop_front()));
            assert_eq!((queue.len(), queue.front()), (ring.len(), ring.front()));
            assert_eq!(queue.get(ring.len()), None);
        }
        assert!(queue.0.is_none(), "an empty queue holds no memory");
    }

    #[test]
    fn a_clone_is_unaffected_by_changes_and_a_change_copies_one_chunk() {
        let shared = Arc::new(0);
        let mut queue = Queue::default();
        queue.extend(std::iter::repeat_n(Arc::clone(&shared), 100 * CHUNK));
        let before = Arc::strong_count(&shared);
        let clone = queue.clone();
        *queue.get_mut(50 * CHUNK).unwrap() = Arc::new(1);
        assert!(Arc::strong_count(&shared) - before < 2 * CHUNK);
        assert!(clone.iter().all(|item| **item == 0) && clone != queue);
    }
}
