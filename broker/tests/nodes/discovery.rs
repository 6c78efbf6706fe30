//! Peer discovery through a Kubernetes API server or etcd.

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex};

use broker_cluster::{Discovery, NodeId};
use broker_config::{EtcdPeers, KubernetesPeers, Server};
use test_kit::http::{Http, connect_tcp};
use test_kit::soon;
use test_kit::{DEADLINE, Process};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::certificates::PeerCa;
use super::links::{ECHO, End, end};
use super::node::CLUSTER_ID;

fn server(address: SocketAddr) -> Server {
    Server { is_tls: false, host: address.ip().to_string(), port: address.port() }
}

pub(crate) async fn peer(ca: &PeerCa, node: u64, name: &str) -> End {
    end(ca.tls(CLUSTER_ID, name), node, name, None).await
}

/// The watch's reported error.
pub(crate) fn problem(discovery: &Discovery) -> String {
    let Discovery::Watched(found) = discovery else { panic!("no watch") };
    found.clone().current().1.unwrap_or_default()
}

/// A minimal API server that serves list responses and watch events.
struct FakeApi {
    address: SocketAddr,
    list: Arc<Mutex<(u16, String)>>,
    /// The status for watch requests. An error is sent with the next event.
    watch: Arc<AtomicU16>,
    events: watch::Sender<String>,
    asked: Arc<Mutex<Vec<String>>>,
}

impl FakeApi {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let list = Arc::new(Mutex::new((403, String::new())));
        let (events, lines) = watch::channel(String::new());
        let asked = Arc::<Mutex<Vec<String>>>::default();
        let watch = Arc::new(AtomicU16::new(200));
        let (answers, log, watch_status) =
            (Arc::clone(&list), Arc::clone(&asked), Arc::clone(&watch));
        tokio::spawn(async move {
            loop {
                let (mut tcp, _) = listener.accept().await.unwrap();
                let (answers, log, mut lines) =
                    (Arc::clone(&answers), Arc::clone(&log), lines.clone());
                let watch_status = Arc::clone(&watch_status);
                tokio::spawn(async move {
                    let mut head = Vec::new();
                    while !head.ends_with(b"\r\n\r\n") {
                        head.push(tcp.read_u8().await.unwrap());
                    }
                    let head = String::from_utf8(head).unwrap();
                    let is_watch = head.contains("watch=true");
                    let watch_status = watch_status.load(Ordering::Relaxed);
                    if watch_status != 200 {
                        lines.mark_unchanged();
                    }
                    log.lock().unwrap().push(head.lines().next().unwrap().to_owned());
                    let (status, body) = answers.lock().unwrap().clone();
                    let status = if is_watch { watch_status } else { status };
                    if is_watch && status != 200 {
                        lines.changed().await.unwrap();
                    }
                    let answer = format!("HTTP/1.1 {status} X\r\nconnection: close\r\n\r\n");
                    tcp.write_all(answer.as_bytes()).await.unwrap();
                    if !is_watch || status != 200 {
                        let _ = tcp.write_all(body.as_bytes()).await;
                        return;
                    }
                    while lines.changed().await.is_ok() {
                        let line = lines.borrow_and_update().clone();
                        if tcp.write_all(format!("{line}\n").as_bytes()).await.is_err() {
                            return;
                        }
                    }
                });
            }
        });
        Self { address, list, watch, events, asked }
    }

    /// The number of watch requests.
    fn watches(&self) -> usize {
        self.asked.lock().unwrap().iter().filter(|line| line.contains("watch=true")).count()
    }
}

/// Discovers peers from this server's EndpointSlices.
fn slices_of(api: &FakeApi, port: u16) -> Discovery {
    Discovery::kubernetes(KubernetesPeers {
        service: "fleet-peers".to_owned(),
        port,
        namespace: Some("iot".to_owned()),
        server: Some(server(api.address)),
        token_file: None,
        ca_file: None,
    })
}

#[tokio::test]
async fn a_missing_watch_permission_is_reported_and_a_successful_list_does_not_clear_the_error() {
    let api = FakeApi::start().await;
    *api.list.lock().unwrap() = (
        200,
        r#"{"metadata":{"resourceVersion":"7"},"items":[{"metadata":{"name":"s"},
            "endpoints":[{"addresses":["127.0.0.9"]}]}]}"#
            .to_owned(),
    );
    api.watch.store(403, Ordering::Relaxed);
    let discovery = slices_of(&api, 7000);
    soon("a watch is asked for", || api.watches() == 1).await;
    let Discovery::Watched(found) = &discovery else { panic!("no watch") };
    let found = || found.clone().current();
    soon("what is listed counts", || found().0.contains("127.0.0.9:7000")).await;
    assert!(problem(&discovery).contains("has not responded yet"), "no watch is open yet");
    api.events.send_replace(String::new());
    soon("the missing right is named", || {
        problem(&discovery).contains("may not watch endpointslices.discovery.k8s.io")
    })
    .await;
    soon("it lists again and asks again", || api.watches() == 2).await;
    assert!(problem(&discovery).contains("may not watch"), "{}", problem(&discovery));
}

#[tokio::test]
async fn peers_are_discovered_from_endpoint_slices_and_survive_a_kubernetes_api_outage() {
    let ca = PeerCa::new();
    let (a, b) = (peer(&ca, 1, "a").await, peer(&ca, 2, "b").await);
    let api = FakeApi::start().await;
    let discovery = slices_of(&api, b.address.port());
    a.links.set_discovery(discovery.clone());
    soon("the missing right is named", || {
        let problem = problem(&discovery);
        problem.contains("may not list endpointslices.discovery.k8s.io in namespace iot")
            && problem.contains("get, list and watch")
    })
    .await;
    assert_eq!(a.links.status().discovery_problems, 1);
    *api.list.lock().unwrap() =
        (200, r#"{"metadata":{"resourceVersion":"7"},"items":[]}"#.to_owned());
    soon("the list is read", || problem(&discovery).is_empty()).await;
    soon("the watch is on", || {
        let asked = api.asked.lock().unwrap();
        asked.iter().any(|line| line.contains("watch=true") && line.contains("resourceVersion=7"))
    })
    .await;
    let asked = api.asked.lock().unwrap()[0].clone();
    assert!(asked.contains("/namespaces/iot/endpointslices?labelSelector="), "{asked}");
    assert!(asked.contains("kubernetes.io%2Fservice-name%3Dfleet-peers"), "{asked}");
    assert!(!a.links.is_live(NodeId(2)));
    let added = r#"{"type":"ADDED","object":{"metadata":{"name":"s","resourceVersion":"8"},
        "endpoints":[{"addresses":["127.0.0.1"],"conditions":{"ready":false}}]}}"#;
    api.events.send_replace(added.replace('\n', ""));
    soon("link", || a.links.is_live(NodeId(2))).await;
    *api.list.lock().unwrap() = (500, "out of order".to_owned());
    drop(api.events);
    soon("the trouble is named", || problem(&discovery).contains("out of order")).await;
    assert_eq!(a.links.request(NodeId(2), ECHO, b"x").await.unwrap()[..], *b"x");
}

/// A member of etcd. Killed when dropped.
pub(crate) struct Etcd {
    _process: Process,
    address: SocketAddr,
    _dir: tempfile::TempDir,
}

impl Etcd {
    /// With an empty disk.
    async fn start(program: &Path, address: SocketAddr, peers: SocketAddr) -> Self {
        let etcd = Self::spawn(program, address, peers, &[]);
        soon("etcd answers", || etcd.try_post("/v3/kv/range", r#"{"key":"YQ=="}"#).is_some()).await;
        etcd
    }

    /// With an empty disk, and TLS where `tls` has the options for it. It may not answer yet.
    pub(crate) fn spawn(
        program: &Path,
        address: SocketAddr,
        peers: SocketAddr,
        tls: &[&str],
    ) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let scheme = if tls.is_empty() { "http" } else { "https" };
        let (url, peer_url) = (format!("{scheme}://{address}"), format!("http://{peers}"));
        let mut command = Command::new(program);
        command
            .args(["--data-dir", dir.path().to_str().unwrap()])
            .args(["--listen-client-urls", &url, "--advertise-client-urls", &url])
            .args(["--listen-peer-urls", &peer_url, "--initial-advertise-peer-urls", &peer_url])
            .args(["--initial-cluster", &format!("default={peer_url}")])
            .args(tls)
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        Self { _process: Process::spawn(&mut command).unwrap(), address, _dir: dir }
    }

    fn try_post(&self, path: &str, body: &str) -> Option<String> {
        let http = Http::over(connect_tcp(self.address, DEADLINE).ok()?);
        let (status, answer) = http.call("POST", path, body).ok()?;
        (status == 200).then_some(answer)
    }

    fn post(&self, path: &str, body: &str) {
        self.try_post(path, body).unwrap();
    }
}

pub(crate) fn registered(etcd: SocketAddr, end: &End) -> EtcdPeers {
    EtcdPeers {
        // The first endpoint is always unreachable.
        endpoints: vec![server("127.0.0.1:1".parse().unwrap()), server(etcd)],
        prefix: "/dunlin/fleet/brokers/".to_owned(),
        advertise: end.address.to_string(),
        lease_seconds: 5,
        ca_file: None,
        identity: None,
        login: None,
    }
}

#[tokio::test]
async fn peers_discover_each_other_in_etcd_and_survive_its_outage_and_data_loss() {
    let Some(program) = test_kit::program("etcd") else { return };
    let [address, peers] = [(); 2].map(|()| test_kit::free_address());
    let etcd = Etcd::start(&program, address, peers).await;
    let ca = PeerCa::new();
    let (a, b) = (peer(&ca, 1, "a").await, peer(&ca, 2, "b").await);
    for (end, name) in [(&a, "a"), (&b, "b")] {
        end.links.set_discovery(Discovery::etcd(registered(address, end), name));
    }
    soon("links", || a.links.is_live(NodeId(2)) && b.links.is_live(NodeId(1))).await;
    drop(etcd);
    soon("its loss is noticed", || a.links.status().discovery_problems > 0).await;
    assert_eq!(a.links.request(NodeId(2), ECHO, b"x").await.unwrap()[..], *b"x");
    // All registrations are lost.
    let _etcd = Etcd::start(&program, address, peers).await;
    let c = peer(&ca, 3, "c").await;
    c.links.set_discovery(Discovery::etcd(registered(address, &c), "c"));
    let others = [&a, &b];
    soon("all find the new one and it finds them", || {
        let finds = |end: &&End| end.links.is_live(NodeId(3));
        others.iter().all(finds) && c.links.is_live(NodeId(1)) && c.links.is_live(NodeId(2))
    })
    .await;
    assert_eq!(a.links.request(NodeId(2), ECHO, b"x").await.unwrap()[..], *b"x");
}

#[tokio::test]
async fn etcd_discovery_authenticates_and_a_wrong_password_is_reported() {
    let Some(program) = test_kit::program("etcd") else { return };
    let [address, peers] = [(); 2].map(|()| test_kit::free_address());
    let etcd = Etcd::start(&program, address, peers).await;
    etcd.post("/v3/auth/user/add", r#"{"name":"root","password":"secret"}"#);
    etcd.post("/v3/auth/role/add", r#"{"name":"root"}"#);
    etcd.post("/v3/auth/user/grant", r#"{"user":"root","role":"root"}"#);
    etcd.post("/v3/auth/enable", "{}");
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("password");
    std::fs::write(&file, "wrong\n").unwrap();
    let ca = PeerCa::new();
    let (a, b) = (peer(&ca, 1, "a").await, peer(&ca, 2, "b").await);
    let with_login = |end: &End| EtcdPeers {
        endpoints: vec![server(address)],
        login: Some(("root".to_owned(), file.clone())),
        ..registered(address, end)
    };
    let discovery = Discovery::etcd(with_login(&a), "a");
    a.links.set_discovery(discovery.clone());
    soon("the refusal is named", || problem(&discovery).contains("authentication failed")).await;
    std::fs::write(&file, "secret\n").unwrap();
    b.links.set_discovery(Discovery::etcd(with_login(&b), "b"));
    soon("links", || a.links.is_live(NodeId(2)) && b.links.is_live(NodeId(1))).await;
}
