//! `export`: a user's data as one JSON document.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use jiff::Timestamp;
use serde_json::json;

use super::{Inventory, PersonArgs, Session};
use crate::ctl::output::CommandOutput;

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct ExportArgs {
    #[command(flatten)]
    person: PersonArgs,
    /// Write to a new file that only you can read [default: standard output].
    #[arg(short, long)]
    file: Option<PathBuf>,
}

pub(in crate::ctl) async fn export(session: &Session, args: &ExportArgs) -> Result<CommandOutput> {
    let inventory = Inventory::collect(session, &args.person).await?;
    let (mut messages, mut gaps) = (Vec::new(), inventory.broker_errors.clone());
    let read = inventory.visit_messages(session, |message| {
        if message.payload.is_none() && message.payload_base64.is_none() {
            gaps.push(format!(
                "a message to {} is too large: its payload is omitted",
                message.topic
            ));
        }
        messages.push(json!(message));
    });
    read.await?;
    let mut document = json!(inventory.person);
    document["username"] = json!(args.person.user);
    document["cluster"] = json!(format!("{}/{}", session.namespace, inventory.cluster));
    document["time"] = Timestamp::now().as_second().into();
    document["objects"] = json!(inventory.objects.users);
    document["messages"] = messages.into();
    document["audit"] = json!(inventory.audit_lines().await?);
    document["devices"] = json!(inventory.devices().await?);
    document["gaps"] = json!(gaps);
    session.progress.stop();
    gaps.iter().for_each(|gap| session.progress.note(&format!("the export is incomplete: {gap}")));
    inventory.uncertain_topics().for_each(|note| session.progress.note(&note));

    let is_success = gaps.is_empty();
    let Some(path) = args.file.as_ref().filter(|path| path.as_os_str() != "-") else {
        CommandOutput { json: document, ..CommandOutput::STREAMED }.print(true)?;
        return Ok(CommandOutput { is_success, ..CommandOutput::STREAMED });
    };
    let shown = path.display().to_string();
    write(path, &format!("{document:#}\n"))
        .with_context(|| format!("cannot write {shown} (choose another file with -f)"))?;
    Ok(CommandOutput {
        is_success,
        ..CommandOutput::success(&format!("wrote {shown}"), json!({"file": shown, "gaps": gaps}))
    })
}

fn write(path: &Path, text: &str) -> std::io::Result<()> {
    let mut file = crate::os::create_private_file(path)?;
    file.write_all(text.as_bytes()).inspect_err(|_| drop(std::fs::remove_file(path)))
}
