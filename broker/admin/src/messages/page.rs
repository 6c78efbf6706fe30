//! Collects the first rows of a list in bounded memory, from unordered rows or other pages. Pure.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use broker_admin_api::Listing;

/// Maximum text size of a multi-row page. JSON escaping may expand it sixfold.
const TEXT_BYTES_MAX: usize = 512 << 10;

/// An entry of a list.
pub(super) trait Row: Sized {
    /// The sort key.
    type Key: Ord + Clone;

    fn key(&self) -> Self::Key;

    /// The total size of the row's strings.
    fn bytes(&self) -> usize;

    /// Merges a row with the same key.
    fn absorb(&mut self, _other: Self) {}
}

pub(super) struct Page<T: Row> {
    limit: usize,
    rows: BTreeMap<T::Key, T>,
    bytes: usize,
    /// Rows after this key were dropped, so the page must end here to avoid a gap.
    end: Option<T::Key>,
}

impl<T: Row> Page<T> {
    pub(super) const fn new(limit: usize) -> Self {
        Self { limit, rows: BTreeMap::new(), bytes: 0, end: None }
    }

    /// The first rows of several pages of the same request.
    pub(super) fn merged(limit: usize, parts: impl IntoIterator<Item = Listing<T>>) -> Listing<T> {
        let mut page = Self::new(limit);
        for part in parts {
            if let Some(last) = part.items.last().filter(|_| part.more).map(Row::key) {
                page.end = page.end.take().into_iter().chain([last]).min();
            }
            part.items.into_iter().for_each(|row| page.insert_if_fits(row));
        }
        page.finish()
    }

    /// The highest key still accepted, once a row has been dropped.
    pub(super) const fn end(&self) -> Option<&T::Key> {
        self.end.as_ref()
    }

    pub(super) fn insert_if_fits(&mut self, row: T) {
        let kept = match self.rows.entry(row.key()) {
            Entry::Vacant(place) => place.insert(row),
            Entry::Occupied(place) => {
                let kept = place.into_mut();
                self.bytes -= kept.bytes();
                kept.absorb(row);
                kept
            }
        };
        self.bytes += kept.bytes();
        while self.is_too_long()
            && let Some((key, last)) = self.rows.pop_last()
        {
            self.bytes -= last.bytes();
            if self.end.as_ref().is_none_or(|end| key <= *end) {
                self.end = self.rows.keys().next_back().cloned();
            }
        }
    }

    pub(super) fn finish(self) -> Listing<T> {
        Listing { items: self.rows.into_values().collect(), more: self.end.is_some() }
    }

    fn is_too_long(&self) -> bool {
        let last = self.rows.keys().next_back();
        self.rows.len() > self.limit
            || self.bytes > TEXT_BYTES_MAX && self.rows.len() > 1
            || last.zip(self.end.as_ref()).is_some_and(|(last, end)| last > end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A key, a size, and how often it was offered.
    impl Row for (usize, usize, usize) {
        type Key = usize;

        fn key(&self) -> usize {
            self.0
        }

        fn bytes(&self) -> usize {
            self.1
        }

        fn absorb(&mut self, other: Self) {
            self.2 += other.2;
        }
    }

    #[test]
    fn a_page_is_full_although_an_earlier_part_lies_behind_its_end() {
        let part =
            |first| Listing { items: (first..first + 3).map(|n| (n, 1, 1)).collect(), more: true };
        assert_eq!(Page::merged(3, [part(10), part(0)]), part(0));
    }

    #[test]
    fn merged_pages_are_bounded_and_have_every_row_once_and_whole() {
        // The first broker's rows are so long that its pages end early. Even keys are on two brokers.
        let part = |broker: usize, first: usize| {
            let mut page = Page::new(20);
            let keys = (0..300).map(|n| n * 7 % 300).filter(|key| *key >= first);
            keys.filter(|key| key % 3 == broker || key % 2 == 0 && (key + 1) % 3 == broker)
                .for_each(|key| page.insert_if_fits((key, [200_000, 1, 1][broker], 1)));
            page.finish()
        };
        let (mut listed, mut more) = (Vec::new(), true);
        while more {
            let page = Page::merged(20, [1, 0, 2].map(|broker| part(broker, listed.len())));
            assert!((1..=20).contains(&page.items.len()));
            assert!(page.items.iter().map(Row::bytes).sum::<usize>() <= TEXT_BYTES_MAX);
            listed.extend(page.items.iter().map(|row| (row.0, row.2)));
            more = page.more;
        }
        assert_eq!(listed, (0..300).map(|key| (key, 2 - key % 2)).collect::<Vec<_>>());
    }
}
