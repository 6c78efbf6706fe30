//! Peer discovery through a real Kubernetes API server, with TLS and a token.

use std::path::PathBuf;

use broker_cluster::Discovery;
use broker_config::{KubernetesPeers, Server};
use test_kit::DEADLINE;
use test_kit::certificates::tls_client;
use test_kit::http::{Http, connect_tcp};
use test_kit::soon;

/// What `e2e/apiserver.sh` writes into its kubeconfig.
struct Admin {
    port: u16,
    ca: PathBuf,
    token: String,
}

impl Admin {
    fn read() -> Option<Self> {
        let path = test_kit::kubeconfig()?;
        let text = std::fs::read_to_string(path).unwrap();
        let behind = |key: &str| {
            let rest = &text[text.find(key).unwrap() + key.len()..];
            rest.trim_start().trim_start_matches('"').split('"').next().unwrap().to_owned()
        };
        let port = behind("server:").rsplit(':').next().unwrap().parse().unwrap();
        Some(Self { port, ca: behind("certificate-authority:").into(), token: behind("token:") })
    }

    /// Sends a request as the administrator, and returns the status.
    fn ask(&self, method: &str, path: &str, body: &str) -> u16 {
        let config = tls_client(&std::fs::read(&self.ca).unwrap(), None).unwrap();
        let tcp = connect_tcp(([127, 0, 0, 1], self.port).into(), DEADLINE).unwrap();
        let http = Http::secure(tcp, "127.0.0.1", &config).unwrap();
        let http = http.with_header("authorization", &format!("Bearer {}", self.token));
        http.call(method, path, body).unwrap().0
    }
}

#[tokio::test]
async fn a_real_api_server_is_listed_and_watched_and_a_wrong_token_is_named() {
    let Some(admin) = Admin::read() else { return };
    let dir = tempfile::tempdir().unwrap();
    let token_file = dir.path().join("token");
    std::fs::write(&token_file, "wrong").unwrap();
    let service = format!("fleet-{}", std::process::id());
    let server = Server { is_tls: true, host: "127.0.0.1".to_owned(), port: admin.port };
    let mut discovery = Discovery::kubernetes(KubernetesPeers {
        service: service.clone(),
        port: 7000,
        namespace: Some("default".to_owned()),
        server: Some(server),
        token_file: Some(token_file.clone()),
        ca_file: Some(admin.ca.clone()),
    });
    let Discovery::Watched(found) = &mut discovery else { panic!("no watch") };
    soon("the wrong token is named", || {
        found.current().1.is_some_and(|problem| problem.contains("rejected the broker's token"))
    })
    .await;
    std::fs::write(&token_file, format!("{}\n", admin.token)).unwrap();
    soon("the list is read", || found.current().1.is_none()).await;
    let slices = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices";
    let slice = format!(
        r#"{{"apiVersion":"discovery.k8s.io/v1","kind":"EndpointSlice","addressType":"IPv4",
        "metadata":{{"name":"{service}","labels":{{"kubernetes.io/service-name":"{service}"}}}},
        "endpoints":[{{"addresses":["10.1.2.3"],"conditions":{{"ready":false}}}}],"ports":[]}}"#
    );
    assert_eq!(admin.ask("POST", slices, &slice), 201);
    soon("it is found", || found.current().0.contains("10.1.2.3:7000")).await;
    assert_eq!(admin.ask("DELETE", &format!("{slices}/{service}"), ""), 200);
    soon("it is gone", || found.current().0.is_empty()).await;
    assert_eq!(found.current().1, None);
}
