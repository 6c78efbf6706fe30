//! Predicts what a policy change does to sessions. It reads copies of them, so that no worker or
//! lock waits for it. Pure.

use std::sync::Arc;

use broker_policy::preview::{Example, PermissionChanges, Preview};
use broker_policy::{Action, Authorizer, Policy};

use crate::connection::Identity;
use crate::engine::recheck_login;
use crate::state::{ReaderState, Selection};
use crate::types::{ClientId, QoS};

/// The parts of a session that depend on the policy.
#[derive(Debug)]
pub struct SessionCopy {
    pub(crate) client_id: ClientId,
    pub(crate) identity: Identity,
    pub(crate) is_connected: bool,
    pub(crate) is_persistent: bool,
    pub(crate) subscriptions: Vec<(Arc<str>, QoS)>,
    pub(crate) readers: Vec<ReaderCopy>,
}

/// A subscription to a stream.
#[derive(Debug)]
pub(crate) struct ReaderCopy(Selection, String, QoS);

impl ReaderCopy {
    pub(crate) fn of(reader: &ReaderState) -> Self {
        Self(reader.selection.clone(), reader.as_subscription().0.to_owned(), reader.options.qos)
    }

    fn is_allowed(&self, client: &Authorizer) -> bool {
        let Selection { stream, group, filter, .. } = &self.0;
        client.stream_denial(stream, group.as_deref(), group.is_some()).is_none()
            && client.allows_stream_filter(filter, group.as_deref(), self.2)
            && (group.is_none() || client.allows(Action::Replay, filter))
    }
}

/// A preview in progress.
#[derive(Debug)]
pub struct PolicyPreview {
    current: Policy,
    candidate: Policy,
    permissions: PermissionChanges,
    found: Preview,
}

impl PolicyPreview {
    /// Starts without sessions or users.
    #[must_use]
    pub fn new(current: Policy, candidate: Policy) -> Self {
        Self {
            current,
            candidate,
            permissions: PermissionChanges::default(),
            found: Preview::default(),
        }
    }

    /// Adds all built-in users, whether or not they have a session.
    pub fn add_users(&mut self) {
        self.permissions.add_users(&self.current, &self.candidate);
    }

    /// Adds sessions. Each must be added only once.
    pub fn add_sessions(&mut self, sessions: &[SessionCopy]) {
        let Self { current, candidate, permissions, found } = self;
        for session in sessions {
            let SessionCopy { client_id, identity, .. } = session;
            let (name, id) = (identity.username.as_deref(), client_id.to_shared());
            let example = |topic| Example::new(name, Some(&id), topic);
            let [before, after] = [&*current, &*candidate].map(|policy| {
                let is_admitted = policy.admits(name, &id).is_ok();
                is_admitted
                    .then(|| policy.authorizer_of(identity.username.clone(), Arc::clone(&id)))
            });
            found.sessions += 1;
            let is_disconnected = session.is_connected
                && recheck_login(candidate, current, identity, client_id).is_err();
            if is_disconnected {
                found.disconnected.add(example(None));
            }
            if before.as_ref().zip(after.as_ref()).is_some_and(|(a, b)| a.has_same_permissions(b)) {
                continue;
            }
            permissions.add([before.as_ref(), after.as_ref()], &example(None));
            if is_disconnected && !session.is_persistent {
                continue;
            }
            let is_lost = |allows: &dyn Fn(&Authorizer) -> bool| {
                before.as_ref().is_some_and(allows) && !after.as_ref().is_some_and(allows)
            };
            let filters = session.subscriptions.iter();
            let filters =
                filters.filter(|(filter, qos)| is_lost(&|it| it.allows_subscription(filter, *qos)));
            let readers =
                session.readers.iter().filter(|reader| is_lost(&|it| reader.is_allowed(it)));
            for filter in filters.map(|it| &*it.0).chain(readers.map(|it| &*it.1)) {
                found.dormant.add(example(Some(filter)));
            }
        }
    }

    /// The effects on all that was added.
    #[must_use]
    pub fn finish(mut self) -> Preview {
        self.found.merge(self.permissions.finish());
        self.found
    }
}
