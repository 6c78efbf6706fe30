//! TCP proxies between the brokers of `local up`, so that a test can break a link without privileges.
//!
//! Broker N reaches its peers at 127.0.0.1N instead of 127.0.0.1, with their usual ports.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;
use std::{fs, net::TcpListener};

use anyhow::{Context, Result};
use serde_json::Value;
use test_kit::within;
use test_servers::Proxy;

use crate::local::LocalUp;

const BROKERS: usize = 3;
const STARTS_WITHIN: Duration = Duration::from_secs(60);

/// Replaces the broker binary. Its arguments are `run FLAG --config FILE --name CLUSTER-N`.
const WRAPPER: &str = r#"#!/bin/sh
[ "$1" = run ] || exec 'BROKER' "$@"
sed "/^static = /s/127.0.0.1:/127.0.0.1${6##*-}:/g" "$4" > "$4.proxied"
cmp -s "$4" "$4.proxied" && echo "$4 has no peer addresses to replace" && exit 1
exec 'BROKER' run "$2" --config "$4.proxied" --name "$6"
"#;

/// One proxy for each direction between three brokers.
pub struct PeerProxies(Vec<Proxy>);

impl PeerProxies {
    /// Starts `local up` for a cluster of three brokers, which connect through proxies.
    ///
    /// # Errors
    /// The operator does not start, or a port is in use.
    pub fn start(
        binaries: &Path,
        manifests: &Path,
        state: &Path,
        cluster: &str,
    ) -> Result<(LocalUp, Self)> {
        let (broker, wrapper) = (binaries.join("mqtt-broker"), state.with_extension("sh"));
        fs::write(&wrapper, WRAPPER.replace("BROKER", &broker.canonicalize()?.to_string_lossy()))?;
        fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o755))?;
        let flags = ["--broker-binary", &wrapper.to_string_lossy()];
        let up = LocalUp::start_with(&binaries.join("mqtt-operator"), manifests, state, &flags)?;
        let port = |to: usize| {
            let record = fs::read(state.join(format!("clusters/{cluster}/cluster.json"))).ok()?;
            let record: Value = serde_json::from_slice(&record).ok()?;
            record["ports"][format!("{cluster}-{to}")]["peer"].as_u64()
        };
        let mut proxies = Vec::new();
        for (from, to) in (0..BROKERS * BROKERS).map(|it| (it / BROKERS, it % BROKERS)) {
            let port = within(STARTS_WITHIN).until("a peer port", || port(to));
            let port = port.with_context(|| up.printed())?;
            let listener = TcpListener::bind(format!("127.0.0.1{from}:{port}"))?;
            proxies.push(Proxy::start_on(listener, &format!("127.0.0.1:{port}")));
        }
        Ok((up, Self(proxies)))
    }

    /// The proxies of both connections between two brokers, by ordinal.
    #[must_use]
    pub fn between(&self, one: usize, other: usize) -> [&Proxy; 2] {
        [&self.0[one * BROKERS + other], &self.0[other * BROKERS + one]]
    }
}
