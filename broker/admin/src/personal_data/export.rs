//! Paginated export of a user's messages.

use std::time::Instant;

use axum::Json;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_admin_api::{MessagePlace, PersonCursor, PersonMessage, PersonMessages, PersonRequest};
use broker_core::router::Message;
use broker_records::audit::{PendingAuditEntry, truncate};

use super::{Answer, Call, search, validate_request};

/// Size limit for a multi-message page and for a text payload. JSON may expand it sixfold, and
/// callers read up to 16 MiB.
const PAGE_BYTES: usize = 1 << 20;
/// The content of larger messages is omitted.
const CONTENT_BYTES_MAX: usize = 8 << 20;
/// Bytes counted for the keys of one message.
const KEY_BYTES: usize = 100;

pub(crate) async fn export(
    Call(context, actor, body): Call<PersonRequest>,
) -> Answer<PersonMessages> {
    let (request, started) = (validate_request(body)?, Instant::now());
    let mut page =
        PersonMessages { messages: Vec::new(), next: Some(search::initial_cursor(&request)) };
    let mut bytes = 0;
    'page: while let Some(PersonCursor { step, skip }) = page.next.take() {
        let (found, next) = search::search_step(&context, &request, step.clone()).await?;
        for (skip, (place, message)) in found.iter().enumerate().skip(skip) {
            let has_content = !request.without_content && message.bytes() <= CONTENT_BYTES_MAX;
            bytes += KEY_BYTES + if has_content { message.bytes() } else { message.topic().len() };
            if bytes > PAGE_BYTES && !page.messages.is_empty() {
                page.next = Some(PersonCursor { step, skip });
                break 'page;
            }
            page.messages.extend(export_message(*place, message, has_content));
        }
        page.next = next.map(|step| PersonCursor { step, skip: 0 });
        if started.elapsed() > search::PAGE_TIME {
            break;
        }
    }
    // Audit every non-empty page, because a caller may start at any cursor.
    let is_first = request.after.is_none() && !request.local_only;
    if !request.without_content && (is_first || !page.messages.is_empty()) {
        broker_services::audit::record_action(PendingAuditEntry::action(
            actor,
            format!("exported {}", truncate(&request.username)),
        ));
    }
    Ok(Json(page))
}

fn export_message(
    place: MessagePlace,
    message: &Message,
    has_content: bool,
) -> Option<PersonMessage> {
    let publish = message.as_publish()?;
    let content = has_content.then_some(publish.payload);
    let text =
        content.filter(|all| all.len() <= PAGE_BYTES).and_then(|all| str::from_utf8(all).ok());
    let properties = publish.properties.user_properties.iter().filter(|_| has_content);
    Some(PersonMessage {
        place,
        topic: publish.topic.to_owned(),
        qos: message.qos().as_u8(),
        payload_bytes: publish.payload.len() as u64,
        payload: text.map(str::to_owned),
        payload_base64: content.filter(|_| text.is_none()).map(|all| STANDARD.encode(all)),
        user_properties: properties.map(|(name, value)| (name.into(), value.into())).collect(),
    })
}
