//! Joins the findings of the sources, in their order.

use std::ops::ControlFlow;

use broker_policy::RefusalReason;

use crate::finding::{Finding, User};

/// One login on its way through the sources.
#[derive(Debug, Default)]
pub struct Chain {
    refusal: Option<RefusalReason>,
}

impl Chain {
    /// Takes the next source's finding. `Break` ends the search, with the user if there is one.
    ///
    /// A failure ends it like a refusal: a later source may know somebody else by the same name.
    pub fn step(
        &mut self,
        finding: Finding,
        continue_on_refusal: bool,
    ) -> ControlFlow<Option<User>> {
        match finding {
            Finding::User(user) => return ControlFlow::Break(Some(user)),
            Finding::NotMine => return ControlFlow::Continue(()),
            Finding::Refused(reason) => self.refusal = self.refusal.or(Some(reason)),
            // It outranks other refusals, because it tells the client to try again.
            Finding::Unavailable => self.refusal = Some(RefusalReason::SourceUnavailable),
        }
        if continue_on_refusal { ControlFlow::Continue(()) } else { ControlFlow::Break(None) }
    }

    /// Why no source has accepted the client. It is `UnknownUser` if none knows it.
    pub fn refusal(&self) -> RefusalReason {
        self.refusal.unwrap_or(RefusalReason::UnknownUser)
    }
}
