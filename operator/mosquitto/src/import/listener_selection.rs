//! Selects the listeners that can share one cluster, which has a single set of users and ACLs.

use broker_config::{Authentication, ClientCertificates, RawListener};
use broker_mosquitto::{ConfAnalysis, ConfError, GoAuth, Position, Security, Setting};
use operator_core::cluster::names::{ADMIN_PORT, PEER_PORT};
use serde_json::{Value, json};

use crate::Difference::{Gap, Note, Wider};
use crate::Report;

/// Maximum number of listeners in an MqttCluster.
const LISTENERS_MAX: usize = 16;
/// The lowest port that a broker's container can open.
const PORT_MIN: u16 = 1_024;
/// The first port for relocated listeners.
const MOVED_PORTS: u16 = 10_000;
/// If one of these is refused, its listener would lack its protection.
const ESSENTIAL: [&str; 5] = [
    "psk_hint",
    "TLS",
    "require_certificate",
    "use_identity_as_username",
    "use_subject_as_username",
];

fn label(listener: &RawListener) -> String {
    match &listener.unix_socket {
        Some(path) => format!("listener {}", path.display()),
        None => format!("listener {}", listener.port.unwrap_or_default()),
    }
}

/// The indices of the listeners to import. The first one's files define the access policy.
pub(super) fn select_listeners(observation: &ConfAnalysis, report: &mut Report) -> Vec<usize> {
    let all = &observation.translation.config.listeners;
    let mut leave_out = |kept: &mut Vec<usize>, why: &str, is_out: &dyn Fn(usize) -> bool| {
        for index in kept.extract_if(.., |index| is_out(*index)) {
            report.entry_for(
                Gap,
                &format!("These listeners are omitted: {why}"),
                label(&all[index]),
            );
        }
    };
    let mut kept: Vec<usize> = (0..all.len()).collect();
    let why = "a cluster has no Unix sockets, mount points, pre-shared keys or HTTP API, and TLS needs a certificate";
    leave_out(&mut kept, why, &|index| {
        all[index].port.is_none()
            || all[index].mqtt.mount_point.is_some()
            || all[index].protocol.is_http()
            || has_rejected_directive(observation, index)
    });
    let why = "a cluster does not accept TLS details from a proxy";
    leave_out(&mut kept, why, &|index| all[index].proxy_tls);
    let is_local = |index: usize| all[index].address.is_loopback();
    if !kept.iter().copied().all(is_local) {
        leave_out(&mut kept, "they were reachable only from Mosquitto's own host", &is_local);
    }
    kept.sort_by_key(|index| {
        let own = observation.model.security(*index);
        let is_plugged =
            observation.model.plugins.iter().any(|plugin| plugin.listeners.contains(index));
        (own.password_file.is_none() && !is_plugged, own.acl_file.is_none())
    });
    if let Some(&first) = kept.first() {
        let why = format!(
            "their users or ACLs differ from those of {}. Import them into a separate cluster",
            label(&all[first])
        );
        let first = observation.model.security(first);
        leave_out(&mut kept, &why, &|index| {
            !shares_permissions(observation, &observation.model.security(index), &first)
        });
    }
    let beyond: Vec<usize> = kept.iter().copied().skip(LISTENERS_MAX).collect();
    leave_out(&mut kept, "a cluster has at most 16", &|index| beyond.contains(&index));
    kept
}

fn has_rejected_directive(observation: &ConfAnalysis, index: usize) -> bool {
    let listener_of = |line: &Position| {
        let precedes = |at: &Position| at.file == line.file && at.line <= line.line;
        observation.model.listeners.iter().rposition(|own| own.at.as_ref().is_none_or(precedes))
    };
    observation.errors.0.iter().any(|fault| {
        matches!(fault, ConfError::Refused { at, name, .. }
            if ESSENTIAL.contains(&name.as_str()) && listener_of(at) == Some(index))
    })
}

fn shares_permissions(observation: &ConfAnalysis, own: &Security, first: &Security) -> bool {
    let path = |file: &Option<Setting>| file.as_ref().map(|file| file.text.clone());
    let go_auth = |security: &Security| {
        let own = GoAuth::read(&observation.model.plugins[security.go_auth?], security);
        Some((own.policy, own.providers))
    };
    go_auth(own) == go_auth(first)
        && path(&own.acl_file) == path(&first.acl_file)
        && path(&own.dynamic_security) == path(&first.dynamic_security)
        && (own.by_certificate || path(&own.password_file) == path(&first.password_file))
}

/// Whether two listeners are equivalent and share a port, as with one listener per address.
fn is_duplicate(one: &RawListener, other: &RawListener) -> bool {
    let offer = |own: &RawListener| (own.port, own.protocol, own.client_certificates);
    offer(one) == offer(other) && one.authentication == other.authentication
}

/// The entries of `spec.listeners`.
pub(super) fn convert(
    observation: &ConfAnalysis,
    kept: &[usize],
    report: &mut Report,
) -> Vec<Value> {
    let mut taken = vec![PEER_PORT, ADMIN_PORT];
    let mut listeners = Vec::new();
    let all = &observation.translation.config.listeners;
    for (at, index) in kept.iter().enumerate() {
        let listener = &all[*index];
        if let Some(host) = &observation.model.listeners[*index].host
            && !listener.address.is_unspecified()
        {
            let text =
                "These listeners were bound to one address. Every pod can reach their Services";
            report.entry_for(Wider, text, format!("{} {host}", label(listener)));
        }
        if kept[..at].iter().any(|earlier| is_duplicate(&all[*earlier], listener)) {
            continue;
        }
        let wanted = listener.port.unwrap_or_default();
        let mut ports = std::iter::once(wanted).chain(MOVED_PORTS + wanted % MOVED_PORTS..);
        let port = ports.find(|port| *port >= PORT_MIN && !taken.contains(port)).unwrap_or(wanted);
        taken.push(port);
        if port != wanted {
            let text = "These ports are in use or below 1024. Map the old port to the new one in your load balancer";
            report.entry_for(Gap, text, format!("{wanted} is now {port}"));
        }
        let by_certificate = listener.authentication == [Authentication::X509];
        let protocol = json!(listener.protocol);
        listeners.push(json!({
            "name": format!("{}-{port}", protocol.as_str().unwrap_or_default()),
            "protocol": protocol,
            "port": port,
            "authentication": [if by_certificate { "x509" } else { "password" }],
            "clientCertificates": if by_certificate { Some(ClientCertificates::Required) } else { listener.client_certificates },
            "acknowledgePlaintext": listener.acknowledge_plaintext,
            "limits": {"connections": listener.limits.connections},
        }));
    }
    if listeners.is_empty() {
        report
            .add(Gap, "No listener is left, so the cluster gets the default one: TLS on port 8883");
    }
    report.add(Note, "Devices outside Kubernetes need `service.type: LoadBalancer` or `NodePort` on their listener");
    listeners
}
