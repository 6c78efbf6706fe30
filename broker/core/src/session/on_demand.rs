//! A lazily allocated box for rarely used session fields. Pure.

use std::ops::{Deref, DerefMut};

/// A value that reads as its default and is allocated on first write. Unused, it costs a pointer.
#[derive(Debug)]
pub(crate) struct OnDemand<T>(Option<Box<T>>);

/// Provides the value to read before the first write.
pub(crate) trait Unwritten: Default + 'static {
    const UNWRITTEN: &'static Self;
}

impl<T: Unwritten> OnDemand<T> {
    /// The value, if allocated.
    pub(crate) fn written(&mut self) -> Option<&mut T> {
        self.0.as_deref_mut()
    }

    pub(crate) fn into_inner(self) -> T {
        self.0.map_or_else(T::default, |inner| *inner)
    }
}

impl<T> Default for OnDemand<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T> From<T> for OnDemand<T> {
    fn from(inner: T) -> Self {
        Self(Some(Box::new(inner)))
    }
}

impl<T: Unwritten> Deref for OnDemand<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or(T::UNWRITTEN)
    }
}

impl<T: Unwritten> DerefMut for OnDemand<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.get_or_insert_default()
    }
}
