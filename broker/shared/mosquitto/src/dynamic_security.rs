//! Converts a dynamic-security file to records that reproduce the plugin's behaviour. Pure.

use broker_policy::dynsec_json::{DocumentError, import, line_of};
use broker_policy::{Acl, AclType, Group, Record, bad_placeholders};

use crate::conf::Position;
use crate::error::{ConfError, ConfErrors};
use crate::policy::{ANONYMOUS_GROUP, NamedText, ParsedPolicy, PolicyTexts};
use crate::translate::Warning;

/// Parses the document. As in Mosquitto, invalid entries are skipped with a warning.
///
/// # Errors
/// The text is not a JSON object.
pub(crate) fn read(
    file: NamedText<'_>,
    texts: &PolicyTexts<'_>,
) -> Result<ParsedPolicy, ConfErrors> {
    let at = |line| Position { file: file.path.into(), line };
    let imported = import(file.text).map_err(|error| {
        let (line, problem) = match &error {
            DocumentError::NotJson { source } => {
                let reason = source.to_string();
                let reason = reason.split(" at line ").next().unwrap_or_default();
                let column = source.column();
                let line = u32::try_from(source.line()).unwrap_or(u32::MAX).max(1);
                (line, format!("the document is not valid JSON: {reason}, at character {column}"))
            }
            DocumentError::NotAnObject => (1, error.to_string()),
        };
        ConfErrors(vec![ConfError::Line { at: at(line), problem }])
    })?;
    let warnings = imported.skipped.iter().map(|entry| {
        let outcome = match (imported.denials.contains(&entry.path), entry.path.contains("/acls/"))
        {
            (true, true) => "it is applied as the broadest matching deny rule until you correct it",
            (true, false) => "the entry is ignored, although it denies access: correct it",
            (false, _) => "the entry is ignored",
        };
        Warning {
            at: Some(at(line_of(file.text, &entry.path))),
            message: format!("{}: {}; {outcome}", entry.entry, entry.reason),
        }
    });
    let mistakes = imported.bad_placeholders.iter().map(|entry| Warning {
        at: Some(at(line_of(file.text, &entry.path))),
        message: format!("{}: {}", entry.entry, entry.reason),
    });
    let warnings = warnings.chain(mistakes).collect();
    let mut records = imported.records;
    adapt_document(&mut records, texts.admits_anonymous, texts.admits_guests);
    Ok(ParsedPolicy { records, warnings })
}

/// Adapts some or all of a document's records to the plugin's semantics. `names_users`: a listener
/// takes usernames from certificates, for which Mosquitto consults no plugin.
pub fn adapt_document(records: &mut Vec<Record>, admits_anonymous: bool, names_users: bool) {
    for record in records.iter_mut() {
        match record {
            Record::Role(role) => {
                role.acls.iter_mut().for_each(bad_placeholders::widen_denial);
                role.extends_to_shared = role.acls.iter().any(allows_every_subscription);
                add_dollar_topics(&mut role.acls);
            }
            Record::Client(client) => client.certificate |= names_users,
            _ => {}
        }
    }
    admit_anonymous(records, admits_anonymous);
}

fn allows_every_subscription(acl: &Acl) -> bool {
    acl.allow && acl.acl_type == AclType::SubscribePattern && acl.topic == "#"
}

/// In the plugin's subscribe and unsubscribe ACLs, a leading wildcard also matches `$` topics: `#`
/// covers `$SYS/#` and shared subscriptions. Each delivery is still checked.
fn add_dollar_topics(acls: &mut Vec<Acl>) {
    let mut all: Vec<Acl> = Vec::with_capacity(acls.len());
    for acl in acls.iter() {
        all.push(acl.clone());
        if !matches!(acl.acl_type, AclType::SubscribePattern | AclType::UnsubscribePattern) {
            continue;
        }
        let more = match acl.topic.split_once('/') {
            // Allowing `$share/#` would bypass every deny rule: see `extends_to_shared`.
            None if allows_every_subscription(acl) => vec!["$SYS/#".to_owned()],
            None if acl.topic == "#" => vec!["$SYS/#".to_owned(), "$share/#".to_owned()],
            Some(("+", rest)) => vec![format!("$SYS/{rest}")],
            _ => Vec::new(),
        };
        for topic in more {
            let is_same = |other: &Acl| other.acl_type == acl.acl_type && other.topic == topic;
            if !acls.iter().any(is_same) && !all.iter().any(is_same) {
                all.push(Acl { topic, ..acl.clone() });
            }
        }
    }
    *acls = all;
}

/// `allow_anonymous` admits anonymous clients; the document only sets their permissions.
fn admit_anonymous(records: &mut Vec<Record>, admits_anonymous: bool) {
    let settings = records.iter_mut().find_map(|record| match record {
        Record::Settings(settings) => Some(settings),
        _ => None,
    });
    let Some(settings) = settings else { return };
    if !admits_anonymous {
        settings.anonymous_group = None;
    } else if settings.anonymous_group.is_none() {
        settings.anonymous_group = Some(ANONYMOUS_GROUP.to_owned());
        let group = Group { name: ANONYMOUS_GROUP.to_owned(), ..Group::default() };
        records.push(Record::Group(group));
    }
}
