//! A session's subscription list, with lookup by filter. Pure.

use std::collections::HashMap;
use std::ops::Deref;
use std::sync::Arc;

use super::{Subscription, SubscriptionState};

/// Lists up to this length use linear search, which is as fast and needs no index.
const LOOKED_THROUGH_MAX: usize = 32;

/// An item with a Topic Filter.
pub(crate) trait Filtered {
    fn filter(&self) -> &Arc<str>;
}

impl Filtered for Subscription {
    fn filter(&self) -> &Arc<str> {
        &self.filter
    }
}

impl Filtered for SubscriptionState {
    fn filter(&self) -> &Arc<str> {
        &self.filter
    }
}

/// Subscriptions with different filters.
#[derive(Debug, Clone)]
pub(crate) struct Subscriptions<T>(Form<T>);

#[derive(Debug, Clone)]
enum Form<T> {
    /// Has no spare capacity, to keep sessions small.
    Few(Box<[T]>),
    Many(Box<Many<T>>),
}

#[derive(Debug, Clone)]
struct Many<T> {
    list: Vec<T>,
    /// The index of each filter.
    places: HashMap<Arc<str>, usize>,
}

impl<T> Default for Subscriptions<T> {
    fn default() -> Self {
        Self(Form::Few(Box::default()))
    }
}

impl<T> Deref for Subscriptions<T> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        match &self.0 {
            Form::Few(list) => list,
            Form::Many(many) => &many.list,
        }
    }
}

impl<T: PartialEq> PartialEq for Subscriptions<T> {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl<T: Filtered> Subscriptions<T> {
    /// Where the Subscription with this filter is.
    pub(crate) fn position(&self, filter: &str) -> Option<usize> {
        match &self.0 {
            Form::Few(list) => list.iter().position(|one| **one.filter() == *filter),
            Form::Many(many) => many.places.get(filter).copied(),
        }
    }

    /// Adds a subscription with a new filter.
    pub(crate) fn push(&mut self, subscription: T) {
        match &mut self.0 {
            Form::Few(list) => {
                let mut list = std::mem::take(list).into_vec();
                list.reserve_exact(1);
                list.push(subscription);
                *self = list.into();
            }
            Form::Many(many) => {
                many.places.insert(Arc::clone(subscription.filter()), many.list.len());
                many.list.push(subscription);
            }
        }
    }

    /// Replaces a subscription with the same filter, and returns the old one.
    pub(crate) fn replace(&mut self, at: usize, subscription: T) -> T {
        match &mut self.0 {
            Form::Few(list) => std::mem::replace(&mut list[at], subscription),
            Form::Many(many) => std::mem::replace(&mut many.list[at], subscription),
        }
    }

    pub(crate) fn swap_remove(&mut self, at: usize) -> T {
        match &mut self.0 {
            Form::Few(few) => {
                let mut list = std::mem::take(few).into_vec();
                let removed = list.swap_remove(at);
                *few = list.into();
                removed
            }
            Form::Many(many) => {
                let removed = many.list.swap_remove(at);
                many.places.remove(removed.filter());
                if let Some(moved) = many.list.get(at) {
                    many.places.insert(Arc::clone(moved.filter()), at);
                }
                removed
            }
        }
    }
}

impl<T: Filtered> From<Vec<T>> for Subscriptions<T> {
    fn from(list: Vec<T>) -> Self {
        if list.len() <= LOOKED_THROUGH_MAX {
            return Self(Form::Few(list.into()));
        }
        let places = list.iter().map(|one| Arc::clone(one.filter())).zip(0..).collect();
        Self(Form::Many(Box::new(Many { list, places })))
    }
}

impl<T> IntoIterator for Subscriptions<T> {
    type Item = T;
    type IntoIter = std::vec::IntoIter<T>;

    fn into_iter(self) -> Self::IntoIter {
        match self.0 {
            Form::Few(list) => list.into_vec().into_iter(),
            Form::Many(many) => many.list.into_iter(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::packet::SubscriptionOptions;

    fn subscription(number: usize) -> SubscriptionState {
        let filter = format!("filter/{number}").into();
        SubscriptionState { filter, options: SubscriptionOptions::default(), id: None }
    }

    #[test]
    fn each_is_found_by_its_filter_however_many_come_and_go() {
        let mut subscriptions = Subscriptions::default();
        for number in 0..100 {
            subscriptions.push(subscription(number));
        }
        for number in (0..100).step_by(3) {
            let at = subscriptions.position(&format!("filter/{number}")).unwrap();
            assert_eq!(subscriptions.swap_remove(at), subscription(number));
        }
        subscriptions.push(subscription(3));
        for number in 0..100 {
            let at = subscriptions.position(&format!("filter/{number}"));
            let found = at.map(|at| subscriptions[at].clone());
            let is_there = number == 3 || number % 3 != 0;
            assert_eq!(found, is_there.then(|| subscription(number)));
        }
    }
}
