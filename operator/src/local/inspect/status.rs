//! `mqtt-operator local status`: checks whether all objects are Ready, and lists problems. IO.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use operator_api::Condition;
use operator_core::cluster::disk_clock_conditions;

use super::super::manifest::{Identity, Kind, ManifestObject, Objects};
use super::super::state_directory::StateDir;
use super::super::store::Store;
use super::super::terminal::write_out;
use crate::args::StatusArgs;

const LOOK: Duration = Duration::from_millis(100);
/// Maximum number of problems to print.
const LINES_MAX: usize = 20;

/// Reports whether all objects are Ready, polling if `--wait` is set.
///
/// # Errors
/// The state directory cannot be found.
pub(in super::super) async fn status(args: &StatusArgs) -> anyhow::Result<ExitCode> {
    let state = StateDir::new(&args.state.state)?;
    let started = Instant::now();
    loop {
        let looked = Instant::now();
        let missing = check_all_ready(&state);
        if let Ok(ready) = &missing {
            write_out(&format!("{ready}\n"));
            return Ok(ExitCode::SUCCESS);
        }
        if started.elapsed() >= args.wait.unwrap_or_default() {
            let lines = missing.err().unwrap_or_default();
            let more = lines.len().saturating_sub(LINES_MAX);
            for line in lines.iter().take(LINES_MAX) {
                write_out(&format!("{line}\n"));
            }
            if more > 0 {
                write_out(&format!("… and {more} more\n"));
            }
            return Ok(ExitCode::FAILURE);
        }
        // Reading many objects is slow, so leave most of the CPU time to the operator.
        tokio::time::sleep(LOOK.max(looked.elapsed() * 4)).await;
    }
}

/// Returns a summary if all objects are Ready, or else the problems.
fn check_all_ready(state: &StateDir) -> Result<String, Vec<String>> {
    if !state.is_running() {
        return Err(vec![state.not_running_message()]);
    }
    let session = state.session().filter(|session| session.is_started);
    let Some(session) = session else { return Err(vec!["the operator is starting".to_owned()]) };
    if let Some((inputs, read)) = session.inputs.as_ref().zip(session.files.as_ref())
        && inputs.version() != *read
    {
        return Err(vec![format!("{} has changed, and has not been read yet", session.manifests)]);
    }
    let mut missing: Vec<String> = session
        .complaints
        .iter()
        .filter(|complaint| complaint.is_refusal)
        .map(|complaint| format!("refused: {complaint}"))
        .collect();
    let store = Store::new(state);
    let mut objects = Objects::new();
    // Clusters first: while one is not Ready, there is no need to look at its thousands of users.
    for kind in
        [Kind::Cluster, Kind::Acl, Kind::User, Kind::Backup].into_iter().chain(Kind::declared())
    {
        let found = store.load_kind(kind);
        missing
            .extend(found.iter().filter_map(|(id, stored)| not_ready_reason(id, &stored.object)));
        objects.extend(found);
        if !missing.is_empty() {
            let unready = missing.concat();
            missing
                .extend(host_faults(&objects).filter(|it| !unready.contains(it)).map(Into::into));
            return Err(missing);
        }
    }
    if objects.is_empty() {
        missing.push(format!("{} contains no objects", session.manifests));
    } else if session.is_applying {
        missing.push("the latest edit is not enforced yet".to_owned());
    }
    if missing.is_empty() {
        let warnings = String::from_iter(host_faults(&objects).flat_map(|it| ["\nwarning: ", it]));
        Ok(format!(
            "all {} are Ready{warnings}{}",
            format_object_count(&objects),
            operator_down_budgets(&objects)
        ))
    } else {
        Err(missing)
    }
}

/// The brokers' full disks, repairs, losses and skewed clocks.
fn host_faults(objects: &Objects) -> impl Iterator<Item = &str> {
    let statuses = objects.values().filter_map(|stored| match &stored.object {
        ManifestObject::Cluster(cluster) => cluster.status.as_ref(),
        _ => None,
    });
    statuses.flat_map(|status| &status.conditions).flat_map(disk_clock_conditions::listed_faults)
}

/// One line per cluster, stating how long its certificates last without the operator.
fn operator_down_budgets(objects: &Objects) -> String {
    let lines = objects.iter().filter_map(|(identity, stored)| {
        let ManifestObject::Cluster(cluster) = &stored.object else { return None };
        let until = cluster.status.as_ref()?.operator_down_budget.as_ref()?.until.as_ref()?.0;
        Some(format!("\nthe certificates of {identity} are valid until {until} or longer"))
    });
    lines.collect()
}

fn format_object_count(objects: &Objects) -> String {
    match objects.len() {
        1 => "of 1 object".to_owned(),
        count => format!("{count} objects"),
    }
}

fn not_ready_reason(identity: &Identity, object: &ManifestObject) -> Option<String> {
    let declared;
    let conditions: &[Condition] = match object {
        ManifestObject::Cluster(object) => object.status.as_ref().map(|s| &*s.conditions),
        ManifestObject::User(object) => object.status.as_ref().map(|s| &*s.conditions),
        ManifestObject::Acl(object) => object.status.as_ref().map(|s| &*s.conditions),
        ManifestObject::Backup(object) => object.status.as_ref().map(|s| &*s.conditions),
        ManifestObject::Declared(object) => {
            declared = object.status();
            declared.as_ref().map(|s| &*s.conditions)
        }
        ManifestObject::Secret(_) | ManifestObject::ConfigMap(_) => return None,
    }
    .unwrap_or_default();
    let generation = object.metadata().generation;
    let ready = conditions.iter().find(|condition| condition.type_ == "Ready");
    match ready {
        Some(ready) if ready.observed_generation != generation => {
            Some(format!("{identity}: the latest edit has not been reconciled yet"))
        }
        Some(ready) if ready.status == "True" => None,
        Some(ready) => Some(format!("{identity}: {}: {}", ready.reason, ready.message)),
        None => Some(format!("{identity}: not reconciled yet")),
    }
}
