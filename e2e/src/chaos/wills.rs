//! Checks that an accepted device's will reaches a durable subscriber exactly once. Pure.

use std::collections::BTreeSet;

use super::history::Event;

/// The wills, by the numbers of their devices.
#[derive(Debug, Default)]
pub(super) struct Wills {
    owed: BTreeSet<u64>,
    pub(super) arrived: BTreeSet<u64>,
}

impl Wills {
    pub(super) fn observe(&mut self, event: &Event) -> Result<(), String> {
        match event {
            Event::WillOwed { device } => _ = self.owed.insert(*device),
            Event::WillArrived { device } if !self.arrived.insert(*device) => {
                return Err(format!("wills: that of device {device} has come twice"));
            }
            Event::Ended => {
                let lost = |device| Err(format!("wills: that of device {device} has not come"));
                return self.due().next().map_or(Ok(()), lost);
            }
            _ => {}
        }
        Ok(())
    }

    pub(super) fn due(&self) -> impl Iterator<Item = &u64> {
        self.owed.difference(&self.arrived)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_will_must_be_published_exactly_once() {
        let passes = |times| {
            let (mut wills, came) =
                (Wills::default(), vec![Event::WillArrived { device: 1 }; times]);
            let events = [vec![Event::WillOwed { device: 1 }], came, vec![Event::Ended]].concat();
            events.iter().all(|event| wills.observe(event).is_ok())
        };
        assert_eq!([0, 1, 2].map(passes), [false, true, false]);
    }
}
