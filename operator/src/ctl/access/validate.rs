//! The `validate` command: checks manifests and expectations without a cluster.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use operator_core::kinds::{DesiredRecords, Find};
use operator_core::policy::{CompiledPolicy, Problem, ProblemReason};
use serde::Serialize;
use serde_json::json;

use super::super::args::GlobalArgs;
use super::super::output::{CommandOutput, printable};
use super::declared::{Declared, DeclaredPolicy};
use super::expectations;
use crate::local::manifest::{Identity, Kind, ManifestObject};

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct ValidateArgs {
    /// A manifest file or directory; - for standard input. May be repeated.
    #[arg(short, long = "filename", value_name = "PATH", required = true)]
    files: Vec<PathBuf>,
    /// A YAML file that lists what users may and may not do. May be repeated.
    #[arg(long, value_name = "FILE")]
    expect: Vec<PathBuf>,
    /// Also fail if there are warnings.
    #[arg(long)]
    strict: bool,
}

/// What is wrong with some manifests.
#[derive(Default, Serialize)]
pub(super) struct Findings {
    pub(super) errors: Vec<String>,
    pub(super) warnings: Vec<String>,
}

pub(in crate::ctl) fn validate(global: &GlobalArgs, args: &ValidateArgs) -> Result<CommandOutput> {
    let declared = Declared::read(&args.files, global.namespace.as_deref())?;
    let mut found = Findings {
        errors: declared.errors.iter().map(ToString::to_string).collect(),
        ..Findings::default()
    };
    for cluster in declared.clusters() {
        if !declared.objects.contains_key(&cluster) {
            found.warnings.push(format!(
                "no valid manifest defines {cluster}, so its default settings are assumed"
            ));
        }
        match declared.policy(&cluster) {
            Ok(policy) => {
                found.add_policy(&declared, &cluster, &policy.compiled);
                found.add_integrations(&declared, &cluster, &policy);
            }
            Err(error) => found.errors.push(error.to_string()),
        }
    }
    let mut results = Vec::new();
    // With an object missing, a `deny` could pass for the wrong reason.
    if !args.expect.is_empty() && found.errors.is_empty() {
        let policy = declared.policy(&declared.only_cluster(global.cluster.as_deref())?)?;
        for path in &args.expect {
            results.extend(check_file(path, &policy).with_context(|| path.display().to_string())?);
        }
    }
    let (checked, failures) = (results.len(), Vec::from_iter(results.into_iter().flatten()));
    let mut text = found.render()
        + &String::from_iter(failures.iter().map(|it| format!("failed: {}\n", printable(it))));
    let (objects, Findings { errors, warnings }) = (declared.objects.len(), found);
    text += &format!(
        "valid objects: {objects}, errors: {}, warnings: {}",
        errors.len(),
        warnings.len()
    );
    text += &match (args.expect.is_empty(), errors.is_empty()) {
        (true, _) => "\n".to_owned(),
        (false, true) => format!(", expectations met: {} of {checked}\n", checked - failures.len()),
        (false, false) => ". Fix the errors to check the expectations\n".to_owned(),
    };
    let is_success =
        errors.is_empty() && failures.is_empty() && (!args.strict || warnings.is_empty());
    let json = json!({"objects": objects, "errors": errors, "warnings": warnings, "expectations": checked, "failures": failures});
    Ok(CommandOutput { text, json, is_success })
}

fn check_file(path: &Path, policy: &DeclaredPolicy) -> Result<Vec<Option<String>>> {
    let text = broker_config::text_decoding::decode(std::fs::read(path)?);
    let results = expectations::parse(&text)?.into_iter().map(|it| it.check(policy));
    Ok(results.collect::<Result<Vec<_>>>()?.concat())
}

impl Findings {
    pub(super) fn render(&self) -> String {
        let all = self
            .errors
            .iter()
            .map(|it| ("error", it))
            .chain(self.warnings.iter().map(|it| ("warning", it)));
        all.map(|(label, text)| format!("{label}: {}\n", printable(text))).collect()
    }

    /// Adds the findings for those users and ACLs of a policy that the manifests declare.
    pub(super) fn add_policy(
        &mut self,
        declared: &Declared,
        cluster: &Identity,
        policy: &CompiledPolicy,
    ) {
        self.errors.extend(policy.problems.iter().map(|it| format!("{cluster}: {}", it.message)));
        for (identity, stored) in
            declared.objects.iter().filter(|it| it.1.object.cluster().as_ref() == Some(cluster))
        {
            let (key, at) = (identity.key_in(cluster), |text: &str| {
                format!("{}: {identity}: {text}", stored.source)
            });
            let acl = policy.acls.get(&key).filter(|_| identity.kind == Kind::Acl);
            let user = policy.users.get(&key).filter(|_| identity.kind == Kind::User);
            let problems = acl.map(|it| &it.problems).or(user.map(|it| &it.problems));
            self.errors.extend(problems.into_iter().flatten().map(|it| at(&it.message)));
            self.warnings
                .extend(acl.into_iter().flat_map(|it| it.all_warnings()).map(|it| at(&it)));
        }
    }

    /// Secrets, ConfigMaps and modules often come from elsewhere, so their absence is no error.
    fn add_integrations(
        &mut self,
        declared: &Declared,
        cluster: &Identity,
        policy: &DeclaredPolicy,
    ) {
        let objects = declared.of_cluster(cluster).filter_map(|it| match it {
            ManifestObject::Declared(object) => Some(object.clone()),
            _ => None,
        });
        let objects = Vec::from_iter(objects);
        let find = Find {
            secret: &|name| match declared.get(Kind::Secret, &cluster.namespace, name)? {
                ManifestObject::Secret(it) => Some(it.1.clone()),
                _ => None,
            },
            config_map: &|name| match declared.get(Kind::ConfigMap, &cluster.namespace, name)? {
                ManifestObject::ConfigMap(it) => Some(it.1.clone()),
                _ => None,
            },
            module: &|_| {
                Err(Problem { reason: ProblemReason::Propagating, message: String::new() })
            },
        };
        let problems =
            DesiredRecords::of(&policy.validated, &objects, Path::new("/"), find).problems();
        for object in &objects {
            let problem = problems.get(&object.key()).filter(|it| it.reason.needs_edit());
            self.errors.extend(
                problem.map(|it| format!("{} {}: {}", object.kind(), object.name(), it.message)),
            );
        }
    }
}
