//! Pulls the layer with a module from an OCI registry: a token, a manifest and a blob. IO.
//!
//! All requests are subject to the [download restrictions](super::download).

use base64::prelude::{BASE64_STANDARD, Engine as _};
use broker_extension::MODULE_BYTES_MAX;
use data_encoding::HEXLOWER;
use http::{StatusCode, header};
use operator_core::kinds::extension::DIGEST_MISMATCH;
use operator_core::kinds::{Access, Image, Next, RegistryLogin};
use operator_core::policy::Problem;
use ring::digest::{SHA256, SHA384, SHA512, digest};
use serde_json::Value;
use url::Url;

use super::download::{Reply, Web, is_loopback, parse};
use super::{failed, problem};

const MANIFEST_TYPES: &str = "application/vnd.oci.image.manifest.v1+json, \
    application/vnd.oci.image.index.v1+json, \
    application/vnd.docker.distribution.manifest.v2+json, \
    application/vnd.docker.distribution.manifest.list.v2+json";
/// The size limit for manifests and token responses, and for a layer's tar headers.
const JSON_BYTES_MAX: usize = 1 << 20;
const ADVICE: &str = "check the image name, and the credentials in pullSecrets";

/// The layer that holds the module, with the first credentials that work.
pub(super) async fn pull(
    image: &Image,
    logins: &[RegistryLogin],
    access: &Access,
) -> Result<Vec<u8>, Problem> {
    let (host, repository) = image.api_location();
    let url = |scheme| parse(&format!("{scheme}://{host}/v2/{repository}/"));
    let is_plain = access.allows_plaintext || is_loopback(&url("http")?) && access.ca.is_none();
    let base = url(if is_plain { "http" } else { "https" })?;
    let (web, mut logins) = (Web::new(&base, access), logins.iter());
    loop {
        let mut session = Session {
            web: &web,
            base: &base,
            repository: &repository,
            login: logins.next(),
            authorization: None,
            is_denied: false,
        };
        let layer = session.pull(image).await;
        if !session.is_denied || logins.len() == 0 {
            return layer;
        }
    }
}

/// One pull, with one login or anonymously.
struct Session<'a> {
    web: &'a Web<'a>,
    /// The repository's URL, with a trailing slash.
    base: &'a Url,
    repository: &'a str,
    login: Option<&'a RegistryLogin>,
    /// The `Authorization` header that answers the registry's latest challenge.
    authorization: Option<String>,
    /// Whether the pull failed with a status that another login might avoid.
    is_denied: bool,
}

impl Session<'_> {
    async fn pull(&mut self, image: &Image) -> Result<Vec<u8>, Problem> {
        let mut reference = image.digest.map_or(image.tag.clone(), |it| format!("sha256:{it}"));
        // An index comes first, if there is one.
        for _ in 0..2 {
            let manifest =
                self.get("manifests", &reference, MANIFEST_TYPES, JSON_BYTES_MAX).await?;
            match Next::of(&manifest).map_err(failed)? {
                Next::Manifest(digest) => reference = format!("sha256:{digest}"),
                Next::Layer(digest) => {
                    let bytes_max = MODULE_BYTES_MAX + JSON_BYTES_MAX;
                    return self.get("blobs", &format!("sha256:{digest}"), "*/*", bytes_max).await;
                }
            }
        }
        Err(failed("the image is an index of indexes: specify one manifest by its digest"))
    }

    /// Fetches and verifies a manifest or a blob. `reference` is a tag or a digest.
    async fn get(
        &mut self,
        kind: &str,
        reference: &str,
        accept: &str,
        bytes_max: usize,
    ) -> Result<Vec<u8>, Problem> {
        let url = parse(&format!("{}{kind}/{reference}", self.base))?;
        let mut reply =
            self.web.get(&url, accept, self.authorization.as_deref(), bytes_max).await?;
        // Any request may get a challenge, because some registries require a login only for blobs.
        // A redirect target must not be able to request the credentials.
        if reply.status == StatusCode::UNAUTHORIZED && reply.url.origin() == url.origin() {
            let answer =
                self.answer_challenge(header_text(&reply, header::WWW_AUTHENTICATE)).await?;
            if answer != self.authorization {
                self.authorization = answer;
                reply =
                    self.web.get(&url, accept, self.authorization.as_deref(), bytes_max).await?;
            }
        }
        let declared = header_text(&reply, "docker-content-digest").to_owned();
        let content = self.success_body(reply)?;
        let is_other = |digest: &str| digest.contains(':') && !has_digest(&content, digest);
        if is_other(reference) || declared != reference && is_other(&declared) {
            let message = "the registry's content does not match its digest: push the image again";
            return Err(problem(DIGEST_MISMATCH, message));
        }
        Ok(content)
    }

    /// Returns a token for a `Bearer` challenge, and otherwise the login itself.
    async fn answer_challenge(&mut self, challenge: &str) -> Result<Option<String>, Problem> {
        let basic = self.login.map(|(user, password)| {
            format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")))
        });
        let Some(url) = token_url(challenge, self.repository) else { return Ok(basic) };
        let reply = self.web.get(&url, "*/*", basic.as_deref(), JSON_BYTES_MAX).await?;
        let response: Value =
            serde_json::from_slice(&self.success_body(reply)?).unwrap_or_default();
        match response["token"].as_str().or(response["access_token"].as_str()) {
            Some(token) => Ok(Some(format!("Bearer {token}"))),
            None => Err(failed("the registry's response is malformed")),
        }
    }

    fn success_body(&mut self, reply: Reply) -> Result<Vec<u8>, Problem> {
        // Registries also hide private repositories behind 404.
        self.is_denied = matches!(reply.status.as_u16(), 401 | 403 | 404);
        reply.into_success_body(ADVICE)
    }
}

/// A response header, or an empty string.
fn header_text(reply: &Reply, name: impl header::AsHeaderName) -> &str {
    reply.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// The URL of the token that a `Bearer` challenge asks for.
fn token_url(challenge: &str, repository: &str) -> Option<Url> {
    let parameter =
        |name: &str| Some(challenge.split_once(&format!("{name}=\""))?.1.split_once('"')?.0);
    let is_bearer = challenge.to_ascii_lowercase().starts_with("bearer");
    let mut url = Url::parse(parameter("realm").filter(|_| is_bearer)?).ok()?;
    url.query_pairs_mut()
        .append_pair("scope", &format!("repository:{repository}:pull"))
        .extend_pairs(parameter("service").map(|service| ("service", service)));
    Some(url)
}

/// Whether `content` has a digest of the form `sha256:HEX`.
fn has_digest(content: &[u8], expected: &str) -> bool {
    let (algorithm, hex) = match expected.split_once(':') {
        Some(("sha256", hex)) => (&SHA256, hex),
        Some(("sha384", hex)) => (&SHA384, hex),
        Some(("sha512", hex)) => (&SHA512, hex),
        _ => return false,
    };
    HEXLOWER.encode(digest(algorithm, content).as_ref()) == hex
}

#[cfg(test)]
mod tests {
    use axum::response::{IntoResponse as _, Response};
    use broker_policy::records::Digest;
    use http::{HeaderMap, Uri};
    use serde_json::json;

    use super::*;

    /// Serves `answer` on loopback, and returns the host.
    async fn serve(
        answer: impl Fn(&str, &HeaderMap) -> Response + Clone + Send + Sync + 'static,
    ) -> String {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let host = listener.local_addr().unwrap().to_string();
        let routes = axum::Router::new().fallback(move |uri: Uri, headers: HeaderMap| {
            std::future::ready(answer(uri.path(), &headers))
        });
        tokio::spawn(axum::serve(listener, routes).into_future());
        host
    }

    async fn pull_from(reference: String) -> Result<Vec<u8>, Problem> {
        let access = Access { ca: None, allows_plaintext: false };
        pull(&Image::parse(&reference).unwrap(), &[("u".into(), "p".into())], &access).await
    }

    #[tokio::test]
    async fn a_manifest_must_match_both_its_reference_and_its_digest_header() {
        let layer = format!("sha256:{}", Digest::of(b"layer"));
        let manifest = json!({"layers": [{"digest": layer}]}).to_string();
        let own = format!("sha256:{}", Digest::of(manifest.as_bytes()));
        let other = layer.clone();
        let host = serve(move |path, _| match path {
            _ if path.contains("/blobs/") => "layer".into_response(),
            "/v2/iot/manifests/bad" => {
                ([("docker-content-digest", other.clone())], manifest.clone()).into_response()
            }
            _ => manifest.clone().into_response(),
        })
        .await;
        assert_eq!(pull_from(format!("{host}/iot@{own}")).await.unwrap(), b"layer");
        for image in [format!("{host}/iot@{layer}"), format!("{host}/iot:bad")] {
            assert_eq!(pull_from(image).await.unwrap_err().reason, DIGEST_MISMATCH);
        }
    }

    #[tokio::test]
    async fn the_challenge_of_a_redirect_target_is_not_answered() {
        let target = serve(|path, headers| {
            let realm = format!("Bearer realm=\"http://{}/t\"", headers["host"].to_str().unwrap());
            match path {
                "/t" => StatusCode::IM_A_TEAPOT.into_response(),
                _ => {
                    (StatusCode::UNAUTHORIZED, [(header::WWW_AUTHENTICATE, realm)]).into_response()
                }
            }
        })
        .await;
        let location = [(header::LOCATION, format!("http://{target}/"))];
        let host = serve(move |_, _| (StatusCode::FOUND, location.clone()).into_response()).await;
        let message = pull_from(format!("{host}/iot:1")).await.unwrap_err().message;
        assert!(message.contains("401 Unauthorized"), "{message}");
    }
}
