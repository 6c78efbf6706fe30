//! Decides which log entries the only voter copies, by the cost of losing them. Pure.

use crate::cluster_state::Command;
use crate::state::feeds::FeedOperation as Feed;
use crate::state::{ConsumerOperation as Reading, DeviceOperation, LogGap, Operation, StampedForm};

impl Operation<'_> {
    /// Whether losing it would cost other messages, or bring back deleted data.
    pub(in crate::state) fn is_structural(&self) -> bool {
        match self {
            // These determine the recipients of later messages.
            Self::Attach(_)
            | Self::AttachClaimed { .. }
            | Self::Subscribe { .. }
            | Self::Unsubscribe { .. }
            | Self::Leave { .. }
            | Self::Reassign(_)
            | Self::Requeue { .. }
            | Self::Stream(_)
            | Self::Orphan(_)
            | Self::Feed(Feed::Declare { .. } | Feed::Join { .. } | Feed::Leave { .. })
            | Self::Reading(Reading::Open { .. } | Reading::Close { .. } | Reading::Join { .. })
            | Self::Reading(
                Reading::Create { .. } | Reading::CreateFor { .. } | Reading::Rewind { .. },
            ) => true,
            // These determine when sessions end, and whether and when wills are published.
            Self::Detach { .. }
            | Self::DetachMember { .. }
            | Self::NodeGone { .. }
            | Self::Expire { .. }
            | Self::Will(_) => true,
            // A later deletion could otherwise remove another delayed message in its place.
            Self::Delay(_) => true,
            // Deletions that are not repeated.
            Self::Discard { .. }
            | Self::DiscardClaimed { .. }
            | Self::DeleteSubscription { .. }
            | Self::DeleteDelayed { .. }
            | Self::Forget { .. }
            | Self::Devices(DeviceOperation::Forget(_) | DeviceOperation::ForgetRefusals(_))
            | Self::Withdraw { .. }
            | Self::Reading(Reading::DeleteGroup { .. }) => true,
            // Messages, which the entry's summary counts, unless they are deletions too.
            Self::Publish { message, .. }
            | Self::PublishAccepted { message, .. }
            | Self::PublishShared { message, .. }
            | Self::PublishAnywhere { message, .. }
            | Self::PublishIfRetained(StampedForm { message, .. })
            | Self::PublishStamped(StampedForm { message, .. })
            | Self::Feed(Feed::Publish { message, .. }) => message.clears_retained(),
            Self::PublishKeyed(form) => form.message.clears_retained(),
            Self::PublishDue { .. } => true,
            Self::Deliver { .. } | Self::Feed(Feed::Offer { .. } | Feed::Retained { .. }) => false,
            // Progress, whose loss causes the work or delivery to be repeated.
            Self::Acknowledge { .. }
            | Self::Receive { .. }
            | Self::Validated { .. }
            | Self::DropExpired { .. }
            | Self::QuotaDebt { .. }
            | Self::Feed(Feed::Remove { .. } | Feed::RetainedDone { .. } | Feed::Fill { .. })
            | Self::Reading(
                Reading::Look | Reading::Fill { .. } | Reading::FillByReference { .. },
            )
            | Self::Reading(Reading::SupplyOrdered(..) | Reading::AcknowledgeLate(..))
            | Self::Reading(Reading::Supply(..) | Reading::Report(_)) => false,
            // The restart takes all devices offline.
            Self::Devices(
                DeviceOperation::Report { .. } | DeviceOperation::ReportWithAlerts { .. },
            ) => false,
            // The end of the replay releases all Packet Identifiers instead.
            Self::Release { .. } => false,
        }
    }
}

impl Command {
    /// Like `Operation::is_structural`. A session batch depends on its operations.
    pub(crate) const fn is_structural(&self) -> bool {
        match self {
            Self::ApplyPolicy(_)
            | Self::Records(_)
            | Self::SetSecret(_)
            | Self::RaiseFeatureLevel { .. }
            | Self::DeleteRetained(_)
            | Self::LogGap(LogGap::Rewound)
            | Self::MarkTime(_) => true,
            Self::Retain(change) => change.message.is_none(),
            Self::ExpireRetained { .. } | Self::Checksum | Self::LogGap(_) | Self::Sessions(_) => {
                false
            }
        }
    }
}
