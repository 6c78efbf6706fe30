//! Renders the `broker.toml` of each broker in the cluster.

use test_servers::Pki;

use super::CLUSTER_NAME;
use super::node::{Placement, Ports};

/// High enough that no benchmark reaches it.
const CONNECTIONS_MAX: u32 = 10_000_000;
const CONNECTIONS_PER_SECOND: u32 = 1_000_000;

/// Renders the configuration of the broker at `place`.
pub(super) fn render(
    pki: &Pki,
    place: &Placement,
    ports: &Ports,
    all: &[(Placement, Ports)],
    workers: u16,
) -> String {
    let (data, tables, address) = (place.data.display(), pki.tables(), place.address);
    let peers: String = (0..)
        .zip(all)
        .map(|(ordinal, (place, ports))| {
            let address = format!("{}:{}", place.address, ports.peers);
            format!(
                "[[peers.discovery.static]]\nname = \"{CLUSTER_NAME}-{ordinal}\"\naddress = \"{address}\"\n"
            )
        })
        .collect();
    let listener = |name: &str, protocol: &str, port: u16| {
        let acknowledged = protocol == "mqtt";
        format!(
            "[[listeners]]\nname = \"{name}\"\nprotocol = \"{protocol}\"\naddress = \"{address}\"\nport = {port}\n\
             authentication = [\"password\"]\nacknowledge_plaintext = {acknowledged}\n\
             [listeners.limits]\nconnections = {CONNECTIONS_MAX}\nconnections_per_second = {CONNECTIONS_PER_SECOND}\n"
        )
    };
    format!(
        "data_dir = \"{data}\"\nworkers = {workers}\n\
         {tables}\
         [peers]\nlisten = \"{address}:{}\"\n{peers}\
         [admin]\nlisten = \"{address}:{}\"\n\
         {}{}",
        ports.peers,
        ports.admin,
        listener("plain", "mqtt", ports.plain),
        listener("tls", "mqtts", ports.tls),
    )
}
