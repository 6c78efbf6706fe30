//! Sends the console's HTTP requests without a browser.

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use test_kit::DEADLINE;
use test_kit::http::{Http, HttpMessage, connect_tcp};

/// A console client that logs in with a one-time link on a loopback port.
#[derive(Clone, Debug)]
pub struct Browser {
    /// The link's port, or that of a tunnel to it.
    pub port: u16,
    base: String,
    secret: String,
    cookie: String,
}

impl Browser {
    /// Uses the last link in `printed`, without logging in yet.
    ///
    /// # Errors
    /// There is no link.
    pub fn with_link(printed: &str) -> Result<Self> {
        let parts = printed.split_whitespace().rev().find_map(|word| {
            let (url, secret) = word.split_once("#/login?link=")?;
            let (port, path) = url.rsplit_once(':')?.1.split_once('/')?;
            Some((port.parse().ok()?, format!("/{path}"), secret.to_owned()))
        });
        let (port, base, secret) = parts.with_context(|| format!("no link in\n{printed}"))?;
        Ok(Self { port, base, secret, cookie: String::new() })
    }

    /// Redeems the link, and returns the name and role.
    ///
    /// # Errors
    /// The link is refused.
    pub fn log_in(&mut self) -> Result<Value> {
        let answer = self.ask("POST", "v1/login", &json!({"link": self.secret}).to_string())?;
        let mut cookies = answer.headers().filter(|(name, _)| *name == "set-cookie");
        let cookie = cookies.next().and_then(|(_, value)| value.split(';').next());
        self.cookie = cookie.with_context(|| format!("no cookie: {}", answer.text()))?.to_owned();
        self.read("v1/whoami")
    }

    /// Fetches JSON from a path relative to the console.
    ///
    /// # Errors
    /// The request is rejected.
    pub fn read(&self, path: &str) -> Result<Value> {
        let answer = self.ask("GET", path, "")?;
        ensure!(answer.status() == 200, "{path}: {} {}", answer.status(), answer.text());
        Ok(serde_json::from_slice(&answer.body)?)
    }

    /// Sends a request to a path relative to the console.
    ///
    /// # Errors
    /// There is no response.
    pub fn ask(&self, method: &str, path: &str, body: &str) -> Result<HttpMessage> {
        let tcp = connect_tcp(SocketAddr::from((Ipv4Addr::LOCALHOST, self.port)), DEADLINE)?;
        let mut http = Http::over(tcp).with_header("x-dunlin-console", "1");
        if !self.cookie.is_empty() {
            http = http.with_header("cookie", &self.cookie);
        }
        Ok(http.once(method, &format!("{}{path}", self.base), body.as_bytes())?)
    }
}
