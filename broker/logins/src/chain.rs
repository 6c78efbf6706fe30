//! The authentication chain, which combines identity provider results in order.

use std::ops::ControlFlow;

use broker_policy::RefusalReason;

use crate::login_result::{LoginResult, User};

/// One login's progress through the provider chain.
#[derive(Debug, Default)]
pub struct Chain {
    refusal: Option<RefusalReason>,
}

impl Chain {
    /// Applies the next provider's result. `Break` ends the chain, with the user if there is one.
    ///
    /// A failure also ends the chain, because a later provider may have a different user with the
    /// same name.
    pub fn apply_result(
        &mut self,
        finding: LoginResult,
        continue_on_refusal: bool,
    ) -> ControlFlow<Option<User>> {
        match finding {
            LoginResult::User(user) => return ControlFlow::Break(Some(user)),
            LoginResult::NotMine => return ControlFlow::Continue(()),
            LoginResult::Refused(reason) => self.refusal = self.refusal.or(Some(reason)),
            // Takes precedence over other reasons, because it tells the client to retry.
            LoginResult::Unavailable => self.refusal = Some(RefusalReason::SourceUnavailable),
        }
        if continue_on_refusal { ControlFlow::Continue(()) } else { ControlFlow::Break(None) }
    }

    /// Why no provider accepted the client; `UnknownUser` if none recognised it.
    pub fn refusal(&self) -> RefusalReason {
        self.refusal.unwrap_or(RefusalReason::UnknownUser)
    }
}
