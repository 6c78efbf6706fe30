//! Sparkplug births that precede a message in its batch, and are not retained yet.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use broker_core::router::Message;
use broker_sql::sparkplug::Births;

/// A batch's certificates, which hide the stored ones.
#[derive(Debug)]
pub(crate) struct BatchBirths {
    stored: Arc<dyn Births>,
    by_topic: Mutex<HashMap<String, Message>>,
}

impl BatchBirths {
    pub(crate) fn layered_over(stored: Arc<dyn Births>) -> Self {
        Self { stored, by_topic: Mutex::default() }
    }

    fn by_topic(&self) -> MutexGuard<'_, HashMap<String, Message>> {
        self.by_topic.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn insert(&self, certificate: &Message) {
        self.by_topic().insert(certificate.topic().to_owned(), certificate.clone());
    }
}

impl Births for BatchBirths {
    fn with_birth(&self, certificate: &str, read: &mut dyn FnMut(&[u8])) {
        match self.by_topic().get(certificate).and_then(Message::as_publish) {
            Some(birth) => read(birth.payload),
            None => self.stored.with_birth(certificate, read),
        }
    }
}
