//! Modules in an OCI registry: references and manifests. Pure.

use std::fmt;

use broker_policy::records::Digest;
use serde_json::Value;

const DOCKER_HUB: &str = "registry-1.docker.io";

/// The reference of an artefact.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    /// The registry's host, with its port if it has one.
    pub registry: String,
    /// The repository.
    pub repository: String,
    /// The tag. A digest takes precedence.
    pub tag: String,
    /// The digest of its manifest.
    pub digest: Option<Digest>,
}

/// The next object to fetch after a manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// The WebAssembly manifest of an index.
    Manifest(Digest),
    /// This layer is the module, or an archive with it.
    Layer(Digest),
}

impl Image {
    /// Reads `[oci://]HOST[:PORT]/REPOSITORY[:TAG][@sha256:DIGEST]`.
    ///
    /// # Errors
    /// What to change.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let is_of = |text: &str, others: &str| {
            !text.is_empty()
                && text.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c))
        };
        let is_word = |text: &str| is_of(text, "._-") && !text.starts_with('.');
        let text = text.strip_prefix("oci://").unwrap_or(text);
        let (name, digest) = match text.split_once('@') {
            Some((name, given)) => {
                (name, Some(sha256(given).ok_or("write the digest as @sha256: and 64 digits")?))
            }
            None => (text, None),
        };
        let is_host =
            |host: &str| is_of(host, ".-:[]") && (host.contains(['.', ':']) || host == "localhost");
        let (registry, path) = name
            .split_once('/')
            .filter(|(host, _)| is_host(host))
            .ok_or("begin with the registry's host, as in registry.example/iot/modbus:1.2")?;
        let (repository, tag) = path.split_once(':').unwrap_or((path, "latest"));
        if !repository.split('/').all(is_word) || !is_word(tag) {
            return Err("use only letters, digits and . _ - in the repository and the tag");
        }
        let (registry, repository) = (registry.to_lowercase(), repository.to_owned());
        Ok(Self { registry, repository, tag: tag.to_owned(), digest })
    }

    /// The host and repository for API requests, which differ from the name on Docker Hub.
    #[must_use]
    pub fn api_location(&self) -> (&str, String) {
        let host = api_host(&self.registry);
        let prefix =
            if host == DOCKER_HUB && !self.repository.contains('/') { "library/" } else { "" };
        (host, format!("{prefix}{}", self.repository))
    }
}

impl fmt::Display for Image {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.registry, self.repository)?;
        match &self.digest {
            Some(digest) => write!(f, "@sha256:{digest}"),
            None => write!(f, ":{}", self.tag),
        }
    }
}

impl Next {
    /// Reads a manifest or an index.
    ///
    /// The module is the layer with a media type of WebAssembly, or else the one whose title ends in
    /// `.wasm`, or else the last one.
    ///
    /// # Errors
    /// The text names neither a layer nor a manifest by its SHA-256.
    pub fn of(manifest: &[u8]) -> Result<Self, &'static str> {
        let manifest: Value = serde_json::from_slice(manifest).unwrap_or_default();
        let list = |name: &str| manifest[name].as_array().map_or(&[][..], Vec::as_slice);
        let ends = |text: &Value, end: &str| text.as_str().is_some_and(|text| text.ends_with(end));
        let digest = |entry: &Value| sha256(entry["digest"].as_str()?);
        let (layers, manifests) = (list("layers"), list("manifests"));
        let title = "org.opencontainers.image.title";
        let layer = layers.iter().find(|it| ends(&it["mediaType"], "wasm"));
        let layer = layer.or(layers.iter().find(|it| ends(&it["annotations"][title], ".wasm")));
        let inner = manifests.iter().find(|it| it["platform"]["architecture"] == "wasm");
        let layer = layer.or(layers.last()).and_then(digest).map(Self::Layer);
        layer.or(inner.or(manifests.first()).and_then(digest).map(Self::Manifest)).ok_or(
            "the manifest has no layer with a SHA-256 digest: push the module with `oras push \
             IMAGE FILE.wasm`",
        )
    }
}

fn sha256(text: &str) -> Option<Digest> {
    text.strip_prefix("sha256:")?.parse().ok()
}

pub(super) fn api_host(host: &str) -> &str {
    if ["docker.io", "index.docker.io"].contains(&host) { DOCKER_HUB } else { host }
}
