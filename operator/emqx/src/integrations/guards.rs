//! Keeps from imported rules what they never see in EMQX. Otherwise they would forward messages
//! past the ACLs.

use broker_sql::Query;

/// A condition for the rules that read a topic.
struct Guard {
    topic: &'static str,
    condition: &'static str,
    /// The fields of the condition.
    fields: &'static [&'static str],
}

const GUARDS: [Guard; 2] = [
    // A dead letter contains a message of any topic. An event may have no topic.
    Guard {
        topic: "dead-letter/name",
        condition: "NOT (coalesce(topic, 'none') =~ 'dead-letter/+')",
        fields: &["topic"],
    },
    // Dunlin also has this event for messages that an ACL, a schema or a quota rejects.
    Guard {
        topic: "$events/message_dropped",
        condition: "(event != 'message.dropped' OR reason = 'no_subscribers')",
        fields: &["event", "reason"],
    },
];

/// The SQL with the conditions that it needs. The error says what to change.
pub(super) fn add_guard_conditions(sql: &str, query: &Query) -> Result<String, String> {
    let guards = Vec::from_iter(GUARDS.iter().filter(|it| query.matches_topic(it.topic)));
    if let Some(field) = guards.iter().flat_map(|it| it.fields).find(|it| query.has_alias(it)) {
        return Err(format!("They need a condition on the field {field}: rename that alias"));
    }
    let condition = Vec::from_iter(guards.iter().map(|it| it.condition)).join(" AND ");
    match guards.is_empty() {
        true => Ok(sql.to_owned()),
        false => query.with_condition(sql, &condition).ok_or_else(|| "Correct the SQL".to_owned()),
    }
}
