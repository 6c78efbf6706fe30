//! Why a step of a controller failed. Pure.

use std::panic::AssertUnwindSafe;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use kube::Resource;
use kube::core::Status;
use kube::runtime::watcher;
use operator_api::latest::MqttCluster;
use operator_pki::PkiError;

use crate::error_chain::chain;

/// Why a step of a controller failed; the object is tried again later.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The API server did not do what it was asked.
    #[error("could not {action} {kind} {namespace}/{name}")]
    Kubernetes {
        /// What it was asked, as `apply` or `delete`.
        action: &'static str,
        /// The kind of the object.
        kind: String,
        /// The object's namespace.
        namespace: String,
        /// The object's name.
        name: String,
        /// Why.
        source: Box<kube::Error>,
    },
    /// An object of a name that is needed belongs to somebody else.
    #[error(
        "{kind} {namespace}/{name} is there already and was not made for this object: rename or \
         delete it"
    )]
    NameTaken {
        /// The kind of the object.
        kind: String,
        /// The object's namespace.
        namespace: String,
        /// The object's name.
        name: String,
    },
    /// A certificate can't be read or issued.
    #[error("Secret {secret} holds no certificate that can be used")]
    Certificate {
        /// The Secret with it.
        secret: String,
        /// Why.
        source: PkiError,
    },
    /// A Secret of the cluster has lost a CA that devices depend on.
    #[error("Secret {secret}: {problem}")]
    CaLost {
        /// The Secret.
        secret: String,
        /// What has happened to it, and the ways back.
        problem: String,
    },
    /// The authority that was brought along is gone.
    #[error(
        "the Secret {secret} of tls.authority is not there: create it again, unless cert-manager does; \
         until then the CAs in force stay"
    )]
    AuthorityMissing {
        /// The Secret.
        secret: String,
    },
    /// A certificate of another CA is not renewed, or its new version can't be used.
    #[error("{problem}")]
    OutsideCertificate {
        /// Which one, why, and what to do.
        problem: String,
    },
    /// The brokers' configuration can't be rendered, although validation passed.
    #[error("configuration of {cluster}: {problem}")]
    Configuration {
        /// The cluster.
        cluster: String,
        /// Why.
        problem: String,
    },
    /// An object has no namespace, which can't be.
    #[error("{kind} {name} has no namespace")]
    NoNamespace {
        /// The kind of the object.
        kind: String,
        /// The object's name.
        name: String,
    },
    /// A cluster has no certificates to talk to its brokers with.
    #[error("there are no certificates to talk to the brokers of {cluster} with")]
    NotPrepared {
        /// The cluster.
        cluster: String,
    },
    /// The operator's certificate for a cluster's admin API can't be used.
    #[error("certificate for the admin API of {cluster}: {problem}")]
    AdminIdentity {
        /// The cluster.
        cluster: String,
        /// Why.
        problem: String,
    },
    /// The reconciliation panicked.
    #[error(
        "the operator failed on this object: undo its last edit, and report the panic in the operator's log"
    )]
    Panicked,
}

/// Turns a panic in the reconciliation of one object into an error, so that the others go on.
pub(super) async fn isolated<T>(work: BoxFuture<'_, Result<T, Error>>) -> Result<T, Error> {
    AssertUnwindSafe(work).catch_unwind().await.unwrap_or(Err(Error::Panicked))
}

impl Error {
    /// The kind of failure as metrics and Events name it.
    #[must_use]
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Kubernetes { .. } => "KubernetesError",
            Self::NameTaken { .. } => "NameTaken",
            Self::Certificate { .. } | Self::CaLost { .. } | Self::OutsideCertificate { .. } => {
                "CertificateError"
            }
            Self::AuthorityMissing { .. } => "SecretMissing",
            Self::Configuration { .. } => "InvalidConfiguration",
            Self::Panicked => "InternalError",
            Self::NoNamespace { .. } => "NoNamespace",
            Self::NotPrepared { .. } => "NotPrepared",
            Self::AdminIdentity { .. } => "AdminIdentityError",
        }
    }

    /// Whether the API server has to be asked again, rather than an object to change.
    #[must_use]
    pub(super) fn is_tried_again(&self) -> bool {
        matches!(self, Self::Kubernetes { .. } | Self::NameTaken { .. })
    }

    /// Whether a person must put a CA back, or give it up.
    pub(super) fn is_lost_ca(&self) -> bool {
        matches!(self, Self::CaLost { .. })
    }

    /// The message with those of its sources, for people.
    #[must_use]
    pub fn chain(&self) -> String {
        match self {
            Self::Kubernetes { source, .. } => format!("{self}: {}", told(source)),
            _ => chain(self),
        }
    }
}

/// What the API server, or the way to it, has against a request, for people: `kube::Error` would say it twice, the second time
/// as Rust writes structures.
pub(super) fn told(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) => status_told(status),
        kube::Error::Service(cause) => chain(&**cause),
        kube::Error::HyperError(cause) => chain(cause),
        other => chain(other),
    }
}

/// The same of a watch.
pub(super) fn watch_told(error: &watcher::Error) -> String {
    match error {
        watcher::Error::InitialListFailed(cause)
        | watcher::Error::WatchStartFailed(cause)
        | watcher::Error::WatchFailed(cause) => told(cause),
        watcher::Error::WatchError(status) => status_told(status),
        watcher::Error::NoResourceVersion => error.to_string(),
    }
}

/// The log's line while the API server doesn't know the custom resources.
pub(super) const CRDS_MISSING: &str = "the CRDs are missing, and the operator waits for them: install them with \
     `mqtt-operator crds | kubectl apply --server-side -f -`";

/// Whether a watch failed because its kind has no CRD. A known kind is never "not found", even in a namespace that
/// doesn't exist.
pub(super) fn is_crd_missing<K: Resource<DynamicType = ()>>(error: &watcher::Error) -> bool {
    let (watcher::Error::InitialListFailed(kube::Error::Api(status))
    | watcher::Error::WatchStartFailed(kube::Error::Api(status))
    | watcher::Error::WatchFailed(kube::Error::Api(status))
    | watcher::Error::WatchError(status)) = error
    else {
        return false;
    };
    status.code == 404 && K::group(&()) == MqttCluster::group(&())
}

fn status_told(status: &Status) -> String {
    if status.message.is_empty() {
        return format!("the API server answered {} {}", status.code, status.reason);
    }
    status.message.clone()
}

/// Names the object in an error of the API server.
pub(super) fn kubernetes<K: Resource>(
    action: &'static str,
    namespace: &str,
    name: &str,
) -> impl FnOnce(kube::Error) -> Error
where
    K::DynamicType: Default,
{
    let kind = K::kind(&K::DynamicType::default()).into_owned();
    let (namespace, name) = (namespace.to_owned(), name.to_owned());
    move |source| Error::Kubernetes { action, kind, namespace, name, source: Box::new(source) }
}

#[cfg(test)]
mod tests {
    use operator_api::MqttUser;

    use super::*;

    #[tokio::test]
    async fn a_panic_fails_only_its_own_reconciliation() {
        let outcome = isolated::<()>(async { panic!("a bug") }.boxed()).await;
        assert_eq!(outcome.unwrap_err().as_str(), "InternalError");
    }

    #[test]
    fn only_a_custom_resource_that_is_not_found_lacks_its_crd() {
        let list = |code| {
            let status = Status::failure("", "").with_code(code).boxed();
            watcher::Error::InitialListFailed(kube::Error::Api(status))
        };
        assert!(is_crd_missing::<MqttUser>(&list(404)));
        assert!(!is_crd_missing::<MqttUser>(&list(403)));
        assert!(!is_crd_missing::<k8s_openapi::api::core::v1::Pod>(&list(404)));
    }

    #[test]
    fn an_answer_of_the_api_server_is_told_as_it_was_said_and_once() {
        let refusal = "StatefulSet.apps \"fleet\" is invalid: spec: Forbidden";
        let status = || Status::failure(refusal, "Invalid").with_code(422).boxed();
        let error = kubernetes::<MqttUser>("apply", "iot", "pump")(kube::Error::Api(status()));
        assert_eq!(error.chain(), format!("could not apply MqttUser iot/pump: {refusal}"));
        let list = watcher::Error::InitialListFailed(kube::Error::Api(status()));
        assert_eq!(watch_told(&list), refusal);
        assert_eq!(watch_told(&watcher::Error::WatchError(status())), refusal);
        let silent = kube::Error::Api(Status::failure("", "Gone").with_code(410).boxed());
        assert_eq!(told(&silent), "the API server answered 410 Gone");
        let broken = std::io::Error::other("connection refused");
        assert_eq!(told(&kube::Error::Service(broken.into())), "connection refused");
    }
}
