//! A worker's calls of the extension, a third of which are slow.

use std::time::Duration;

use broker_core::hooks::{EnabledHooks, HookCall, HookResult, Hooks, Ticket};
use broker_core::validation::Memory;
use tokio::sync::mpsc;

use super::extension::{Extension, is_hooked};
use super::{DIVERTED, STEADY};
use crate::environment::{sleep, spawn};

#[derive(Debug)]
pub(crate) struct WorkerHooks {
    pub(crate) extension: Extension,
    /// The channel for the results of slow calls.
    pub(crate) results: mpsc::Sender<(Ticket, HookResult)>,
}

impl Hooks for WorkerHooks {
    fn interest(&self) -> EnabledHooks {
        EnabledHooks { deliver: vec![STEADY.into(), DIVERTED.into()], ..EnabledHooks::default() }
    }

    fn sees(&self, topic: &str) -> bool {
        is_hooked(topic)
    }

    fn ask(&mut self, call: &HookCall<'_>, _: Option<&mut Memory>) -> (Option<HookResult>, u64) {
        let result = self.extension.call(call.now, call.subject);
        if !call.now.0.is_multiple_of(3) {
            return (Some(result), 1);
        }
        let (ticket, results) = (call.ticket, self.results.clone());
        let delay = Duration::from_millis(call.now.0 % 100);
        spawn(async move {
            sleep(delay).await;
            let _ = results.send((ticket, result)).await;
        });
        (None, 1)
    }
}
