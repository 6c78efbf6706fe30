//! MqttExtension as a declared kind. Pure.

use broker_admin_api::IntegrationStatus as Reported;
use broker_config::{ExtensionGrants, ExtensionLimits, ExtensionSpec};
use broker_extension::ExtensionRecord;
use broker_policy::records::Kind as _;
use operator_api::kinds::extension as api;
use operator_api::{MqttExtension, MqttExtensionStatus, measure};

use super::integrations::invalid;
use super::oci_image::Image;
use super::schema_spec::{config_map, entry};
use super::status::last_error;
use super::wasm_module::{Access, ModuleRequest, Source};
use super::{Declared, Find, Inputs, OtherObjects, Placeholder, RegistryLogin, Traits};
use crate::cluster::SecretFiles;
use crate::cluster::authentication::tls;
use crate::cluster::names::WATCH_LABEL;
use crate::cluster::secret_files::Content;
use crate::enum_conversion::ToConfig;
use crate::policy::{Problem, ProblemReason, ProblemReason::OfKind, Remedy};
use crate::user::SecretData;

/// The module is being fetched or validated.
pub const MODULE_PENDING: ProblemReason = OfKind("ModulePending", Remedy::Wait);
/// The module cannot be downloaded or read.
pub const FETCH_FAILED: ProblemReason = OfKind("FetchFailed", Remedy::External);
/// The module does not have the expected digest.
pub const DIGEST_MISMATCH: ProblemReason = OfKind("DigestMismatch", Remedy::External);
/// No broker could load the module.
pub const INVALID_MODULE: ProblemReason = OfKind("InvalidModule", Remedy::External);
/// The module's `start` hook fails.
pub const START_FAILED: ProblemReason = OfKind("StartFailed", Remedy::External);

impl Declared for MqttExtension {
    type Record = ExtensionRecord;
    const TRAITS: Traits = Traits { objects_max: 64, ..Traits::DEFAULT };

    fn inputs(&self) -> Inputs<'_> {
        let config_maps =
            self.spec.module.config_map_ref.iter().map(|at| at.name.as_str()).collect();
        Inputs { cluster: &self.spec.cluster_ref.name, config_maps }
    }

    fn compile(&self, files: &mut SecretFiles, find: Find<'_>) -> Result<ExtensionRecord, Problem> {
        let (mut spec, mut secrets) = (extension_spec(self, files), SecretData::new());
        if let Some(at) = &self.spec.secret_ref {
            secrets = secret("secretRef", &at.name, find)?;
            let file =
                |key: &String| (key.clone(), files.register(&at.name, key, Content::Optional("")));
            spec.secrets = secrets.keys().map(file).collect();
        }
        spec.validate().map_err(invalid)?;
        let given = self.spec.module.sha256.as_deref();
        let sha256 = given.map(|given| given.trim_start_matches("sha256:").to_lowercase());
        let source = source(&self.spec.module, find)?;
        let module = (find.module)(ModuleRequest { spec: spec.clone(), secrets, source, sha256 })?;
        Ok(ExtensionRecord::new(&spec, module.metadata))
    }

    fn check(record: &ExtensionRecord, _: &OtherObjects<'_>) -> Result<Vec<String>, Problem> {
        let checked = record.check_hooks().map(|()| Vec::new());
        checked
            .map_err(|mistake| invalid(mistake.for_entry(ExtensionRecord::KIND, &record.spec.name)))
    }

    fn placeholder(&self) -> Option<Placeholder> {
        Placeholder::of_extension(self)
    }

    fn count(status: &mut MqttExtensionStatus, whole: &Reported) {
        status.last_error = last_error(whole);
        let Some(tally) = &whole.extension else { return };
        status.digest = Some(tally.digest.clone()).filter(|digest| !digest.is_empty());
        status.hooks.clone_from(&tally.hooks);
        status.calls = Some(tally.calls);
        status.refusals = Some(tally.refusals);
        status.failures = Some(tally.failures);
    }
}

/// The broker's extension settings without secrets. A malformed quantity becomes a value that fails
/// validation.
fn extension_spec(object: &MqttExtension, files: &mut SecretFiles) -> ExtensionSpec {
    let (spec, default) = (&object.spec, ExtensionLimits::DEFAULT);
    let (allow, limits) = (&spec.allow, &spec.limits);
    let bytes = |text: &str| measure::bytes(text).and_then(|it| u32::try_from(it).ok());
    let millis = |text: &str| u32::try_from(measure::duration(text)?.as_millis()).ok();
    let read = |text: &Option<String>, default: u32, parse: fn(&str) -> Option<u32>| {
        text.as_deref().map_or(default, |text| parse(text).unwrap_or(u32::MAX))
    };
    ExtensionSpec {
        name: object.metadata.name.clone().unwrap_or_default(),
        topics: spec.topics.clone(),
        events: spec.events.clone(),
        timer_seconds: spec.timer_seconds,
        settings: spec.settings.clone(),
        allow: ExtensionGrants {
            log: allow.log,
            metrics: allow.metrics,
            attributes: allow.attributes,
            logins: allow.logins,
            disconnect: allow.disconnect,
            publish: allow.publish.clone(),
            retained: allow.retained.clone(),
            http: allow.http.clone(),
            store_bytes: read(&allow.store, 0, bytes),
        },
        tls: tls(&spec.tls, files),
        limits: ExtensionLimits {
            memory_bytes: read(&limits.memory, default.memory_bytes, bytes),
            fuel: limits.fuel.unwrap_or(default.fuel),
            timeout_ms: read(&limits.timeout, default.timeout_ms, millis),
            concurrency: limits.concurrency.unwrap_or(default.concurrency),
        },
        on_failure: spec.on_failure.to_config(),
        order: spec.order,
        ..ExtensionSpec::default()
    }
}

fn source(module: &api::Module, find: Find<'_>) -> Result<Source, Problem> {
    if let Some(at) = &module.config_map_ref {
        let bytes = config_map(at, find.config_map).and_then(|data| entry(at, &data));
        return bytes.map(Source::ConfigMap).map_err(|Problem { reason, message }| {
            Problem::new(reason, format!("spec.module: {message}"))
        });
    }
    if let Some(file) = &module.file {
        return Ok(Source::File(file.clone()));
    }
    let mut access = Access { ca: None, allows_plaintext: module.acknowledge_plaintext };
    if let Some(at) = &module.ca_secret_ref {
        let key = at.key.as_deref().unwrap_or("ca.crt");
        access.ca = Some(secret_value("module.caSecretRef", &at.name, key, find)?);
    }
    let wrong = |message: String| Problem::new(ProblemReason::InvalidSpec, message);
    match (&module.url, &module.sha256, &module.image) {
        (Some(url), Some(_), _) => Ok(Source::Url(url.clone(), access)),
        (None, _, Some(image)) => {
            let image =
                Image::parse(image).map_err(|why| wrong(format!("spec.module.image: {why}")))?;
            let logins = logins(module, &image, find)?;
            Ok(Source::Image { image, logins, access })
        }
        _ => Err(wrong("spec.module: set configMapRef, url with sha256, image or file".into())),
    }
}

/// The credentials for the image. It is an error if the pull secrets have none.
fn logins(
    module: &api::Module,
    image: &Image,
    find: Find<'_>,
) -> Result<Vec<RegistryLogin>, Problem> {
    let secrets = module.pull_secrets.iter().map(|at| {
        let read = |key| secret_value("module.pullSecrets", &at.name, key, find);
        read(".dockerconfigjson").or_else(|problem| read(".dockercfg").or(Err(problem)))
    });
    let logins = super::pull_secret::logins(image, &secrets.collect::<Result<Vec<_>, _>>()?);
    if !logins.is_empty() || module.pull_secrets.is_empty() {
        return Ok(logins);
    }
    let message = format!(
        "spec.module.pullSecrets: none has credentials for {0}: create one with `kubectl create \
         secret docker-registry --docker-server {0}`",
        image.registry
    );
    Err(Problem::new(ProblemReason::SecretIncomplete, message))
}

fn secret(field: &str, name: &str, find: Find<'_>) -> Result<SecretData, Problem> {
    (find.secret)(name).ok_or_else(|| {
        let message = format!(
            "spec.{field}: the Secret {name:?} was not found: create it, with the label \
             {WATCH_LABEL}=true"
        );
        Problem::new(ProblemReason::SecretMissing, message)
    })
}

fn secret_value(field: &str, name: &str, key: &str, find: Find<'_>) -> Result<Vec<u8>, Problem> {
    secret(field, name, find)?.remove(key).ok_or_else(|| {
        let message =
            format!("spec.{field}: the Secret {name:?} needs a value under the key {key:?}");
        Problem::new(ProblemReason::SecretIncomplete, message)
    })
}
