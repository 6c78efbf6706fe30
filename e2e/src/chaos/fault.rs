//! Fault kinds and the seeded fault schedule. Pure.

use std::fmt;
use std::time::Duration;

use clap::ValueEnum;

use super::random::Random;

pub(super) const BROKERS: usize = 3;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Kind {
    /// `kill -9`, followed by a restart.
    Kill,
    /// Kills all brokers at once.
    KillAll,
    /// SIGSTOP, for longer than an election takes, and SIGCONT.
    Stop,
    /// SIGTERM, followed by a restart.
    Terminate,
    /// The broker's system clock jumps, and later jumps back.
    Clock,
    /// `kill -9`, and an immediate restart with a wrong system clock.
    ClockRestart,
    /// Partitions a broker from its peers, but not from clients.
    Isolate,
    /// Partitions a broker from both peers and clients.
    CutOff,
    /// Partitions two brokers from each other.
    Sever,
    /// Drops traffic between two brokers in one direction.
    OneWay,
    /// The broker's disk is full.
    DiskFull,
    /// `kill -9`, damage to one file, and a restart.
    Damage,
}

impl Kind {
    /// Whether the fault needs network namespaces.
    pub(super) const fn needs_network(self) -> bool {
        matches!(self, Self::Isolate | Self::CutOff | Self::Sever | Self::OneWay)
    }

    /// Whether the fault isolates its broker from all peers.
    pub(super) const fn parts(self) -> bool {
        matches!(self, Self::Isolate | Self::CutOff)
    }

    /// Whether the fault sets a clock.
    pub(super) const fn sets_clock(self) -> bool {
        matches!(self, Self::Clock | Self::ClockRestart)
    }

    /// Whether both faults may be active at once. Only one clock or disk may be faulty.
    fn may_overlap(self, first: Self) -> bool {
        match self {
            Self::KillAll => false,
            Self::Clock | Self::ClockRestart => !first.sets_clock(),
            Self::Damage => first != Self::Damage,
            _ => true,
        }
    }

    /// Whether the fault may target the current leader.
    const fn may_choose_leader(self) -> bool {
        !matches!(self, Self::KillAll | Self::DiskFull)
    }
}

/// A planned fault, before the leader is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fault {
    pub(super) kind: Kind,
    /// The target broker, unless `hits_leader` is set and there is a leader.
    pub(super) node: usize,
    pub(super) hits_leader: bool,
    /// The ordinal offset of a pair's second broker: 1 or 2.
    pub(super) other: usize,
}

/// Concurrent faults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Round {
    pub(super) faults: Vec<Fault>,
    /// How long they last.
    pub(super) hold: Duration,
    /// Whether to wait for the brokers to become ready before the next round.
    pub(super) settles: bool,
    /// Time without a fault after that.
    pub(super) pause: Duration,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (node, other) = (self.node, self.pair());
        match self.kind {
            Kind::Kill => write!(f, "kill -9 of broker {node}"),
            Kind::KillAll => write!(f, "kill -9 of all brokers"),
            Kind::Stop => write!(f, "SIGSTOP of broker {node}"),
            Kind::Terminate => write!(f, "SIGTERM of broker {node}"),
            Kind::Isolate => write!(f, "broker {node} without links to the others"),
            Kind::CutOff => write!(f, "broker {node} cut off from brokers and clients"),
            Kind::Sever => write!(f, "no link between broker {node} and broker {other}"),
            Kind::OneWay => write!(f, "nothing of broker {node} reaches broker {other}"),
            Kind::DiskFull => write!(f, "the disk of broker {node} is full"),
            Kind::Clock => write!(f, "the clock of broker {node} is wrong"),
            Kind::ClockRestart => write!(f, "broker {node} restarts with a wrong clock"),
            Kind::Damage => write!(f, "kill -9 of broker {node}, and damage to a file"),
        }
    }
}

impl Fault {
    /// The other broker of a pair.
    pub(super) const fn pair(&self) -> usize {
        (self.node + self.other) % BROKERS
    }

    /// The affected brokers.
    pub(super) fn nodes(&self) -> Vec<usize> {
        match self.kind {
            Kind::KillAll => (0..BROKERS).collect(),
            Kind::Sever | Kind::OneWay => vec![self.node, self.pair()],
            _ => vec![self.node],
        }
    }
}

/// Plans a seed's rounds, with a total of `count` faults of the allowed kinds.
pub(super) fn plan(seed: u64, count: usize, kinds: &[Kind]) -> Vec<Round> {
    let mut random = Random::new(seed, 1);
    let (mut rounds, mut planned) = (Vec::new(), 0);
    while planned < count && !kinds.is_empty() {
        let first = draw(&mut random, kinds);
        let mut faults = vec![first];
        // A second fault has no effect when all brokers are killed.
        if planned + 1 < count && random.once_in(4) && first.kind != Kind::KillAll {
            let second = second(&mut random, kinds, first);
            faults.extend(Some(second).filter(|second| second.kind.may_overlap(first.kind)));
        }
        planned += faults.len();
        rounds.push(Round {
            hold: hold(&mut random, &faults),
            faults,
            settles: random.once_in(2),
            pause: random.millis(300..2_500),
        });
    }
    rounds
}

/// A duration from below to far above an election. For a minority, it may also exceed the fencing
/// timeout.
fn hold(random: &mut Random, faults: &[Fault]) -> Duration {
    if faults.iter().any(|fault| fault.kind.parts()) && random.once_in(2) {
        return random.millis(12_000..14_000);
    }
    match random.below(4) {
        0 => random.millis(200..1_000),
        1 | 2 => random.millis(1_500..4_000),
        _ => random.millis(4_000..8_000),
    }
}

fn draw(random: &mut Random, kinds: &[Kind]) -> Fault {
    // Killing all brokers is less likely, because it does not exercise failover.
    let mut kind = kinds[random.below(kinds.len())];
    if kind == Kind::KillAll && !random.once_in(2) {
        kind = kinds[random.below(kinds.len())];
    }
    let hits_leader = random.once_in(3) && kind.may_choose_leader();
    Fault { kind, node: random.below(BROKERS), hits_leader, other: 1 + random.below(BROKERS - 1) }
}

/// A concurrent fault on another broker.
fn second(random: &mut Random, kinds: &[Kind], first: Fault) -> Fault {
    let mut fault = draw(random, kinds);
    fault.node = (first.node + 1 + random.below(BROKERS - 1)) % BROKERS;
    fault.hits_leader = false;
    fault
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_reproduces_the_requested_number_of_faults_and_covers_every_kind() {
        let kinds = Kind::value_variants();
        let rounds = plan(7, 300, kinds);
        assert_eq!(rounds, plan(7, 300, kinds));
        assert_ne!(rounds, plan(8, 300, kinds));
        let faults: Vec<Fault> = rounds.iter().flat_map(|round| round.faults.clone()).collect();
        assert_eq!(faults.len(), 300);
        for kind in kinds {
            assert!(faults.iter().any(|fault| fault.kind == *kind), "{kind:?}");
        }
        assert!(faults.iter().any(|fault| fault.hits_leader));
    }

    #[test]
    fn the_ci_plan_includes_minorities_that_must_be_fenced_and_is_short() {
        let rounds = plan(1, 30, Kind::value_variants());
        let is_long = |round: &&Round| {
            let isolates = round.faults.iter().any(|fault| fault.kind == Kind::Isolate);
            isolates && round.hold >= Duration::from_secs(12)
        };
        assert!(rounds.iter().filter(is_long).count() >= 2);
        let time: Duration = rounds.iter().map(|round| round.hold + round.pause).sum();
        assert!(time < Duration::from_secs(140), "{time:?}");
    }

    #[test]
    fn two_faults_at_once_hit_two_brokers_and_a_pair_is_two() {
        for round in plan(3, 300, Kind::value_variants()) {
            if let [one, other] = round.faults.as_slice() {
                assert_ne!(one.node, other.node);
                assert!(one.kind != Kind::KillAll && other.kind != Kind::KillAll);
                assert!(!one.kind.sets_clock() || !other.kind.sets_clock());
                assert_ne!([one.kind, other.kind], [Kind::Damage; 2]);
            }
            for fault in round.faults {
                assert_ne!(fault.node, fault.pair());
            }
        }
    }
}
