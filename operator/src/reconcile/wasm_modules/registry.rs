//! Pulls the layer with a module from an OCI registry. IO.
//!
//! Spec: OCI Distribution 1.1, "Pull". A login follows the challenge of the registry: Basic or Bearer.

use broker_extension::MODULE_BYTES_MAX;
use broker_policy::records::Digest;
use http::{StatusCode, header};
use operator_core::kinds::extension::DIGEST_MISMATCH;
use operator_core::kinds::{Access, Image, Next};
use operator_core::policy::Problem;
use serde_json::Value;
use url::Url;

use super::download::{Web, is_loopback, parse};
use super::{failed, problem};

/// The size limit for manifests and token responses.
const JSON_BYTES_MAX: usize = 1 << 20;
const ACCEPT: &str = "application/vnd.oci.image.manifest.v1+json, \
    application/vnd.oci.image.index.v1+json, \
    application/vnd.docker.distribution.manifest.v2+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, */*";
const LOGIN_ADVICE: &str = "check the image name, and the credentials in pullSecrets";

struct Registry<'a> {
    web: Web<'a>,
    image: &'a Image,
    /// The URL of the repository, with a slash at its end.
    base: Url,
    /// The `Authorization` with user and password.
    basic: Option<String>,
    /// The `Authorization` that the registry has asked for.
    granted: Option<String>,
}

/// The layer that holds the module. All content that has a digest is compared with it.
pub(super) async fn pull(
    image: &Image,
    login: Option<&str>,
    access: &Access,
) -> Result<Vec<u8>, Problem> {
    let place = format!("{}/v2/{}/", image.registry, image.repository);
    let mut base = parse(&format!("http://{place}"))?;
    if !(access.allows_plaintext || (is_loopback(&base) && access.ca.is_none())) {
        base = parse(&format!("https://{place}"))?;
    }
    let (web, basic) = (Web::new(&base, access), login.map(|login| format!("Basic {login}")));
    let mut registry = Registry { web, image, base, basic, granted: None };
    let mut digest = image.digest;
    // An index comes first, if there is one.
    for _ in 0..2 {
        let manifest = registry.get("manifests", digest, JSON_BYTES_MAX).await?;
        match Next::of(&manifest).map_err(failed)? {
            Next::Manifest(inner) => digest = Some(inner),
            Next::Layer(layer) => {
                return registry.get("blobs", Some(layer), MODULE_BYTES_MAX).await;
            }
        }
    }
    Err(failed("the image is an index of indexes: specify one manifest by its digest"))
}

impl Registry<'_> {
    /// The content with this digest, or without one that of the tag.
    async fn get(
        &mut self,
        dir: &str,
        digest: Option<Digest>,
        bytes_max: usize,
    ) -> Result<Vec<u8>, Problem> {
        let name = digest.map_or_else(|| self.image.tag.clone(), |it| format!("sha256:{it}"));
        let url = parse(&format!("{}{dir}/{name}", self.base))?;
        let mut reply = self.web.get(&url, ACCEPT, self.granted.as_deref(), bytes_max).await?;
        // A redirect target must not be able to request the credentials.
        if reply.status == StatusCode::UNAUTHORIZED && reply.url.origin() == url.origin() {
            let challenge = reply.headers.get(header::WWW_AUTHENTICATE);
            let challenge =
                challenge.and_then(|it| it.to_str().ok()).unwrap_or_default().to_owned();
            self.granted = self.log_in(&challenge).await?;
            reply = self.web.get(&url, ACCEPT, self.granted.as_deref(), bytes_max).await?;
        }
        let stated = reply.headers.get("docker-content-digest");
        let stated = stated.and_then(|it| it.to_str().ok()?.strip_prefix("sha256:")?.parse().ok());
        let body = reply.success(LOGIN_ADVICE)?;
        if digest.or(stated).is_some_and(|digest| digest != Digest::of(&body)) {
            let message = format!(
                "the registry's content for {name} does not match its digest: push the image again"
            );
            return Err(problem(DIGEST_MISMATCH, &message));
        }
        Ok(body)
    }

    /// The `Authorization` for a challenge. A token is requested even without credentials.
    async fn log_in(&self, challenge: &str) -> Result<Option<String>, Problem> {
        let is_bearer = challenge.get(..6).is_some_and(|it| it.eq_ignore_ascii_case("bearer"));
        let Some(realm) = parameter(challenge, "realm").filter(|_| is_bearer) else {
            return Ok(self.basic.clone());
        };
        let mut url = parse(realm)?;
        url.query_pairs_mut()
            .append_pair("scope", &format!("repository:{}:pull", self.image.repository))
            .extend_pairs(parameter(challenge, "service").map(|service| ("service", service)));
        let reply = self.web.get(&url, "*/*", self.basic.as_deref(), JSON_BYTES_MAX).await?;
        let answer: Value =
            serde_json::from_slice(&reply.success(LOGIN_ADVICE)?).unwrap_or_default();
        let token = answer["token"].as_str().or(answer["access_token"].as_str());
        let token =
            token.ok_or_else(|| failed("the registry's token service returned no token"))?;
        Ok(Some(format!("Bearer {token}")))
    }
}

/// The value of `name="value"` in a challenge.
fn parameter<'a>(challenge: &'a str, name: &str) -> Option<&'a str> {
    Some(challenge.split_once(&format!("{name}=\""))?.1.split_once('"')?.0)
}
