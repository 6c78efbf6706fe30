//! The OpenID Connect provider `oidc-provider` from npm.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use broker_config::{ConsoleOidc, JwtSource};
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
        Self::start_with(None)
    }

    /// Starts the provider with a console client that has this redirect URI.
    pub fn for_console(redirect_uri: &str) -> Option<Self> {
        Self::start_with(Some(redirect_uri))
    }

    fn start_with(redirect_uri: Option<&str>) -> Option<Self> {
        let (curl, node, modules) = (program("curl"), program("node"), tool("node"));
        let (_, node, modules, site) = (curl?, node?, modules?, Site::new());
        let mut serve = site.command(node, "--input-type=module --eval");
        serve.arg(include_str!("../../node/provider.mjs")).current_dir(modules);
        serve.arg(site.port.to_string()).arg(site.dir.path());
        serve.envs(redirect_uri.map(|uri| ("CONSOLE_REDIRECT_URIS", uri)));
        Some(Self { server: site.serve(serve, "listening", Signal::KILL) })
    }

    /// An access token with RS256 that lasts for `seconds`.
    pub fn token(&self, user: &str, groups: &[&str], seconds: u32) -> String {
        self.token_with("RS256", &json!({"sub": user, "groups": groups}), seconds)
    }

    /// An access token whose `claims` replace the provider's own.
    pub fn token_with(&self, algorithm: &str, claims: &Value, seconds: u32) -> String {
        let desired = json!({"algorithm": algorithm, "claims": claims, "seconds": seconds});
        let arguments = format!(
            "-sS --noproxy 127.0.0.1 --cacert ca.pem -u test:test -d grant_type=client_credentials
             https://{}/token?wish={}",
            self.server.address(),
            BASE64_URL_SAFE_NO_PAD.encode(desired.to_string())
        );
        let text = run(&mut self.server.site.command("curl", &arguments), "");
        let response: Value = serde_json::from_str(&text).unwrap_or_default();
        response["access_token"].as_str().unwrap_or_else(|| panic!("no token: {text}")).to_owned()
    }

    /// Opens an authorisation URL as a browser does, and logs in. Returns the URL that the browser
    /// is sent back to. `ada` is in `sre`, `olga` in `on-call`, and both are in `staff` with
    /// `vera`.
    pub fn log_in(&self, url: &str, name: &str) -> String {
        self.server.site.write("cookies", "");
        let arguments = "-sS --noproxy 127.0.0.1 --cacert ca.pem -b cookies -c cookies -o page
                         -w %{redirect_url}";
        let next = |url: &str| {
            assert!(url.starts_with(&format!("https://{}/", self.server.address())), "{url}");
            run(self.server.site.command("curl", arguments).arg(url), "")
        };
        next(&next(&format!("{}?name={name}", next(url))))
    }

    /// The settings of that console, without roles.
    pub fn console(&self) -> ConsoleOidc {
        ConsoleOidc {
            issuer: format!("https://{}", self.server.address()),
            client_id: "console".into(),
            client_secret: Some("con:sole+secret".into()),
            tls: self.server.tls(),
            ..ConsoleOidc::default()
        }
    }

    /// An identity provider configuration that uses OIDC discovery.
    pub fn source(&self) -> JwtSource {
        JwtSource {
            issuer: Some(format!("https://{}", self.server.address())),
            audience: Some("mqtt".into()),
            tls: self.server.tls(),
            ..JwtSource::default()
        }
    }
}
