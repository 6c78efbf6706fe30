//! Builds a user's Secret, with everything that its clients need to connect. Pure.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use broker_policy::{PasswordHash, ScramCredential, scram};
use jiff::Timestamp;
use k8s_openapi::ByteString;
use operator_api::MqttUser;
use operator_api::cluster::{AuthenticationMethod, Listener};

use super::rotation::Rotation;
use crate::cluster::ValidatedCluster;
use crate::policy::{
    PasswordOrigin, Problem, ProblemReason, UserCredential, hash_password, provided_hash,
    salt_of_user,
};

/// The entries of a Secret.
pub type SecretData = BTreeMap<String, Vec<u8>>;

/// Random bytes of a generated password: 192 bits, 32 characters.
pub const PASSWORD_RANDOM_BYTES: usize = 24;
/// The longest password that CONNECT carries. Spec: MQTT 5.0 section 1.5.6.
const PASSWORD_LENGTH_MAX: usize = 65_535;

pub(super) const USERNAME: &str = "username";
pub(super) const PASSWORD: &str = "password";
pub(super) const PASSWORD_HASH: &str = "passwordHash";
const SCRAM: &str = "scramCredential";
pub(crate) const URI: &str = "uri";
/// The entries with the address of a load balancer.
pub(crate) const EXTERNAL: [&str; 3] = ["externalUri", "externalHost", "externalPort"];
pub(crate) const CA: &str = "ca.crt";
pub(crate) const CERTIFICATE: &str = "tls.crt";
/// The start of the user's first certificate. Absent if that certificate predates this entry.
pub(crate) const CERTIFICATES_SINCE: &str = "certificatesSince";

/// The inputs for a user's password Secret.
#[derive(Clone, Copy)]
pub struct PasswordRequest<'a> {
    /// The user.
    pub user: &'a MqttUser,
    /// The cluster ID.
    pub cluster_id: &'a str,
    /// The URI that clients connect to.
    pub uri: &'a str,
    /// The CA bundle for clients, in PEM.
    pub ca: &'a str,
    /// The Secret's current content.
    pub existing: Option<&'a SecretData>,
    /// The user-provided password or hash; `None` to generate a password.
    pub provided: Option<&'a [u8]>,
    /// Random bytes for a new password.
    pub random: [u8; PASSWORD_RANDOM_BYTES],
    /// The time.
    pub now: Timestamp,
}

/// Builds a password user's Secret. This is idempotent: an existing password is kept, and so is its
/// hash while it verifies.
///
/// # Errors
/// The provided password is invalid.
pub fn password_secret(request: &PasswordRequest<'_>) -> Result<SecretData, Problem> {
    let mut data =
        current_password(request, Rotation::is_requested(request.user, request.existing))?;
    let waits = Rotation::must_wait(request, &data);
    if let Some(existing) = request.existing.filter(|_| waits) {
        for key in [PASSWORD, PASSWORD_HASH, SCRAM] {
            data.remove(key);
            data.extend(existing.get(key).map(|value| (key.to_owned(), value.clone())));
        }
    }
    Rotation::update(request, &mut data, waits);
    Ok(data)
}

/// The Secret without a rotation's state. `is_replaced` applies to a generated password.
fn current_password(
    request: &PasswordRequest<'_>,
    is_replaced: bool,
) -> Result<SecretData, Problem> {
    if let Some(hash) = provided_hash(request.user, request.provided)? {
        return Ok(hash_secret(request, &hash));
    }
    let existing = |key: &str| request.existing.and_then(|data| data.get(key));
    let before = existing(PASSWORD).filter(|password| is_usable(password));
    let (password, origin) = match (request.provided, before) {
        (Some(chosen), _) => {
            (check_provided_password(request.user, chosen)?, PasswordOrigin::Chosen)
        }
        (None, Some(before)) if !is_replaced => (before.clone(), PasswordOrigin::Generated),
        (None, _) => {
            let generated = URL_SAFE_NO_PAD.encode(request.random);
            (generated.into_bytes(), PasswordOrigin::Generated)
        }
    };
    let known = existing(PASSWORD_HASH)
        .and_then(|hash| std::str::from_utf8(hash).ok())
        .and_then(|hash| PasswordHash::parse(hash).ok());
    let is_same_chosen = origin == PasswordOrigin::Chosen && before == Some(&password);
    let hash = match known {
        // Verification is slow, so trust the hash that is stored with the same password.
        Some(known) if is_same_chosen => known,
        known => {
            let salt = salt_of_user(request.cluster_id, &request.user.username());
            hash_password(known.as_ref(), &password, &salt, origin).map_err(|error| {
                problem(format!("the password of {} can't be hashed: {error}", name(request.user)))
            })?
        }
    };
    let scram = match wants_scram(request.user) {
        true => Some(scram_credential(request, &password, &hash)?),
        false => None,
    };
    let mut data = hash_secret(request, &hash);
    data.insert(PASSWORD.into(), password);
    if let Some(scram) = scram {
        data.insert(SCRAM.into(), scram.as_str().as_bytes().to_vec());
    }
    Ok(data)
}

/// The Secret without the password itself.
fn hash_secret(request: &PasswordRequest<'_>, hash: &PasswordHash) -> SecretData {
    SecretData::from([
        (USERNAME.into(), request.user.username().into_bytes()),
        (PASSWORD_HASH.into(), hash.as_str().as_bytes().to_vec()),
        (URI.into(), request.uri.as_bytes().to_vec()),
        (CA.into(), request.ca.as_bytes().to_vec()),
    ])
}

fn wants_scram(user: &MqttUser) -> bool {
    user.spec.authentication.password.as_ref().is_some_and(|password| password.scram)
}

/// The SCRAM credential. Deriving it takes milliseconds, so the stored one is reused while the hash
/// is unchanged.
fn scram_credential(
    request: &PasswordRequest<'_>,
    password: &[u8],
    hash: &PasswordHash,
) -> Result<ScramCredential, Problem> {
    if let Some((known, Some(scram))) = request.existing.and_then(stored_password)
        && known == *hash
    {
        return Ok(scram);
    }
    let salt = salt_of_user(request.cluster_id, &request.user.username());
    ScramCredential::derive(password, &salt, scram::ITERATIONS).map_err(|error| {
        let name = name(request.user);
        problem(format!("the password of {name} has no SCRAM credential: {error}"))
    })
}

/// Builds a certificate user's Secret: the leaf's entries, the connection details, and the start of
/// its first certificate.
#[must_use]
pub fn x509_secret(
    user: &MqttUser,
    uri: &str,
    leaf: SecretData,
    since: Option<Timestamp>,
) -> SecretData {
    let mut data = leaf;
    data.insert(USERNAME.into(), user.username().into_bytes());
    data.insert(URI.into(), uri.as_bytes().to_vec());
    if let Some(since) = since {
        data.insert(CERTIFICATES_SINCE.into(), since.to_string().into_bytes());
    }
    data
}

/// The start of a user's first certificate, given a new one valid from `begins`; `None` if unknown.
/// Clock skew can give a later certificate an earlier start.
#[must_use]
pub fn certificates_since(existing: Option<&SecretData>, begins: Timestamp) -> Option<Timestamp> {
    match existing {
        Some(data) if data.contains_key(CERTIFICATE) => {
            stored_certificates_since(data).map(|since| since.min(begins))
        }
        _ => Some(begins),
    }
}

/// The start of a user's first certificate, as stored in its Secret.
#[must_use]
pub fn stored_certificates_since(data: &SecretData) -> Option<Timestamp> {
    std::str::from_utf8(data.get(CERTIFICATES_SINCE)?).ok()?.parse().ok()
}

/// A user's Secret with the cut-off date that the brokers have. That depends on the MqttUser's
/// creation time, which a restore resets.
#[must_use]
pub fn with_cut_off(user: &MqttUser, mut data: SecretData) -> SecretData {
    let stored = UserCredential::certificate_since(stored_certificates_since(&data));
    if data.contains_key(CERTIFICATE)
        && let UserCredential::CertificateSince(second) = stored.with_creation_cutoff(user)
        && let Ok(since) = Timestamp::from_second(second.get().into())
    {
        data.insert(CERTIFICATES_SINCE.into(), since.to_string().into_bytes());
    }
    data
}

/// The entries of a Secret as the API server has them, which JSON holds as base64.
#[must_use]
pub fn to_api_entries(data: SecretData) -> BTreeMap<String, ByteString> {
    data.into_iter().map(|(key, value)| (key, ByteString(value))).collect()
}

/// The password hash and any SCRAM credential in a user's Secret; `None` without a valid hash.
#[must_use]
pub fn stored_password(data: &SecretData) -> Option<(PasswordHash, Option<ScramCredential>)> {
    let text = |key: &str| std::str::from_utf8(data.get(key)?).ok();
    let hash = PasswordHash::parse_any(text(PASSWORD_HASH)?).ok()?;
    Some((hash, text(SCRAM).and_then(|text| ScramCredential::parse(text).ok())))
}

/// The first listener that accepts an authentication method, preferring MQTT and then TLS.
#[must_use]
pub fn client_listener(
    cluster: &ValidatedCluster,
    method: AuthenticationMethod,
) -> Option<&Listener> {
    preferred(cluster.listeners.iter(), method)
}

fn preferred<'a>(
    listeners: impl Iterator<Item = &'a Listener>,
    method: AuthenticationMethod,
) -> Option<&'a Listener> {
    let suitable = listeners.filter(|l| l.authentication_methods().contains(&method));
    suitable.min_by_key(|listener| (listener.protocol.is_http(), !listener.protocol.is_tls()))
}

/// The URI, host and port of the load balancer for an authentication method, if there is one.
#[must_use]
pub fn external_address(
    cluster: &ValidatedCluster,
    method: AuthenticationMethod,
) -> Option<[String; 3]> {
    let exposed = cluster.listeners.iter().filter(|it| cluster.external_hosts(it).next().is_some());
    let listener = preferred(exposed, method)?;
    Some([
        format!(
            "{}://{}",
            listener.protocol.scheme(),
            cluster.external_addresses(listener).first()?
        ),
        cluster.external_hosts(listener).next()?.clone(),
        listener.service_port().to_string(),
    ])
}

/// Replaces the [`external_address`] in a user's Secret.
pub fn set_external_address(data: &mut SecretData, address: Option<&[String; 3]>) {
    data.retain(|key, _| !EXTERNAL.contains(&key.as_str()));
    let entries = EXTERNAL.into_iter().zip(address.into_iter().flatten());
    data.extend(entries.map(|(key, value)| (key.to_owned(), value.clone().into_bytes())));
}

/// The in-cluster URI for an authentication method; empty if no listener accepts it.
#[must_use]
pub fn uri(cluster: &ValidatedCluster, method: AuthenticationMethod) -> String {
    client_listener(cluster, method).map_or_else(String::new, |listener| {
        format!("{}://{}", listener.protocol.scheme(), cluster.listener_address(listener))
    })
}

fn is_usable(password: &[u8]) -> bool {
    !password.is_empty() && password.len() <= PASSWORD_LENGTH_MAX
}

fn check_provided_password(user: &MqttUser, chosen: &[u8]) -> Result<Vec<u8>, Problem> {
    let reference = user.spec.authentication.password.as_ref();
    let secret = reference.and_then(|password| password.secret_ref.as_ref());
    let secret = secret.map(|secret| secret.name.as_str()).unwrap_or_default();
    if !is_usable(chosen) {
        let message = format!("the password in the Secret {secret} must have 1 to 65535 bytes");
        return Err(problem(message));
    }
    if chosen.last().is_some_and(|last| matches!(last, b'\n' | b'\r')) {
        let message =
            format!("the password in the Secret {secret} ends with a line break: remove it");
        return Err(problem(message));
    }
    Ok(chosen.to_vec())
}

fn problem(message: String) -> Problem {
    Problem { reason: ProblemReason::CredentialsMissing, message }
}

fn name(user: &MqttUser) -> &str {
    user.metadata.name.as_deref().unwrap_or_default()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::cluster::fixture::validated;

    fn user(spec: &str) -> MqttUser {
        let mut user = MqttUser::new("pump-17", serde_yaml::from_str(spec).unwrap());
        user.metadata.uid = Some("u1".into());
        user
    }

    pub(in crate::user) fn request<'a>(
        user: &'a MqttUser,
        existing: Option<&'a SecretData>,
    ) -> PasswordRequest<'a> {
        PasswordRequest {
            user,
            cluster_id: "01K",
            uri: "mqtts://fleet-tls.iot.svc:8883",
            ca: "CA",
            existing,
            provided: None,
            random: [7; PASSWORD_RANDOM_BYTES],
            now: Timestamp::UNIX_EPOCH,
        }
    }

    #[test]
    fn a_generated_password_is_kept_and_its_hash_verifies() {
        let user = user("{clusterRef: {name: fleet}}");
        let first = password_secret(&request(&user, None)).unwrap();
        assert_eq!(first[PASSWORD].len(), 32);
        assert!(stored_password(&first).unwrap().0.verify(&first[PASSWORD]));
        let again = PasswordRequest { random: [8; 24], ..request(&user, Some(&first)) };
        assert_eq!(password_secret(&again).unwrap(), first);
    }

    #[test]
    fn a_password_edited_in_the_secret_is_hashed_anew() {
        let user = user("{clusterRef: {name: fleet}}");
        let mut edited = password_secret(&request(&user, None)).unwrap();
        edited.insert(PASSWORD.into(), b"another".to_vec());
        let after = password_secret(&request(&user, Some(&edited))).unwrap();
        assert!(stored_password(&after).unwrap().0.verify(b"another"));
    }

    #[test]
    fn a_scram_credential_is_made_where_it_is_asked_for_and_follows_the_password() {
        let user = user("{clusterRef: {name: fleet}, authentication: {password: {scram: true}}}");
        let scram = |data: &SecretData| stored_password(data).unwrap().1.unwrap();
        let first = password_secret(&request(&user, None)).unwrap();
        assert!(scram(&first).matches_password(&first[PASSWORD]));
        assert_eq!(password_secret(&request(&user, Some(&first))).unwrap(), first);
        let mut edited = first.clone();
        edited.insert(PASSWORD.into(), b"another".to_vec());
        let after = password_secret(&request(&user, Some(&edited))).unwrap();
        assert!(scram(&after).matches_password(b"another"));
        let mut plain = user.clone();
        plain.spec.authentication = Default::default();
        let without = password_secret(&request(&plain, Some(&first))).unwrap();
        assert!(!without.contains_key(SCRAM));
    }

    #[test]
    fn a_chosen_password_must_be_usable() {
        let user =
            user("{clusterRef: {name: fleet}, authentication: {password: {secretRef: {name: s}}}}");
        let with = |chosen| {
            password_secret(&PasswordRequest { provided: Some(chosen), ..request(&user, None) })
        };
        assert!(with(b"").unwrap_err().message.contains("1 to 65535 bytes"));
        assert!(with(b"secret\n").unwrap_err().message.contains("line break"));
        let data = with(b"secret").unwrap();
        assert!(stored_password(&data).unwrap().0.verify(b"secret"));
    }

    #[test]
    fn a_users_certificate_start_date_is_kept_while_it_has_any_certificate() {
        let user = user("{clusterRef: {name: fleet}, authentication: {x509: {}}}");
        let at = |second| Timestamp::from_second(second).unwrap();
        let leaf = || SecretData::from([(CERTIFICATE.into(), b"c".to_vec())]);
        let first = x509_secret(&user, "", leaf(), certificates_since(None, at(100)));
        assert_eq!(stored_certificates_since(&first), Some(at(100)));
        assert_eq!(certificates_since(Some(&first), at(900)), Some(at(100)), "renewed");
        assert_eq!(certificates_since(Some(&first), at(90)), Some(at(90)), "by another clock");
        assert_eq!(certificates_since(Some(&leaf()), at(900)), None, "not noted in time");
        let password = SecretData::from([(PASSWORD.into(), b"p".to_vec())]);
        assert_eq!(certificates_since(Some(&password), at(900)), Some(at(900)));
    }

    #[test]
    fn clients_are_directed_to_a_listener_that_accepts_them() {
        let cluster = validated(
            "{version: 0.1.0, listeners: [
                {name: plain, protocol: mqtt, port: 1883, acknowledgePlaintext: true},
                {name: tls, port: 8883},
                {name: other, port: 8884}]}",
        );
        for method in [AuthenticationMethod::X509, AuthenticationMethod::Password] {
            assert_eq!(uri(&cluster, method), "mqtts://fleet-tls.iot.svc:8883");
        }
    }
}
