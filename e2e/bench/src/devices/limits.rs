//! The regression limits of `mqtt-bench devices`. Pure.

use super::servers::Kind::{self, Mosquitto, One, Rabbitmq, Three};

/// A row, a Dunlin deployment, its peer, and the highest ratio of their CPU times.
const LIMITS: [(&str, Kind, Kind, f64); 7] = [
    ("replicated-1k", Three, Rabbitmq, 0.25),
    ("durable-5k", Three, Mosquitto, 3.8),
    ("telemetry-5k", Three, Mosquitto, 2.4),
    ("telemetry-1k", One, Mosquitto, 1.8),
    ("telemetry-5k", One, Mosquitto, 1.4),
    ("telemetry-20k", One, Mosquitto, 1.0),
    ("tls-5k", One, Mosquitto, 1.0),
];

/// Describes the limits that a row's CPU times exceed.
pub(super) fn exceeded(row: &str, costs: &[(Kind, f64)]) -> Vec<String> {
    let cost = |kind| costs.iter().find(|it| it.0 == kind).map(|it| it.1);
    let limits = LIMITS.into_iter().filter(|it| it.0 == row);
    Vec::from_iter(limits.filter_map(|(_, kind, peer, limit)| {
        let ratio = cost(kind)? / cost(peer)?;
        (ratio > limit)
            .then(|| format!("{row}: {kind:?} costs {ratio:.2} times {peer:?}, above {limit}"))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::devices::row::ROWS;

    #[test]
    fn every_limit_is_measured_and_fails_only_above_its_ratio() {
        for (name, kind, peer, limit) in LIMITS {
            assert!(ROWS.iter().any(|it| it.name == name && it.runs_on(kind) && it.runs_on(peer)));
            let failures = |ratio| exceeded(name, &[(kind, ratio), (peer, 1.0)]).len();
            assert_eq!([failures(limit), failures(limit * 1.01)], [0, 1], "{name}");
        }
    }
}
