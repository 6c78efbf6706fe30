//! One metrics sample, and its aggregation across brokers.

use std::ops::Range;
use std::time::Duration;

use broker_admin_api::{HistorySeries, MetricsHistory, OverviewTotals, TrafficRates};
use broker_cluster::inter_thread::WorkerReading;
use serde::{Deserialize, Serialize};

use super::Window;
use crate::broker_handles::AdminParts;
use crate::metrics::DROPS;

/// Column indices. Files and peers depend on them, so they must not change.
#[derive(Clone, Copy)]
pub(super) enum Column {
    Connections,
    Sessions,
    Subscriptions,
    Queued,
    Memory,
    AwaySessions,
    AwaySubscriptions,
    DurableQueued,
    Retained,
    MessagesIn,
    MessagesOut,
    BytesIn,
    BytesOut,
    Connects,
    Refused,
    /// The first of [`DROPS`].
    Drops,
}

pub(super) const COLUMNS: usize = Column::Drops as usize + DROPS.len();
/// Columns that describe replicated state.
const REPLICATED: Range<usize> = Column::AwaySessions as usize..Column::MessagesIn as usize;
/// Counters in a reading, and rates per second in a sample.
const COUNTED: Range<usize> = Column::MessagesIn as usize..COLUMNS;

/// A number for each [`Column`]. Another version may have more or fewer.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Row(pub(super) Vec<f64>);

impl Row {
    /// Reads the current gauges and counters.
    pub(super) fn read(parts: &AdminParts) -> Self {
        let readings: Vec<_> = parts.workers.iter().map(|worker| worker.counters.read()).collect();
        let sum = |get: fn(&WorkerReading) -> u64| readings.iter().map(get).sum::<u64>();
        let durable = parts.raft.state().totals();
        let numbers: [u64; Column::Drops as usize] = [
            sum(|r| r.engine.clients_connected),
            sum(|r| r.engine.sessions),
            sum(|r| r.engine.subscriptions),
            sum(|r| r.engine.queued_messages),
            parts.memory.read().resident,
            durable.offline.sessions,
            durable.offline.subscriptions,
            durable.messages,
            parts.raft.retained().totals().messages,
            sum(|r| r.engine.publishes_received.iter().sum()),
            sum(|r| r.engine.publishes_sent.iter().sum()),
            sum(|r| r.engine.bytes_received),
            sum(|r| r.engine.bytes_sent),
            sum(|r| r.engine.connects_accepted),
            sum(|r| r.engine.connects_refused + r.tls_handshakes_failed),
        ];
        let drops = DROPS.map(|(_, get)| sum(get));
        Self(numbers.into_iter().chain(drops).map(|number| number as f64).collect())
    }

    pub(super) fn from_fn(number: impl Fn(usize) -> f64) -> Self {
        Self((0..COLUMNS).map(number).collect())
    }

    pub(super) fn value_at(&self, index: usize) -> f64 {
        self.0.get(index).copied().unwrap_or(0.0)
    }

    fn get(&self, column: Column) -> f64 {
        self.value_at(column as usize)
    }

    /// The sample between an earlier reading and this one.
    pub(super) fn sample_since(&self, before: &Self, elapsed: Duration) -> Self {
        Self::from_fn(|index| match COUNTED.contains(&index) {
            true => {
                (self.value_at(index) - before.value_at(index)).max(0.0) / elapsed.as_secs_f64()
            }
            false => self.value_at(index),
        })
    }

    pub(super) fn with_rates_of(&self, sample: Option<&Self>) -> Self {
        Self::from_fn(|index| match COUNTED.contains(&index) {
            true => sample.map_or(0.0, |sample| sample.value_at(index)),
            false => self.value_at(index),
        })
    }

    fn drops(&self) -> impl Iterator<Item = (&'static str, f64)> {
        let places = DROPS.into_iter().zip(Column::Drops as usize..);
        places.map(|((reason, _), index)| (reason, self.value_at(index)))
    }

    /// Whether authorised deliveries were dropped for lack of capacity.
    pub(super) fn has_losses(&self) -> bool {
        self.drops().any(|(why, rate)| rate > 0.0 && matches!(why, "queue_full" | "slow_consumer"))
    }

    /// Aggregates the rows of several brokers; `None` if there are no rows.
    pub(crate) fn sum<'a>(rows: impl IntoIterator<Item = &'a Self>) -> Option<Self> {
        rows.into_iter().cloned().reduce(|sum, row| {
            Self::from_fn(|index| match REPLICATED.contains(&index) {
                true => sum.value_at(index).max(row.value_at(index)),
                false => sum.value_at(index) + row.value_at(index),
            })
        })
    }

    fn sessions(&self) -> f64 {
        self.get(Column::Sessions) + self.get(Column::AwaySessions)
    }

    fn subscriptions(&self) -> f64 {
        self.get(Column::Subscriptions) + self.get(Column::AwaySubscriptions)
    }

    fn queued(&self) -> f64 {
        self.get(Column::Queued) + self.get(Column::DurableQueued)
    }

    pub(crate) fn rates(&self) -> TrafficRates {
        TrafficRates {
            messages_in: rounded(self.get(Column::MessagesIn)),
            messages_out: rounded(self.get(Column::MessagesOut)),
            bytes_in: rounded(self.get(Column::BytesIn)),
            bytes_out: rounded(self.get(Column::BytesOut)),
            dropped: rounded(self.drops().map(|(_, rate)| rate).sum()),
        }
    }

    pub(crate) fn totals(&self) -> OverviewTotals {
        OverviewTotals {
            connections: self.get(Column::Connections) as u64,
            sessions: self.sessions() as u64,
            subscriptions: self.subscriptions() as u64,
            retained_messages: self.get(Column::Retained) as u64,
            queued_messages: self.queued() as u64,
            rates: self.rates(),
        }
    }
}

/// Four decimals still show one drop in the longest step.
fn rounded(number: f64) -> f64 {
    (number * 1e4).round() / 1e4
}

impl Window {
    /// Merges the brokers' rows for this window.
    pub(crate) fn merge_rows(self, brokers: &[Vec<Option<Row>>]) -> MetricsHistory {
        let times = self.times();
        let given = |point: usize| brokers.iter().filter_map(move |rows| rows.get(point)?.as_ref());
        let mut sums: Vec<_> = (0..times.len()).map(|point| Row::sum(given(point))).collect();
        // A broker whose clock lags has no sample for the last point yet. The sum would show a dip.
        if let Some(before) = sums.len().checked_sub(2)
            && given(before + 1).count() < given(before).count()
        {
            sums[before + 1] = None;
        }
        let list = |number: &dyn Fn(&Row) -> f64| -> Vec<_> {
            sums.iter().map(|row| row.as_ref().map(|row| rounded(number(row)))).collect()
        };
        let column = |column| list(&|row| row.get(column));
        let drops = DROPS.into_iter().zip(Column::Drops as usize..);
        let drops =
            drops.map(|((reason, _), index)| (reason.to_owned(), list(&|r| r.value_at(index))));
        MetricsHistory {
            step_seconds: self.step_seconds(),
            series: HistorySeries {
                connections: column(Column::Connections),
                sessions: list(&Row::sessions),
                subscriptions: list(&Row::subscriptions),
                retained_messages: column(Column::Retained),
                queued_messages: list(&Row::queued),
                memory_bytes: column(Column::Memory),
                messages_in: column(Column::MessagesIn),
                messages_out: column(Column::MessagesOut),
                bytes_in: column(Column::BytesIn),
                bytes_out: column(Column::BytesOut),
                connects: column(Column::Connects),
                connects_refused: column(Column::Refused),
            },
            drops: drops.filter(|(_, rates)| rates.iter().flatten().any(|r| *r > 0.0)).collect(),
            times,
        }
    }
}
