//! The next round of moves, from the number of clients on each broker. Pure.

use std::cmp::Reverse;
use std::fmt;

use broker_admin_api::MoveRequest;
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

/// A broker that differs from its share by no more clients than this is left alone.
const FEW: i64 = 10;
/// A round takes this long at most. A pause or a failure therefore ends the moves soon.
const ROUND_SECONDS: i64 = 10;
/// The time for the brokers to count the last client of a round out.
const COUNTED: SignedDuration = SignedDuration::from_millis(500);
/// How long the next round waits for the very last client of the one before.
const ALL_BACK: SignedDuration = SignedDuration::from_secs(3);
/// How long it waits for most of them.
const MOST_BACK: SignedDuration = SignedDuration::from_mins(1);
/// After this time, missing clients have left for reasons of their own.
const STALE: SignedDuration = SignedDuration::from_mins(2);
/// The seconds before each new try. A load balancer may need minutes to take a new broker in.
const RETRY_SECONDS: [i64; 3] = [5, 30, 180];
/// No broker has more clients. This keeps the sums far from overflowing.
const CLIENTS_MAX: i64 = 1 << 26;

/// How clients are moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pace {
    /// Clients that all brokers together disconnect each second; 0: the default [`pace`](crate::rollout::pace).
    pub clients_per_second: u32,
    /// Whether moves that have gained nothing are tried again, for some minutes.
    pub is_patient: bool,
}

/// What the rounds so far have left for the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger {
    /// All clients before the last round.
    clients: u32,
    /// The most clients before any round.
    peak: u32,
    /// What the brokers lacked of their share of `peak`, before the last round.
    lack: u32,
    /// Moves that are paid for and not made yet.
    credit: u32,
    /// Moves of the last round; 0 once its clients are known to be back.
    round: u32,
    /// Moves of all rounds.
    moved: u32,
    retries: u8,
    /// When the last round should be over.
    ends_at: Timestamp,
}

/// One broker's part in a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    /// The broker, by its place among those that were given.
    pub broker: usize,
    /// How many clients it disconnects.
    pub clients: u32,
    /// Its part of the pace.
    pub clients_per_second: u32,
}

impl Move {
    /// What the broker is asked.
    #[must_use]
    pub fn request(&self) -> MoveRequest {
        let (clients, clients_per_second) = (self.clients.into(), self.clients_per_second);
        MoveRequest { clients, clients_per_second, force: false, note: None }
    }
}

/// What is done next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The last round may still take effect.
    Wait,
    /// Keep the ledger, and then make these moves, if there are any.
    Round(Vec<Move>, Ledger),
    /// Nothing more is moved.
    End(Outcome),
}

/// Why nothing more is moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Each broker is near its share.
    Even,
    /// Moves gain nothing.
    Stuck,
    /// So many clients have not connected again.
    Missing(u32),
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Even => f.write_str("the load is even"),
            Self::Stuck => f.write_str(
                "the load stays uneven, because clients return to the same broker, or are \
                 subscribers that would miss messages while they move",
            ),
            Self::Missing(clients) => write!(
                f,
                "no more clients are moved, because {clients} have not connected again within a minute"
            ),
        }
    }
}

/// Whether each broker is within 20 % of its share, or within ten clients of it.
#[must_use]
pub fn is_even(clients: &[u64]) -> bool {
    Load::of(clients).is_even()
}

/// The next step for brokers with so many clients, none of which is moving any. `ledger` is that of the
/// last round, and `None` before the first.
#[must_use]
pub(super) fn next_step(
    clients: &[u64],
    ledger: Option<&Ledger>,
    pace: Pace,
    now: Timestamp,
) -> Step {
    let load = Load::of(clients);
    let awaited = ledger.filter(|ledger| ledger.round > 0);
    if let Some(step) = awaited.and_then(|ledger| ledger.await_return(load.total, now)) {
        return step;
    }
    if load.is_even() {
        return Step::End(Outcome::Even);
    }
    // Shares are measured by the peak, so that a client that stays away is no gain.
    let peak = ledger.map_or(0, |ledger| ledger.peak.into()).max(load.total);
    let (lack, probe) = (load.lack(peak), (FEW * load.brokers()).max(peak / 200));
    let (mut credit, mut retries, mut moved) = (probe, 0, 0);
    if let Some(ledger) = ledger {
        // A random choice among n brokers takes n moves to fill one place. A gain pays for twice that.
        let earned = 2 * load.brokers() * (i64::from(ledger.lack) - lack);
        credit = i64::from(ledger.credit).min(probe) + earned;
        (retries, moved) = (ledger.retries, ledger.moved.into());
        if credit <= 0 {
            let pause = RETRY_SECONDS.get(usize::from(retries)).filter(|_| pace.is_patient);
            if now.duration_since(ledger.ends_at).as_secs() < *pause.unwrap_or(&RETRY_SECONDS[0]) {
                // Clients that leave during the pause are not the last round's.
                let back = Ledger { round: 0, ..*ledger };
                return if back == *ledger { Step::Wait } else { Step::Round(Vec::new(), back) };
            } else if pause.is_none() {
                return Step::End(Outcome::Stuck);
            }
            (credit, retries) = (probe, retries + 1);
        }
    }
    let rate = i64::from(crate::rollout::pace(pace.clients_per_second, peak.unsigned_abs()));
    let budget = 2 * peak + 4 * probe - moved;
    if budget <= 0 {
        return Step::End(Outcome::Stuck);
    }
    let moves = load.moves(credit.min(budget).min(rate * ROUND_SECONDS), rate);
    let round: i64 = moves.iter().map(|one| i64::from(one.clients)).sum();
    let millis = |one: &Move| i64::from(one.clients) * 1_000 / i64::from(one.clients_per_second);
    let takes = SignedDuration::from_millis(moves.iter().map(millis).max().unwrap_or(0));
    let ledger = Ledger {
        clients: narrow(load.total),
        peak: narrow(peak),
        lack: narrow(lack),
        credit: narrow(credit - round),
        round: narrow(round),
        moved: narrow(moved + round),
        retries,
        ends_at: now.checked_add(takes + COUNTED).unwrap_or(now),
    };
    Step::Round(moves, ledger)
}

impl Ledger {
    /// The step while clients of the last round are away; `None` when enough are back.
    fn await_return(&self, total: i64, now: Timestamp) -> Option<Step> {
        let late = now.duration_since(self.ends_at);
        let missing = i64::from(self.clients) - total;
        // Other clients come and go meanwhile.
        let has_round_lost = missing > i64::from(self.round / 4 + self.clients / 500);
        // Small losses add up over the rounds. The moves can't have lost more clients than they moved.
        let lost = (i64::from(self.peak) - total).min(self.moved.into());
        let are_many = has_round_lost || lost > FEW + i64::from(self.peak / 50);
        if late.is_negative() || missing > 0 && late < ALL_BACK || are_many && late < MOST_BACK {
            return Some(Step::Wait);
        }
        (are_many && late < STALE).then(|| Step::End(Outcome::Missing(narrow(missing.max(lost)))))
    }
}

struct Load {
    clients: Vec<i64>,
    total: i64,
}

impl Load {
    fn of(clients: &[u64]) -> Self {
        let bounded = |count: &u64| i64::try_from(*count).unwrap_or(i64::MAX).min(CLIENTS_MAX);
        let clients: Vec<i64> = clients.iter().map(bounded).collect();
        Self { total: clients.iter().sum(), clients }
    }

    fn brokers(&self) -> i64 {
        self.clients.len() as i64
    }

    fn is_even(&self) -> bool {
        let tolerance = (self.total / 5).max(FEW * self.brokers());
        self.clients.iter().all(|count| (count * self.brokers() - self.total).abs() <= tolerance)
    }

    /// What the brokers lack of their shares of so many clients.
    fn lack(&self, total: i64) -> i64 {
        self.clients.iter().map(|count| (total / self.brokers() - count).max(0)).sum()
    }

    /// Divides at most so many moves, and the pace, among the brokers by their surplus.
    fn moves(&self, clients_max: i64, rate: i64) -> Vec<Move> {
        let surplus = self.clients.iter().map(|count| count - self.total / self.brokers());
        let mut full: Vec<_> = surplus.enumerate().filter(|(_, surplus)| *surplus > 0).collect();
        full.sort_by_key(|(_, surplus)| Reverse(*surplus));
        // Each of them gets at least one client, and one a second.
        full.truncate(narrow(clients_max.min(rate)) as usize);
        let (count, all) =
            (full.len() as i64, full.iter().map(|(_, surplus)| surplus).sum::<i64>());
        let part = |whole: i64, surplus: i64| narrow(1 + (whole - count) * surplus / all);
        let one = |&(broker, surplus): &(usize, i64)| Move {
            broker,
            clients: part(clients_max.min(all), surplus),
            clients_per_second: part(rate, surplus),
        };
        full.iter().map(one).collect()
    }
}

fn narrow(number: i64) -> u32 {
    u32::try_from(number.max(0)).unwrap_or(u32::MAX)
}
