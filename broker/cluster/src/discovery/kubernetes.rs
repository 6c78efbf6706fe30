//! Finds peers by the EndpointSlices of a Service: list, then watch. IO.

use std::path::{Path, PathBuf};
use std::time::Duration;

use broker_config::{KubernetesPeers, Server};

use super::Discovery;
use super::found::Finder;
use super::http::{Cause, Client, HttpError};
use super::slices::Slices;

/// Where a Pod has what it needs to talk to the API server.
const MOUNTED: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// How long a watch goes on before all is listed again.
const WATCH_SECONDS: u64 = 240;

/// What a watch may take beyond that; the API server ends it itself.
const WATCH_GRACE: Duration = Duration::from_secs(20);

impl Discovery {
    /// Begins to watch the EndpointSlices of a Service, on the current runtime.
    #[must_use]
    pub fn kubernetes(peers: KubernetesPeers) -> Self {
        let (mut finder, found) = Finder::new("the Kubernetes API server");
        tokio::spawn(async move {
            while !finder.is_unwanted() {
                match watch(&peers, &mut finder).await {
                    Ok(()) => Finder::pause().await,
                    Err(problem) => finder.failed(problem).await,
                }
            }
        });
        Self::Watched(found)
    }
}

/// Lists and watches until the watch ends.
async fn watch(peers: &KubernetesPeers, finder: &mut Finder) -> Result<(), String> {
    let namespace = match &peers.namespace {
        Some(namespace) => namespace.clone(),
        None => text(&Path::new(MOUNTED).join("namespace"))?,
    };
    let client = client(peers).await?;
    let path = format!(
        "/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices?labelSelector=\
         kubernetes.io%2Fservice-name%3D{}",
        peers.service
    );
    let mut listed = client.call(&path, None).await.map_err(|e| explain(&e, "list", &namespace))?;
    let listed = listed.whole().await.map_err(|e| explain(&e, "list", &namespace))?;
    let mut slices = Slices::of_list(&listed).map_err(|error| error.to_string())?;
    finder.listed(slices.targets(peers.port));
    let path = format!(
        "{path}&watch=true&allowWatchBookmarks=true&timeoutSeconds={WATCH_SECONDS}&resourceVersion={}",
        slices.version
    );
    let mut events =
        client.call(&path, None).await.map_err(|e| explain(&e, "watch", &namespace))?;
    finder.found(slices.targets(peers.port));
    let follow = async {
        while let Some(line) = events.line().await.map_err(|e| explain(&e, "watch", &namespace))? {
            slices.take(&line).map_err(|error| error.to_string())?;
            finder.found(slices.targets(peers.port));
        }
        Ok(())
    };
    let longest = Duration::from_secs(WATCH_SECONDS) + WATCH_GRACE;
    // One that says nothing for too long may be dead: all is listed again.
    tokio::time::timeout(longest, follow).await.unwrap_or(Ok(()))
}

async fn client(peers: &KubernetesPeers) -> Result<Client, String> {
    let server = peers.server.clone().map_or_else(in_cluster, Ok)?;
    let file =
        |given: &Option<PathBuf>, name| given.clone().unwrap_or(Path::new(MOUNTED).join(name));
    let is_tls = server.is_tls;
    let mut client = Client::new(server, Some(file(&peers.ca_file, "ca.crt")), None).await?;
    // Whoever forwards in plain text signs in by itself.
    if is_tls {
        client.authorization = Some(format!("Bearer {}", text(&file(&peers.token_file, "token"))?));
    }
    Ok(client)
}

fn in_cluster() -> Result<Server, String> {
    let variable = |name: &str| {
        std::env::var(name).map_err(|_| {
            format!(
                "{name} is not set: this is no Pod, so name peers.discovery.kubernetes.server, \
                 token_file, ca_file and namespace"
            )
        })
    };
    let port = variable("KUBERNETES_SERVICE_PORT")?;
    let port = port.parse().map_err(|_| format!("KUBERNETES_SERVICE_PORT is {port:?}"))?;
    Ok(Server { is_tls: true, host: variable("KUBERNETES_SERVICE_HOST")?, port })
}

fn text(path: &Path) -> Result<String, String> {
    let read = std::fs::read_to_string(path);
    read.map(|text| text.trim().to_owned()).map_err(|error| {
        format!(
            "read {}: {error}; the Pod needs a service account with automountServiceAccountToken",
            path.display()
        )
    })
}

/// What to change when the API server refuses.
fn explain(error: &HttpError, verb: &str, namespace: &str) -> String {
    match error.0 {
        Cause::Refused(403) => format!(
            "the broker's service account may not {verb} endpointslices.discovery.k8s.io in namespace \
             {namespace}: give it a Role with the verbs get, list and watch; {error}"
        ),
        Cause::Untrusted => format!(
            "the API server's certificate is not to be trusted by peers.discovery.kubernetes.ca_file (by \
             itself: the service account's): name the file of its authority there, and in server a host \
             that the certificate names; {error}"
        ),
        Cause::Distrusts => format!(
            "the API server wants a client certificate, and brokers show a token: name one by \
             peers.discovery.kubernetes.server that takes tokens; {error}"
        ),
        Cause::Refused(401) => format!(
            "the API server does not take the broker's token: mount one of the service account, or name \
             its file by peers.discovery.kubernetes.token_file; {error}"
        ),
        _ => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whatever_the_api_server_refuses_the_broker_says_what_to_change() {
        for (cause, said) in [
            (Cause::Untrusted, "name the file of its authority there"),
            (Cause::Distrusts, "that takes tokens"),
            (Cause::Refused(401), "peers.discovery.kubernetes.token_file"),
            (
                Cause::Refused(403),
                "watch endpointslices.discovery.k8s.io in namespace iot: give it a Role",
            ),
        ] {
            let explained = explain(&HttpError(cause, "api:443: no".into()), "watch", "iot");
            assert!(explained.contains(said) && explained.contains("api:443"), "{explained}");
        }
    }
}
