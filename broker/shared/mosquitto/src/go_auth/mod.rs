//! Translates mosquitto-go-auth options to identity providers and an access policy. Pure.
//!
//! The plugin accepts a user or allows a topic if any backend does. Omitting a check can therefore
//! only remove permissions, and is a warning. A restrictive option is either applied or an error.

mod backend;
mod options;
pub(crate) mod records;

use std::path::PathBuf;

use broker_config::{FileProvider, GoAuthPolicy, PolicyPaths, RawProvider};

use crate::error::ConfError;
use crate::model::{Plugin, Security};
use crate::policy::EVERYTHING_ROLE;
use crate::translate::Warning;
use backend::{Backend, Checks, Permissions};
use options::Options;

/// The plugin's default for both of its caches.
const CACHE_SECONDS: u32 = 30;
/// The maximum time for which a provider caches a response.
const CACHE_SECONDS_MAX: u32 = 86_400;

/// The translation of one plugin. An invalid backend yields no provider or permissions.
#[derive(Debug, Clone)]
pub struct GoAuth {
    /// The backends that authenticate users, in query order.
    pub providers: Vec<RawProvider>,
    /// The password file and the ACL file.
    pub policy: PolicyPaths,
    pub(crate) warnings: Vec<Warning>,
    pub(crate) errors: Vec<ConfError>,
}

impl GoAuth {
    /// Translates `plugin` for a listener with this `security`.
    pub fn read(plugin: &Plugin, security: &Security) -> Self {
        let mut options = Options::new(plugin);
        options.required("backends");
        let mut names = options.list("backends").unwrap_or_default();
        let is_usable = check_general_options(&mut options, names.len());
        let mut seen = std::collections::BTreeSet::new();
        names.retain(|name| seen.insert(*name));
        // Mosquitto 2.0 skips plugin ACL checks if it has its own ACL file.
        let own_acl = security.acl_file.as_ref();
        let others = names.iter().filter(|name| is_usable && **name != "files");
        let backends: Vec<Backend> = others
            .filter_map(|name| Backend::read(&mut options, name, own_acl.is_none()))
            .collect();
        let files = Files::read(&mut options, &names, &backends, own_acl.is_some());
        let is_open =
            files.is_open || backends.iter().any(|own| own.permissions == Permissions::Open);
        let mosquitto_acl = is_open || own_acl.is_some();
        let acl = own_acl.map(|own| own.text.as_str()).or(files.acl.filter(|_| !is_open));
        let policy = PolicyPaths {
            password_file: files.passwords.map(PathBuf::from),
            acl_file: acl.map(PathBuf::from),
            go_auth: Some(GoAuthPolicy { mosquitto_acl, ..files.policy }),
            ..PolicyPaths::default()
        };
        let has_permissions = mosquitto_acl
            || acl.is_some()
            || files.provider.is_some()
            || backends.iter().any(|own| own.checks.user && own.permissions != Permissions::None);
        let providers = build_providers(&mut options, files, backends);
        if options.errors.is_empty() {
            options.warn_of_unused();
            if !has_permissions {
                let why = "no user would have any permissions, because a backend authorises only \
                    the users that it authenticates; add acl_file";
                options.refuse("backends", why);
            }
        }
        Self { providers, policy, warnings: options.warnings, errors: options.errors }
    }
}

/// Rejects options that change the username sent to backends. Returns true if none is set.
fn check_general_options(options: &mut Options<'_>, backends: usize) -> bool {
    if options.is_set("use_clientid_as_username") {
        options.refuse(
            "use_clientid_as_username",
            "make clients send a username, and remove this option",
        );
    }
    // The plugin ignores prefixes unless each backend has one.
    if options.is_set("check_prefix")
        && options.list("prefixes").is_some_and(|prefixes| prefixes.len() == backends)
    {
        let why = "every backend receives the full username; remove this option if that is safe";
        options.refuse("check_prefix", why);
    }
    options.errors.is_empty()
}

/// The backend `files`.
#[derive(Default)]
struct Files<'a> {
    passwords: Option<&'a str>,
    acl: Option<&'a str>,
    policy: GoAuthPolicy,
    is_open: bool,
    /// Its users are stored as records, unless a web service authorises them.
    provider: Option<FileProvider>,
}

impl<'a> Files<'a> {
    fn read(
        options: &mut Options<'a>,
        names: &[&str],
        backends: &[Backend],
        has_own_acl: bool,
    ) -> Self {
        if !names.contains(&"files") {
            return Self::default();
        }
        let checks = Checks::read(options, "files");
        let passwords = options.text_or_legacy("files_password_path", "password_path");
        let acl = options.text_or_legacy("files_acl_path", "acl_path").filter(|_| checks.acl);
        let salt_encoding = options.salt_encoding("files");
        let service = backends.iter().find_map(|own| own.provider.http.clone());
        let superuser =
            service.filter(|service| service.superuser_url.is_some() || service.acl_url.is_some());
        let provider = passwords
            .filter(|_| checks.user && superuser.is_some())
            .map(|path| FileProvider { path: path.into(), salt_encoding, superuser });
        let names_only = provider.is_some() || !checks.user;
        let policy = GoAuthPolicy { salt_encoding, names_only, mosquitto_acl: false };
        let is_open = checks.acl && acl.is_none() && names.len() == 1;
        if is_open && !has_own_acl {
            options.warn_of_open_topics("files_acl_path");
        }
        Self { passwords, acl, policy, is_open, provider }
    }
}

fn build_providers(
    options: &mut Options<'_>,
    files: Files<'_>,
    backends: Vec<Backend>,
) -> Vec<RawProvider> {
    let mut sources = Vec::new();
    let asks_service = files.provider.is_some();
    if asks_service {
        sources.push(RawProvider {
            name: "files".to_owned(),
            file: files.provider,
            ..RawProvider::default()
        });
    }
    for Backend { mut provider, checks, permissions } in backends {
        if !checks.user {
            if permissions == Permissions::Asked && !(asks_service && provider.http.is_some()) {
                let why = "grants no permissions, because it is not registered to check users";
                options.warn("backends", &format!("{} {why}", provider.name));
            }
            continue;
        }
        provider.groups.extend(
            (permissions == Permissions::OpenToItsUsers).then(|| EVERYTHING_ROLE.to_owned()),
        );
        sources.push(provider);
    }
    // A token must not reach the other backends as a username.
    sources.sort_by_key(|provider| provider.jwt.is_none());
    let cache_seconds = Some(cache_seconds(options));
    let complete = |provider| RawProvider { cache_seconds, continue_on_refusal: true, ..provider };
    sources.into_iter().map(complete).collect()
}

/// One cached response covers authentication and ACLs, so the shorter time applies.
fn cache_seconds(options: &mut Options<'_>) -> u32 {
    if !options.is_set("cache") {
        return 0;
    }
    let times = ["auth_cache_seconds", "acl_cache_seconds"].into_iter();
    times
        .map(|name| options.number(name).unwrap_or(CACHE_SECONDS))
        .fold(CACHE_SECONDS_MAX, u32::min)
}
