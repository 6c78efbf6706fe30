//! Translates one of EMQX's ACL rules. Where that cannot be exact, an Allow shrinks and a Deny grows.

use std::collections::BTreeSet;

use broker_policy::bad_placeholders::foreign_field;
use mqtt_protocol::topic::{has_wildcard, validate_filter};
use operator_core::policy::check_topic;
use operator_migration::Difference::{Different, Translated, Unsupported};
use operator_migration::{AclRule, Audience, EXPANSION_ADVICE, Plan, RuleTopic, expand_username};

use super::acl_rule::{Rule, RuleSubject, Topic};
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
    /// The first levels with `$` that a rule allows. EMQX's wildcards may match them.
    pub(super) dollar_levels: BTreeSet<String>,
}

/// The clients of a rule, and whether they are exactly EMQX's.
fn rule_audience(rule: &Rule, clients: &Clients, plan: &Plan<'_>) -> (BTreeSet<Audience>, bool) {
    let (mut audience, mut is_exact) = (BTreeSet::new(), true);
    let mut includes = |username, client_id| {
        let matches = rule.subject.matches(username, client_id);
        is_exact &= matches.is_some();
        matches.unwrap_or(!rule.allows)
    };
    let names = rule.subject.usernames();
    // A pattern such as `^name$` matches no other name.
    let is_named =
        matches!(rule.subject, RuleSubject::Username(_) | RuleSubject::UsernameMatches(_))
            && !names.is_empty();
    if matches!(rule.subject, RuleSubject::All)
        || clients.lacks_users && !is_named && includes(None, None)
    {
        audience.insert(Audience::Users);
    } else if is_named || clients.lacks_users {
        let exists = |name: &&str| clients.lacks_users || plan.users().contains_key(*name);
        audience.extend(
            names
                .iter()
                .copied()
                .filter(exists)
                .filter(|it| includes(Some(it), None))
                .map(|it| Audience::User(it.to_owned())),
        );
    } else {
        let users = plan
            .users()
            .iter()
            .filter(|(name, user)| includes(Some(name), user.client_id.as_deref()));
        audience.extend(users.map(|(name, _)| Audience::User(name.clone())));
        if audience.len() == plan.users().len() && !rule.allows {
            audience = [Audience::Users].into();
        }
    }
    // A Deny must also cover the users and identity providers that are added after the import.
    if !rule.allows && !audience.contains(&Audience::Users) {
        let later = names.iter().filter(|name| !plan.users().contains_key(**name));
        let later = later.filter(|name| includes(Some(name), None));
        audience.extend(later.map(|name| Audience::User((*name).to_owned())));
    }
    let has_external = clients.has_external || !rule.allows;
    if has_external && !is_named && includes(None, None) {
        audience.insert(Audience::External);
    } else if has_external {
        for name in names
            .into_iter()
            .filter(|name| !plan.users().contains_key(*name) && includes(Some(name), None))
        {
            match name.chars().count() <= NAME_CHARACTERS_MAX && !name.contains(char::is_control) {
                true => audience.insert(Audience::ExternalUser(name.to_owned())),
                false => !rule.allows && audience.insert(Audience::External),
            };
        }
    }
    let is_external =
        |who: &Audience| matches!(who, Audience::External | Audience::ExternalUser(_));
    audience.retain(|who| !rule.allows || clients.grants[usize::from(is_external(who))]);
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
    if rule.has_flags
        && rule.allows
        && !plan.may_omit_limit(
            "a rule's qos and retain conditions",
            "these Allow rules are",
            &rule.at,
        )
    {
        return false;
    }
    let (audience, mut is_exact) = rule_audience(rule, clients, plan);
    let mut covers_new_users =
        clients.lacks_users || audience.contains(&Audience::Users) || !rule.subject.has_pattern();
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
                plan.add_rule(AclRule { allows: true, audience: [who].into(), topics });
                is_expanded = is_same && !audience.contains(&Audience::External);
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
    plan.add_rule(AclRule { allows: rule.allows, audience, topics: all });
    let (kind, text) = match (is_exact && (rule.allows || !rule.has_flags), rule.allows) {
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
    denies_any_root
}
