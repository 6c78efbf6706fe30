//! The records of an extension: one for its table, and its module in pieces.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_config::{ExtensionSpec, Mistake, nearest};
use broker_records::{Digest, InvalidOpaque, Kind, Opaque, RecordKey};
use serde::{Deserialize, Serialize};

use crate::abi::{Hook, Hooks};

/// The largest module.
pub const MODULE_BYTES_MAX: usize = 16 << 20;
/// In Base64, a piece fits into the body of a record.
const PIECE_BYTES: usize = 512 << 10;

/// A record of the kind `extension`. The replicated state reads `spec.topics` and `module.hooks`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExtensionRecord {
    /// Its table, without `file` and `sha256`.
    pub spec: ExtensionSpec,
    /// Its module.
    pub module: ModuleFacts,
}

/// What a broker knows of a module before it has loaded it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ModuleFacts {
    /// Its SHA-256 in lower-case hexadecimal.
    pub sha256: String,
    /// Its size.
    pub bytes: usize,
    /// The names of its hooks. They fail on a broker that can't load it.
    pub hooks: Vec<String>,
}

/// A record of the kind `code`: one piece of a module, named `SHA256/NUMBER`.
///
/// A change of several steps adds pieces before the extensions that name them, and removes them last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Piece {
    name: String,
    base64: String,
}

impl Kind for ExtensionRecord {
    const KIND: &'static str = "extension";

    fn name(&self) -> &str {
        &self.spec.name
    }

    fn validate(&self) -> Result<(), String> {
        self.spec.validate().map_err(|error| error.mistake.to_string())?;
        ModuleFacts::check_size(self.module.bytes)?;
        self.check_hooks().map_err(|mistake| mistake.to_string())
    }
}

impl Kind for Piece {
    const KIND: &'static str = broker_records::CONTENT_KIND;

    fn name(&self) -> &str {
        &self.name
    }

    fn validate(&self) -> Result<(), String> {
        Ok(())
    }
}

impl ExtensionRecord {
    /// The record of a table whose module is read.
    #[must_use]
    pub fn new(spec: &ExtensionSpec, module: ModuleFacts) -> Self {
        Self { spec: ExtensionSpec { file: None, sha256: None, ..spec.clone() }, module }
    }

    /// The topics of the events that it gets.
    #[must_use]
    pub fn event_topics(&self) -> Vec<String> {
        let events = self.spec.events.iter().filter_map(|name| broker_sql::Event::from_topic(name));
        events.map(|event| event.topic().to_owned()).collect()
    }

    /// Checks that table and module fit together: a hook that is never called is a mistake.
    ///
    /// # Errors
    /// The key that must change.
    pub fn check_hooks(&self) -> Result<(), Mistake> {
        let (spec, hooks) = (&self.spec, self.module.known_hooks());
        let need = |holds, key, advice: &str| match holds {
            true => Ok(()),
            false => Err(Mistake::new(key, advice)),
        };
        let advice =
            "set logins to true: the module has the hook authenticate, which lets clients in";
        need(spec.allow.logins || !hooks.has(Hook::Authenticate), "allow", advice)?;
        let advice = "the hook authorise is only asked about the users whom its module's hook \
                      authenticate lets in: add that one, or use the hooks publish and subscribe";
        need(hooks.has(Hook::Authenticate) || !hooks.has(Hook::Authorise), "allow", advice)?;
        let advice =
            "name the events for the module's hook event, such as $events/client_connected";
        need(!spec.events.is_empty() || !hooks.has(Hook::Event), "events", advice)?;
        let advice = "remove them: the module has no hook event";
        need(spec.events.is_empty() || hooks.has(Hook::Event), "events", advice)?;
        for name in spec.events.iter().filter(|it| broker_sql::Event::from_topic(it).is_none()) {
            let known = broker_sql::Event::ALL.map(broker_sql::Event::topic);
            let meant = nearest(name, &known).map_or_else(|| known.join(", "), str::to_owned);
            need(false, "events", &format!("{name:?} is no event: use {meant}"))?;
        }
        Ok(())
    }
}

impl ModuleFacts {
    /// The facts of a module with these hooks.
    #[must_use]
    pub fn of(module: &[u8], hooks: Vec<String>) -> Self {
        Self { sha256: Digest::of(module).to_string(), bytes: module.len(), hooks }
    }

    /// Refuses a module that is too large.
    ///
    /// # Errors
    /// What to change.
    pub fn check_size(bytes: usize) -> Result<(), String> {
        let advice =
            "the module is larger than 16 MiB: build it optimised, without debug information";
        if bytes <= MODULE_BYTES_MAX { Ok(()) } else { Err(advice.into()) }
    }

    /// Compares a module with the digest that a user gave, in any case and with or without `sha256:`.
    ///
    /// # Errors
    /// Both digests.
    pub fn check_digest(module: &[u8], given: &str) -> Result<(), String> {
        let (real, given) = (Digest::of(module).to_string(), given.trim());
        match real.eq_ignore_ascii_case(given.strip_prefix("sha256:").unwrap_or(given)) {
            true => Ok(()),
            false => Err(format!(
                "the module's SHA-256 is {real}, and not {given}: check where the module comes \
                 from, or correct the digest"
            )),
        }
    }

    /// Those of its hooks that this version knows.
    #[must_use]
    pub fn known_hooks(&self) -> Hooks {
        self.hooks.iter().filter_map(|name| Hook::named(name)).collect()
    }

    /// The keys of its pieces, in their order.
    pub fn keys(&self) -> impl Iterator<Item = RecordKey> {
        let count = self.bytes.min(MODULE_BYTES_MAX).div_ceil(PIECE_BYTES);
        (0..count).map(|number| RecordKey::of::<Piece>(&format!("{}/{number}", self.sha256)))
    }

    /// The records of its pieces. Extensions with the same module share them.
    ///
    /// # Errors
    /// None for a module that these facts describe.
    pub fn pieces(&self, module: &[u8]) -> Result<Vec<Opaque>, InvalidOpaque> {
        let piece = |(key, bytes): (RecordKey, _)| {
            Opaque::of(&Piece { name: key.name().to_owned(), base64: STANDARD.encode(bytes) })
        };
        self.keys().zip(module.chunks(PIECE_BYTES)).map(piece).collect()
    }

    /// Puts the module together again.
    ///
    /// # Errors
    /// A piece is missing or damaged.
    pub fn assemble(&self, find: impl Fn(&str) -> Option<Piece>) -> Result<Vec<u8>, String> {
        let mut module = Vec::new();
        for key in self.keys() {
            let piece = find(key.name()).ok_or("its module has not reached this broker yet")?;
            let decoded = STANDARD.decode_vec(piece.base64, &mut module);
            decoded.map_err(|_| format!("the record {key} is damaged"))?;
        }
        Self::check_digest(&module, &self.sha256).map(|()| module)
    }
}
