//! The OpenID Connect provider `oidc-provider` from npm.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use broker_config::JwtSource;
use rustix::process::Signal;
use serde_json::{Value, json};
use test_kit::{program, tool};

use crate::server::{Server, Site, run};

/// A provider on HTTPS that issues tokens for the audience `mqtt`. A restart replaces its keys.
pub struct Oidc {
    /// The process.
    pub server: Server,
}

impl Oidc {
    /// Starts the provider; `None` if it is not installed.
    pub fn start() -> Option<Self> {
        let (curl, node, modules) = (program("curl"), program("node"), tool("node"));
        let (_, node, modules, site) = (curl?, node?, modules?, Site::new());
        let mut serve = site.command(node, "--input-type=module --eval");
        serve.arg(include_str!("../../node/provider.mjs")).current_dir(modules);
        serve.arg(site.port.to_string()).arg(site.folder.path());
        Some(Self { server: site.serve(serve, "listening", Signal::KILL) })
    }

    /// An access token with RS256 that lasts for `seconds`.
    pub fn token(&self, user: &str, groups: &[&str], seconds: u32) -> String {
        self.token_with("RS256", &json!({"sub": user, "groups": groups}), seconds)
    }

    /// An access token whose `claims` replace the provider's own.
    pub fn token_with(&self, algorithm: &str, claims: &Value, seconds: u32) -> String {
        let wish = json!({"algorithm": algorithm, "claims": claims, "seconds": seconds});
        let arguments = format!(
            "-sS --noproxy 127.0.0.1 --cacert ca.pem -u test:test -d grant_type=client_credentials
             https://{}/token?wish={}",
            self.server.address(),
            BASE64_URL_SAFE_NO_PAD.encode(wish.to_string())
        );
        let text = run(&mut self.server.site.command("curl", &arguments), "");
        let response: Value = serde_json::from_str(&text).unwrap_or_default();
        response["access_token"].as_str().unwrap_or_else(|| panic!("no token: {text}")).to_owned()
    }

    /// A source that finds the provider's keys by discovery.
    pub fn source(&self) -> JwtSource {
        JwtSource {
            issuer: Some(format!("https://{}", self.server.address())),
            audience: Some("mqtt".into()),
            tls: self.server.tls(),
            ..JwtSource::default()
        }
    }
}
