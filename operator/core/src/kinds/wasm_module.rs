//! WebAssembly modules of extensions: fetch requests, and the cache of modules in use. Pure.

use std::collections::BTreeMap;

use broker_config::ExtensionSpec;
use broker_extension::{ExtensionRecord, ModuleChunk, ModuleMetadata};
use broker_policy::records::{CONTENT_KIND, Kind};
use broker_policy::{Record, RecordKey, RecordSet};
use serde::{Deserialize, Serialize};

use super::oci_image::Image;
use crate::policy::{Problem, ProblemReason};
use crate::user::SecretData;

/// The total module size limit per cluster. Brokers and the operator keep them in memory.
const MODULES_BYTES_MAX: usize = 64 << 20;
/// The limits on memory and store, and on fuel, for the operator's dry run of a module.
const DRY_RUN_BYTES_MAX: u32 = 96 << 20;
const DRY_RUN_FUEL_MAX: u32 = 1_000_000_000;

/// Returns the requested module without blocking, or else `ModulePending` or the failure.
pub type FindModule<'a> = &'a dyn Fn(ModuleRequest) -> Result<Module, Problem>;

/// The inputs for fetching and validating a module. It has no `Debug`, as it contains secrets.
#[derive(PartialEq, Eq)]
pub struct ModuleRequest {
    /// The extension's settings.
    pub spec: ExtensionSpec,
    /// The values of its secrets.
    pub secrets: SecretData,
    /// The module's location.
    pub source: Source,
    /// The SHA-256 that it must have, in lower-case hexadecimal.
    pub sha256: Option<String>,
}

/// The location of a module.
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
        /// The credentials to try, in order.
        logins: Vec<super::RegistryLogin>,
        /// The registry's connection settings.
        access: Access,
    },
}

/// The connection settings for a module server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    /// Trust anchors in PEM, in place of the system's.
    pub ca: Option<Vec<u8>>,
    /// Whether the spec acknowledges plain HTTP.
    pub allows_plaintext: bool,
}

impl ModuleRequest {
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

    /// Whether the operator can afford a dry run of `start`. Otherwise only the brokers run it.
    #[must_use]
    pub const fn can_dry_run(&self) -> bool {
        let bytes = self.spec.limits.memory_bytes.saturating_add(self.spec.allow.store_bytes);
        bytes <= DRY_RUN_BYTES_MAX && self.spec.limits.fuel <= DRY_RUN_FUEL_MAX
    }
}

/// A module in the form sent to brokers. Clones share the chunks and their digests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Module {
    /// Its part of the extension's record.
    pub metadata: ModuleMetadata,
    /// The image that it was pulled as.
    pub image: Option<String>,
    chunks: RecordSet,
}

impl Module {
    /// Splits a module into chunks, and hashes them.
    ///
    /// # Errors
    /// None for a module of up to 16 MiB.
    pub fn new(bytes: &[u8], hooks: Vec<String>) -> Result<Self, String> {
        let metadata = ModuleMetadata::of(bytes, hooks);
        let pieces = metadata.chunk_records(bytes).map_err(|error| error.to_string())?;
        let pieces = RecordSet::from_records(pieces.into_iter().map(Record::Other));
        Ok(Self { metadata, image: None, chunks: pieces.map_err(|error| error.to_string())? })
    }

    /// Reassembles the module.
    ///
    /// # Errors
    /// A chunk is missing or damaged.
    pub fn bytes(&self) -> Result<Vec<u8>, String> {
        self.metadata.assemble(|name| self.chunks.get(&RecordKey::of::<ModuleChunk>(name))?.read())
    }
}

/// Records the module that an extension's image resolved to. Brokers only store it, so that neither
/// a restarted operator nor a restored cluster resolves the tag again.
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
pub fn is_module_record(key: &RecordKey) -> bool {
    [CONTENT_KIND, Pulled::KIND].contains(&key.kind_name())
}

/// The modules of a cluster's last valid records.
#[derive(Debug, Default)]
pub struct ModuleCache {
    /// By the key of the extension's record.
    pub(super) modules: BTreeMap<RecordKey, Module>,
    /// Whether the brokers' records were compared. Until then they may hold other modules.
    pub is_complete: bool,
}

impl ModuleCache {
    /// The cached module for a remote request, if no fetch is needed.
    #[must_use]
    pub fn cached_module(&self, order: &ModuleRequest) -> Option<&Module> {
        let has_digest =
            |it: &&Module| order.sha256.as_ref().is_none_or(|sha| *sha == it.metadata.sha256);
        match &order.source {
            Source::ConfigMap(_) | Source::File(_) => None,
            Source::Url(..) => self.modules.values().find(has_digest),
            Source::Image { .. } => {
                let own = self.modules.get(&RecordKey::of::<ExtensionRecord>(&order.spec.name));
                own.filter(|own| own.image == order.image()).filter(has_digest)
            }
        }
    }

    /// Accepts an extension's new `module` if it fits with the other and the `coming` modules.
    ///
    /// # Errors
    /// The cluster's modules would be too large together.
    pub fn admit_module(
        &self,
        name: &str,
        module: Module,
        coming: &[&Module],
    ) -> Result<Module, Problem> {
        let own = RecordKey::of::<ExtensionRecord>(name);
        let others = self.modules.iter().filter(|(key, _)| **key != own).map(|(_, other)| other);
        let all = others.chain(coming.iter().copied()).chain([&module]);
        let sizes = BTreeMap::from_iter(all.map(|one| (&one.metadata.sha256, one.metadata.bytes)));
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

    /// Recovers a module from the brokers' records. `parts` are the records that a push would
    /// remove, which include its chunks unless another extension shares them.
    pub(super) fn recover_module(&mut self, record: &Record, parts: &mut Vec<Record>) {
        /// A later version may have written fields of `spec` that this one refuses.
        #[derive(Deserialize)]
        struct WithModule {
            module: ModuleMetadata,
        }
        let Record::Other(other) = record else { return };
        if other.kind != ExtensionRecord::KIND {
            return;
        }
        let Ok(WithModule { module: metadata }) = serde_json::from_str(&other.body) else { return };
        let chunks = match self.modules.values().find(|one| one.metadata.sha256 == metadata.sha256)
        {
            Some(shared) => shared.chunks.clone(),
            None => {
                let keys = Vec::from_iter(metadata.chunk_keys());
                let own = parts.extract_if(.., |part| keys.contains(&part.key()));
                RecordSet::from_records(own).unwrap_or_default()
            }
        };
        let mut pulled = parts.iter().filter_map(Record::read::<Pulled>);
        let pulled = pulled.find(|it| it.extension == other.name && it.sha256 == metadata.sha256);
        self.modules
            .insert(record.key(), Module { metadata, image: pulled.map(|it| it.image), chunks });
    }

    /// The module records of the extensions that are sent. No chunk is copied or hashed.
    pub(super) fn records(&self, is_sent: impl Fn(&RecordKey) -> bool) -> RecordSet {
        let sent = Vec::from_iter(self.modules.iter().filter(|(key, _)| is_sent(key)));
        let pulled = sent.iter().filter_map(|(key, module)| {
            let (image, sha256) = (module.image.clone()?, module.metadata.sha256.clone());
            Record::of(&Pulled { extension: key.name().to_owned(), image, sha256 }).ok()
        });
        let pulled = RecordSet::from_records(pulled).unwrap_or_default();
        sent.iter().fold(pulled, |all, (_, module)| all.merged_with(&module.chunks))
    }
}
