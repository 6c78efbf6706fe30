//! The way to the brokers for a command that runs for hours. It renews the caller's certificate, and
//! goes on with another broker when one fails.

use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Result, anyhow};
use broker_admin_api::{BrokerStatus, LoginMethods, path};
use broker_certificates::{Facts, pem};
use bytes::Bytes;
use futures::future::join_all;
use http::{Method, Request, Response, StatusCode};
use jiff::Timestamp;
use kube::ResourceExt as _;
use operator_api::latest::MqttCluster;
use operator_pki::SecretData;
use parking_lot::Mutex;

use super::brokers::{Answers, Brokers, dial};
use super::certificate;
use super::session::Session;
use crate::broker_admin::{AdminError, AdminIdentity, HttpsAdmin};

/// How often it is looked whether the certificate is due. The calendar decides, since a laptop sleeps.
const LOOK_EVERY: Duration = Duration::from_secs(10);
/// The longest use of a certificate. The next one has the present CA and role.
const RENEW_SECONDS_MAX: i64 = 1_800;

/// Who asks a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Asker {
    /// The person who runs the command, by a certificate.
    Caller,
    /// Somebody without any role.
    Stranger,
}

/// What one certificate gives.
struct Way {
    brokers: Brokers,
    anonymous: HttpsAdmin,
    /// Unix seconds.
    renew_at: i64,
}

/// The brokers of one cluster.
pub(super) struct Lasting {
    cluster: String,
    way: Mutex<Arc<Way>>,
    /// The broker that is asked first.
    current: AtomicUsize,
    /// Whether no broker took the certificate. A new one may help.
    is_troubled: AtomicBool,
}

impl Way {
    async fn open(session: &Session, cluster: &MqttCluster) -> Result<Self> {
        let data = certificate::best(session, &cluster.name_any()).await?;
        let anonymous = HttpsAdmin::with_dial(AdminIdentity::anonymous(&data)?, dial(session)?);
        let renew_at = renew_at(end_of(&data), Timestamp::now().as_second());
        let brokers = Brokers::with(session, cluster, async { Ok(data) }).await?;
        Ok(Self { brokers, anonymous, renew_at })
    }

    /// A broker that has a console, by preference a ready one.
    async fn best(&self) -> Result<usize> {
        let brokers = &self.brokers;
        let asked = brokers.all.iter().enumerate().map(|(at, broker)| async move {
            brokers.read::<LoginMethods>(broker, path::LOGIN_METHODS).await?;
            let status: BrokerStatus = brokers.read(broker, path::STATUS).await?;
            Ok((!status.ready, at))
        });
        Ok(Answers::of(join_all(asked).await)?.given.into_iter().min().map_or(0, |(_, at)| at))
    }
}

impl Lasting {
    /// Fails unless a broker answers that is new enough for the console.
    pub(super) async fn open(session: &Session, cluster: &MqttCluster) -> Result<Self> {
        let way = Way::open(session, cluster).await?;
        Ok(Self {
            cluster: cluster.name_any(),
            current: way.best().await?.into(),
            way: Mutex::new(Arc::new(way)),
            is_troubled: false.into(),
        })
    }

    /// Renews the certificate and the list of brokers whenever that is due.
    pub(super) async fn keep(&self, session: &Session) -> Infallible {
        let mut told = String::new();
        loop {
            tokio::time::sleep(LOOK_EVERY).await;
            let is_due = Timestamp::now().as_second() >= self.way.lock().renew_at;
            if !self.is_troubled.swap(false, Relaxed) && !is_due {
                continue;
            }
            let renewed =
                async { Way::open(session, &session.cluster(Some(&self.cluster)).await?).await };
            match renewed.await.map_err(|error| format!("{error:#}")) {
                Ok(way) => (*self.way.lock(), told) = (Arc::new(way), String::new()),
                Err(problem) if problem == told => {}
                Err(problem) => {
                    session.progress.note(&format!("your certificate was not renewed: {problem}"));
                    told = problem;
                }
            }
        }
    }

    /// Asks the brokers in turn. A request that may have changed something is never sent twice.
    pub(super) async fn send(
        &self,
        asker: Asker,
        request: &Request<Bytes>,
    ) -> Result<Response<Bytes>> {
        let way = Arc::clone(&self.way.lock());
        let admin = if asker == Asker::Caller { &way.brokers.admin } else { &way.anonymous };
        let (all, first, mut failures) = (&way.brokers.all, self.current.load(Relaxed), Vec::new());
        for at in (first..first + all.len()).map(|at| at % all.len()) {
            let error = match admin.relay(&all[at], request).await {
                Ok(answer) => {
                    let is_refused = answer.status() == StatusCode::UNAUTHORIZED;
                    self.is_troubled.fetch_or(is_refused && asker == Asker::Caller, Relaxed);
                    return Ok(answer);
                }
                Err(error) => error,
            };
            self.current.store(at + 1, Relaxed);
            let is_unsent =
                matches!(error, AdminError::Connect { .. } | AdminError::Handshake { .. });
            if !is_unsent && request.method() != Method::GET {
                return Err(anyhow!("{}; the request may have taken effect", error.chain()));
            }
            failures.push(error.chain());
        }
        self.is_troubled.store(true, Relaxed);
        Err(anyhow!("no broker answers: {}", failures.join("; ")))
    }
}

/// When the certificate ends, in Unix seconds.
fn end_of(data: &SecretData) -> Option<i64> {
    let chain = pem::certificates(Path::new("tls.crt"), data.get("tls.crt")?).ok()?;
    Some(Facts::of(chain.first()?)?.not_after)
}

/// Half of the remaining life is left for attempts that fail.
fn renew_at(end: Option<i64>, now: i64) -> i64 {
    now + end.map_or(RENEW_SECONDS_MAX, |end| ((end - now) / 2).min(RENEW_SECONDS_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_renewed_well_before_its_end() {
        assert_eq!(renew_at(Some(1_600), 1_000), 1_300);
        assert_eq!(renew_at(Some(1_000_000), 1_000), 2_800);
        assert!(renew_at(Some(900), 1_000) <= 1_000);
    }
}
