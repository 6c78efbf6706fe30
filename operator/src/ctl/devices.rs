//! `devices` and `why device/ID`: the device registry.

use anyhow::Result;
use broker_admin_api::{
    ClientRequest, Device, DeviceDiagnosis, DevicePage, DeviceQuery, DeviceVerdict, path,
};
use operator_api::MqttCluster;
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
    /// Only devices that have sent nothing for this long, such as 30m or 7d.
    #[arg(long, value_name = "DURATION", value_parser = crate::args::parse_duration)]
    not_seen_for: Option<std::time::Duration>,
    /// Only devices that have not published for this long. Pings do not count.
    #[arg(long, value_name = "DURATION", value_parser = crate::args::parse_duration)]
    not_published_for: Option<std::time::Duration>,
    /// Only devices with a refused connection, subscription or message that has not succeeded since.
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
    query.not_seen_for_seconds = args.not_seen_for.unwrap_or_default().as_secs();
    query.not_published_for_seconds = args.not_published_for.unwrap_or_default().as_secs();
    query.only_refused = args.refused;
    query.only_previous_password = args.previous_password;
    let limit = if args.limit == 0 { usize::MAX } else { args.limit };
    let page = list_devices(&brokers, brokers.most_up_to_date().await?, query, limit).await?;
    let mut text = device_table(&page.devices);
    if !page.enabled {
        text += "the device registry is disabled: set spec.brokerConfig.devices.enabled\n";
    } else if page.devices.is_empty() {
        text += "no devices found\n";
    } else if page.more > 0 {
        text += &format!("… and {} more: use --search, or --limit 0 for all\n", page.more);
    }
    Ok(CommandOutput { text, json: json!(page), is_success: true })
}

fn device_table(devices: &[Device]) -> String {
    let rows = devices.iter().map(|it| {
        let refusal = it.refusal.as_ref().zip(it.refusal_headline.as_ref());
        let refusal = refusal.filter(|_| it.is_refusal_current).map(|(refusal, headline)| {
            match &refusal.topic {
                Some(topic) => format!("{headline} (topic {topic})"),
                None => headline.clone(),
            }
        });
        let (user, seen) = (or_dash(it.username.as_ref()), format_age(it.last_seen_ms));
        let published = format_published(it);
        [it.client_id.clone(), user, format_state(it), seen, published, or_dash(refusal)]
    });
    columns(["CLIENT ID", "USER", "STATE", "LAST SEEN", "LAST PUBLISHED", "REFUSAL"], rows)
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

pub(super) fn render_diagnosis(name: &str, diagnosis: &DeviceDiagnosis) -> CommandOutput {
    let DeviceDiagnosis { device, refusal, dormant_subscriptions: dormant, user_devices, .. } =
        diagnosis;
    let of_user = user_devices.first().map(|it| it.client_id.clone());
    let cause = [
        ("Client ID", of_user),
        ("Rule", diagnosis.topic.as_ref().and(diagnosis.rule.clone())),
        ("Refused", refusal.as_ref().map(|it| format_age(it.at_ms))),
        ("Next step", diagnosis.next_step.clone()),
    ];
    let cause = cause.into_iter().filter_map(|(label, value)| Some((label, printable(&value?))));
    let known = device.iter().flat_map(|it| {
        [
            ("State", format_state(it)),
            ("Last seen", format_age(it.last_seen_ms)),
            ("Last published", format_published(it)),
            ("User", or_dash(it.username.as_ref())),
            ("Address", or_dash(it.address.as_ref())),
            ("Last disconnect", or_dash(it.disconnect_reason.as_ref())),
        ]
    });
    let (headline, is_success) = match (diagnosis.verdict, &diagnosis.topic) {
        (Some(verdict), None) => {
            let rule = diagnosis.rule.as_ref().map(|it| format!(": {it}")).unwrap_or_default();
            (format!("{}{rule}", diagnosis.headline), verdict == DeviceVerdict::Healthy)
        }
        (Some(_), Some(_)) if refusal.is_none() => (diagnosis.headline.clone(), false),
        (Some(_), Some(topic)) => (format!("{} (topic {topic})", diagnosis.headline), false),
        (None, _) => (
            diagnosis.summary.clone(),
            refusal.is_none() && dormant.is_empty() && device.as_ref().is_some_and(|it| it.online),
        ),
    };
    let text = join_sections([
        printable(&format!("device/{name}: {headline}")) + "\n",
        facts(cause),
        facts(known.chain(dormant.iter().map(|it| ("Dormant", printable(it))))),
        if user_devices.len() > 1 { device_table(user_devices) } else { String::new() },
    ]);
    CommandOutput { text, json: json!(diagnosis), is_success }
}

/// A broker that fails takes the time of the last message with it.
fn format_published(device: &Device) -> String {
    let is_lost = !device.online && device.disconnect_reason.as_deref() == Some("broker_down");
    if is_lost { "unknown".to_owned() } else { or_dash(device.last_published_ms.map(format_age)) }
}

fn format_state(device: &Device) -> String {
    if device.is_state_unknown {
        return "unknown".to_owned();
    }
    let state = if device.online { "online" } else { "offline" };
    let silent = if device.alerts.iter().any(|it| it == "silent") { ", silent" } else { "" };
    format!("{state} ({}){silent}", format_age(device.since_ms))
}

pub(super) fn format_age(millis: u64) -> String {
    relative(i64::try_from(millis / 1_000).unwrap_or(i64::MAX))
}
