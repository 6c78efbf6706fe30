//! Peer discovery by listing and watching a Service's EndpointSlices. IO.

use std::path::{Path, PathBuf};
use std::time::Duration;

use broker_config::{KubernetesPeers, Server};

use super::Discovery;
use super::endpoint_slices::Slices;
use super::http::{Cause, Client, HttpError};
use super::watcher::DiscoveryReporter;

/// Mount path of a Pod's service account credentials.
const MOUNTED: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// Watch duration before a full relist.
const WATCH_SECONDS: u64 = 240;

/// Extra time allowed for the API server to end the watch itself.
const WATCH_GRACE: Duration = Duration::from_secs(20);

impl Discovery {
    /// Starts watching a Service's EndpointSlices on the current runtime.
    #[must_use]
    pub fn kubernetes(peers: KubernetesPeers) -> Self {
        let (mut finder, found) = DiscoveryReporter::new("the Kubernetes API server");
        tokio::spawn(async move {
            while !finder.is_closed() {
                match watch(&peers, &mut finder).await {
                    Ok(()) => DiscoveryReporter::pause().await,
                    Err(problem) => finder.report_failure(problem).await,
                }
            }
        });
        Self::Watched(found)
    }
}

/// Lists and watches until the watch ends.
async fn watch(peers: &KubernetesPeers, finder: &mut DiscoveryReporter) -> Result<(), String> {
    let namespace = match &peers.namespace {
        Some(namespace) => namespace.clone(),
        None => read_text(&Path::new(MOUNTED).join("namespace"))?,
    };
    let client = client(peers).await?;
    let path = format!(
        "/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices?labelSelector=\
         kubernetes.io%2Fservice-name%3D{}",
        peers.service
    );
    let mut listed =
        client.call(&path, None).await.map_err(|e| explain_error(&e, "list", &namespace))?;
    let listed = listed.read_to_end().await.map_err(|e| explain_error(&e, "list", &namespace))?;
    let mut slices = Slices::from_list(&listed).map_err(|error| error.to_string())?;
    finder.report_listed(slices.targets(peers.port));
    let path = format!(
        "{path}&watch=true&allowWatchBookmarks=true&timeoutSeconds={WATCH_SECONDS}&resourceVersion={}",
        slices.version
    );
    let mut events =
        client.call(&path, None).await.map_err(|e| explain_error(&e, "watch", &namespace))?;
    finder.report_watched(slices.targets(peers.port));
    let follow = async {
        while let Some(line) =
            events.next_line().await.map_err(|e| explain_error(&e, "watch", &namespace))?
        {
            slices.apply_event(&line).map_err(|error| error.to_string())?;
            finder.report_watched(slices.targets(peers.port));
        }
        Ok(())
    };
    let longest = Duration::from_secs(WATCH_SECONDS) + WATCH_GRACE;
    // A watch that stays idle for too long may be dead, so relist.
    tokio::time::timeout(longest, follow).await.unwrap_or(Ok(()))
}

async fn client(peers: &KubernetesPeers) -> Result<Client, String> {
    let server = peers.server.clone().map_or_else(in_cluster_server, Ok)?;
    let file =
        |given: &Option<PathBuf>, name| given.clone().unwrap_or(Path::new(MOUNTED).join(name));
    let is_tls = server.is_tls;
    let mut client = Client::new(server, Some(file(&peers.ca_file, "ca.crt")), None).await?;
    // A plaintext proxy adds its own credentials.
    if is_tls {
        client.authorization =
            Some(format!("Bearer {}", read_text(&file(&peers.token_file, "token"))?));
    }
    Ok(client)
}

fn in_cluster_server() -> Result<Server, String> {
    let variable = |name: &str| {
        std::env::var(name).map_err(|_| {
            format!(
                "{name} is not set: outside a Pod, set peers.discovery.kubernetes.server, \
                 token_file, ca_file and namespace"
            )
        })
    };
    let port = variable("KUBERNETES_SERVICE_PORT")?;
    let port = port.parse().map_err(|_| format!("KUBERNETES_SERVICE_PORT is {port:?}"))?;
    Ok(Server { is_tls: true, host: variable("KUBERNETES_SERVICE_HOST")?, port })
}

fn read_text(path: &Path) -> Result<String, String> {
    let read = std::fs::read_to_string(path);
    read.map(|text| text.trim().to_owned()).map_err(|error| {
        format!(
            "cannot read {}: {error}; the Pod needs a service account with automountServiceAccountToken",
            path.display()
        )
    })
}

/// Adds configuration advice to API server errors.
fn explain_error(error: &HttpError, verb: &str, namespace: &str) -> String {
    match error.0 {
        Cause::Refused(403) => format!(
            "the broker's service account may not {verb} endpointslices.discovery.k8s.io in namespace \
             {namespace}: give it a Role with the verbs get, list and watch; {error}"
        ),
        Cause::Untrusted => format!(
            "cannot verify the API server's certificate: set peers.discovery.kubernetes.ca_file \
             (default: the service account's) to its CA, and use a host in server that the \
             certificate covers; {error}"
        ),
        Cause::Distrusts => format!(
            "the API server requires a client certificate, but brokers use a token: set \
             peers.discovery.kubernetes.server to an endpoint that accepts tokens; {error}"
        ),
        Cause::Refused(401) => format!(
            "the API server rejected the broker's token: mount a service account token, or set \
             peers.discovery.kubernetes.token_file; {error}"
        ),
        _ => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_api_server_rejection_is_reported_with_a_remedy() {
        for (cause, said) in [
            (Cause::Untrusted, "to its CA, and use a host in server"),
            (Cause::Distrusts, "that accepts tokens"),
            (Cause::Refused(401), "peers.discovery.kubernetes.token_file"),
            (
                Cause::Refused(403),
                "watch endpointslices.discovery.k8s.io in namespace iot: give it a Role",
            ),
        ] {
            let explained = explain_error(&HttpError(cause, "api:443: no".into()), "watch", "iot");
            assert!(explained.contains(said) && explained.contains("api:443"), "{explained}");
        }
    }
}
