//! A simulated corporate CA and cert-manager.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use operator_pki::{
    Authority, AuthorityRequest, DeviceRequest, LeafRequest, SecretData, ensure_authority,
    ensure_leaf, ensure_leaf_for_csr,
};
use serde_json::{Value, json};

use super::world::World;

pub(crate) const CERT_MANAGER: &str = "/apis/cert-manager.io/v1/namespaces/iot";
const LIFETIME: Duration = Duration::from_hours(90 * 24);

pub(crate) struct Company(pub(crate) Authority);

pub(super) fn days_ago(days: u64) -> Timestamp {
    Timestamp::now() - Duration::from_hours(24 * days)
}

impl Company {
    pub(crate) fn new() -> Self {
        let wanted = AuthorityRequest { cluster_name: "company".into() };
        Self(ensure_authority(None, &wanted, days_ago(200)).expect("a CA").into_value())
    }

    /// A Secret with a 90-day server certificate, issued `age` days ago.
    pub(crate) fn server(&self, name: &str, age: u64) -> SecretData {
        let wanted = LeafRequest::server(name, vec![name.into()], LIFETIME);
        ensure_leaf(None, &self.0, &wanted, days_ago(age)).expect("a leaf").value().secret_data()
    }

    /// A 90-day client chain, issued `age` days ago.
    pub(crate) fn client(&self, name: &str, request: &[u8], age: u64) -> Vec<u8> {
        let request = DeviceRequest::read(request).expect("a request");
        let wanted = LeafRequest::client(name, LIFETIME);
        let issued = ensure_leaf_for_csr(None, &self.0, &wanted, &request, days_ago(age));
        issued.expect("a leaf").0["tls.crt"].clone()
    }
}

/// The signing request of a new key, DER.
pub(crate) fn signing_request(common_name: &str) -> Vec<u8> {
    let key = DeviceRequest::new_key(operator_pki::Curve::P256).expect("a key");
    DeviceRequest::from_key(key.as_bytes(), common_name).expect("a request").der().to_vec()
}

pub(crate) fn encoded(content: &[u8]) -> Value {
    json!(STANDARD.encode(content))
}

pub(crate) fn decoded(value: &Value) -> Vec<u8> {
    STANDARD.decode(value.as_str().unwrap_or_default()).expect("base64")
}

pub(crate) fn condition(type_: &str, status: &str, reason: &str, message: &str) -> Value {
    json!({"type": type_, "status": status, "reason": reason, "message": message})
}

impl World {
    /// Writes a labelled Secret.
    pub(crate) fn give(&self, name: &str, data: &SecretData) {
        self.put_secret(
            name,
            data.iter().map(|(key, value)| (key.clone(), encoded(value))).collect(),
        );
    }

    pub(crate) fn set_spec(&self, field: &str, value: Value) {
        self.server.put(&self.cluster_path(), |cluster| cluster["spec"][field] = value);
    }

    pub(crate) fn broker_toml(&self) -> String {
        self.config_map("fleet-config")["broker.toml"].as_str().unwrap_or_default().to_owned()
    }

    /// Waits until a condition of the cluster has this reason, and this part in its message.
    pub(crate) async fn until_cluster_says(&self, type_: &str, reason: &str, part: &str) {
        let says = |world: &Self| {
            world.touch();
            Self::reason(&world.cluster(), type_) == reason
                && world.cluster_message(type_).contains(part)
        };
        self.until(&format!("{type_} says {reason}: {part}"), says).await;
    }

    /// The same for `Ready` of a user.
    pub(crate) async fn until_user_says(&self, name: &str, reason: &str, part: &str) {
        let says = |world: &Self| {
            let user = world.user(name);
            Self::reason(&user, "Ready") == reason && Self::message(&user, "Ready").contains(part)
        };
        self.until(&format!("{name} says {reason}: {part}"), says).await;
    }
}
