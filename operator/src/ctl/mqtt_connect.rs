//! Opens an MQTT connection as an MqttUser, using only that user's Secret.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use broker_admin_api::BrokerState;
use broker_policy::team::prefix_of;
use kube::ResourceExt as _;
use mqtt_client::{Connection, Options, ProtocolVersion, ReasonCode};
use operator_api::cluster::{AuthenticationMethod, ClientCertificates, Listener, Protocol};
use operator_api::{AccessObject as _, MqttCluster, MqttUser};
use tokio_rustls::TlsConnector;

use super::args::LoginArgs;
use super::broker_connections::{broker_names, build_dialer, endpoint};
use super::command_context::Session;
use super::object_source::Platform;
use crate::broker_admin::{BrokerEndpoint, Dial, Wire, tls_config};

pub(super) const VERSION: ProtocolVersion = ProtocolVersion::V5;
pub(super) const KEEP_ALIVE_SECONDS: u16 = 30;
const CONNECT_WITHIN: Duration = Duration::from_secs(15);

pub(super) type Link = Connection<Box<dyn Wire>>;

/// Tries the brokers in turn, until one accepts the user or refuses its credentials.
pub(super) async fn connect(session: &Session, args: &LoginArgs) -> Result<Link> {
    let user = session.user(&args.user).await?;
    let user = user.with_context(|| {
        format!("namespace {} has no MqttUser {:?}", session.namespace, args.user)
    })?;
    let secret = session.platform.secret(&session.namespace, &user.secret_name()).await?;
    let session = &session.in_cluster_namespace(Some(&user));
    let cluster = session.cluster(Some(&user.spec.cluster_ref.name)).await?;
    let has_certificate = user.spec.authentication.x509.is_some();
    let listener = select_listener(&cluster.spec.listeners, has_certificate)?;
    let tls = listener.protocol.is_tls().then(|| tls_config(&secret, has_certificate)).transpose();
    let tls = tls
        .ok()
        .with_context(|| format!("the Secret {} has no usable certificate", user.secret_name()))?;
    let tls = tls.map(|config| TlsConnector::from(std::sync::Arc::new(config)));
    let (username, id) =
        (user.username(), args.client_id.clone().map_or_else(|| generate_client_id(&user), Ok)?);
    let mut options = Options::new(&id).keep_alive(KEEP_ALIVE_SECONDS);
    if !has_certificate {
        let password = secret.get("password").with_context(|| {
            format!(
                "the Secret {} has only a hash of the password: use another user",
                user.secret_name()
            )
        })?;
        options = options.login(Some(&username), Some(password));
    }
    let mut brokers = endpoints(session, &cluster, listener);
    brokers.retain(|broker| args.broker.as_ref().is_none_or(|name| *name == broker.name));
    ensure!(!brokers.is_empty(), "cluster {} has no such broker", cluster.name_any());
    // Try serving brokers first, because a hung broker costs a full timeout.
    brokers.sort_by_key(|broker| !is_reported_serving(&cluster, &broker.name));
    let (dial, mut failures) = (build_dialer(session)?, Vec::new());
    for broker in &brokers {
        session.progress.set_message(&format!("connecting to {}", broker.name));
        let attempt = tokio::time::timeout(
            CONNECT_WITHIN,
            try_connect(&*dial, broker, tls.as_ref(), &options),
        );
        let error = match attempt.await.unwrap_or_else(|_| Err(anyhow!("timed out"))) {
            Ok(link) => return Ok(link),
            Err(error) => error,
        };
        if let Some(mqtt_client::Error::Refused { code }) = error.downcast_ref()
            && let Some(reason @ (ReasonCode::BadUserNameOrPassword | ReasonCode::NotAuthorized)) =
                ReasonCode::from_u8(*code)
        {
            bail!(
                "{} refused the login with {}: see `{} why user/{}`",
                broker.name,
                format_reason(reason),
                session.command_prefix(),
                user.name_any()
            );
        }
        failures.push(format!("{}: {error:#}", broker.name));
    }
    bail!("no broker accepted the connection\n{}", failures.join("\n"))
}

fn is_reported_serving(cluster: &MqttCluster, broker: &str) -> bool {
    let mut reports = cluster.status.iter().flat_map(|status| &status.brokers);
    reports.any(|one| {
        one.name == broker && one.state.as_deref() == Some(BrokerState::Serving.as_str())
    })
}

/// A Reason Code with its name.
pub(super) fn format_reason(reason: ReasonCode) -> String {
    format!("{:#04x} ({reason:?})", reason.as_u8())
}

async fn try_connect(
    dial: &dyn Dial,
    broker: &BrokerEndpoint,
    tls: Option<&TlsConnector>,
    options: &Options<'_>,
) -> Result<Link> {
    let mut wire = dial.dial(broker).await?;
    if let Some(tls) = tls {
        let stream = tls.connect(broker.server_name.clone().try_into()?, wire).await;
        wire = Box::new(stream.map_err(broker_certificates::explain_io_error)?);
    }
    let mut link = Connection::new(wire, VERSION);
    link.connect(options).await?;
    Ok(link)
}

/// The first listener that accepts the user's credentials, preferring TLS.
fn select_listener(listeners: &[Listener], has_certificate: bool) -> Result<&Listener> {
    let method =
        if has_certificate { AuthenticationMethod::X509 } else { AuthenticationMethod::Password };
    let suitable = listeners.iter().filter(|listener| {
        matches!(listener.protocol, Protocol::Mqtt | Protocol::Mqtts)
            && listener.authentication_methods().contains(&method)
            && (has_certificate || listener.client_certificates() != ClientCertificates::Required)
    });
    suitable.min_by_key(|listener| !listener.protocol.is_tls()).context(
        "no mqtts or mqtt listener accepts this user's credentials, and the plugin does not \
         support WebSocket or HTTP",
    )
}

/// Generates a client ID that the user may use and that collides with no device.
fn generate_client_id(user: &MqttUser) -> Result<String> {
    let allowed = &user.spec.client_ids;
    let prefix = allowed.iter().find_map(|id| id.strip_suffix('*'));
    ensure!(
        allowed.is_empty() || prefix.is_some(),
        "this user may only connect as {allowed:?}. Choose one with --client-id; a device with \
         that ID will lose its connection and queued messages"
    );
    let random = u32::from_le_bytes(crate::random::secure_bytes());
    let prefix = prefix.map(str::to_owned).or_else(|| user.team().map(prefix_of));
    Ok(format!("{}{}{random:08x}", prefix.unwrap_or_default(), broker_admin_api::PLUGIN_CLIENT_ID))
}

fn endpoints(session: &Session, cluster: &MqttCluster, listener: &Listener) -> Vec<BrokerEndpoint> {
    // Without Kubernetes, the status has one address for each broker.
    let addresses = cluster.status.iter().flat_map(|status| &status.endpoints);
    let mut addresses = addresses.filter(|one| one.listener == listener.name);
    let endpoints = broker_names(cluster).into_iter().filter_map(|name| match session.platform {
        Platform::Kubernetes(_) => Some(endpoint(name, listener.port.try_into().ok()?)),
        Platform::Local(_) => {
            let (host, port) = addresses.next()?.address.rsplit_once(':')?;
            let mut endpoint = endpoint(name, port.parse().ok()?);
            if host != endpoint.server_name {
                endpoint.host = host.trim_matches(['[', ']']).to_owned();
            }
            Some(endpoint)
        }
    });
    endpoints.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_devices_own_client_id_is_never_used_unless_requested() {
        let of = |ids: &str| {
            let spec = format!("{{clusterRef: {{name: fleet}}, clientIDs: {ids}}}");
            generate_client_id(&MqttUser::new("pump", serde_yaml::from_str(&spec).unwrap()))
        };
        assert!(of("[]").unwrap().starts_with("kubectl-mqtt-"));
        assert!(of("[pump, pump-*]").unwrap().starts_with("pump-kubectl-mqtt-"));
        assert!(of("[pump]").unwrap_err().to_string().contains("--client-id"));
    }

    #[test]
    fn an_encrypted_listener_is_preferred_and_websocket_is_skipped() {
        let all = [Protocol::Wss, Protocol::Mqtt, Protocol::Mqtts].map(|protocol| {
            let mut listener = Listener::tls();
            listener.protocol = protocol;
            listener
        });
        assert_eq!(select_listener(&all, false).unwrap().protocol, Protocol::Mqtts);
        assert_eq!(select_listener(&all[..2], false).unwrap().protocol, Protocol::Mqtt);
        assert!(select_listener(&all[..2], true).is_err());
    }
}
