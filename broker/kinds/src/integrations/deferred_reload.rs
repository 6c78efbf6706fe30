//! Defers a bridge's configuration change until its current connection closes. Pure.

use std::collections::BTreeMap;

use broker_config::{BridgeSpec, Integrations};

/// A bridge's running configuration and connection number.
pub(super) type Connected<'a> = (&'a BridgeSpec, u64);

/// The parts of the latest configuration that are not yet applied.
#[derive(Default)]
pub(super) struct Deferred {
    file: Integrations,
    /// The current connection of each bridge with a deferred change.
    connections: BTreeMap<String, u64>,
}

impl Deferred {
    /// Returns the configuration to apply now: `file`, with deferred bridges unchanged.
    pub(super) fn defer_changes<'a>(
        &mut self,
        file: Integrations,
        connected: impl Fn(&str) -> Option<Connected<'a>>,
    ) -> Integrations {
        let earlier = std::mem::take(&mut self.connections);
        let mut now = file.clone();
        for table in now.bridges.iter_mut().filter(|table| table.reload_lazily) {
            if let Some((running, number)) = connected(&table.name)
                && running != table
                && earlier.get(&table.name).is_none_or(|awaited| *awaited == number)
            {
                self.connections.insert(table.name.clone(), number);
                table.clone_from(running);
            }
        }
        self.file = file;
        now
    }

    /// The file, if one of the awaited connections has ended.
    pub(super) fn ready_config<'a>(
        &self,
        connected: impl Fn(&str) -> Option<Connected<'a>>,
    ) -> Option<Integrations> {
        let has_ended = |(name, awaited): (&String, &u64)| {
            connected(name).is_none_or(|(_, number)| number != *awaited)
        };
        self.connections.iter().any(has_ended).then(|| self.file.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lazy_change_is_deferred_until_the_current_connection_closes() {
        let old = BridgeSpec { name: "up".into(), ..BridgeSpec::default() };
        let file = |table: &BridgeSpec| Integrations {
            bridges: vec![table.clone()],
            ..Integrations::default()
        };
        let eager = BridgeSpec { forward_state: true, ..old.clone() };
        let lazy = BridgeSpec { reload_lazily: true, ..eager.clone() };
        for later in [None, Some((&old, 2))] {
            let mut deferred = Deferred::default();
            assert_eq!(deferred.defer_changes(file(&eager), |_| Some((&old, 1))), file(&eager));
            assert_eq!(deferred.defer_changes(file(&lazy), |_| Some((&old, 1))), file(&old));
            assert_eq!(deferred.ready_config(|_| Some((&old, 1))), None);
            assert_eq!(deferred.ready_config(|_| later), Some(file(&lazy)));
            assert_eq!(deferred.defer_changes(file(&lazy), |_| later), file(&lazy));
            assert_eq!(deferred.ready_config(|_| None), None);
        }
    }
}
