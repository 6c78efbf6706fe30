//! The modules of extensions: what a platform is asked to get, and which ones the policy holds. Pure.

use std::collections::BTreeMap;

use broker_config::ExtensionSpec;
use broker_extension::{ExtensionRecord, ModuleFacts, Piece};
use broker_policy::records::{CONTENT_KIND, Kind};
use broker_policy::{Record, RecordKey, RecordSet};
use serde::{Deserialize, Serialize};

use super::image::Image;
use crate::policy::{Problem, ProblemReason};
use crate::user::SecretData;

/// The modules of one cluster together. Each broker and the operator hold them in memory.
const MODULES_BYTES_MAX: usize = 64 << 20;
/// The most memory and store, and the most fuel, with which the operator starts a module itself.
const REHEARSAL_BYTES_MAX: u32 = 96 << 20;
const REHEARSAL_FUEL_MAX: u32 = 1_000_000_000;

/// Gives the module of an order at once, or else `ModulePending` or the reason why there is none.
pub type FindModule<'a> = &'a dyn Fn(Order) -> Result<Module, Problem>;

/// All that decides whether a module can run. It holds secrets, so it has no `Debug`.
#[derive(PartialEq, Eq)]
pub struct Order {
    /// The extension's table.
    pub spec: ExtensionSpec,
    /// The values of its secrets.
    pub secrets: SecretData,
    /// Where the module is.
    pub source: Source,
    /// The SHA-256 that it must have, in lower-case hexadecimal.
    pub sha256: Option<String>,
}

/// Where a module is.
#[derive(PartialEq, Eq)]
pub enum Source {
    /// In a ConfigMap, which holds these bytes.
    ConfigMap(Vec<u8>),
    /// In a file, relative to the manifests.
    File(String),
    /// At a URL.
    Url(String, Access),
    /// In a registry.
    Image {
        /// Its reference.
        image: Image,
        /// User and password in Base64, as HTTP's scheme Basic has them.
        login: Option<String>,
        /// How the registry is reached.
        access: Access,
    },
}

/// How a server with a module is reached.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Access {
    /// Trust anchors in PEM, in place of the system's.
    pub ca: Option<Vec<u8>>,
    /// Whether the spec acknowledges plain HTTP.
    pub allows_plaintext: bool,
}

impl Order {
    /// Whether its module comes over the network.
    #[must_use]
    pub const fn is_remote(&self) -> bool {
        matches!(self.source, Source::Url(..) | Source::Image { .. })
    }

    /// The reference of its image.
    #[must_use]
    pub fn image(&self) -> Option<String> {
        let Source::Image { image, .. } = &self.source else { return None };
        Some(image.to_string())
    }

    /// Whether the operator can afford to run the module's start. Otherwise only the brokers try it.
    #[must_use]
    pub const fn is_rehearsed(&self) -> bool {
        let bytes = self.spec.limits.memory_bytes.saturating_add(self.spec.allow.store_bytes);
        bytes <= REHEARSAL_BYTES_MAX && self.spec.limits.fuel <= REHEARSAL_FUEL_MAX
    }
}

/// A module as the brokers get it. A clone shares the pieces and their digests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Module {
    /// Its part of the extension's record.
    pub facts: ModuleFacts,
    /// The image that it was pulled as.
    pub image: Option<String>,
    pieces: RecordSet,
}

impl Module {
    /// Cuts a module with these hooks into pieces, and hashes them.
    ///
    /// # Errors
    /// None for a module of up to 16 MiB.
    pub fn new(bytes: &[u8], hooks: Vec<String>) -> Result<Self, String> {
        let facts = ModuleFacts::of(bytes, hooks);
        let pieces = facts.pieces(bytes).map_err(|error| error.to_string())?;
        let pieces = RecordSet::from_records(pieces.into_iter().map(Record::Other));
        Ok(Self { facts, image: None, pieces: pieces.map_err(|error| error.to_string())? })
    }

    /// Puts it together again.
    ///
    /// # Errors
    /// A piece is missing or damaged.
    pub fn bytes(&self) -> Result<Vec<u8>, String> {
        self.facts.assemble(|name| self.pieces.get(&RecordKey::of::<Piece>(name))?.read())
    }
}

/// The record that says which module an extension's image stood for. Brokers only store it, so that
/// neither a restarted operator nor a restored cluster resolves a tag again.
#[derive(Serialize, Deserialize)]
struct Pulled {
    extension: String,
    image: String,
    sha256: String,
}

impl Kind for Pulled {
    const KIND: &'static str = "extension-image";

    fn name(&self) -> &str {
        &self.extension
    }

    fn validate(&self) -> Result<(), String> {
        Ok(())
    }
}

/// Whether a record is part of a module. Such a record has no object of its own.
#[must_use]
pub fn is_of_module(key: &RecordKey) -> bool {
    [CONTENT_KIND, Pulled::KIND].contains(&key.kind_name())
}

/// The modules of a cluster's last valid records.
#[derive(Debug, Default)]
pub struct Stock {
    /// By the key of the extension's record.
    pub(super) modules: BTreeMap<RecordKey, Module>,
    /// Whether the brokers' records were compared. Until then they may hold other modules.
    pub is_complete: bool,
}

impl Stock {
    /// The module that a remote order stands for, if it needs no fetch.
    #[must_use]
    pub fn held(&self, order: &Order) -> Option<&Module> {
        let has_digest =
            |it: &&Module| order.sha256.as_ref().is_none_or(|sha| *sha == it.facts.sha256);
        match &order.source {
            Source::ConfigMap(_) | Source::File(_) => None,
            Source::Url(..) => self.modules.values().find(has_digest),
            Source::Image { .. } => {
                let own = self.modules.get(&RecordKey::of::<ExtensionRecord>(&order.spec.name));
                own.filter(|own| own.image == order.image()).filter(has_digest)
            }
        }
    }

    /// Takes an extension's next `module`, if it fits beside those of the others and the `coming` ones.
    ///
    /// # Errors
    /// The cluster's modules would be too large together.
    pub fn admit(&self, name: &str, module: Module, coming: &[&Module]) -> Result<Module, Problem> {
        let own = RecordKey::of::<ExtensionRecord>(name);
        let others = self.modules.iter().filter(|(key, _)| **key != own).map(|(_, other)| other);
        let all = others.chain(coming.iter().copied()).chain([&module]);
        let sizes = BTreeMap::from_iter(all.map(|one| (&one.facts.sha256, one.facts.bytes)));
        if sizes.values().sum::<usize>() <= MODULES_BYTES_MAX {
            return Ok(module);
        }
        let message = format!(
            "spec.module: the modules of a cluster hold at most {} MiB together: delete an \
             MqttExtension, or build smaller modules",
            MODULES_BYTES_MAX >> 20
        );
        Err(Problem::new(ProblemReason::LimitReached, message))
    }

    /// Takes the module of a record that the brokers have. `parts` are those of their records that a
    /// push would remove, so the pieces are among them unless another extension shares them.
    pub(super) fn recall(&mut self, record: &Record, parts: &mut Vec<Record>) {
        /// A later version may have written fields of `spec` that this one refuses.
        #[derive(Deserialize)]
        struct WithModule {
            module: ModuleFacts,
        }
        let Record::Other(other) = record else { return };
        if other.kind != ExtensionRecord::KIND {
            return;
        }
        let Ok(WithModule { module: facts }) = serde_json::from_str(&other.body) else { return };
        let pieces = match self.modules.values().find(|one| one.facts.sha256 == facts.sha256) {
            Some(shared) => shared.pieces.clone(),
            None => {
                let keys = Vec::from_iter(facts.keys());
                let own = parts.extract_if(.., |part| keys.contains(&part.key()));
                RecordSet::from_records(own).unwrap_or_default()
            }
        };
        let mut pulled = parts.iter().filter_map(Record::read::<Pulled>);
        let pulled = pulled.find(|it| it.extension == other.name && it.sha256 == facts.sha256);
        self.modules
            .insert(record.key(), Module { facts, image: pulled.map(|it| it.image), pieces });
    }

    /// The records of the modules whose extensions are sent. No piece is copied or hashed.
    pub(super) fn records(&self, is_sent: impl Fn(&RecordKey) -> bool) -> RecordSet {
        let sent = Vec::from_iter(self.modules.iter().filter(|(key, _)| is_sent(key)));
        let pulled = sent.iter().filter_map(|(key, module)| {
            let (image, sha256) = (module.image.clone()?, module.facts.sha256.clone());
            Record::of(&Pulled { extension: key.name().to_owned(), image, sha256 }).ok()
        });
        let pulled = RecordSet::from_records(pulled).unwrap_or_default();
        sent.iter().fold(pulled, |all, (_, module)| all.joined(&module.pieces))
    }
}
