//! Keeps the Deny ACLs of malformed entries, because skipping them would grant access. Pure.

use mqtt_protocol::topic::validate_filter;
use serde_json::{Map, Value};

use super::fields::{allows, field, priority, text};
use crate::record::{Acl, AclType};

/// Adds to `acls` the Deny ACLs that the skipped `entry` may have intended.
pub(super) fn add_intended_denials(acls: &mut Vec<Acl>, entry: &Map<String, Value>) {
    if allows(entry) || field(entry, "acltype").or_else(|| field(entry, "topic")).is_none() {
        return;
    }
    let written = text(entry, "topic").unwrap_or_default();
    let (topic, priority) = (covering_filter(written), priority(entry, 0));
    for acl_type in possible_types(text(entry, "acltype").unwrap_or_default()) {
        let acl_type = if topic == written { acl_type } else { acl_type.as_pattern() };
        // A role has one ACL for each type and topic.
        let is_same = |acl: &Acl| acl.acl_type == acl_type && acl.topic == topic;
        acls.retain(|acl| !is_same(acl) || acl.priority >= priority);
        if !acls.iter().any(is_same) {
            acls.push(Acl {
                acl_type,
                topic: topic.clone(),
                priority,
                allow: false,
                conditions: None,
            });
        }
    }
}

fn possible_types(name: &str) -> Vec<AclType> {
    use AclType::{PublishClientReceive, PublishClientSend, SubscribePattern, UnsubscribePattern};
    match (AclType::parse(name), name.to_lowercase().get(..3)) {
        (Some(known), _) => vec![known],
        (_, Some("pub")) => vec![PublishClientSend, PublishClientReceive],
        (_, Some("sub")) => vec![SubscribePattern],
        (_, Some("uns")) => vec![UnsubscribePattern],
        _ => vec![PublishClientSend, PublishClientReceive, SubscribePattern],
    }
}

/// The topic if it is a valid filter, or else its valid first levels followed by `#`.
fn covering_filter(topic: &str) -> String {
    let parents = topic.rmatch_indices('/').map(|(at, _)| &topic[..at]);
    // `#` alone would not cover `$SYS#`.
    let root = topic.split(['+', '#']).next().filter(|root| root.starts_with('$'));
    let wider = parents.chain(root).map(|parent| format!("{parent}/#"));
    let mut filters = std::iter::once(topic.to_owned()).chain(wider);
    filters.find(|filter| validate_filter(filter).is_ok()).unwrap_or_else(|| "#".to_owned())
}
