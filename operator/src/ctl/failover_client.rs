//! An admin API client for long-running commands. It renews the caller's certificate and fails over
//! between brokers.

use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Result, anyhow};
use broker_admin_api::{BrokerStatus, LoginMethods, path};
use broker_certificates::{CertificateFields, pem};
use bytes::Bytes;
use futures::future::join_all;
use http::{Method, Request, Response, StatusCode};
use jiff::Timestamp;
use kube::ResourceExt as _;
use operator_api::MqttCluster;
use operator_pki::SecretData;
use parking_lot::Mutex;

use super::admin_certificate;
use super::broker_connections::{Brokers, Responses, build_dialer};
use super::command_context::Session;
use crate::broker_admin::{AdminError, AdminIdentity, HttpsAdmin};

/// Interval between renewal checks. They use wall-clock time, because the host may suspend.
const LOOK_EVERY: Duration = Duration::from_secs(10);
/// Maximum time between renewals, which pick up CA and role changes.
const RENEW_SECONDS_MAX: i64 = 1_800;

/// The identity with which a request is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Requester {
    /// The user who runs the command, authenticated by certificate.
    Caller,
    /// An anonymous client with no role.
    Stranger,
}

/// The clients built from one certificate.
struct Clients {
    brokers: Brokers,
    anonymous: HttpsAdmin,
    /// Unix seconds.
    renew_at: i64,
}

/// A failover client for one cluster's brokers.
pub(super) struct FailoverClient {
    cluster: String,
    clients: Mutex<Arc<Clients>>,
    /// The broker to try first.
    current: AtomicUsize,
    /// Whether all brokers failed with this certificate. Renewal may help.
    all_brokers_failed: AtomicBool,
}

impl Clients {
    async fn open(session: &Session, cluster: &MqttCluster) -> Result<Self> {
        let data = admin_certificate::preferred_certificate(session, &cluster.name_any()).await?;
        let anonymous =
            HttpsAdmin::with_dial(AdminIdentity::anonymous(&data)?, build_dialer(session)?);
        let renew_at = renew_at(certificate_expiry(&data), Timestamp::now().as_second());
        let brokers = Brokers::with_certificate(session, cluster, async { Ok(data) }).await?;
        Ok(Self { brokers, anonymous, renew_at })
    }

    /// Selects a broker that supports the console, preferably a ready one.
    async fn select_broker(&self) -> Result<usize> {
        let brokers = &self.brokers;
        let asked = brokers.all.iter().enumerate().map(|(at, broker)| async move {
            brokers.get_json::<LoginMethods>(broker, path::LOGIN_METHODS).await?;
            let status: BrokerStatus = brokers.get_json(broker, path::STATUS).await?;
            Ok((!status.ready, at))
        });
        Ok(Responses::from_results(join_all(asked).await)?
            .received
            .into_iter()
            .min()
            .map_or(0, |(_, at)| at))
    }
}

impl FailoverClient {
    /// Fails unless a reachable broker supports the console.
    pub(super) async fn open(session: &Session, cluster: &MqttCluster) -> Result<Self> {
        let way = Clients::open(session, cluster).await?;
        Ok(Self {
            cluster: cluster.name_any(),
            current: way.select_broker().await?.into(),
            clients: Mutex::new(Arc::new(way)),
            all_brokers_failed: false.into(),
        })
    }

    /// Periodically renews the certificate and refreshes the broker list.
    pub(super) async fn refresh_loop(&self, session: &Session) -> Infallible {
        let mut told = String::new();
        loop {
            tokio::time::sleep(LOOK_EVERY).await;
            let is_due = Timestamp::now().as_second() >= self.clients.lock().renew_at;
            if !self.all_brokers_failed.swap(false, Relaxed) && !is_due {
                continue;
            }
            let renewed = async {
                Clients::open(session, &session.cluster(Some(&self.cluster)).await?).await
            };
            match renewed.await.map_err(|error| format!("{error:#}")) {
                Ok(way) => (*self.clients.lock(), told) = (Arc::new(way), String::new()),
                Err(problem) if problem == told => {}
                Err(problem) => {
                    session.progress.note(&format!("cannot renew your certificate: {problem}"));
                    told = problem;
                }
            }
        }
    }

    /// Tries each broker in turn. Never retries a request that may have taken effect.
    pub(super) async fn send(
        &self,
        requester: Requester,
        request: &Request<Bytes>,
    ) -> Result<Response<Bytes>> {
        let way = Arc::clone(&self.clients.lock());
        let admin =
            if requester == Requester::Caller { &way.brokers.admin } else { &way.anonymous };
        let (all, first, mut failures) = (&way.brokers.all, self.current.load(Relaxed), Vec::new());
        for at in (first..first + all.len()).map(|at| at % all.len()) {
            let error = match admin.relay(&all[at], request).await {
                Ok(answer) => {
                    let is_refused = answer.status() == StatusCode::UNAUTHORIZED;
                    self.all_brokers_failed
                        .fetch_or(is_refused && requester == Requester::Caller, Relaxed);
                    return Ok(answer);
                }
                Err(error) => error,
            };
            self.current.store(at + 1, Relaxed);
            let is_unsent =
                matches!(error, AdminError::Connect { .. } | AdminError::Handshake { .. });
            if !is_unsent && request.method() != Method::GET {
                return Err(anyhow!("{}; the request may have taken effect", error.with_causes()));
            }
            failures.push(error.with_causes());
        }
        self.all_brokers_failed.store(true, Relaxed);
        Err(anyhow!("no broker is reachable: {}", failures.join("; ")))
    }
}

/// The certificate's expiry, in Unix seconds.
fn certificate_expiry(data: &SecretData) -> Option<i64> {
    let chain = pem::certificates(Path::new("tls.crt"), data.get("tls.crt")?).ok()?;
    Some(CertificateFields::parse(chain.first()?)?.not_after)
}

/// Reserves half of the remaining lifetime for retries.
fn renew_at(end: Option<i64>, now: i64) -> i64 {
    now + end.map_or(RENEW_SECONDS_MAX, |end| ((end - now) / 2).min(RENEW_SECONDS_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_renewed_well_before_it_expires() {
        assert_eq!(renew_at(Some(1_600), 1_000), 1_300);
        assert_eq!(renew_at(Some(1_000_000), 1_000), 2_800);
        assert!(renew_at(Some(900), 1_000) <= 1_000);
    }
}
