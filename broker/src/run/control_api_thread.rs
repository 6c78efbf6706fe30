//! Starts the `$CONTROL` thread, if configured.

use broker_config::{Bind, Config, Control, Listener};
use broker_control::{BrokerEndpoint, ListenerInfo};
use tokio::sync::mpsc;

use super::{Broker, StartError};
use crate::control::{Service, Users, import_once};
use crate::worker::WorkerShared;
use broker_cluster::inter_thread::{ControlQueue, ControlRequest};
use broker_cluster::records::Records;
use broker_process::critical_tasks;

type Requests = mpsc::Receiver<ControlRequest>;

/// Connects the workers to the command queue; `None` if `$CONTROL` is disabled.
pub(super) fn attach_command_queue(config: &Config, shared: &mut WorkerShared) -> Option<Requests> {
    config.control.as_ref()?;
    let (queue, requests) = ControlQueue::new();
    (shared.control, shared.engine.handles_commands) = (Some(queue), true);
    Some(requests)
}

/// Starts the thread. It ends with the process.
pub(super) fn start(
    broker: &Broker,
    config: &Config,
    requests: Option<Requests>,
) -> Result<(), StartError> {
    let (Some(control), Some(requests)) = (config.control.clone(), requests) else { return Ok(()) };
    let Control { dynamic_security, kick: disconnects_users, initial_document, .. } = control;
    let listeners: Vec<_> = config.listeners.iter().map(listener_info).collect();
    let broker_endpoint = control.broker.then(|| BrokerEndpoint::new(&listeners, dynamic_security));
    let users = Users::new(broker.workers.handles(), broker.cluster.links.clone());
    let (files, records) = (broker.policy.clone(), Records::new(broker.cluster.raft.clone()));
    let serve = async move || {
        if files.is_some() {
            let store = files.filter(|_| dynamic_security);
            return Service { store, broker_endpoint, users, disconnects_users }
                .serve(requests)
                .await;
        }
        let store = dynamic_security.then(|| records.clone());
        let import = async {
            if let Some(path) = initial_document.filter(|_| dynamic_security) {
                import_once(&records, &path).await;
            }
        };
        tokio::join!(
            Service { store, broker_endpoint, users, disconnects_users }.serve(requests),
            import
        );
    };
    let failed = |source| StartError::Thread { name: "control", source };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    let runtime = runtime.map_err(failed)?;
    let work = move || critical_tasks::thread("the control thread", || runtime.block_on(serve()));
    std::thread::Builder::new().name("control".to_owned()).spawn(work).map(drop).map_err(failed)
}

fn listener_info(listener: &Listener) -> ListenerInfo {
    let (port, address, socket_path) = match &listener.bind {
        Bind::Tcp(address) => (address.port(), Some(address.ip()), None),
        Bind::Unix(path) => (0, None, Some(path.display().to_string())),
    };
    ListenerInfo {
        port,
        protocol: match listener.protocol {
            protocol if protocol.is_http() => "httpapi",
            protocol if protocol.is_websocket() => "mqtt+websockets",
            _ => "mqtt",
        },
        bind_address: address.filter(|ip| !ip.is_unspecified()).map(|ip| ip.to_string()),
        socket_path,
        tls: listener.protocol.is_tls(),
    }
}
