//! `devices` and `why device/ID`: the device registry.

use anyhow::Result;
use broker_admin_api::{
    ClientRequest, Device, DeviceDiagnosis, DevicePage, DeviceQuery, DeviceRefusal, path,
};
use operator_api::latest::MqttCluster;
use serde_json::json;

use super::broker_connections::Brokers;
use super::command_context::Session;
use super::output::{CommandOutput, columns, facts, join_sections, or_dash, printable, relative};
use crate::broker_admin::BrokerEndpoint;

/// The largest page that brokers return.
const PAGE_MAX: usize = 1_000;

#[derive(Debug, clap::Args)]
pub(super) struct DevicesArgs {
    /// Only devices whose client ID or username contains this text.
    #[arg(long, default_value = "", hide_default_value = true)]
    search: String,
    /// Only online devices.
    #[arg(long, conflicts_with = "offline")]
    online: bool,
    /// Only offline devices.
    #[arg(long)]
    offline: bool,
    /// Only devices that have sent nothing for this long, such as 30m or 24h.
    #[arg(long, value_name = "DURATION")]
    not_seen_for: Option<jiff::SignedDuration>,
    /// Only devices whose latest connection attempt, subscription or message was refused.
    #[arg(long)]
    refused: bool,
    /// Only devices that have not logged in with the new password of their user's rotation.
    #[arg(long)]
    previous_password: bool,
    /// Maximum number of devices; 0 lists all.
    #[arg(long, default_value_t = 100)]
    limit: usize,
}

pub(super) async fn run_devices(session: &Session, args: &DevicesArgs) -> Result<CommandOutput> {
    let brokers = Brokers::for_cluster(session, &session.cluster(None).await?).await?;
    let mut query = DeviceQuery::default();
    query.search.clone_from(&args.search);
    query.online = (args.online || args.offline).then_some(args.online);
    query.not_seen_for_seconds = args.not_seen_for.map_or(0, |it| it.as_secs().unsigned_abs());
    query.only_refused = args.refused;
    query.only_previous_password = args.previous_password;
    let limit = if args.limit == 0 { usize::MAX } else { args.limit };
    let page = list_devices(&brokers, brokers.most_up_to_date().await?, query, limit).await?;
    let rows = page.devices.iter().map(|it| {
        let refusal = it.refusal.as_ref().map(DeviceRefusal::summary);
        let (user, seen) = (or_dash(it.username.as_ref()), format_age(it.last_seen_ms));
        [it.client_id.clone(), user, format_state(it), seen, or_dash(refusal)]
    });
    let mut text = columns(["CLIENT ID", "USER", "STATE", "LAST SEEN", "LAST REFUSAL"], rows);
    if !page.enabled {
        text += "the device registry is disabled: set spec.brokerConfig.devices.enabled\n";
    } else if page.devices.is_empty() {
        text += "no devices found\n";
    } else if page.more > 0 {
        text += &format!("… and {} more: use --search, or --limit 0 for all\n", page.more);
    }
    Ok(CommandOutput { text, json: json!(page), is_success: true })
}

/// Joins pages, up to `limit` devices.
pub(super) async fn list_devices(
    brokers: &Brokers,
    broker: &BrokerEndpoint,
    mut query: DeviceQuery,
    limit: usize,
) -> Result<DevicePage> {
    let mut devices = Vec::new();
    loop {
        query.limit = Some((limit - devices.len()).min(PAGE_MAX));
        let mut page: DevicePage = brokers.post_json(broker, path::DEVICES_LIST, &query).await?;
        devices.append(&mut page.devices);
        if page.next.is_none() || devices.len() >= limit {
            return Ok(DevicePage { devices, ..page });
        }
        query.after = page.next;
    }
}

pub(super) async fn diagnose(
    session: &Session,
    cluster: &MqttCluster,
    client_id: &str,
) -> Result<DeviceDiagnosis> {
    let brokers = Brokers::for_cluster(session, cluster).await?;
    let request = ClientRequest { client_id: client_id.to_owned() };
    brokers.post_json(brokers.most_up_to_date().await?, path::DEVICES_DESCRIBE, &request).await
}

pub(super) fn render_diagnosis(client_id: &str, diagnosis: &DeviceDiagnosis) -> CommandOutput {
    let DeviceDiagnosis { device, refusal, dormant_subscriptions: dormant, summary, .. } =
        diagnosis;
    let refused = refusal.iter().map(|it| ("Refused", format_age(it.at_ms)));
    let known = device.iter().flat_map(|it| {
        [
            ("State", format_state(it)),
            ("Last seen", format_age(it.last_seen_ms)),
            ("User", or_dash(it.username.as_ref())),
            ("Address", or_dash(it.address.as_ref())),
            ("Last disconnect", or_dash(it.disconnect_reason.as_ref())),
        ]
    });
    let headline = printable(&format!("device/{client_id}: {summary}")) + "\n";
    let is_success =
        refusal.is_none() && dormant.is_empty() && device.as_ref().is_some_and(|it| it.online);
    let text = join_sections([
        headline,
        facts(refused.chain(known).chain(dormant.iter().map(|it| ("Dormant", printable(it))))),
    ]);
    CommandOutput { text, json: json!(diagnosis), is_success }
}

fn format_state(device: &Device) -> String {
    format!(
        "{} ({})",
        if device.online { "online" } else { "offline" },
        format_age(device.since_ms)
    )
}

pub(super) fn format_age(millis: u64) -> String {
    relative(i64::try_from(millis / 1_000).unwrap_or(i64::MAX))
}
