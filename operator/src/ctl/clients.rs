//! The `clients` and `disconnect` commands.

use anyhow::{Result, anyhow};
use broker_admin_api::{
    ClientDetail, ClientEventPage, ClientEventQuery, ClientList, ClientPage, ClientQuery,
    ClientRequest, ClientSummary, DeviceDiagnosis, DisconnectRequest, Disconnected, path,
};
use futures::future::join_all;
use indicatif::HumanBytes;
use serde_json::json;

use super::args::{ClientsArgs, DisconnectArgs};
use super::broker_connections::{Brokers, Responses};
use super::command_context::Session;
use super::devices::format_age;
use super::output::{
    CommandOutput, abbreviated, columns, facts, join_sections, or_dash, printable, relative,
};
use crate::local::table::format_duration;

pub(super) async fn run_clients(session: &Session, args: &ClientsArgs) -> Result<CommandOutput> {
    let cluster = session.cluster_of_broker(args.broker.as_deref()).await?;
    let mut brokers = Brokers::for_cluster(session, &cluster).await?;
    if let Some(client_id) = &args.client_id {
        return describe(session, &brokers, client_id).await;
    }
    brokers.all.retain(|broker| args.broker.as_ref().is_none_or(|name| *name == broker.name));
    let username = match &args.user {
        Some(name) => Some(session.user(name).await?.map_or(name.clone(), |user| user.username())),
        None => None,
    };
    let query = ClientQuery {
        search: args.search.clone(),
        username,
        connected: (args.connected || args.offline).then_some(args.connected),
        offline_durable: args.broker.is_none(),
        by_queue: args.by_queue,
        ..ClientQuery::default()
    };
    let limit = if args.limit == 0 { usize::MAX } else { args.limit };
    let (list, gaps) = list_clients(session, &mut brokers, query, limit).await?;
    gaps.iter().for_each(|gap| session.progress.note(&format!("the list is incomplete: {gap}")));
    let heads =
        ["CLIENT ID", "USER", "STATE", "BROKER", "ADDRESS", "SESSION", "SUBSCRIPTIONS", "QUEUED"];
    let mut text = columns(heads, list.clients.iter().map(client_row));
    if list.clients.is_empty() {
        text += "no clients found\n";
    } else if list.more > 0 {
        text += &format!("… and {} more: use --search, or --limit 0 for all\n", list.more);
    }
    Ok(CommandOutput {
        text,
        json: json!({"clients": list.clients, "more": list.more, "gaps": gaps}),
        is_success: true,
    })
}

/// Drops brokers that cannot list clients, and moves an up-to-date broker to the front.
async fn retain_capable(brokers: &mut Brokers) -> Result<Vec<String>> {
    let nobody = ClientRequest { client_id: String::new() };
    let able = brokers.post_to_all::<Option<ClientDetail>>(path::CLIENTS_DESCRIBE, &nobody).await?;
    brokers.all.retain(|broker| able.received.iter().any(|(name, _)| *name == broker.name));
    let current = brokers.with_cluster_state().await.ok().map(|current| current[0].0.name.clone());
    brokers.all.sort_by_key(|broker| Some(&broker.name) != current.as_ref());
    Ok(able.errors)
}

async fn list_clients(
    session: &Session,
    brokers: &mut Brokers,
    mut query: ClientQuery,
    limit: usize,
) -> Result<(ClientList, Vec<String>)> {
    let mut gaps = retain_capable(brokers).await?;
    let (brokers, mut clients) = (&*brokers, Vec::new());
    loop {
        query.limit = (limit - clients.len()).min(ClientQuery::LIMIT_MAX);
        let asked = brokers.all.iter().enumerate().map(|(at, broker)| {
            // Every broker has all durable sessions, so one lists them.
            let query =
                ClientQuery { offline_durable: query.offline_durable && at == 0, ..query.clone() };
            async move { brokers.post_json(broker, path::CLIENTS_LIST, &query).await }
        });
        let answers = Responses::from_results(join_all(asked).await)?;
        gaps.extend(answers.errors);
        gaps.dedup();
        let mut page = ClientPage::new(&query);
        answers.received.into_iter().for_each(|list| page.merge(list));
        let ClientList { clients: next, more } = page.finish();
        query.after = next.last().cloned();
        clients.extend(next);
        if more == 0 || clients.len() >= limit || query.after.is_none() {
            return Ok((ClientList { clients, more }, gaps));
        }
        session.progress.set_message(&format!("listed {} clients, {more} to go", clients.len()));
    }
}

fn client_row(client: &ClientSummary) -> [String; 8] {
    [
        abbreviated(&client.client_id),
        or_dash(client.username.as_deref().map(abbreviated)),
        if client.connected { "connected" } else { "offline" }.to_owned(),
        or_dash(client.broker.as_ref()),
        or_dash(client.address.as_ref()),
        if client.durable { "durable" } else { "memory" }.to_owned(),
        client.subscriptions.to_string(),
        client.queued_messages.to_string(),
    ]
}

/// The error for a client that was not found. It may be on an unreachable broker.
fn not_found_error(fact: &str, missing: &[String]) -> anyhow::Error {
    match missing {
        [] => anyhow!("{fact}: use `clients --search TEXT` to match part of a client ID"),
        _ => anyhow!("{fact} on the brokers that responded\n{}", missing.join("\n")),
    }
}

async fn describe(session: &Session, brokers: &Brokers, client_id: &str) -> Result<CommandOutput> {
    let request = ClientRequest { client_id: client_id.to_owned() };
    let mut answers =
        brokers.post_to_all::<Option<ClientDetail>>(path::CLIENTS_DESCRIBE, &request).await?;
    // A broker that lags has an old copy of a durable session.
    if let Ok(current) = brokers.with_cluster_state().await {
        answers.received.sort_by_key(|(name, _)| {
            current.iter().rev().position(|(broker, _)| broker.name == *name)
        });
    }
    let found = answers.received.into_iter().filter_map(|(_, detail)| detail);
    let detail = found.max_by_key(|detail| detail.connection.is_some());
    let detail = detail.ok_or_else(|| {
        not_found_error(&format!("{client_id:?} has no session"), &answers.errors)
    })?;
    answers.errors.iter().for_each(|gap| session.progress.note(gap));
    let filters = detail.filters.iter().map(|one| {
        [
            abbreviated(&one.filter),
            one.qos.to_string(),
            one.no_local.to_string(),
            one.retain_as_published.to_string(),
        ]
    });
    let queue = detail.queue.iter().map(|one| {
        let payload = HumanBytes(one.payload_bytes).to_string();
        [
            abbreviated(&one.topic),
            one.qos.to_string(),
            payload,
            or_dash(one.expires_at.map(relative)),
        ]
    });
    let [refusal, timeline] = connection_history(brokers, request).await;
    let text = join_sections([
        refusal,
        session_facts(&detail),
        timeline,
        columns(["SUBSCRIPTION", "QOS", "NO LOCAL", "RETAIN AS PUBLISHED"], filters),
        columns(["OLDEST QUEUED", "QOS", "PAYLOAD", "EXPIRES"], queue),
    ]);
    Ok(CommandOutput { text, json: json!(detail), is_success: true })
}

/// The client's latest refusal, and its last connection events.
async fn connection_history(brokers: &Brokers, request: ClientRequest) -> [String; 2] {
    let Ok(broker) = brokers.most_up_to_date().await else { return Default::default() };
    let client_id = Some(request.client_id.clone());
    let query = ClientEventQuery { client_id, limit: Some(5), ..ClientEventQuery::default() };
    let (diagnosis, page) = futures::join!(
        brokers.post_json::<DeviceDiagnosis>(broker, path::DEVICES_DESCRIBE, &request),
        brokers.post_json::<ClientEventPage>(broker, path::CLIENTS_EVENTS, &query),
    );
    let refusal = diagnosis.ok().and_then(|it| it.refusal);
    let refusal =
        refusal.map(|it| format!("{} ({})\n", printable(&it.summary()), format_age(it.at_ms)));
    let events = page.into_iter().flat_map(|it| it.events);
    let rows =
        events.map(|it| [format_age(it.at_ms), format!("{:?}", it.kind), it.broker, it.reason]);
    [refusal.unwrap_or_default(), columns(["WHEN", "EVENT", "BROKER", "REASON"], rows)]
}

fn session_facts(detail: &ClientDetail) -> String {
    let [id, user, state, broker, address, kind, subscriptions, queued] =
        client_row(&detail.summary);
    let mut lines = vec![("Client ID", id), ("User", user)];
    lines.extend(detail.summary.source.clone().map(|source| ("Source", source)));
    lines.push(("State", state));
    if let Some(link) = &detail.connection {
        let unsent = HumanBytes(link.unsent_bytes);
        lines.extend([
            ("Broker", format!("{broker}, listener {}", or_dash(link.listener.as_ref()))),
            ("Address", address),
            ("Protocol", format!("MQTT {}, login: {}", link.protocol, link.authentication)),
            (
                "Keep alive",
                format!(
                    "{}s, last packet {} ago",
                    link.keep_alive_seconds,
                    format_duration(link.idle_seconds)
                ),
            ),
            (
                "Messages",
                format!("{} in, {} out", link.counters.messages_in, link.counters.messages_out),
            ),
            ("In flight", format!("{} of {}, {unsent} unsent", link.in_flight, link.in_flight_max)),
        ]);
    }
    let end = match (detail.summary.expires_at, detail.session_expiry_seconds) {
        (Some(at), _) => format!("expires {}", relative(at)),
        (None, 0) => "ends with the connection".to_owned(),
        (None, u32::MAX) => "never expires".to_owned(),
        (None, seconds) => format!("expires {} after disconnect", format_duration(seconds.into())),
    };
    lines.extend([
        ("Session", format!("{kind}, {end}")),
        ("Will", or_dash(detail.will_topic.as_deref().map(abbreviated))),
        ("Subscriptions", subscriptions),
        ("Queued", format!("{queued} ({})", HumanBytes(detail.summary.queued_bytes))),
        ("Dropped", detail.summary.dropped_messages.to_string()),
    ]);
    facts(lines)
}

pub(super) async fn disconnect(session: &Session, args: &DisconnectArgs) -> Result<CommandOutput> {
    let brokers = Brokers::for_cluster(session, &session.cluster(None).await?).await?;
    let id = &args.client_id;
    let request = DisconnectRequest { client_id: id.clone(), drop_will: args.no_will };
    let answers = brokers.post_to_all::<Disconnected>(path::CLIENTS_DISCONNECT, &request).await?;
    let found = answers.received.iter().find(|(_, answer)| answer.disconnected);
    let (broker, _) = found
        .ok_or_else(|| not_found_error(&format!("{id:?} is not connected"), &answers.errors))?;
    let line =
        format!("disconnected {id:?} from {broker}; to prevent reconnects, suspend its MqttUser");
    Ok(CommandOutput::success(&line, json!({"client_id": id, "broker": broker})))
}
