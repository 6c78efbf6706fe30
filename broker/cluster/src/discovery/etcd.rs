//! Peer discovery through etcd's JSON gateway. Each broker registers under a lease. IO.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use broker_config::{EtcdPeers, Server};
use serde_json::{Value, json};

use super::Discovery;
use super::http::{Cause, Client, HttpError, StreamingResponse};
use super::watcher::DiscoveryReporter;

/// Watch duration before a full relist.
const WATCH: Duration = Duration::from_secs(240);

/// Renewals per lease TTL.
const RENEWALS: u32 = 3;

impl Discovery {
    /// Registers broker `name` and starts watching its peers on the current runtime.
    #[must_use]
    pub fn etcd(peers: EtcdPeers, name: &str) -> Self {
        let (mut finder, found) = DiscoveryReporter::new("etcd");
        let name = name.to_owned();
        tokio::spawn(async move {
            let mut at = 0;
            while !finder.is_closed() {
                let endpoint = &peers.endpoints[at % peers.endpoints.len()];
                if let Err(problem) = serve(&peers, endpoint, &name, &mut finder).await {
                    finder.report_failure(problem).await;
                    at += 1;
                }
            }
        });
        Self::Watched(found)
    }
}

/// Registers, lists and watches through one etcd member until an error occurs.
async fn serve(
    peers: &EtcdPeers,
    endpoint: &Server,
    name: &str,
    finder: &mut DiscoveryReporter,
) -> Result<(), String> {
    let client = Client::new(endpoint.clone(), peers.ca_file.clone(), peers.identity.clone());
    let mut etcd = Etcd(client.await?);
    etcd.log_in(peers).await?;
    let grant = etcd.request("/v3/lease/grant", &json!({ "TTL": peers.lease_seconds })).await?;
    let lease = grant["ID"].as_str().ok_or("etcd did not grant a lease")?.to_owned();
    let value = peers.advertise.replace("{name}", name);
    let put = json!({
        "key": encode(&format!("{}{name}", peers.prefix)),
        "value": encode(&value),
        "lease": lease,
    });
    etcd.request("/v3/kv/put", &put).await?;
    tokio::select! {
        ended = etcd.keep_lease_alive(&lease, peers.lease_seconds) => ended,
        ended = etcd.list_and_watch(&peers.prefix, finder) => ended,
    }
}

struct Etcd(Client);

impl Etcd {
    async fn open(&self, path: &str, body: &Value) -> Result<StreamingResponse, String> {
        self.0.call(path, Some(body.to_string())).await.map_err(|error| explain_error(&error))
    }

    async fn request(&self, path: &str, body: &Value) -> Result<Value, String> {
        let whole = self.open(path, body).await?.read_to_end().await;
        let whole = whole.map_err(|error| explain_error(&error))?;
        serde_json::from_slice(&whole).map_err(|e| format!("invalid etcd response to {path}: {e}"))
    }

    async fn log_in(&mut self, peers: &EtcdPeers) -> Result<(), String> {
        let Some((username, file)) = &peers.login else { return Ok(()) };
        let password = std::fs::read_to_string(file)
            .map_err(|error| format!("cannot read {}: {error}", file.display()))?;
        let login = json!({ "name": username, "password": password.trim_end_matches('\n') });
        let answer = self.request("/v3/auth/authenticate", &login).await?;
        let token = answer["token"].as_str().ok_or("etcd returned no token for the user")?;
        self.0.authorization = Some(token.to_owned());
        Ok(())
    }

    /// Renews the lease until a renewal fails.
    async fn keep_lease_alive(&self, lease: &str, seconds: u32) -> Result<(), String> {
        loop {
            tokio::time::sleep(Duration::from_secs(seconds.into()) / RENEWALS).await;
            let answer = self.request("/v3/lease/keepalive", &json!({ "ID": lease })).await?;
            // A missing TTL means that the lease has expired.
            if answer["result"]["TTL"].as_str().is_none() {
                return Err("the lease has expired: registering this broker again".to_owned());
            }
        }
    }

    /// Lists and watches the registrations in a loop.
    async fn list_and_watch(
        &self,
        prefix: &str,
        finder: &mut DiscoveryReporter,
    ) -> Result<(), String> {
        let (key, end) = (encode(prefix), encode(&prefix_range_end(prefix)));
        loop {
            let range = json!({ "key": key, "range_end": end });
            let found = self.request("/v3/kv/range", &range).await?;
            let mut registered = Registered::default();
            for kv in found["kvs"].as_array().into_iter().flatten() {
                registered.put(kv);
            }
            finder.report_listed(registered.targets());
            let revision: u64 = found["header"]["revision"]
                .as_str()
                .and_then(|revision| revision.parse().ok())
                .ok_or("etcd returned no revision")?;
            let from = (revision + 1).to_string();
            let create = json!({ "create_request": { "key": key, "range_end": end, "start_revision": from } });
            let events = self.open("/v3/watch", &create).await?;
            // A watch that stays idle for too long may be dead.
            let watched = watch(events, &mut registered, finder);
            tokio::time::timeout(WATCH, watched).await.unwrap_or(Ok(()))?;
            DiscoveryReporter::pause().await;
        }
    }
}

/// Applies watch events until a relist is needed.
async fn watch(
    mut events: StreamingResponse,
    registered: &mut Registered,
    finder: &mut DiscoveryReporter,
) -> Result<(), String> {
    while let Some(line) = events.next_line().await.map_err(|error| explain_error(&error))? {
        let event: Value = serde_json::from_slice(&line)
            .map_err(|error| format!("invalid etcd watch event: {error}"))?;
        if let Some(ended) = watch_end_result(&event) {
            return ended;
        }
        registered.apply_events(&event["result"]["events"]);
        finder.report_watched(registered.targets());
    }
    Err("etcd ended the watch".to_owned())
}

/// Returns the watch's result if this event terminates it.
fn watch_end_result(event: &Value) -> Option<Result<(), String>> {
    if let Some(error) = event.get("error") {
        return Some(Err(format!("etcd ended the watch: {error}")));
    }
    let result = &event["result"];
    if result["canceled"].as_bool() != Some(true) {
        return None;
    }
    if result["compact_revision"].as_str().is_some_and(|revision| revision != "0") {
        // The start revision has been compacted.
        return Some(Ok(()));
    }
    let reason = result["cancel_reason"].as_str().unwrap_or("no reason given");
    Some(Err(format!("etcd cancelled the watch: {reason}")))
}

/// Adds configuration advice to TLS errors.
fn explain_error(error: &HttpError) -> String {
    match error.0 {
        Cause::Untrusted => format!(
            "cannot verify etcd's certificate: set peers.discovery.etcd.ca_file to its CA, and use \
             a host in endpoints that the certificate covers; {error}"
        ),
        Cause::Distrusts => format!(
            "etcd requires a client certificate from a CA that it trusts: set \
             peers.discovery.etcd.certificate_file and key_file; {error}"
        ),
        _ => error.to_string(),
    }
}

/// Broker registrations by key.
#[derive(Debug, Default)]
struct Registered(BTreeMap<String, String>);

impl Registered {
    fn put(&mut self, kv: &Value) {
        let text = |name: &str| decode(kv[name].as_str().unwrap_or_default());
        if let (Some(key), Some(value)) = (text("key"), text("value")) {
            self.0.insert(key, value);
        }
    }

    fn apply_events(&mut self, events: &Value) {
        for event in events.as_array().into_iter().flatten() {
            match event["type"].as_str() {
                Some("DELETE") => {
                    let key = event["kv"]["key"].as_str().and_then(decode);
                    key.and_then(|key| self.0.remove(&key));
                }
                _ => self.put(&event["kv"]),
            }
        }
    }

    fn targets(&self) -> std::collections::BTreeSet<String> {
        self.0.values().cloned().collect()
    }
}

fn encode(text: &str) -> String {
    BASE64.encode(text)
}

fn decode(text: &str) -> Option<String> {
    String::from_utf8(BASE64.decode(text).ok()?).ok()
}

/// The exclusive end of the key range for `prefix`, which ends with a slash.
fn prefix_range_end(prefix: &str) -> String {
    format!("{}0", prefix.trim_end_matches('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registered_peers_are_updated_by_watch_events() {
        let kv = |key: &str, value: &str| json!({ "key": encode(key), "value": encode(value) });
        let mut registered = Registered::default();
        registered.put(&kv("/d/a", "a:1"));
        registered.apply_events(&json!([
            { "kv": kv("/d/b", "b:1") },
            { "type": "PUT", "kv": kv("/d/a", "a:2") },
            { "type": "DELETE", "kv": { "key": encode("/d/b") } },
            { "kv": { "key": "%", "value": "%" } },
        ]));
        assert_eq!(registered.targets(), ["a:2".to_owned()].into());
        registered.apply_events(&Value::Null);
    }

    #[test]
    fn a_watch_relists_only_if_its_start_revision_is_compacted() {
        assert_eq!(watch_end_result(&json!({ "result": { "created": true } })), None);
        let compacted = json!({ "result": { "canceled": true, "compact_revision": "7" } });
        assert_eq!(watch_end_result(&compacted), Some(Ok(())));
        let denied = json!({ "result": { "created": true, "canceled": true,
            "cancel_reason": "permission denied" } });
        let reason = watch_end_result(&denied).unwrap().unwrap_err();
        assert!(reason.contains("permission denied"), "{reason}");
        assert!(watch_end_result(&json!({ "error": { "message": "gone" } })).unwrap().is_err());
    }

    #[test]
    fn the_key_range_covers_exactly_the_prefix() {
        let prefix = "/dunlin/fleet/brokers/";
        let end = prefix_range_end(prefix);
        for (key, is_within) in [("a", true), ("zz", true), ("\u{7f}", true)] {
            let key = format!("{prefix}{key}");
            assert_eq!(key.as_str() >= prefix && key < end, is_within, "{key}");
        }
        assert!("/dunlin/fleet/brokers2/a" >= end.as_str());
    }
}
