//! Checks that each message passes each hook once while an extension module is replaced. Pure.

use std::collections::BTreeSet;

use super::history::Event;

/// The hooks that mark a message, in their order.
pub(super) const HOOKS: [&str; 2] = ["publish", "deliver"];

/// The versions of the extension. They are numbered from 0.
#[derive(Debug, Default)]
pub(super) struct Versions {
    /// `None`: there is no extension.
    newest: Option<u64>,
    seen: BTreeSet<u64>,
}

impl Versions {
    /// Checks the next event.
    ///
    /// # Errors
    /// The violated rule and the reason.
    pub(super) fn observe(&mut self, event: &Event) -> Result<(), String> {
        match (event, self.newest) {
            (Event::Swapping { version }, _) => self.newest = Some(*version),
            (Event::Received { client, flow, number, marks }, Some(newest)) => {
                let (hooks, versions) =
                    (marks.iter().map(|it| &*it.0), marks.iter().map(|it| it.1));
                if !hooks.eq(HOOKS) || versions.clone().any(|version| version > newest) {
                    return Err(format!(
                        "one_version: {client} has received message {number} of flow {flow} \
                         with the marks {marks:?}, and the newest version is {newest}"
                    ));
                }
                self.seen.extend(versions);
            }
            (Event::Ended, Some(1..)) if self.seen.len() < 2 => {
                return Err("liveness: no message has passed a swapped module".into());
            }
            _ => {}
        }
        Ok(())
    }

    /// The swaps that have begun, and the versions that have marked a message.
    pub(super) fn counts(&self) -> (u64, usize) {
        (self.newest.unwrap_or(0), self.seen.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chaos::checker::Checker;

    /// The rule that one message with these marks breaks, after one swap.
    fn rule(marks: &[(&str, u64)]) -> Option<String> {
        let marks = marks.iter().map(|&(hook, version)| (hook.to_owned(), version)).collect();
        let events = [
            Event::Swapping { version: 1 },
            Event::Subscribed { client: "s".into(), group: None },
            Event::Sent { flow: 0, number: 0, qos: 1, node: 0 },
            Event::Acknowledged { flow: 0, number: 0, node: 0 },
            Event::Received { client: "s".into(), flow: 0, number: 0, marks },
            Event::Ended,
        ];
        let mut checker = Checker::default();
        let violation = events.iter().find_map(|event| checker.observe(0, event).err())?;
        violation.split(':').next().map(str::to_owned)
    }

    #[test]
    fn a_message_passes_each_hook_once_in_a_version_that_was_written() {
        assert_eq!(rule(&[("publish", 0), ("deliver", 1)]), None);
        for marks in [
            &[("deliver", 1)][..],
            &[("publish", 0)],
            &[("publish", 0), ("publish", 1), ("deliver", 1)],
            &[("publish", 0), ("deliver", 0), ("deliver", 1)],
            &[("publish", 0), ("deliver", 2)],
        ] {
            assert_eq!(rule(marks).as_deref(), Some("one_version"), "{marks:?}");
        }
    }

    #[test]
    fn a_run_whose_swaps_never_take_effect_fails() {
        assert_eq!(rule(&[("publish", 0), ("deliver", 0)]).as_deref(), Some("liveness"));
    }
}
