//! A lazily allocated box for rarely used session fields. Pure.

use std::ops::{Deref, DerefMut};

/// A value that reads as its default and is allocated on first write. Unused, it costs a pointer.
#[derive(Debug)]
pub(crate) struct LazyBox<T>(Option<Box<T>>);

/// Provides the value to read before the first write.
pub(crate) trait Unwritten: Default + 'static {
    const UNWRITTEN: &'static Self;
}

impl<T: Unwritten> LazyBox<T> {
    /// The value, if allocated.
    pub(crate) fn allocated_mut(&mut self) -> Option<&mut T> {
        self.0.as_deref_mut()
    }

    pub(crate) fn into_inner(self) -> T {
        self.0.map_or_else(T::default, |inner| *inner)
    }
}

impl<T> Default for LazyBox<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T> From<T> for LazyBox<T> {
    fn from(inner: T) -> Self {
        Self(Some(Box::new(inner)))
    }
}

impl<T: Unwritten> Deref for LazyBox<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or(T::UNWRITTEN)
    }
}

impl<T: Unwritten> DerefMut for LazyBox<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.get_or_insert_default()
    }
}
