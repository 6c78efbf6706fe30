//! Reads Sparkplug birth certificates from the retained messages, which every broker has.

use std::sync::Arc;

use broker_core::cluster_state::RetainedStore;
use broker_sql::sparkplug::Births;

#[derive(Debug)]
pub(super) struct RetainedBirths(pub(super) Arc<RetainedStore>);

impl Births for RetainedBirths {
    fn with_birth(&self, certificate: &str, read: &mut dyn FnMut(&[u8])) {
        let message = self.0.message(certificate);
        if let Some(publish) = message.as_ref().and_then(|message| message.publish()) {
            read(publish.payload);
        }
    }
}
