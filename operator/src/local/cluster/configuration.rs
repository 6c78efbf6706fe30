//! Port assignment and configuration files for local brokers. IO: writes files, probes ports.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use broker_config::{RawDiscovery, StaticPeer};
use operator_core::cluster::ValidatedCluster;
use operator_core::cluster::configuration::{Placement, render};
use operator_core::cluster::names::REPLICAS_MAX;

use super::super::address::ClientAddress;
use super::super::manifest::scoped_name;
use super::super::ports::{BrokerPorts, PortAllocator};
use super::super::state_directory::{StateDir, write_private};
use super::super::store::Store;
use super::certificates::trust_dir;
use super::metadata_file::ClusterRecord;
use crate::error_chain::with_causes;

/// A broker's configuration as it was written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Configured {
    /// The broker's name.
    pub(super) name: String,
    pub(super) file: PathBuf,
    /// SHA-256 of the file's text.
    pub(super) digest: String,
    pub(super) ports: BrokerPorts,
}

/// The inputs for generating configurations.
pub(super) struct Request<'a> {
    pub(super) state: &'a StateDir,
    pub(super) store: &'a Store,
    pub(super) cluster: &'a ValidatedCluster,
    /// The cluster name as used in paths.
    pub(super) scoped_name: &'a str,
    /// Overrides the first listener's port.
    pub(super) listener_port_base: Option<u16>,
    /// Where clients connect.
    pub(super) client_address: ClientAddress,
    /// Running brokers keep their ports without an availability check.
    pub(super) are_running: bool,
}

/// Assigns ports to every broker. It keeps previous ports that are still free, unless the manifest's
/// port has changed.
///
/// # Errors
/// There is no free port.
pub(super) fn assign_ports(
    request: &Request<'_>,
    record: &mut ClusterRecord,
) -> Result<(), String> {
    let none = || "there is no free port on 127.0.0.1".to_owned();
    let cluster = request.cluster;
    let mut ports = PortAllocator::new(request.client_address.ip());
    if request.are_running {
        for broker in record.ports.values() {
            let all = broker.listeners.values().copied().chain(broker.loopback_ports());
            all.for_each(|port| ports.reserve(port));
        }
    }
    // Assign ports for all possible peers, so that scaling up needs no restarts.
    for ordinal in 0..REPLICAS_MAX {
        let name = cluster.names.broker(ordinal);
        let before = record.ports.remove(&name).unwrap_or_default();
        let keep = |port: u16| Some(port).filter(|port| request.are_running && *port != 0);
        let peer = match keep(before.peer) {
            Some(port) => port,
            None => ports.allocate_any(Some(before.peer)).ok_or_else(none)?,
        };
        if ordinal >= record.replicas {
            record.ports.insert(name, BrokerPorts { peer, ..before });
            continue;
        }
        let mut assigned = BrokerPorts { peer, ..BrokerPorts::default() };
        let mut is_unchanged = |name: &str, port: u16| {
            assigned.requested.insert(name.to_owned(), port);
            before.requested.get(name).is_none_or(|it| *it == port)
        };
        for (at, listener) in cluster.public_ports().iter().enumerate() {
            let own = u16::try_from(listener.port).unwrap_or(0);
            let base = request.listener_port_base.filter(|_| at == 0);
            let stays = is_unchanged(&listener.name, own) || base.is_some();
            let remembered = before.listeners.get(&listener.name).copied().filter(|_| stays);
            let port = match remembered.filter(|_| request.are_running) {
                Some(port) => port,
                None => ports.add_listener(remembered, base.unwrap_or(own)).ok_or_else(none)?,
            };
            assigned.listeners.insert(listener.name.clone(), port);
        }
        assigned.admin = match keep(before.admin) {
            Some(port) => port,
            None => ports.allocate_any(Some(before.admin)).ok_or_else(none)?,
        };
        let wanted = cluster.console.as_ref().and_then(|spec| spec.port?.try_into().ok());
        let stays = is_unchanged("", wanted.unwrap_or(0));
        let remembered = before.console.filter(|_| stays);
        let port = remembered.and_then(keep).or_else(|| match wanted {
            Some(wanted) => ports.add_listener(None, wanted),
            None => ports.allocate_any(remembered),
        });
        assigned.console = Some(port.ok_or_else(none)?);
        record.ports.insert(name, assigned);
    }
    Ok(())
}

/// Writes each broker's configuration, skipping unchanged files.
///
/// # Errors
/// The configuration is invalid or cannot be written.
pub(super) fn write(
    request: &Request<'_>,
    record: &ClusterRecord,
) -> Result<Vec<Configured>, String> {
    let mut all = Vec::new();
    for ordinal in 0..record.replicas {
        let name = request.cluster.names.broker(ordinal);
        let ports = record.ports.get(&name).cloned().unwrap_or_default();
        let placement = placement(request, record, ordinal, &ports);
        let rendered =
            render(request.cluster, &placement).map_err(|problem| problem.message.clone())?;
        let file = request.state.path(format!("clusters/{}/{name}.toml", request.scoped_name));
        if std::fs::read(&file).ok().as_deref() != Some(rendered.text.as_bytes()) {
            write_private(&file, rendered.text.as_bytes()).map_err(|error| with_causes(&error))?;
        }
        all.push(Configured { name, file, digest: rendered.digest, ports });
    }
    Ok(all)
}

fn placement(
    request: &Request<'_>,
    record: &ClusterRecord,
    ordinal: u16,
    ports: &BrokerPorts,
) -> Placement {
    let loopback: IpAddr = Placement::loopback();
    let cluster = request.cluster;
    let secret = |name: String| request.store.secret_dir(&cluster.namespace, &name);
    let peers = record.ports.iter().map(|(name, ports)| StaticPeer {
        name: name.clone(),
        address: SocketAddr::new(loopback, ports.peer).to_string(),
    });
    let broker = scoped_name(&cluster.namespace, &cluster.names.broker(ordinal));
    Placement {
        data_dir: request.state.path("data").join(broker),
        server_tls_dir: secret(cluster.names.server_secret()),
        peer_tls_dir: secret(cluster.names.peer_secret(ordinal)),
        trust_dir: request.state.path(trust_dir(request.scoped_name)),
        copies_dir: secret(cluster.names.copies_secret()),
        peer_listen: SocketAddr::new(loopback, ports.peer),
        admin_listen: SocketAddr::new(loopback, ports.admin),
        console_listen: ports.console.map(|port| SocketAddr::new(loopback, port)),
        discovery: RawDiscovery::Static(peers.collect()),
        listener_address: request.client_address.ip(),
        listener_ports: ports.listeners.clone(),
    }
}
