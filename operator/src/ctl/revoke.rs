//! `revoke`: adds client certificates to the revocation list, or prints the list.

use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use broker_admin_api::path;
use broker_revocation::{
    KeyId, List, NotRevocable, Reason, Revocation, RevokeRequest, Revoked, Serial,
};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{ArgGroup, Args};
use kube::ResourceExt as _;
use operator_api::{AccessObject as _, MqttUser};
use operator_core::cluster::names::ClusterNames;
use operator_pki::{InternalCertificates, Purpose};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use serde_json::json;

use super::admin_certificate;
use super::broker_connections::Brokers;
use super::command_context::Session;
use super::output::{CommandOutput, columns, or_dash, relative};
use crate::reconcile::revocation::{BATCH, certificates_of, key_in};

/// Maximum file size, enough for over 100,000 certificates.
const FILE_BYTES_MAX: u64 = 256 << 20;

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("what").required(true).args(["user", "serial", "certificate", "list"])))]
pub(super) struct RevokeArgs {
    /// Revoke all certificates of this MqttUser. The operator then issues a new one with a new key.
    #[arg(value_name = "USER")]
    user: Option<String>,
    /// Revoke the certificate with this serial number, from any issuer. May be repeated.
    #[arg(long, value_name = "HEX")]
    serial: Vec<Serial>,
    /// Revoke the client certificates in this PEM or DER file. May be repeated.
    #[arg(long, value_name = "FILE")]
    certificate: Vec<PathBuf>,
    /// Print the revoked certificates.
    #[arg(long, conflicts_with = "reason")]
    list: bool,
    /// The reason on the CRL and in the audit trail [default: unspecified].
    #[arg(long, ignore_case = true, value_parser = reason_parser())]
    reason: Option<Reason>,
}

fn reason_parser() -> impl TypedValueParser<Value = Reason> {
    PossibleValuesParser::new(Reason::FINAL.map(Reason::as_str)).map(|name| {
        let mut all = Reason::FINAL.into_iter();
        all.find(|reason| reason.as_str().eq_ignore_ascii_case(&name)).unwrap_or_default()
    })
}

pub(super) async fn revoke(session: &Session, args: &RevokeArgs) -> Result<CommandOutput> {
    if args.list {
        return list(session).await;
    }
    let reason = args.reason.unwrap_or_default();
    let of_serial = |serial: &Serial| Revocation::of_serial(serial.clone(), reason);
    let mut certificates: Vec<Revocation> = args.serial.iter().map(of_serial).collect();
    certificates.iter().try_for_each(Revocation::check).map_err(|advice| anyhow!(advice))?;
    let mut files = Vec::new();
    let mut keys = vec![None; certificates.len()];
    for file in &args.certificate {
        let read = file_revocations(file, reason);
        let (entries, blocks) = read.with_context(|| format!("cannot use {}", file.display()))?;
        certificates.extend(entries);
        keys.extend(blocks.iter().map(|der| KeyId::of_certificate(der)));
        files.push((file, blocks));
    }
    let mut user = None;
    if let Some(name) = &args.user {
        let found = session.user(name).await?.with_context(|| {
            format!("there is no MqttUser {name}: revoke by --serial or --certificate")
        })?;
        ensure!(
            found.team().is_none(),
            "{name} is outside the cluster's namespace, where its Secret could name any certificate: \
             delete and recreate the MqttUser, or revoke by --serial or --certificate"
        );
        let (all, key) = user_revocations(session, &found, reason).await;
        (certificates, keys) = (all, vec![key]);
        ensure!(
            !certificates.is_empty(),
            "{name} has no certificate. To replace its password, delete the Secret {}",
            found.secret_name()
        );
        user = Some(found);
    }
    let cluster = session.cluster(user.as_ref().map(|user| &*user.spec.cluster_ref.name)).await?;
    let name = cluster.name_any();
    let identity = admin_certificate::preferred_certificate(session, &name).await?;
    let own =
        InternalCertificates::new(&name, identity.get("tls.crt").map_or(&[][..], Vec::as_slice));
    for (file, blocks) in &files {
        if let Some((purpose, holder)) = blocks.iter().find_map(|der| own.identify(der)) {
            bail!("cannot use {}: {}", file.display(), alternative_advice(purpose, &holder, &name));
        }
    }
    let brokers =
        Brokers::with_certificate(session, &cluster, std::future::ready(Ok(identity))).await?;
    let revoked = send_revocations(session, &brokers, &certificates, &keys).await?;
    let mut json = json!(revoked);
    json["certificates"] = json!(certificates);
    let text = summary(&certificates, revoked, user.as_ref());
    Ok(CommandOutput { is_success: revoked.enforced, ..CommandOutput::success(&text, json) })
}

/// Advice for a compromised certificate that is not subject to revocation checks.
fn alternative_advice(purpose: Purpose, holder: &str, cluster: &str) -> String {
    let rotate = |ca: &str| format!("Rotate the {ca} CA (spec.tls.authority.rotation.{ca})");
    let advice = match purpose {
        Purpose::Admin if holder == "mqtt-operator" => rotate("admin") + ", and retire the old one",
        Purpose::Admin | Purpose::Client => {
            format!("Lock its holder out with `binding set {holder:?} --lock-out`")
        }
        Purpose::Peer => rotate("peer"),
        Purpose::Server => format!(
            "Delete the Secret {} for a new key. Devices accept the old certificate until it \
             expires, or until you rotate the root and they drop the old one",
            ClusterNames::new(cluster).server_secret()
        ),
    };
    format!(
        "it contains the {purpose} certificate {holder:?}, but revocation applies only to MQTT \
         clients. Nothing was revoked. {advice}"
    )
}

/// `keys` belong to the first certificates, where known. Only the last batch waits for enforcement,
/// which implies the earlier batches.
pub(super) async fn send_revocations(
    session: &Session,
    brokers: &Brokers,
    all: &[Revocation],
    keys: &[Option<KeyId>],
) -> Result<Revoked> {
    let (broker, mut total) =
        (brokers.most_up_to_date().await?, Revoked { added: 0, enforced: false });
    for (number, batch) in all.chunks(BATCH).enumerate() {
        let sent = number * BATCH;
        session.progress.set_message(&format!("revoking: {sent} of {}", all.len()));
        let no_wait = sent + batch.len() < all.len();
        let pairs = batch.iter().zip(keys.iter().skip(sent));
        let keys = pairs.filter_map(|(certificate, key)| certificate.with_key((*key)?));
        let certificates = batch.iter().cloned().chain(keys).collect();
        let request = RevokeRequest { certificates, no_wait };
        let revoked: Revoked = brokers.post_json(broker, path::REVOCATIONS, &request).await?;
        total = Revoked { added: total.added + revoked.added, ..revoked };
    }
    Ok(total)
}

fn summary(certificates: &[Revocation], revoked: Revoked, user: Option<&MqttUser>) -> String {
    let mut text = match (certificates, revoked.added) {
        ([one], 0) => format!("certificate {} is already revoked or has expired", one.serial),
        ([one], _) => format!("revoked certificate {}", one.serial),
        (all, added) if added == all.len() => format!("revoked {added} certificates"),
        (all, added) => format!(
            "revoked {added} of {} certificates; the others are already revoked or have expired",
            all.len()
        ),
    };
    text.push_str(match revoked.enforced {
        true => ". Every broker enforces the list",
        false => ". A broker has not confirmed it yet: rerun this command to check",
    });
    if user.is_some_and(|user| user.given_secret().is_some()) {
        text.push_str(
            ". No new certificate is issued until you store a signing request for a new key",
        );
    } else if let Some(user) = user {
        text.push_str(&format!(
            ". The operator will store a new certificate in the Secret {}",
            user.secret_name()
        ));
    }
    text
}

/// The certificates of a user, and the key of the first.
async fn user_revocations(
    session: &Session,
    user: &MqttUser,
    reason: Reason,
) -> (Vec<Revocation>, Option<KeyId>) {
    let secret = session.platform.secret(&session.namespace, &user.secret_name()).await;
    if let Err(error) = &secret {
        session.progress.note(&format!("only the certificate in the status is known: {error:#}"));
    }
    let secret = secret.as_ref().ok();
    (certificates_of(user, secret, reason), secret.and_then(key_in))
}

/// Reads a file's certificates as revocation entries and as DER. Skips CA certificates.
fn file_revocations(
    file: &Path,
    reason: Reason,
) -> Result<(Vec<Revocation>, Vec<CertificateDer<'static>>)> {
    let mut bytes = Vec::new();
    std::fs::File::open(file)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    ensure!(bytes.len() as u64 <= FILE_BYTES_MAX, "the file exceeds 256 MiB: split it");
    let bytes = bytes.strip_prefix(b"\xEF\xBB\xBF").unwrap_or(&bytes);
    let blocks: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(bytes).collect();
    let mut blocks = blocks.map_err(|_| anyhow!("invalid PEM"))?;
    if blocks.is_empty() {
        blocks.push(CertificateDer::from(bytes.to_vec()));
    }
    let mut found = Vec::new();
    for (number, der) in (1..).zip(&blocks) {
        match Revocation::of_certificate(der, reason) {
            Ok(entry) => found.push((entry, der.clone())),
            Err(NotRevocable::Authority) => {}
            Err(problem) if blocks.len() == 1 => return Err(anyhow!("{problem}")),
            Err(problem) => return Err(anyhow!("certificate {number}: {problem}")),
        }
    }
    ensure!(!found.is_empty(), "it contains only CA certificates: specify a client certificate");
    Ok(found.into_iter().unzip())
}

async fn list(session: &Session) -> Result<CommandOutput> {
    let brokers = Brokers::for_cluster(session, &session.cluster(None).await?).await?;
    let (broker, mut list) = (brokers.most_up_to_date().await?, List::default());
    loop {
        let changes = brokers.post_json(broker, path::REVOCATIONS_LIST, &list.query()).await?;
        if list.apply(changes) {
            break;
        }
    }
    let mut entries: Vec<&Revocation> = list.entries().collect();
    entries.sort_by(|a, b| (a.revoked_at, &a.serial).cmp(&(b.revoked_at, &b.serial)));
    let rows = entries.iter().map(|entry| {
        [
            entry.serial.to_string(),
            entry.issuer.map_or_else(|| "any".to_owned(), |issuer| issuer.to_string()),
            entry.reason.as_str().to_owned(),
            entry.revoked_at.map_or_else(|| "in the spec".to_owned(), relative),
            or_dash(entry.expires_at.map(relative)),
        ]
    });
    let text = match entries.is_empty() {
        true => "no certificate is revoked\n".to_owned(),
        false => columns(["SERIAL", "ISSUER", "REASON", "REVOKED", "EXPIRES"], rows),
    };
    let keys: Vec<_> = list.entries_and_keys().filter(|entry| entry.is_key()).collect();
    let text = match keys.len() {
        0 => text,
        count => format!("{text}revoked keys, which are not signed again: {count}\n"),
    };
    Ok(CommandOutput { text, json: json!({"items": entries, "keys": keys}), is_success: true })
}
