//! Translates one of EMQX's ACL rules. Where that cannot be exact, an Allow shrinks and a Deny grows.

use std::collections::BTreeSet;

use broker_policy::bad_placeholders::foreign_field;
use mqtt_protocol::topic::{has_wildcard, validate_filter};
use operator_core::policy::{check_pattern, check_topic};
use operator_migration::Difference::{Different, LostAccess, Translated, Unsupported};
use operator_migration::{
    AclRule, Audience, EXPANSION_ADVICE, Plan, RuleTopic, Selector, expand_username,
};

use super::acl_rule::{Rule, Topic};
use super::acl_subject::{Alternative, exactly};
use super::providers;

/// Maximum length of a group name, less its prefix `$user:`.
const NAME_CHARACTERS_MAX: usize = 250;
const TOPIC_BYTES_MAX: usize = 1_024;

/// What the translation needs to know about the cluster's clients and other rules.
#[derive(Clone, Default)]
pub(super) struct Clients {
    /// Whether identity providers admit users.
    pub(super) has_external: bool,
    /// Whether the input lacks the users, so that any name may become an MqttUser's.
    pub(super) lacks_users: bool,
    /// Whether Allow rules may apply to MqttUsers, and to external users.
    pub(super) grants: [bool; 2],
    /// EMQX's security profile, if it is known.
    pub(super) profile: Option<String>,
    /// The first levels with `$` that a rule allows. EMQX's wildcards may match them.
    pub(super) dollar_levels: BTreeSet<String>,
}

/// The clients of a rule, and whether they are exactly EMQX's.
fn rule_audience(rule: &Rule, clients: &Clients, plan: &Plan<'_>) -> (BTreeSet<Audience>, bool) {
    let (mut audience, mut is_exact) = (BTreeSet::new(), true);
    for Alternative { username, mut selector, mut is_partial } in
        rule.subject.alternatives(clients.profile.as_deref())
    {
        let is_short = |name: &String| {
            name.chars().count() <= NAME_CHARACTERS_MAX && !name.contains(char::is_control)
        };
        let named = username.clone().filter(|it| selector == Selector::default() && is_short(it));
        if let Some(name) = username.filter(|_| named.is_none()) {
            let pattern = exactly(&name);
            is_partial |= pattern.is_none() || selector.username_pattern.is_some();
            selector.username_pattern = pattern;
        }
        is_exact &= !is_partial;
        if is_partial && rule.allows {
            continue;
        }
        // A Deny must also cover the users and identity providers that are added after the import.
        let has_external = clients.has_external || !rule.allows;
        match named {
            Some(name) => {
                let exists = plan.users().contains_key(&name);
                audience.extend(
                    (has_external && !exists).then(|| Audience::ExternalUser(name.clone())),
                );
                audience.extend(
                    (exists || clients.lacks_users || !rule.allows).then_some(Audience::User(name)),
                );
            }
            None if selector != Selector::default() => {
                _ = audience.insert(Audience::Clients(selector))
            }
            None => audience.extend(
                [Audience::Users].into_iter().chain(has_external.then_some(Audience::External)),
            ),
        }
    }
    audience.retain(|who| match who {
        _ if !rule.allows => true,
        Audience::Clients(_) => clients.grants == [true; 2],
        Audience::External | Audience::ExternalUser(_) => clients.grants[1],
        _ => clients.grants[0],
    });
    (audience, is_exact)
}

/// The filter in an MqttAcl's syntax, and whether it is exact. Otherwise it matches more.
fn translate_filter(topic: &Topic) -> (String, bool) {
    let mut is_exact = true;
    let levels = topic.text.split('/').map(|level| match level {
        "${username}" if !topic.is_literal => "%u",
        "${clientid}" if !topic.is_literal => "%c",
        _ if level.contains("%u") || level.contains("%c") || foreign_field(level).is_some() => {
            is_exact = false;
            "?"
        }
        _ => level,
    });
    let text = Vec::from_iter(levels).join("/");
    match is_exact {
        true => (text, true),
        // A placeholder's value may span levels.
        false => (
            Vec::from_iter(text.split('/').take_while(|level| *level != "?").chain(["#"]))
                .join("/"),
            false,
        ),
    }
}

/// EMQX matches a subscription like a topic name, so a final `+` also matches `#`.
fn with_hash_for_plus(filter: &str) -> Option<RuleTopic> {
    let start = filter.strip_suffix("/#").unwrap_or(filter).strip_suffix('+')?;
    let wider = format!("{start}#");
    Some(if start.contains(['+', '%']) {
        RuleTopic::Subscribe(wider)
    } else {
        RuleTopic::SubscribeLiteral(wider)
    })
}

/// The topics of an MqttAcl for one of a rule's, and whether they are exact.
fn translate_topics(rule: &Rule, topic: &Topic, clients: &Clients) -> (Vec<RuleTopic>, bool) {
    let (mut text, mut is_exact) = translate_filter(topic);
    // EMQX authorises a shared subscription without its prefix, so these never match.
    let is_unmatched = ["$share", "$queue"].contains(&text.split('/').next().unwrap_or_default())
        || text.starts_with("$CONTROL");
    if is_unmatched || validate_filter(&text).is_err() {
        return (Vec::new(), false);
    }
    if check_topic(&text).is_err()
        || text.len() > TOPIC_BYTES_MAX
        || text.contains(char::is_control)
    {
        (text, is_exact) = ("#".to_owned(), false);
    }
    if rule.allows && !is_exact {
        return (Vec::new(), false);
    }
    let is_literal = topic.is_literal && is_exact;
    let mut filters = vec![text.clone()];
    if let Some(rest) = text.strip_prefix(['+', '#']).filter(|_| !rule.allows && !is_literal) {
        filters.extend(
            clients
                .dollar_levels
                .iter()
                .map(|level| format!("{level}{}", if text == "#" { "/#" } else { rest })),
        );
    }
    let mut all = Vec::new();
    for filter in filters {
        all.extend(
            (rule.publishes && !(is_literal && has_wildcard(&filter)))
                .then(|| RuleTopic::Publish(filter.clone())),
        );
        let with_hash =
            with_hash_for_plus(&filter).filter(|_| rule.subscribes && !rule.allows && !is_literal);
        is_exact &= !matches!(with_hash, Some(RuleTopic::Subscribe(_)));
        all.extend(with_hash);
        all.extend(rule.subscribes.then_some(if is_literal {
            RuleTopic::SubscribeLiteral(filter)
        } else {
            RuleTopic::Subscribe(filter)
        }));
    }
    (all, is_exact)
}

/// The usernames of an audience, if all are known.
fn usernames(audience: &BTreeSet<Audience>, plan: &Plan<'_>) -> Vec<(Audience, String)> {
    let of = |who: &Audience| match who {
        Audience::Users => {
            plan.users().keys().map(|name| (Audience::User(name.clone()), name.clone())).collect()
        }
        Audience::User(name) | Audience::ExternalUser(name) => vec![(who.clone(), name.clone())],
        Audience::Clients(Selector {
            client_id: None,
            client_id_pattern: None,
            username_pattern: Some(pattern),
        }) => {
            let regex = check_pattern(pattern).ok();
            let names = plan
                .users()
                .keys()
                .filter(|name| regex.as_ref().is_some_and(|it| it.is_match(name.as_bytes())));
            names.map(|name| (Audience::User(name.clone()), name.clone())).collect()
        }
        _ => Vec::new(),
    };
    audience.iter().flat_map(of).collect()
}

fn has_username(topic: &Topic) -> bool {
    !topic.is_literal && topic.text.contains("${username}")
}

/// Reports how a Deny differs for the users of identity providers.
fn report_deny_difference(rule: &Rule, plan: &mut Plan<'_>) {
    if rule.subject.has_username() || rule.topics.iter().flatten().any(has_username) {
        plan.username_restrictions.push(rule.at.to_string());
    }
    if providers::has_login_acls(plan) {
        let text = "These Deny rules also override the acl of a token or login response, which EMQX checks first. If one only ends the file, replace it with {deny, all}. and import again";
        plan.report_line(Different, text, &rule.at);
    }
}

/// Adds a rule after those before it. Returns whether it denies a filter that starts with a wildcard.
pub(super) fn translate_rule(rule: &Rule, clients: &Clients, plan: &mut Plan<'_>) -> bool {
    let (audience, mut is_exact) = rule_audience(rule, clients, plan);
    let mut covers_new_users = true;
    let has_unknown_names = audience.iter().any(|who| match who {
        Audience::Clients(it) => {
            clients.has_external || it.client_id.is_some() || it.client_id_pattern.is_some()
        }
        _ => *who == Audience::External,
    });
    let everything = ["#", "$SYS/#"].map(|text| Topic { text: text.to_owned(), is_literal: false });
    let (mut all, mut denies_any_root) = (Vec::new(), false);
    for topic in rule.topics.as_deref().unwrap_or(&everything) {
        let (translated, is_same) = translate_topics(rule, topic, clients);
        let is_partial = !is_same && has_username(topic);
        let mut is_expanded = false;
        if is_partial && rule.allows {
            for (who, name) in usernames(&audience, plan) {
                let Some(text) = expand_username(&topic.text, &name) else { continue };
                let (topics, is_same) =
                    translate_topics(rule, &Topic { text, is_literal: false }, clients);
                plan.add_rule_when(
                    AclRule { allows: true, audience: [who].into(), topics },
                    &rule.when,
                );
                is_expanded = is_same && !has_unknown_names;
            }
        }
        is_exact &= is_same || is_expanded;
        covers_new_users &= !is_expanded;
        let is_rooted = |it: &RuleTopic| matches!(it, RuleTopic::Publish(text) | RuleTopic::Subscribe(text) if text.starts_with(['+', '#']));
        denies_any_root |= !rule.allows && !audience.is_empty() && translated.iter().any(is_rooted);
        all.extend(translated);
    }
    if !covers_new_users {
        plan.report_line(Different, EXPANSION_ADVICE, &rule.at);
    }
    if !rule.allows {
        report_deny_difference(rule, plan);
    } else if clients.has_external && rule.topics.iter().flatten().any(has_username) {
        let text = "These Allow rules do not apply to an identity provider's users whose names contain /, + or #. Write MqttAcls for them";
        plan.report_line(Different, text, &rule.at);
    }
    plan.add_rule_when(AclRule { allows: rule.allows, audience, topics: all }, &rule.when);
    let (kind, text) = match (is_exact, rule.allows) {
        (true, _) => (Translated, "ACL rules"),
        (false, true) => (
            Unsupported,
            "An MqttAcl cannot express a client condition or topic of these Allow rules, so that part is omitted. Grant it to users or groups",
        ),
        (false, false) => (
            Different,
            "An MqttAcl cannot express a condition or topic of these Deny rules, so they may deny more. Narrow their MqttAcls",
        ),
    };
    plan.report_line(kind, text, &rule.at);
    // No device has a loopback address, which the stock rules allow.
    if !is_exact && rule.subject.to_string() != "ipaddr 127.0.0.1" {
        plan.report.entry_for(
            LostAccess,
            "The clients of these rules may have less access than before",
            rule.quote(),
        );
    }
    denies_any_root
}
