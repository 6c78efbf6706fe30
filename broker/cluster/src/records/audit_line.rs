//! Formats audit entries for the admin API and the log output.

use broker_admin_api::AuditLine;
use broker_process::wall_clock;
use broker_records::Via;
use broker_records::audit::AuditEntry;

use broker_process::logging::{self, AUDIT_TARGET};

/// Converts an entry to its admin API form.
pub fn to_audit_line(entry: &AuditEntry) -> AuditLine {
    let note = entry.note.clone();
    let via = match note.actor.via {
        Via::Object => "object",
        Via::Control => "control",
        Via::File => "file",
        Via::AdminApi => "admin-api",
        Via::Mqtt => "mqtt",
        Via::Broker => "broker",
    };
    AuditLine {
        number: entry.number,
        time: (wall_clock::to_unix_ms(entry.time_millis) / 1_000).cast_signed(),
        event: note.event.as_str().to_owned(),
        via: via.to_owned(),
        actor: note.actor.name,
        address: note.actor.address.map(|address| address.to_canonical().to_string()),
        client_id: note.actor.client_id,
        kind: note.kind,
        subject: note.subject,
        origin: note.origin,
        detail: note.detail,
        count: note.count,
    }
}

/// Logs an entry whose time is a date. Number 0 marks an entry that is not in the audit trail.
pub fn log(entry: &AuditEntry) {
    // A restart replays the Raft log, which must not log erased names again.
    if logging::is_before_start(entry.time_millis) {
        return;
    }
    let line = to_audit_line(entry);
    let given = |text: String| Some(text).filter(|text| !text.is_empty());
    tracing::info!(
        target: AUDIT_TARGET,
        number = Some(line.number).filter(|number| *number > 0),
        time = entry.time_millis / 1_000,
        event = line.event,
        via = line.via,
        actor = given(line.actor),
        address = line.address,
        client_id = line.client_id,
        kind = given(line.kind),
        subject = given(line.subject),
        origin = given(line.origin),
        detail = given(line.detail),
        count = line.count,
        "audit"
    );
}
