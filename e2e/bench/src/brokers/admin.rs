//! A blocking admin API client with a timeout.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use broker_admin_api::{BrokerStatus, ClientList, ClientQuery, Gathered, path};
use rustls::ClientConfig;
use serde::Serialize;
use test_kit::http::{Http, connect_tcp};

/// The admin API of one broker.
#[derive(Clone, Debug)]
pub struct Admin {
    address: SocketAddr,
    config: Arc<ClientConfig>,
}

impl Admin {
    pub(super) const fn new(address: SocketAddr, config: Arc<ClientConfig>) -> Self {
        Self { address, config }
    }

    /// Returns the response status and body. `within` is the timeout of each step.
    ///
    /// # Errors
    /// The request fails or times out.
    pub fn call(
        &self,
        method: &str,
        path: &str,
        body: &str,
        within: Duration,
    ) -> Result<(u16, String)> {
        let tcp = connect_tcp(self.address, within)?;
        Ok(Http::secure(tcp, "localhost", &self.config)?.call(method, path, body)?)
    }

    /// The body of a successful GET.
    pub(crate) fn get(&self, path: &str, within: Duration) -> Result<Vec<u8>> {
        let tcp = connect_tcp(self.address, within)?;
        let answer = Http::secure(tcp, "localhost", &self.config)?.once("GET", path, &[])?;
        ensure!(answer.status() == 200, "{path}: status {}: {}", answer.status(), answer.text());
        Ok(answer.body)
    }

    /// Posts `request` as JSON, and returns the body of a successful response.
    pub(crate) fn post(
        &self,
        path: &str,
        request: &impl Serialize,
        within: Duration,
    ) -> Result<String> {
        let (code, body) = self.call("POST", path, &serde_json::to_string(request)?, within)?;
        ensure!(code == 200, "{path}: status {code}: {body}");
        Ok(body)
    }

    /// Fetches a page of the cluster's clients. Fails unless every broker responds.
    pub(crate) fn clients(&self, query: &ClientQuery, within: Duration) -> Result<ClientList> {
        let body = self.post(path::ALL_CLIENTS_LIST, query, within)?;
        let Gathered { answer, silent } = serde_json::from_str(&body)?;
        ensure!(silent.is_empty(), "no response from {silent:?}");
        Ok(answer)
    }

    /// Fetches the broker's status.
    ///
    /// # Errors
    /// As [`Admin::call`].
    pub fn status(&self, within: Duration) -> Result<BrokerStatus> {
        let (code, body) = self.call("GET", path::STATUS, "", within)?;
        ensure!(code == 200, "{}: status {code}: {body}", self.address);
        Ok(serde_json::from_str(&body)?)
    }
}
