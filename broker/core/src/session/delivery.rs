//! The delivery of a message to one session. Pure.

use std::sync::Arc;

use super::serialised_state::DeliveryState;
use super::{Charge, Since};
use crate::router::Message;
use crate::types::{QoS, SubscriptionId};

/// A message with the delivery options from one session's subscriptions.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Delivery {
    pub(crate) message: Arc<Message>,
    pub(crate) qos: QoS,
    pub(crate) retain: bool,
    pub(crate) subscription_ids: Option<Box<[SubscriptionId]>>,
    /// The shared subscription that it was delivered through: `$share/name/filter`.
    pub(crate) share: Option<Arc<str>>,
    /// The message number, or 0. Deduplicates copies that reach both engines in a handover.
    pub(crate) number: u64,
    /// When it was put into the queue.
    pub(crate) since: Since,
    pub(crate) charge: Charge,
}

impl Delivery {
    /// A delivery without subscription details.
    pub(crate) fn new(message: Arc<Message>, qos: QoS, retain: bool) -> Self {
        let (since, charge) = (Since::UNKNOWN, Charge::default());
        Self { message, qos, retain, subscription_ids: None, share: None, number: 0, since, charge }
    }

    pub(crate) fn ids(&self) -> &[SubscriptionId] {
        self.subscription_ids.as_deref().unwrap_or_default()
    }

    /// The message number, if both engines of a handover can get this delivery. A shared
    /// subscription delivers to only one.
    pub(crate) fn copy_number(&self) -> Option<u64> {
        (self.number != 0 && self.share.is_none()).then_some(self.number)
    }

    pub(crate) fn into_state(self) -> DeliveryState {
        let subscription_ids = self.subscription_ids.map(Vec::from).unwrap_or_default();
        let Self { message, qos, retain, share, .. } = self;
        DeliveryState { message, qos, retain, subscription_ids, share }
    }

    pub(crate) fn from_state(state: DeliveryState) -> Self {
        let DeliveryState { message, qos, retain, subscription_ids, share } = state;
        let subscription_ids = (!subscription_ids.is_empty()).then(|| subscription_ids.into());
        Self { subscription_ids, share, ..Self::new(message, qos, retain) }
    }
}
