//! Controller errors. Pure.

use std::panic::AssertUnwindSafe;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use kube::Resource;
use kube::core::Status;
use kube::runtime::watcher;
use operator_api::MqttCluster;
use operator_pki::PkiError;

use crate::error_chain::with_causes;

/// A controller error. The object is retried later.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An API server request failed.
    #[error("could not {action} {kind} {namespace}/{name}")]
    Kubernetes {
        /// The operation, such as `apply` or `delete`.
        action: &'static str,
        /// The kind of the object.
        kind: String,
        /// The object's namespace.
        namespace: String,
        /// The object's name.
        name: String,
        /// The cause.
        source: Box<kube::Error>,
    },
    /// An object with a required name has another owner.
    #[error(
        "{kind} {namespace}/{name} already exists and is not owned by this object: rename or \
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
    #[error("Secret {secret} contains no usable certificate")]
    Certificate {
        /// The Secret that contains it.
        secret: String,
        /// The cause.
        source: PkiError,
    },
    /// A Secret of the cluster has lost a CA that devices depend on.
    #[error("Secret {secret}: {problem}")]
    CaLost {
        /// The Secret.
        secret: String,
        /// The problem and the recovery options.
        problem: String,
    },
    /// The external CA's Secret is missing.
    #[error(
        "the Secret {secret} of tls.authority does not exist: recreate it, unless cert-manager \
         does; until then the current CAs remain active"
    )]
    AuthorityMissing {
        /// The Secret.
        secret: String,
    },
    /// An external certificate is not being renewed, or its new version is unusable.
    #[error("{problem}")]
    OutsideCertificate {
        /// The certificate, the cause and the remedy.
        problem: String,
    },
    /// The brokers' configuration can't be rendered, although validation passed.
    #[error("configuration of {cluster}: {problem}")]
    Configuration {
        /// The cluster.
        cluster: String,
        /// The cause.
        problem: String,
    },
    /// An object has no namespace, which should be impossible.
    #[error("{kind} {name} has no namespace")]
    NoNamespace {
        /// The kind of the object.
        kind: String,
        /// The object's name.
        name: String,
    },
    /// A cluster has no certificates for connecting to its brokers.
    #[error("no certificates are available to connect to the brokers of {cluster}")]
    NotPrepared {
        /// The cluster.
        cluster: String,
    },
    /// The operator's certificate for a cluster's admin API can't be used.
    #[error("certificate for the admin API of {cluster}: {problem}")]
    AdminIdentity {
        /// The cluster.
        cluster: String,
        /// The cause.
        problem: String,
    },
    /// The reconciliation panicked.
    #[error(
        "the operator failed on this object: undo its last edit, and report the panic in the operator's log"
    )]
    Panicked,
}

/// Turns a panic in the reconciliation of one object into an error, so that the others go on.
pub(super) async fn catch_panic<T>(work: BoxFuture<'_, Result<T, Error>>) -> Result<T, Error> {
    AssertUnwindSafe(work).catch_unwind().await.unwrap_or(Err(Error::Panicked))
}

impl Error {
    /// The error kind, as used in metrics and Events.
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

    /// Whether to retry the request, rather than wait for an object to change.
    #[must_use]
    pub(super) fn is_retryable(&self) -> bool {
        matches!(self, Self::Kubernetes { .. } | Self::NameTaken { .. })
    }

    /// Whether the user must restore a CA or confirm its replacement.
    pub(super) fn is_lost_ca(&self) -> bool {
        matches!(self, Self::CaLost { .. })
    }

    /// The message, followed by those of its sources.
    #[must_use]
    pub fn causes(&self) -> String {
        match self {
            Self::Kubernetes { source, .. } => format!("{self}: {}", format_error(source)),
            _ => with_causes(self),
        }
    }
}

/// Formats an API or transport error. `kube::Error` would print it twice, the second time in
/// `Debug` form.
pub(super) fn format_error(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) => format_status(status),
        kube::Error::Service(cause) => with_causes(&**cause),
        kube::Error::HyperError(cause) => with_causes(cause),
        other => with_causes(other),
    }
}

/// Formats a watch error.
pub(super) fn format_watch_error(error: &watcher::Error) -> String {
    match error {
        watcher::Error::InitialListFailed(cause)
        | watcher::Error::WatchStartFailed(cause)
        | watcher::Error::WatchFailed(cause) => format_error(cause),
        watcher::Error::WatchError(status) => format_status(status),
        watcher::Error::NoResourceVersion => error.to_string(),
    }
}

/// The log message while the CRDs are not installed.
pub(super) const CRDS_MISSING: &str = "the CRDs are missing, and the operator waits for them: install them with \
     `mqtt-operator crds | kubectl apply --server-side --force-conflicts -f -`";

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

fn format_status(status: &Status) -> String {
    if status.message.is_empty() {
        return format!("the API server answered {} {}", status.code, status.reason);
    }
    status.message.clone()
}

/// Adds the object's identity to an API server error.
pub(super) fn api_error<K: Resource>(
    action: &'static str,
    namespace: &str,
    name: &str,
) -> impl FnOnce(kube::Error) -> Error
where
    K::DynamicType: Default,
{
    api_error_for_kind(action, &K::kind(&K::DynamicType::default()), namespace, name)
}

/// Like [`api_error`], for a kind that is known only at run time.
pub(super) fn api_error_for_kind(
    action: &'static str,
    kind: &str,
    namespace: &str,
    name: &str,
) -> impl FnOnce(kube::Error) -> Error + use<> {
    let [kind, namespace, name] = [kind, namespace, name].map(str::to_owned);
    move |source| Error::Kubernetes { action, kind, namespace, name, source: Box::new(source) }
}

#[cfg(test)]
mod tests {
    use operator_api::MqttUser;

    use super::*;

    #[tokio::test]
    async fn a_panic_fails_only_its_own_reconciliation() {
        let outcome = catch_panic::<()>(async { panic!("a bug") }.boxed()).await;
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
    fn an_api_server_error_is_quoted_verbatim_and_once() {
        let refusal = "StatefulSet.apps \"fleet\" is invalid: spec: Forbidden";
        let status = || Status::failure(refusal, "Invalid").with_code(422).boxed();
        let error = api_error::<MqttUser>("apply", "iot", "pump")(kube::Error::Api(status()));
        assert_eq!(error.causes(), format!("could not apply MqttUser iot/pump: {refusal}"));
        let list = watcher::Error::InitialListFailed(kube::Error::Api(status()));
        assert_eq!(format_watch_error(&list), refusal);
        assert_eq!(format_watch_error(&watcher::Error::WatchError(status())), refusal);
        let silent = kube::Error::Api(Status::failure("", "Gone").with_code(410).boxed());
        assert_eq!(format_error(&silent), "the API server answered 410 Gone");
        let broken = std::io::Error::other("connection refused");
        assert_eq!(format_error(&kube::Error::Service(broken.into())), "connection refused");
    }
}
