//! Checks that an accepted device's will reaches a durable subscriber exactly once. Pure.
//!
//! A broker whose disk is nearly full does not replicate wills. Source: `docs/concepts/durability.md#wills`.

use std::collections::BTreeSet;

use super::history::Event;

/// How long a broker may take to notice free disk space, in microseconds.
const NOTICES_WITHIN: u64 = 5_000_000;

/// The wills, by the numbers of their devices.
#[derive(Debug, Default)]
pub(super) struct Wills {
    /// The faults that fill a disk now.
    full_disks: BTreeSet<usize>,
    owed_from: u64,
    owed: BTreeSet<u64>,
    pub(super) arrived: BTreeSet<u64>,
}

impl Wills {
    pub(super) fn observe(&mut self, at: u64, event: &Event) -> Result<(), String> {
        match event {
            Event::DiskFills { fault } => _ = self.full_disks.insert(*fault),
            Event::FaultEnded { fault } if self.full_disks.remove(fault) => {
                self.owed_from = at + NOTICES_WITHIN;
            }
            Event::WillOwed { device } if self.full_disks.is_empty() && at >= self.owed_from => {
                self.owed.insert(*device);
            }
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
    fn a_will_must_come_exactly_once() {
        let passes = |times| {
            let (mut wills, came) =
                (Wills::default(), vec![Event::WillArrived { device: 1 }; times]);
            let events = [vec![Event::WillOwed { device: 1 }], came, vec![Event::Ended]].concat();
            events.iter().all(|event| wills.observe(0, event).is_ok())
        };
        assert_eq!([0, 1, 2].map(passes), [false, true, false]);
    }

    #[test]
    fn no_will_is_owed_until_a_full_disk_is_known_to_have_room() {
        let mut wills = Wills::default();
        for (at, event) in [
            (0, Event::DiskFills { fault: 1 }),
            (0, Event::WillOwed { device: 1 }),
            (0, Event::FaultEnded { fault: 1 }),
            (1, Event::WillOwed { device: 2 }),
            (NOTICES_WITHIN, Event::WillOwed { device: 3 }),
        ] {
            wills.observe(at, &event).unwrap();
        }
        assert!(wills.due().eq(&[3]));
    }
}
