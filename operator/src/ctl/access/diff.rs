//! The `diff` command: previews the effects of manifests on a running cluster's clients.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use broker_admin_api::path;
use broker_policy::preview::{Affected, Example, Preview, PreviewRequest};
use futures::future::try_join_all;
use kube::ResourceExt as _;
use operator_api::MqttCluster;
use serde_json::json;

use super::super::broker_connections::{Brokers, readable_error};
use super::super::command_context::Session;
use super::super::output::{CommandOutput, abbreviated, columns, join_sections, printable};
use super::declared::Declared;
use super::overlay::{Overlay, overlay};
use super::validate::Findings;
use crate::args::parse_duration;
use crate::local::manifest::{Identity, Kind};

/// How long a broker may take to check its sessions.
const SCAN_TIMEOUT: Duration = Duration::from_secs(300);
/// Maximum permissions in the table. JSON has all.
const ROWS_MAX: usize = 50;

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct DiffArgs {
    /// A manifest file or directory; - for standard input. May be repeated.
    #[arg(short, long = "filename", value_name = "PATH", required = true)]
    files: Vec<PathBuf>,
    /// Assume that the MqttUsers and MqttAcls which the manifests lack are deleted.
    #[arg(long)]
    prune: bool,
    /// Also watch the traffic for this long, up to 1h, for publishers that would be denied.
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    watch: Option<Duration>,
    /// Exit with 1 if anyone would lose a permission, a connection or a subscription.
    #[arg(long)]
    fail_on_loss: bool,
}

pub(in crate::ctl) async fn diff(session: &Session, args: &DiffArgs) -> Result<CommandOutput> {
    let watch = args.watch.unwrap_or_default();
    ensure!(watch <= Duration::from_hours(1), "--watch can be at most 1h");
    let declared = Declared::read(&args.files, Some(&session.namespace))?.ensure_valid()?;
    let at = match declared.clusters().is_empty() {
        true => None,
        false => Some(declared.only_cluster(session.cluster_flag.as_deref())?),
    };
    let session = &session.in_namespace(at.as_ref().map(|it| &*it.namespace));
    let cluster = session.cluster(at.as_ref().map(|it| &*it.name)).await?;
    let at = Identity {
        kind: Kind::Cluster,
        namespace: session.namespace.clone(),
        name: cluster.name_any(),
    };
    session.progress.set_message("reading the users and ACLs");
    let Overlay { compiled, mut request, not_evaluated } =
        overlay(session, cluster.clone(), (&declared, &at), args.prune).await?;
    let mut found = Findings::default();
    found.add_policy(&declared, &at, &compiled);
    if !not_evaluated.is_empty() {
        let fields = not_evaluated.join(", ");
        found.warnings.push(format!("{at}: the preview does not evaluate the change of {fields}"));
    }
    request.watch_seconds = watch.as_secs_f64().ceil() as u32;
    session.progress.set_message(if watch.is_zero() {
        "checking the sessions"
    } else {
        "watching the traffic"
    });
    let preview = query_brokers(session, &cluster, request).await?;
    let is_success = found.errors.is_empty()
        && !(args.fail_on_loss && (preview.has_loss() || preview.incomplete));
    let text = join_sections([found.render(), render(&preview, args.watch.is_some())]);
    let mut json = json!(preview);
    (json["errors"], json["warnings"], json["loss"]) =
        (json!(found.errors), json!(found.warnings), json!(preview.has_loss()));
    json["notEvaluated"] = json!(not_evaluated);
    Ok(CommandOutput { text, json, is_success })
}

/// Every broker must answer, because each has its own clients.
async fn query_brokers(
    session: &Session,
    cluster: &MqttCluster,
    request: PreviewRequest,
) -> Result<Preview> {
    let brokers = &Brokers::for_cluster(session, cluster).await?;
    let newest = &brokers.most_up_to_date().await?.name;
    let timeout = SCAN_TIMEOUT + Duration::from_secs(request.watch_seconds.into());
    let parts = brokers.all.iter().map(|broker| {
        let request = PreviewRequest { replicated: broker.name == *newest, ..request.clone() };
        async move {
            let part =
                brokers.admin.post_within(timeout, broker, path::POLICY_PREVIEW, &request).await;
            part.map_err(readable_error)
                .context("a preview needs an answer from every broker, of version 0.4.0 or later")
        }
    });
    let mut all = Preview::default();
    try_join_all(parts).await?.into_iter().for_each(|part| all.merge(part));
    Ok(all)
}

fn render(preview: &Preview, has_watched: bool) -> String {
    let rows = preview.permissions.iter().take(ROWS_MAX).map(|it| {
        let what = &it.permission;
        let named = if it.users.count > 0 { &it.users } else { &it.sessions };
        [
            (if what.gained { "gain" } else { "lose" }).to_owned(),
            format!("{} {}{}", what.action, abbreviated(&what.topic), what.conditions)
                .trim_end()
                .to_owned(),
            it.users.count.to_string(),
            it.sessions.count.to_string(),
            examples(named).join(", "),
        ]
    });
    let mut table = columns(["CHANGE", "PERMISSION", "USERS", "SESSIONS", "EXAMPLES"], rows);
    match preview.permissions.len() {
        0 => table += "No permission changes.\n",
        count if count > ROWS_MAX => {
            table += &format!("… and {} more: use -o json\n", count - ROWS_MAX)
        }
        _ => {}
    }
    let section = |title: &str, affected: &Affected| {
        let lines = examples(affected).into_iter().map(|it| format!("  {}\n", printable(&it)));
        format!("{title}: {}\n{}", affected.count, String::from_iter(lines))
    };
    let mut effects = section("Clients that would be disconnected", &preview.disconnected);
    effects += &section("Subscriptions that would become dormant", &preview.dormant);
    if has_watched {
        effects += &section("Publishers that would have been denied", &preview.denied_publishers);
    }
    effects += &format!("Sessions checked: {}. Nothing was applied.\n", preview.sessions);
    if preview.incomplete {
        effects += "The change is too large to analyse completely: preview it in parts.\n";
    }
    join_sections([table, effects])
}

fn examples(affected: &Affected) -> Vec<String> {
    let one = |Example { username, client_id, topic }: &Example| {
        let user = username.as_deref().unwrap_or("anonymous");
        let who = client_id
            .as_ref()
            .filter(|id| *id != user)
            .map_or(user.to_owned(), |id| format!("{id} (user {user})"));
        topic.as_ref().map_or(who.clone(), |topic| format!("{who}: {topic}"))
    };
    let more = (affected.count > affected.examples.len() as u64).then(|| "…".to_owned());
    affected.examples.iter().map(one).chain(more).collect()
}
