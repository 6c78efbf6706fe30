//! Plans the next round of client moves from each broker's client count. Pure.

use std::cmp::Reverse;
use std::fmt;

use broker_admin_api::MoveRequest;
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

/// The tolerated deviation from a broker's share, in clients.
const FEW: i64 = 10;
/// The maximum duration of a round, so that a pause or failure stops the moves soon.
const ROUND_SECONDS: i64 = 10;
/// The time for client counts to reflect a round's last disconnect.
const COUNTED: SignedDuration = SignedDuration::from_millis(500);
/// How long to wait for all clients of a round to reconnect.
const ALL_BACK: SignedDuration = SignedDuration::from_secs(3);
/// How long to wait for most clients of a round to reconnect.
const MOST_BACK: SignedDuration = SignedDuration::from_mins(1);
/// After this time, missing clients are no longer attributed to the moves.
const STALE: SignedDuration = SignedDuration::from_mins(2);
/// Retry delays in seconds. A load balancer may need minutes to add a new broker.
const RETRY_SECONDS: [i64; 3] = [5, 30, 180];
/// Caps a broker's client count so that sums cannot overflow.
const CLIENTS_MAX: i64 = 1 << 26;

/// The rate and retry settings for client moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pace {
    /// Disconnects per second, cluster-wide; 0 for the default [rate](crate::rollout::drain_rate).
    pub clients_per_second: u32,
    /// Whether ineffective moves are retried for a few minutes.
    pub retries_moves: bool,
}

/// The state carried from one round to the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoundState {
    /// The total client count before the last round.
    clients: u32,
    /// The highest client count before any round.
    peak: u32,
    /// The brokers' total deficit against their shares of `peak`, before the last round.
    lack: u32,
    /// The remaining budget of moves.
    credit: u32,
    /// Moves in the last round; 0 once its clients have reconnected.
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
    /// The broker's index in the input.
    pub broker: usize,
    /// How many clients it disconnects.
    pub clients: u32,
    /// Its share of the disconnect rate.
    pub clients_per_second: u32,
}

impl Move {
    /// The request to send to the broker.
    #[must_use]
    pub fn request(&self) -> MoveRequest {
        let (clients, clients_per_second) = (self.clients.into(), self.clients_per_second);
        MoveRequest { clients, clients_per_second, force: false, note: None }
    }
}

/// The next rebalancing step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The last round may still take effect.
    Wait,
    /// Store the state, then perform these moves, if any.
    Round(Vec<Move>, RoundState),
    /// Rebalancing has finished.
    End(Outcome),
}

/// Why rebalancing finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Each broker is near its share.
    Even,
    /// Moves do not improve the balance.
    Stuck,
    /// This many clients have not reconnected.
    Missing(u32),
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Even => f.write_str("the load is balanced"),
            Self::Stuck => f.write_str(
                "the load remains unbalanced, because clients return to the same broker, or are \
                 subscribers that would miss messages if moved",
            ),
            Self::Missing(clients) => write!(
                f,
                "rebalancing stopped, because {clients} clients have not reconnected within a minute"
            ),
        }
    }
}

/// Whether each broker is within 20 % of its share, or within ten clients of it.
#[must_use]
pub fn is_balanced(clients: &[u64]) -> bool {
    Load::of(clients).is_balanced()
}

/// The next step, given the client counts of brokers with no moves in progress. `ledger` is the
/// last round's state, or `None` before the first.
#[must_use]
pub(super) fn next_step(
    clients: &[u64],
    ledger: Option<&RoundState>,
    pace: Pace,
    now: Timestamp,
) -> Step {
    let load = Load::of(clients);
    let awaited = ledger.filter(|ledger| ledger.round > 0);
    if let Some(step) = awaited.and_then(|ledger| ledger.await_reconnects(load.total, now)) {
        return step;
    }
    if load.is_balanced() {
        return Step::End(Outcome::Even);
    }
    // Shares are based on the peak, so that a client that stays offline is not progress.
    let peak = ledger.map_or(0, |ledger| ledger.peak.into()).max(load.total);
    let (lack, probe) = (load.deficit(peak), (FEW * load.brokers()).max(peak / 200));
    let (mut credit, mut retries, mut moved) = (probe, 0, 0);
    if let Some(ledger) = ledger {
        // Random routing over n brokers takes n moves per useful one. Each earns twice that.
        let earned = 2 * load.brokers() * (i64::from(ledger.lack) - lack);
        credit = i64::from(ledger.credit).min(probe) + earned;
        (retries, moved) = (ledger.retries, ledger.moved.into());
        if credit <= 0 {
            let pause = RETRY_SECONDS.get(usize::from(retries)).filter(|_| pace.retries_moves);
            if now.duration_since(ledger.ends_at).as_secs() < *pause.unwrap_or(&RETRY_SECONDS[0]) {
                // Clients that leave during the backoff are not attributed to the last round.
                let back = RoundState { round: 0, ..*ledger };
                return if back == *ledger { Step::Wait } else { Step::Round(Vec::new(), back) };
            } else if pause.is_none() {
                return Step::End(Outcome::Stuck);
            }
            (credit, retries) = (probe, retries + 1);
        }
    }
    let rate = i64::from(crate::rollout::drain_rate(pace.clients_per_second, peak.unsigned_abs()));
    let budget = 2 * peak + 4 * probe - moved;
    if budget <= 0 {
        return Step::End(Outcome::Stuck);
    }
    let moves = load.plan_moves(credit.min(budget).min(rate * ROUND_SECONDS), rate);
    let round: i64 = moves.iter().map(|one| i64::from(one.clients)).sum();
    let millis = |one: &Move| i64::from(one.clients) * 1_000 / i64::from(one.clients_per_second);
    let takes = SignedDuration::from_millis(moves.iter().map(millis).max().unwrap_or(0));
    let ledger = RoundState {
        clients: clamp_to_u32(load.total),
        peak: clamp_to_u32(peak),
        lack: clamp_to_u32(lack),
        credit: clamp_to_u32(credit - round),
        round: clamp_to_u32(round),
        moved: clamp_to_u32(moved + round),
        retries,
        ends_at: now.checked_add(takes + COUNTED).unwrap_or(now),
    };
    Step::Round(moves, ledger)
}

impl RoundState {
    /// The step while the last round's clients are offline; `None` once enough have reconnected.
    fn await_reconnects(&self, total: i64, now: Timestamp) -> Option<Step> {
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
        (are_many && late < STALE)
            .then(|| Step::End(Outcome::Missing(clamp_to_u32(missing.max(lost)))))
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

    fn is_balanced(&self) -> bool {
        let tolerance = (self.total / 5).max(FEW * self.brokers());
        self.clients.iter().all(|count| (count * self.brokers() - self.total).abs() <= tolerance)
    }

    /// The brokers' total deficit against their shares of `total` clients.
    fn deficit(&self, total: i64) -> i64 {
        self.clients.iter().map(|count| (total / self.brokers() - count).max(0)).sum()
    }

    /// Splits `rate` and up to `clients_max` moves among the brokers by their surplus.
    fn plan_moves(&self, clients_max: i64, rate: i64) -> Vec<Move> {
        let surplus = self.clients.iter().map(|count| count - self.total / self.brokers());
        let mut full: Vec<_> = surplus.enumerate().filter(|(_, surplus)| *surplus > 0).collect();
        full.sort_by_key(|(_, surplus)| Reverse(*surplus));
        // Each broker moves at least one client, at a rate of at least one per second.
        full.truncate(clamp_to_u32(clients_max.min(rate)) as usize);
        let (count, all) =
            (full.len() as i64, full.iter().map(|(_, surplus)| surplus).sum::<i64>());
        let part = |whole: i64, surplus: i64| clamp_to_u32(1 + (whole - count) * surplus / all);
        let one = |&(broker, surplus): &(usize, i64)| Move {
            broker,
            clients: part(clients_max.min(all), surplus),
            clients_per_second: part(rate, surplus),
        };
        full.iter().map(one).collect()
    }
}

fn clamp_to_u32(number: i64) -> u32 {
    u32::try_from(number.max(0)).unwrap_or(u32::MAX)
}
