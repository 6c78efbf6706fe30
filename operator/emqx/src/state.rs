//! Imports the retained messages and bans of an export.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use broker_admin_api::BanKind;
use broker_core::bans::Ban;
use broker_core::codec::UserProperties;
use broker_core::codec::packet::{Publish, PublishProperties};
use broker_core::router::Message;
use broker_core::topic::{LEVELS_MAX, TopicName};
use broker_core::types::{Millis, QoS};
use operator_migration::Difference::{Different, Unsupported, Wider};
use operator_migration::{Error, Location, Plan, file_name};

use crate::Source;
use crate::erlang::Term;
use crate::erlang::binary::table_rows;

/// Maximum characters of a ban's reason.
const REASON_CHARACTERS_MAX: usize = 64;
/// The tables that the import reads, and the retainer's indexes.
const KNOWN_TABLES: [&str; 8] = [
    "emqx_acl",
    "emqx_app",
    "emqx_authn_mnesia",
    "emqx_banned",
    "emqx_banned_rules",
    "emqx_retainer_index",
    "emqx_retainer_index_meta",
    "emqx_retainer_message",
];

impl Source<'_> {
    /// The file of an exported table. An export can leave tables out.
    pub(crate) fn table_file(&self, table: &str) -> Option<String> {
        Some(format!("{}/{table}", self.tables.as_ref()?)).filter(|name| self.input.has(name))
    }

    /// The rows of an exported table. Their line is their number.
    pub(crate) fn exported_rows(&self, table: &str) -> Result<Vec<(Vec<Term>, Location)>, Error> {
        let Some(name) = self.table_file(table) else { return Ok(Vec::new()) };
        let file = Location::of_file(&name);
        let rows = table_rows(&self.input.bytes(&name)?, table).map_err(|offset| {
            file.error(format!("it is damaged or too large at byte {offset}: export again"))
        })?;
        Ok(rows.into_iter().zip(1..).map(|(row, number)| (row, file.plus_lines(number))).collect())
    }
}

/// EMQX takes a WebSocket client's address from `X-Forwarded-For`, whoever sends it.
fn report_forwarded_address(source: &Source<'_>, ban: &Location, plan: &mut Plan<'_>) {
    let listeners =
        ["ws", "wss"].map(|kind| source.config.root().get("listeners").get(kind).members());
    let is_explicit =
        listeners.iter().flatten().any(|(_, it)| it.get("websocket.proxy_address_header").is_set());
    let text = "These bans miss WebSocket clients behind a proxy until you set the listener's proxy.forwardedHeader";
    plan.report_line(if is_explicit { Wider } else { Different }, text, ban);
}

pub(crate) fn import_state(source: &Source<'_>, plan: &mut Plan<'_>) -> Result<(), Error> {
    if source.tables.is_none() {
        let text = "The input has no export, so retained messages, bans and all that was added in the dashboard are missing. Add the archive of `emqx ctl data export`";
        plan.report.add(Unsupported, text);
    }
    for table in ["emqx_retainer_message", "emqx_banned"] {
        if source.tables.is_some() && source.table_file(table).is_none() {
            let text = "The export lacks these tables, so their retained messages or bans are missing. Export all tables";
            plan.report.entry_for(Unsupported, text, table);
        }
    }
    let is_table = |name: &&str| source.table_file(file_name(name)).is_some_and(|it| it == *name);
    for name in
        source.input.names().filter(is_table).map(file_name).filter(|it| !KNOWN_TABLES.contains(it))
    {
        let text = "These tables of the export are not read. They may have dashboard accounts, or SCRAM, PSK or namespaced users";
        plan.report.entry_for(Unsupported, text, name);
    }
    let now = plan.options.now;
    for (row, at) in
        [source.exported_rows("emqx_banned")?, source.exported_rows("emqx_banned_rules")?].concat()
    {
        let until = row.get(4).and_then(Term::integer).unwrap_or(i64::MAX).min(u32::MAX.into());
        if until <= now.as_second() {
            continue;
        }
        let reason = row
            .get(2)
            .and_then(Term::text)
            .unwrap_or_default()
            .chars()
            .take(REASON_CHARACTERS_MAX)
            .collect();
        let subject = row.first().and_then(parse_ban_subject);
        match subject.and_then(|(kind, value)| Ban::new(kind, &value, until, reason, now.as_second()).ok()) {
            Some(ban) => {
                match ban.kind {
                    BanKind::Username => plan.username_restrictions.push(at.to_string()),
                    BanKind::Address => report_forwarded_address(source, &at, plan),
                    BanKind::ClientId => {}
                }
                plan.bans.push(ban);
            }
            None => plan.report_line(Wider, "Dunlin bans only exact names, addresses and networks. Ban these clients individually", &at),
        }
    }
    add_retained(source, plan)?;
    if plan.options.without_retained {
        let count = std::mem::take(&mut plan.retained).len();
        let which = if count == 0 { "The".to_owned() } else { format!("The export's {count}") };
        let text = format!(
            "{which} retained messages are left for a bridge to copy. EMQX may send only 1,000 per subscription, so first raise retainer.delivery_rate and mqtt.max_mqueue_len, and then compare the counts"
        );
        plan.report.add(Different, &text);
    }
    if !plan.retained.is_empty() {
        let text = "state.backup has the retained messages at the time of the export. A bridge would overwrite EMQX's newer ones with them, so import with --without-retained for a gradual cut-over";
        plan.report.add(Different, text);
    }
    Ok(())
}

fn add_retained(source: &Source<'_>, plan: &mut Plan<'_>) -> Result<(), Error> {
    let banned = plan.bans.iter().filter(|ban| ban.kind == BanKind::ClientId);
    let banned = BTreeSet::from_iter(banned.map(|ban| ban.value.clone()));
    let now = plan.options.now;
    for (row, at) in source.exported_rows("emqx_retainer_message")? {
        let message = parse_retained(&row)
            .ok_or_else(|| at.error("this retained message has an unknown format"))?;
        let publisher = row.get(1).and_then(|message| message.tuple().get(3)?.text());
        if publisher.is_some_and(|id| banned.contains(id)) {
            let text = "These retained messages are omitted, because EMQX withholds them while their publisher is banned";
            plan.report_line(Different, text, &at);
        } else if !message.topic().starts_with("$SYS/")
            && message.expires_at().0 > now.as_millisecond().unsigned_abs()
        {
            plan.retained.insert(message.topic().into(), Arc::new(message));
        }
    }
    Ok(())
}

fn parse_ban_subject(subject: &Term) -> Option<(BanKind, String)> {
    let (tag, value) = subject.tagged()?;
    Some(match (tag, value.tuple()) {
        ("clientid", _) => (BanKind::ClientId, value.text()?.to_owned()),
        ("username", _) => (BanKind::Username, value.text()?.to_owned()),
        ("peerhost", _) => (BanKind::Address, parse_address(value)?.to_string()),
        ("peerhost_net", [first, _, length]) => {
            (BanKind::Address, format!("{}/{}", parse_address(first)?, length.integer()?))
        }
        _ => return None,
    })
}

fn parse_address(term: &Term) -> Option<IpAddr> {
    let parts: Vec<u16> =
        term.tuple().iter().map(|part| part.integer()?.try_into().ok()).collect::<Option<_>>()?;
    match <[u16; 4]>::try_from(parts) {
        Ok(parts) => Some(Ipv4Addr::from(parts.map(|part| part as u8)).into()),
        Err(parts) => Some(Ipv6Addr::from(<[u16; 8]>::try_from(parts).ok()?).into()),
    }
}

fn parse_retained(row: &[Term]) -> Option<Message> {
    let [_levels, message, expiry] = row else { return None };
    let [_, _id, qos, _from, _flags, headers, topic, payload, ..] = message.tuple() else {
        return None;
    };
    let property = |name| headers.get("properties")?.get(name);
    let pairs = property("User-Property").map_or(&[][..], Term::items).iter();
    let pairs =
        Vec::from_iter(pairs.filter_map(|pair| {
            Some((pair.tuple().first()?.text()?, pair.tuple().get(1)?.text()?))
        }));
    TopicName::parse(topic.text()?, LEVELS_MAX).ok()?;
    let mut bytes = Vec::new();
    flatten_iolist(payload, &mut bytes)?;
    let publish = Publish {
        dup: false,
        qos: QoS::from_u8(qos.integer()?.try_into().ok()?)?,
        retain: true,
        topic: topic.text()?,
        packet_id: None,
        properties: PublishProperties {
            payload_is_utf8: property("Payload-Format-Indicator").map(|it| it.integer() == Some(1)),
            content_type: property("Content-Type").and_then(Term::text),
            response_topic: property("Response-Topic").and_then(Term::text),
            correlation_data: property("Correlation-Data").and_then(Term::bytes),
            user_properties: UserProperties::from_pairs(&pairs),
            ..PublishProperties::default()
        },
        payload: &bytes,
    };
    let expires_at =
        expiry.integer().filter(|at| *at > 0).map_or(Millis::NEVER, |at| Millis(at.unsigned_abs()));
    Message::new(&publish, expires_at).ok().filter(|message| message.as_publish().is_some())
}

/// A rule's payload may be a nested list of bytes and binaries.
fn flatten_iolist(data: &Term, bytes: &mut Vec<u8>) -> Option<()> {
    match data {
        Term::List(items) => items.iter().try_for_each(|item| flatten_iolist(item, bytes)),
        Term::Integer(byte) => u8::try_from(*byte).ok().map(|byte| bytes.push(byte)),
        _ => data.bytes().map(|more| bytes.extend(more)),
    }
}
