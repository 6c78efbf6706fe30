//! Extension records: one for the spec, and one for each chunk of the module.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_config::{ExtensionSpec, KeyError, nearest};
use broker_records::{Digest, InvalidOpaque, Kind, Opaque, RecordKey};
use serde::{Deserialize, Serialize};

use crate::abi::{Hook, Hooks};

/// Maximum module size.
pub const MODULE_BYTES_MAX: usize = 16 << 20;
/// Chosen so that a Base64-encoded chunk fits a record body.
const PIECE_BYTES: usize = 512 << 10;

/// A record of the kind `extension`. The replicated state reads `spec.topics` and `module.hooks`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExtensionRecord {
    /// The spec, without `file` and `sha256`.
    pub spec: ExtensionSpec,
    /// The module's metadata.
    pub module: ModuleMetadata,
}

/// Module metadata that is available without loading the module.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ModuleMetadata {
    /// Its SHA-256 in lower-case hexadecimal.
    pub sha256: String,
    /// Its size.
    pub bytes: usize,
    /// The names of its hooks. They fail on a broker that can't load it.
    pub hooks: Vec<String>,
}

/// A record of the kind `code`: one chunk of a module, named `SHA256/NUMBER`.
///
/// A multi-step change adds chunks before the extensions that use them, and removes them last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModuleChunk {
    name: String,
    base64: String,
}

impl Kind for ExtensionRecord {
    const KIND: &'static str = "extension";

    fn name(&self) -> &str {
        &self.spec.name
    }

    fn validate(&self) -> Result<(), String> {
        self.spec.validate().map_err(|error| error.error.to_string())?;
        ModuleMetadata::check_size(self.module.bytes)?;
        self.check_hooks().map_err(|mistake| mistake.to_string())
    }
}

impl Kind for ModuleChunk {
    const KIND: &'static str = broker_records::CONTENT_KIND;

    fn name(&self) -> &str {
        &self.name
    }

    fn validate(&self) -> Result<(), String> {
        Ok(())
    }
}

impl ExtensionRecord {
    /// Creates the record from a spec and its module's metadata.
    #[must_use]
    pub fn new(spec: &ExtensionSpec, module: ModuleMetadata) -> Self {
        Self { spec: ExtensionSpec { file: None, sha256: None, ..spec.clone() }, module }
    }

    /// The topics of the events that the extension receives.
    #[must_use]
    pub fn event_topics(&self) -> Vec<String> {
        let events = self.spec.events.iter().filter_map(|name| broker_sql::Event::from_topic(name));
        events.map(|event| event.topic().to_owned()).collect()
    }

    /// Validates the spec against the module. A hook that would never be called is an error.
    ///
    /// # Errors
    /// The invalid key.
    pub fn check_hooks(&self) -> Result<(), KeyError> {
        let (spec, hooks) = (&self.spec, self.module.known_hooks());
        let need = |holds, key, advice: &str| match holds {
            true => Ok(()),
            false => Err(KeyError::new(key, advice)),
        };
        let advice =
            "set logins to true: the module exports the authenticate hook, which admits clients";
        need(spec.allow.logins || !hooks.has(Hook::Authenticate), "allow", advice)?;
        let advice = "the authorise hook is called only for users admitted by the same module's \
            authenticate hook: add that hook, or use the publish and subscribe hooks";
        need(hooks.has(Hook::Authenticate) || !hooks.has(Hook::Authorise), "allow", advice)?;
        let advice =
            "list the events for the module's event hook, such as $events/client_connected";
        need(!spec.events.is_empty() || !hooks.has(Hook::Event), "events", advice)?;
        let advice = "remove the events: the module has no event hook";
        need(spec.events.is_empty() || hooks.has(Hook::Event), "events", advice)?;
        for name in spec.events.iter().filter(|it| broker_sql::Event::from_topic(it).is_none()) {
            let known = broker_sql::Event::ALL.map(broker_sql::Event::topic);
            let meant = nearest(name, &known).map_or_else(|| known.join(", "), str::to_owned);
            need(false, "events", &format!("{name:?} is not an event: use {meant}"))?;
        }
        Ok(())
    }
}

impl ModuleMetadata {
    /// Computes the metadata of a module with these hooks.
    #[must_use]
    pub fn of(module: &[u8], hooks: Vec<String>) -> Self {
        Self { sha256: Digest::of(module).to_string(), bytes: module.len(), hooks }
    }

    /// Checks the module size.
    ///
    /// # Errors
    /// The module is too large.
    pub fn check_size(bytes: usize) -> Result<(), String> {
        let advice =
            "the module is larger than 16 MiB: build it optimised, without debug information";
        if bytes <= MODULE_BYTES_MAX { Ok(()) } else { Err(advice.into()) }
    }

    /// Verifies a user-supplied digest, ignoring case and any `sha256:` prefix.
    ///
    /// # Errors
    /// The digests differ.
    pub fn check_digest(module: &[u8], given: &str) -> Result<(), String> {
        let (real, given) = (Digest::of(module).to_string(), given.trim());
        match real.eq_ignore_ascii_case(given.strip_prefix("sha256:").unwrap_or(given)) {
            true => Ok(()),
            false => Err(format!(
                "the module's SHA-256 is {real}, not {given}: check the module's origin, or \
                 correct the digest"
            )),
        }
    }

    /// The module's hooks that this version supports.
    #[must_use]
    pub fn known_hooks(&self) -> Hooks {
        self.hooks.iter().filter_map(|name| Hook::from_name(name)).collect()
    }

    /// The record keys of the module's chunks, in order.
    pub fn chunk_keys(&self) -> impl Iterator<Item = RecordKey> {
        let count = self.bytes.min(MODULE_BYTES_MAX).div_ceil(PIECE_BYTES);
        (0..count).map(|number| RecordKey::of::<ModuleChunk>(&format!("{}/{number}", self.sha256)))
    }

    /// Splits the module into chunk records. Extensions with the same module share them.
    ///
    /// # Errors
    /// Never fails for the module that this metadata describes.
    pub fn chunk_records(&self, module: &[u8]) -> Result<Vec<Opaque>, InvalidOpaque> {
        let piece = |(key, bytes): (RecordKey, _)| {
            Opaque::of(&ModuleChunk { name: key.name().to_owned(), base64: STANDARD.encode(bytes) })
        };
        self.chunk_keys().zip(module.chunks(PIECE_BYTES)).map(piece).collect()
    }

    /// Reassembles the module.
    ///
    /// # Errors
    /// A chunk is missing or corrupt.
    pub fn assemble(&self, find: impl Fn(&str) -> Option<ModuleChunk>) -> Result<Vec<u8>, String> {
        let mut module = Vec::new();
        for key in self.chunk_keys() {
            let piece = find(key.name()).ok_or("the module has not reached this broker yet")?;
            let decoded = STANDARD.decode_vec(piece.base64, &mut module);
            decoded.map_err(|_| format!("the record {key} is damaged"))?;
        }
        Self::check_digest(&module, &self.sha256).map(|()| module)
    }
}
