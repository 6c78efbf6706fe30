//! The comparison's named workloads. Pure.

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::load::{Plan, Topology};

/// A workload to measure.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct LoadRow {
    pub(super) topology: Topology,
    pub(super) publishers: usize,
    pub(super) subscribers: usize,
    pub(super) qos: u8,
    pub(super) payload_bytes: usize,
    pub(super) is_tls: bool,
    /// Whether subscribers use persistent sessions.
    pub(super) is_durable: bool,
}

/// One line of a table.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Row {
    Load(LoadRow),
    Idle {
        connections: usize,
    },
    Subscribe {
        filters: usize,
    },
    /// Devices that resume their sessions.
    Returning {
        is_durable: bool,
    },
    /// A broker without clients.
    IdleBroker,
}

/// Topologies, with their publishers and subscribers.
const TOPOLOGIES: [(Topology, usize, usize); 3] =
    [(Topology::Pairs, 10, 10), (Topology::FanIn, 20, 1), (Topology::FanOut, 1, 50)];
const PAYLOADS: [usize; 2] = [64, 1024];
/// The workload that the others vary.
const PAIRS: LoadRow = LoadRow {
    topology: Topology::Pairs,
    publishers: 10,
    subscribers: 10,
    qos: 0,
    payload_bytes: 64,
    is_tls: false,
    is_durable: false,
};

impl LoadRow {
    pub(super) fn plan(&self) -> Result<Plan> {
        Plan::new(self.topology, self.publishers, self.subscribers)
    }
}

impl Row {
    /// The name by which `--only` selects it.
    pub(super) fn name(&self) -> String {
        match self {
            Self::Load(row) => {
                let tls = if row.is_tls { "tls-" } else { "" };
                let durable = if row.is_durable { "durable-" } else { "" };
                let topology = match row.topology {
                    Topology::Pairs => "pairs",
                    Topology::FanIn => "fan-in",
                    Topology::FanOut => "fan-out",
                };
                format!("{tls}{durable}{topology}-qos{}-{}", row.qos, row.payload_bytes)
            }
            Self::Idle { connections } => format!("idle-{connections}"),
            Self::Subscribe { filters } => format!("subscribe-{filters}"),
            Self::Returning { is_durable: true } => "returning-durable".to_owned(),
            Self::Returning { is_durable: false } => "returning-memory".to_owned(),
            Self::IdleBroker => "idle-broker".to_owned(),
        }
    }

    /// The row's label in the table.
    pub(super) fn title(&self) -> String {
        match self {
            Self::Load(row) => {
                let kind = match row {
                    LoadRow { is_tls: true, .. } => "TLS, ",
                    LoadRow { is_durable: true, .. } => "durable sessions, ",
                    _ => "",
                };
                let (publishers, subscribers) = (row.publishers, row.subscribers);
                format!(
                    "{kind}{publishers}:{subscribers}, QoS {}, {} B",
                    row.qos, row.payload_bytes
                )
            }
            Self::Idle { connections } => format!("{connections} idle connections"),
            Self::Subscribe { filters } => format!("{filters} subscriptions"),
            Self::Returning { is_durable: true } => "sessions on disk".to_owned(),
            Self::Returning { is_durable: false } => "sessions in memory".to_owned(),
            Self::IdleBroker => "no clients".to_owned(),
        }
    }
}

fn load_rows() -> impl Iterator<Item = LoadRow> {
    let plain = TOPOLOGIES.into_iter().flat_map(|(topology, publishers, subscribers)| {
        let row = LoadRow { topology, publishers, subscribers, ..PAIRS };
        PAYLOADS.into_iter().flat_map(move |payload_bytes| {
            (0..3u8).map(move |qos| LoadRow { qos, payload_bytes, ..row })
        })
    });
    let tls = (0..3u8).map(|qos| LoadRow { qos, is_tls: true, ..PAIRS });
    let durable = [(1, 64), (1, 512), (2, 64)].map(|(qos, payload_bytes)| LoadRow {
        qos,
        payload_bytes,
        is_durable: true,
        ..PAIRS
    });
    plain.chain(tls).chain(durable)
}

/// The rows whose names contain one of the comma-separated words of `only`; all of them for an empty text.
///
/// # Errors
/// No row has such a name; the text lists them.
pub(super) fn rows(only: &str, idle: &[usize], filters: &[usize]) -> Result<Vec<Row>> {
    let idle = idle.iter().map(|connections| Row::Idle { connections: *connections });
    let filters = filters.iter().map(|filters| Row::Subscribe { filters: *filters });
    let returning = [false, true].map(|is_durable| Row::Returning { is_durable });
    let all: Vec<Row> = load_rows()
        .map(Row::Load)
        .chain(idle)
        .chain(filters)
        .chain(returning)
        .chain([Row::IdleBroker])
        .collect();
    let words: Vec<&str> = only.split(',').map(str::trim).filter(|word| !word.is_empty()).collect();
    let names: Vec<String> = all.iter().map(Row::name).collect();
    // A word that is a row's whole name means that row alone.
    let means = |word: &str, name: &str| {
        if names.iter().any(|known| known == word) { name == word } else { name.contains(word) }
    };
    let wanted = |row: &Row| {
        let name = row.name();
        words.is_empty() || words.iter().any(|word| means(word, &name))
    };
    let chosen: Vec<Row> = all.iter().filter(|row| wanted(row)).copied().collect();
    ensure!(!chosen.is_empty(), "--only {only} matches no row; rows: {}", names.join(", "));
    Ok(chosen)
}

/// Estimates the maximum run time for two brokers, using Mosquitto's slower connection and
/// subscription rates.
pub(super) fn estimate(rows: &[Row], load: Duration, rounds: u32, latency: Duration) -> Duration {
    let one = |row: &Row| match row {
        Row::Load(_) => 2 * (load * rounds + latency),
        Row::Idle { connections } => {
            Duration::from_secs(6) + Duration::from_micros(300) * (*connections as u32)
        }
        Row::Subscribe { filters } => {
            4 * load + Duration::from_secs(6) + Duration::from_micros(40) * (*filters as u32)
        }
        Row::Returning { .. } => Duration::from_secs(10) * (rounds + 1),
        Row::IdleBroker => Duration::from_secs(30),
    };
    rows.iter().map(one).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(only: &str) -> Vec<String> {
        let rows = rows(only, &[10_000], &[100_000, 1_000_000]).unwrap();
        rows.iter().map(Row::name).collect()
    }

    #[test]
    fn every_table_cell_appears_exactly_once() {
        let mut all = names("");
        assert_eq!(all.len(), 3 * 3 * 2 + 3 + 3 + 1 + 2 + 2 + 1);
        all.sort();
        all.dedup();
        assert_eq!(all.len(), 30);
        for load in load_rows() {
            load.plan().unwrap();
        }
    }

    #[test]
    fn rows_are_chosen_by_parts_of_their_names_or_by_whole_names() {
        assert_eq!(names("fan-in-qos1"), ["fan-in-qos1-64", "fan-in-qos1-1024"]);
        assert_eq!(
            names("idle, tls-pairs-qos2"),
            ["tls-pairs-qos2-64", "idle-10000", "idle-broker"]
        );
        assert_eq!(names("pairs-qos0-64"), ["pairs-qos0-64"]);
        assert_eq!(names("pairs-qos0-64,fan-out-qos2-6"), ["pairs-qos0-64", "fan-out-qos2-64"]);
        let error = rows("nothing", &[], &[]).unwrap_err().to_string();
        assert!(error.contains("fan-out-qos2-1024"), "{error}");
    }
}
