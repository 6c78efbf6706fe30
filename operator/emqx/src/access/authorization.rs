//! Translates the chain of authorisers to MqttAcls, an HTTP authoriser and default access.

use std::collections::BTreeSet;

use broker_config::TemplatePurpose;
use operator_migration::Difference::{Different, LostAccess, Translated, Unsupported, Wider};
use operator_migration::{AclRule, Audience, Error, Location, NodeValue, Plan, RuleTopic, Setting};
use serde_json::json;

use super::acl_rule::{Rule, parse_file};
use super::acl_subject::RuleSubject;
use super::acl_translation::{self, Clients};
use super::providers::{has_acl_query, has_login_acls, has_provider};
use super::{acl_files, database, http, is_acl_file};
use crate::config::container_path;
use crate::erlang::Term;
use crate::remote::Remote;
use crate::units::duration_millis;
use crate::{Source, is_enabled, report_disabled};

const REDIS_COMES_FIRST: &str = "Dunlin applies the mqtt_acl: hashes, even where an earlier authoriser denies. Delete the hashes, and write MqttAcls";
const NEVER_REACHED: &str = "Omitted, because an earlier rule decides everything";
const DEFAULT_FILE: &str = "${EMQX_ETC_DIR}/acl.conf";
/// What the `acl.conf` of a new installation means for clients on other hosts.
const DEFAULT_RULES: &str = r##"{allow, {user, "dashboard"}, subscribe, ["$SYS/#"]}.
    {deny, all, subscribe, [{eq, "#"}, {eq, "+/#"}, "$SYS/#"]}. {allow, all}."##;

/// A link of the chain.
enum Step<'a> {
    Rule(Rule),
    Service(Setting<'a>),
    /// An authoriser whose rules are unknown, with what to do about it.
    Unknown(Setting<'a>, &'static str),
}

fn file_rules(source: &Source<'_>, name: &str) -> Result<Vec<Rule>, Error> {
    let is_alone = !source.is_complete && source.config.root().members().is_empty();
    parse_file(&source.input.text(name)?, Location::of_file(name).plus_lines(1), is_alone)
}

/// EMQX asks for the client ID's rules, then for the username's, then for those of all clients.
fn database_rules(source: &Source<'_>) -> Result<Vec<Rule>, Error> {
    let mut rules = Vec::new();
    for (row, at) in source.exported_rows("emqx_acl")? {
        let unknown = || at.error("these ACL rules have an unknown format");
        let [key, list, ..] = &row[..] else { return Err(unknown()) };
        let name =
            || key.tuple().get(1).and_then(Term::text).map(str::to_owned).ok_or_else(unknown);
        let (order, who) = match key.tuple().first().unwrap_or(key).integer() {
            Some(2) => (0, RuleSubject::ClientId(name()?)),
            Some(1) => (1, RuleSubject::Username(name()?)),
            Some(0) => (2, RuleSubject::All),
            _ => return Err(unknown()),
        };
        for entry in list.items() {
            let rule = match entry.tuple() {
                [permission, action, topic] => {
                    Rule::new([permission, action, topic], who.clone(), &at)
                }
                [permission, more, action, topic] => {
                    let who = if more.text() == Some("all") {
                        who.clone()
                    } else {
                        RuleSubject::And(vec![who.clone(), RuleSubject::from_term(more, false)])
                    };
                    Rule::new([permission, action, topic], who, &at)
                }
                _ => None,
            };
            rules.push((order, rule.ok_or_else(unknown)?));
        }
    }
    rules.sort_by_key(|(order, _)| *order);
    Ok(rules.into_iter().map(|(_, rule)| rule).collect())
}

/// The chain when the configuration names no source.
fn default_steps<'a>(
    source: &Source<'_>,
    sources: Setting<'a>,
    plan: &mut Plan<'_>,
) -> Result<Vec<Step<'a>>, Error> {
    let named = source
        .input
        .main
        .clone()
        .filter(|name| source.input.text(name).is_ok_and(|it| is_acl_file(&it)));
    let rules = match named.map_or_else(
        || acl_files::find_acl_file(source, DEFAULT_FILE, plan),
        |name| Ok(Some(name)),
    )? {
        Some(name) => file_rules(source, &name)?,
        None if let Some(other) = acl_files::list_acl_files(&source.input).next() => {
            let text = "These ACL files were not read. If EMQX uses one, copy it to etc/acl.conf and import again";
            plan.report.entry_for(Unsupported, text, other.0);
            return Ok(vec![Step::Unknown(sources, "Add acl.conf to the input")]);
        }
        None if source.is_complete
            && !source.input.is_mounted(&container_path(DEFAULT_FILE, "")) =>
        {
            plan.report.add(Different, "The input has no acl.conf, so the rules of a new installation are assumed. If you have edited it, add it and import again");
            parse_file(DEFAULT_RULES, Location::of_file("(default) acl.conf"), false)?
        }
        None => return Ok(vec![Step::Unknown(sources, "Add emqx.conf and acl.conf to the input")]),
    };
    Ok(rules.into_iter().map(Step::Rule).collect())
}

fn authorizer_steps<'a>(
    source: &'a Source<'_>,
    plan: &mut Plan<'_>,
) -> Result<Vec<Step<'a>>, Error> {
    let sources = source.config.root().get("authorization.sources");
    if !sources.is_set() {
        return default_steps(source, sources, plan);
    }
    let mut steps = Vec::new();
    for setting in sources.items() {
        if !is_enabled(&setting)? {
            report_disabled(&setting, plan);
            continue;
        }
        plan.report_unused(
            Different,
            "An HTTP authoriser has the timeout of its identity provider",
            &setting.get("request_timeout"),
        );
        let (inline, kind) = (setting.get("rules"), setting.required_text("type")?);
        let rules = match kind {
            "file" if matches!(inline.value(), Some(NodeValue::List(_))) => {
                Err("Write rules in the syntax of acl.conf")
            }
            "file" if inline.is_set() => {
                Ok(parse_file(inline.text_or("")?, inline.location(), false)?)
            }
            "file" => {
                match acl_files::find_acl_file(
                    source,
                    setting.get("path").text_or(DEFAULT_FILE)?,
                    plan,
                )? {
                    Some(name) => Ok(file_rules(source, &name)?),
                    None => Err("Add the ACL file to the input"),
                }
            }
            "built_in_database" if source.table_file("emqx_acl").is_some() => {
                Ok(database_rules(source)?)
            }
            "built_in_database" => Err("Add the archive of `emqx ctl data export` to the input"),
            "http" => {
                steps.push(Step::Service(setting));
                continue;
            }
            "postgresql" | "mysql" => Err(
                "One can become the aclQuery of the only authenticator, if both use the same database and select by ${username} alone. Otherwise, write MqttAcls",
            ),
            "redis" => Err(
                "A Redis identity provider reads the mqtt_acl: hash beside each mqtt_user: hash",
            ),
            _ => Err("Write MqttAcls, or put an HTTP service in front of the rules"),
        };
        match rules {
            Ok(rules) => steps.extend(rules.into_iter().map(Step::Rule)),
            Err(advice) => steps.push(Step::Unknown(setting, advice)),
        }
    }
    Ok(steps)
}

/// The value of `no_match`, whose default is `allow` only before EMQX 6.
fn allows_unmatched(
    source: &Source<'_>,
    section: &Setting<'_>,
    plan: &mut Plan<'_>,
) -> Result<bool, Error> {
    let no_match = section.get("no_match");
    // Without the node's configuration, it is unknown whether the default applies.
    if no_match.is_set() || !source.is_complete {
        return Ok(no_match.one_of(&["deny", "allow"])? == "allow");
    }
    let text = match source.version {
        Some(..6) => return Ok(true),
        Some(_) => {
            "authorization.no_match is deny, the default of EMQX 6 and of the image tag latest. If you run EMQX 5, put its version in the tag"
        }
        None => {
            "authorization.no_match is allow, the default of EMQX 5. If you run EMQX 6, set it to deny and import again"
        }
    };
    plan.report.add(Different, text);
    Ok(source.version.is_none())
}

/// Makes every identity provider ask the service. Returns whether that is possible.
fn add_http_authorizer(
    source: &Source<'_>,
    setting: &Setting<'_>,
    is_first: bool,
    plan: &mut Plan<'_>,
) -> Result<bool, Error> {
    let remote = Remote { source, setting, name: "authorization" };
    let Some(request) = http::request_template(&remote, TemplatePurpose::Authorization, plan)?
    else {
        return Ok(false);
    };
    let cache = source.config.root().get("authorization.cache");
    let seconds = duration_millis(&cache.get("ttl"))?.map_or(60, |it| (it / 1_000).min(86_400));
    let seconds =
        if is_enabled(&cache)? && cache.get("excludes").items().is_empty() { seconds } else { 0 };
    let service =
        json!({"request": request, "beforeAcls": is_first, "cache": format!("{seconds}s")});
    plan.spec["authentication"]
        .as_array_mut()
        .into_iter()
        .flatten()
        .for_each(|it| it["authorization"] = service.clone());
    Ok(true)
}

/// Grants what no rule can take away: everything to superusers, and publishing to API keys.
fn add_privileges(
    superusers: &[String],
    publishers: &[String],
    clients: &Clients,
    plan: &mut Plan<'_>,
) {
    let everything =
        || clients.dollar_levels.iter().map(|level| format!("{level}/#")).chain(["#".to_owned()]);
    if !superusers.is_empty() {
        let text = "Of the topics below $, superusers can use only $SYS, $delayed and those that an Allow rule mentions. Add others to their MqttAcl";
        plan.report.add(Different, text);
    }
    for (names, may_subscribe) in [(superusers, true), (publishers, false)] {
        let audience = BTreeSet::from_iter(names.iter().cloned().map(Audience::User));
        let topics = everything().map(RuleTopic::Publish).collect();
        plan.add_rule(AclRule { allows: true, audience: audience.clone(), topics });
        plan.add_rule(AclRule {
            allows: may_subscribe,
            audience,
            topics: everything().map(RuleTopic::Subscribe).collect(),
        });
    }
}

fn dollar_levels(steps: &[Step<'_>]) -> BTreeSet<String> {
    let allowed = steps.iter().filter_map(|step| match step {
        Step::Rule(Rule { allows: true, topics, .. }) => topics.as_ref(),
        _ => None,
    });
    let levels = allowed.flatten().filter_map(|topic| topic.text.split('/').next());
    let is_plain = |level: &&str| {
        level
            .strip_prefix('$')
            .is_some_and(|name| name.chars().all(|it| it.is_alphanumeric() || "-_".contains(it)))
            && !["$share", "$queue", "$client-id", "$client-username"].contains(level)
            && !level.starts_with("$CONTROL")
    };
    levels.filter(is_plain).chain(["$SYS", "$delayed"]).map(str::to_owned).collect()
}

/// The state of a walk through the chain.
struct Chain {
    clients: Clients,
    /// Whether default access may still allow.
    may_default: bool,
    denies_any_root: bool,
    has_rules: bool,
    has_service: bool,
}

impl Chain {
    /// After an authoriser that these users lose, nothing may allow what it could have denied.
    fn omit_authorizer(&mut self, users: [bool; 2], setting: &Setting<'_>, plan: &mut Plan<'_>) {
        let restriction = "the denials of these authorisers";
        if users.contains(&true)
            && !plan.may_omit_limit(
                restriction,
                "later Allow rules and no_match = allow are",
                setting.describe(),
            )
        {
            self.clients.grants = [0, 1].map(|kind| self.clients.grants[kind] && !users[kind]);
            self.may_default = false;
        }
    }

    /// Whether this is a Redis authoriser whose Allow rules would override the chain so far.
    fn is_overridden_by(&self, setting: &Setting<'_>, is_over: bool, plan: &Plan<'_>) -> bool {
        (is_over || self.has_service || !self.may_default)
            && setting.required_text("type").is_ok_and(|it| it == "redis")
            && has_provider(plan, "redis")
    }

    fn allow_unmatched(&self, at: &Location, plan: &mut Plan<'_>) {
        if self.may_default && !self.denies_any_root {
            return plan.set_spec(
                "policy.defaultAccess",
                json!({"publish": "Allow", "subscribe": "Allow"}),
            );
        }
        // Default access would also allow the `$` topics that a Deny's wildcard may match in EMQX.
        let [allow, all] = ["allow", "all"].map(|name| Term::Atom(name.to_owned()));
        if let Some(rule) = Rule::new([&allow, &all, &all], RuleSubject::All, at) {
            acl_translation::translate_rule(&rule, &self.clients, plan);
        }
    }

    /// Adds what applies after the last authoriser.
    fn finish(
        &self,
        section: &Setting<'_>,
        allows_rest: bool,
        plan: &mut Plan<'_>,
    ) -> Result<(), Error> {
        if allows_rest {
            self.allow_unmatched(&Location::of_file(&section.get("no_match").describe()), plan);
        }
        if self.has_rules && !(allows_rest && self.may_default && !self.denies_any_root) {
            let text = "Topics that start with $, such as $thing/up, need their own Allow rules, even with {allow, all} or no_match = allow";
            plan.report.add(Different, text);
        }
        if self.has_rules && !(allows_rest && self.may_default) {
            // EMQX needs a rule for `$delayed/…`, whereas Dunlin authorises the topic after the prefix.
            plan.deny_everyone(RuleTopic::Publish("$delayed/#".to_owned()));
        } else if has_login_acls(plan) {
            let text = "A per-login ACL that allows a topic also allows delayed messages to it. To prevent that, deny $delayed/# in an MqttAcl";
            plan.report.add(Different, text);
        }
        if has_login_acls(plan) {
            let text = "A per-login ACL also restricts a superuser. Its Allow rules skip a client ID or username with /, and an unsupported topic or placeholder rejects the login. See Per-login ACLs in the identity provider reference";
            plan.report.add(Different, text);
        }
        if self.has_service {
            let text = "An HTTP authoriser cannot allow delayed messages. Allow their topics in an MqttAcl";
            plan.report.add(Different, text);
        }
        if section.get("deny_action").one_of(&["ignore", "disconnect"])? == "disconnect" {
            plan.set_spec("brokerConfig.mqtt.on_denial", "disconnect");
        }
        Ok(())
    }

    fn push_http_authorizer(
        &mut self,
        source: &Source<'_>,
        setting: &Setting<'_>,
        has_users: bool,
        plan: &mut Plan<'_>,
    ) -> Result<(), Error> {
        let is_usable = self.clients.has_external
            && !self.has_service
            && self.clients.grants[1]
            && !has_acl_query(plan);
        if !is_usable || !add_http_authorizer(source, setting, !self.has_rules, plan)? {
            let text = "These HTTP authorisers are omitted. One service can authorise the users of identity providers, with the placeholders that Dunlin has";
            plan.remark(Unsupported, text, setting);
            self.omit_authorizer([true, true], setting, plan);
            return Ok(());
        }
        self.has_service = true;
        if has_users {
            plan.report.entry_for(
                Unsupported,
                "An HTTP authoriser is not asked about MqttUsers. Write MqttAcls for them",
                setting.describe(),
            );
        }
        // An MqttAcl comes either before or after the service, so a later Allow would bypass it.
        self.clients.grants[1] &= !self.has_rules;
        self.omit_authorizer([has_users, false], setting, plan);
        Ok(())
    }
}

/// `superusers` is `None` without the built-in database.
pub(super) fn import_authorization(
    source: &Source<'_>,
    superusers: Option<&[String]>,
    publishers: &[String],
    plan: &mut Plan<'_>,
) -> Result<(), Error> {
    let (has_database, superusers) = (superusers.is_some(), superusers.unwrap_or_default());
    let (section, steps) =
        (source.config.root().get("authorization"), authorizer_steps(source, plan)?);
    let has_users = plan.users().len() > superusers.len() + publishers.len();
    let has_providers = !plan.spec["authentication"].is_null();
    let lacks_users = plan.users().len() == publishers.len() && (has_database || !has_providers);
    let has_external = has_providers || lacks_users && !has_database;
    let clients = Clients {
        has_external,
        lacks_users,
        grants: [true; 2],
        profile: source.profile.clone(),
        dollar_levels: dollar_levels(&steps),
    };
    add_privileges(superusers, publishers, &clients, plan);
    plan.deny_dead_letters(superusers);
    // EMQX has no such topics, so no rule is meant to allow them, and none denies them.
    plan.deny_everyone(RuleTopic::Receive("$events/presence/+".to_owned()));
    let mut chain = Chain {
        clients,
        may_default: true,
        denies_any_root: false,
        has_rules: false,
        has_service: false,
    };
    let by_default = allows_unmatched(source, &section, plan)?;
    let allows_rest = translate_steps(source, &steps, &mut chain, has_users, plan)?;
    chain.finish(&section, allows_rest.unwrap_or(by_default), plan)
}

/// Returns the decision of a rule that decides everything, if there is one.
fn translate_steps(
    source: &Source<'_>,
    steps: &[Step<'_>],
    chain: &mut Chain,
    has_users: bool,
    plan: &mut Plan<'_>,
) -> Result<Option<bool>, Error> {
    let mut allows_rest = None;
    for step in steps {
        let is_over = allows_rest.is_some();
        match step {
            Step::Unknown(setting, _) if chain.is_overridden_by(setting, is_over, plan) => {
                plan.remark(Wider, REDIS_COMES_FIRST, setting);
            }
            Step::Rule(rule) if is_over => plan.report_line(Translated, NEVER_REACHED, &rule.at),
            Step::Service(setting) | Step::Unknown(setting, _) if is_over => {
                plan.remark(Translated, NEVER_REACHED, setting);
            }
            Step::Rule(rule) if rule.is_catch_all() => {
                allows_rest = Some(rule.allows);
                plan.report_line(Translated, "ACL rules", &rule.at);
            }
            Step::Rule(rule) => {
                if rule.allows && chain.clients.has_external && !chain.clients.grants[1] {
                    let text = "These Allow rules follow an authoriser that could deny, so they do not apply to external users";
                    plan.report_line(Unsupported, text, &rule.at);
                    plan.report.entry_for(LostAccess, text, rule.quote());
                }
                chain.denies_any_root |=
                    acl_translation::translate_rule(rule, &chain.clients, plan);
                chain.has_rules = true;
            }
            Step::Service(setting) => {
                chain.push_http_authorizer(source, setting, has_users, plan)?
            }
            Step::Unknown(setting, _)
                if chain.clients.grants[1]
                    && !chain.has_service
                    && database::add_authorizer(source, setting, plan)? =>
            {
                chain.has_rules = true;
                chain.omit_authorizer([has_users, false], setting, plan);
            }
            Step::Unknown(setting, advice) => {
                let text = "Clients lose the permissions that these authorisers grant";
                plan.report.entry_for(LostAccess, text, setting.describe());
                plan.remark(
                    Unsupported,
                    &format!("The rules of these authorisers are not imported. {advice}"),
                    setting,
                );
                chain.omit_authorizer([true, true], setting, plan);
            }
        }
    }
    Ok(allows_rest)
}
