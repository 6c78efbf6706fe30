//! Translates the users and roles of the file RBAC extension.

use std::collections::BTreeSet;

use broker_policy::PasswordHash;
use indexmap::IndexMap;
use mqtt_protocol::topic::validate_filter;
use operator_api::acl::AclConditions;
use operator_core::policy::check_topic;
use operator_migration::Difference::{Different, LostAccess, Unsupported};
use operator_migration::{
    AclRule, Audience, EXPANSION_ADVICE, Error, Password, Plan, RuleTopic, Setting, User,
    expand_username, object_name,
};

const GROUPS_MAX: usize = 64;

type Action = fn(String) -> RuleTopic;

/// Parses `SALT:ITERATIONS:HASH`, which is PBKDF2 with SHA-512.
fn parse_password_hash(text: &str) -> Result<Password, String> {
    let [salt, iterations, key] = text.split(':').collect::<Vec<_>>()[..] else {
        return Err("the password is not SALT:ITERATIONS:HASH: add extension-config.xml if its password-type is PLAIN".to_owned());
    };
    let hash = PasswordHash::parse_any(&format!("PBKDF2$sha512${iterations}${salt}${key}"));
    Ok(Password::Hash(
        hash.map_err(|error| error.to_string())?,
        iterations.parse().unwrap_or(0) < Password::ITERATIONS_STRONG,
    ))
}

pub(crate) fn import_rbac(
    credentials: &Setting<'_>,
    extension: &Setting<'_>,
    plan: &mut Plan<'_>,
) -> Result<(), Error> {
    let is_plain = extension.get("password-type").one_of(&["HASHED", "PLAIN"])? == "PLAIN";
    plan.report_unused(
        Different,
        "Edit the MqttUsers instead: the change applies at once",
        &extension.get("credentials-reload-interval"),
    );
    let roles = read_roles(credentials)?;
    for user in credentials.get("users.user").items() {
        let (name, text) = (user.required_text("name")?, user.required_text("password")?);
        let ids = user.get("roles.id").items();
        let groups = ids
            .iter()
            .map(|id| id.text_or("").map(object_name))
            .collect::<Result<BTreeSet<_>, _>>()?;
        let password = match is_plain {
            _ if groups.len() > GROUPS_MAX => {
                Err(format!("an MqttUser has at most {GROUPS_MAX} groups"))
            }
            _ if groups.iter().any(|it| roles.get(it).is_some_and(Option::is_none)) => {
                Err("HiveMQ rejects its login, because one of its roles has an invalid topic or shared-group".to_owned())
            }
            true => Ok(Password::Plain(text.into())),
            false => parse_password_hash(text),
        };
        plan.add_user(
            name,
            User {
                password,
                client_id: None,
                groups: groups.into_iter().collect(),
                at: user.location(),
            },
        );
    }
    plan.deny_dead_letters(&[]);
    let text = "HiveMQ keeps its earlier users if credentials.xml has a mistake, such as an unknown role. Check its log";
    plan.report.add(Different, text);
    for (group, permissions) in roles {
        for permission in permissions.into_iter().flatten() {
            add_permission(&group, &permission, plan)?;
        }
    }
    Ok(())
}

/// The permissions of each role's group; `None` if one of them is invalid.
fn read_roles<'a>(
    credentials: &Setting<'a>,
) -> Result<IndexMap<String, Option<Vec<Setting<'a>>>>, Error> {
    let mut roles = IndexMap::new();
    for role in credentials.get("roles.role").items() {
        let (permissions, mut is_valid) = (role.get("permissions.permission").items(), true);
        for permission in &permissions {
            let topic = permission.required_text("topic")?;
            let share_name = permission.get("shared-group").text_or("#")?;
            is_valid &= validate_filter(topic).is_ok()
                && !topic.starts_with("$share/")
                && (share_name == "#" || !share_name.contains(['/', '+', '#']));
        }
        let group = object_name(role.required_text("id")?);
        if roles.insert(group, is_valid.then_some(permissions)).is_some() {
            let advice = "is also an earlier role's, so HiveMQ rejects this file: remove one";
            return Err(role.get("id").error(advice));
        }
    }
    Ok(roles)
}

/// The actions that a permission grants, each with its conditions.
fn granted_actions(permission: &Setting<'_>) -> Result<Vec<(Action, AclConditions)>, Error> {
    let activity = permission.get("activity").one_of(&["ALL", "PUBLISH", "SUBSCRIBE"])?;
    // HiveMQ lets no client publish to a topic that starts with `$`.
    let topic = permission.required_text("topic")?;
    let publishes =
        activity != "SUBSCRIBE" && (!topic.starts_with('$') || topic.starts_with("${{"));
    let levels = permission
        .get("qos")
        .one_of(&["ALL", "ZERO", "ONE", "TWO", "ZERO_ONE", "ZERO_TWO", "ONE_TWO"])?;
    let mut when = AclConditions::default();
    let named = (0..).zip(["ZERO", "ONE", "TWO"]).filter(|it| levels.contains(it.1));
    when.qos = Some(Vec::from_iter(named.map(|it| it.0))).filter(|it| !it.is_empty());
    let with = |retain, shared, share_name: Option<&str>| {
        let mut when = when.clone();
        (when.retain, when.shared, when.share_name) =
            (retain, shared, share_name.map(str::to_owned));
        when
    };
    let retain = permission.get("retain").one_of(&["ALL", "RETAINED", "NOT_RETAINED"])?;
    let sharing = permission.get("shared-subscription").one_of(&["ALL", "SHARED", "NOT_SHARED"])?;
    let subscriptions = match (sharing, permission.get("shared-group").text_or("#")?) {
        ("NOT_SHARED", _) => vec![with(None, Some(false), None)],
        ("ALL", "#") => vec![with(None, None, None)],
        (_, "#") => vec![with(None, Some(true), None)],
        // A share name restricts only shared subscriptions.
        (_, name) => {
            let is_valid = (1..=256).contains(&name.len()) && !name.contains(char::is_control);
            let unshared = (sharing == "ALL").then(|| with(None, Some(false), None));
            unshared.into_iter().chain(is_valid.then(|| with(None, None, Some(name)))).collect()
        }
    };
    let publish = (
        RuleTopic::Publish as Action,
        with((retain != "ALL").then_some(retain == "RETAINED"), None, None),
    );
    let subscriptions = subscriptions
        .into_iter()
        .filter(|_| activity != "PUBLISH")
        .map(|it| (RuleTopic::Subscribe as Action, it));
    Ok(publishes.then_some(publish).into_iter().chain(subscriptions).collect())
}

/// The filter in an MqttAcl's syntax; `None` if an MqttAcl would read it differently.
fn translate_filter(topic: &str) -> Option<String> {
    let levels = topic.split('/').map(|level| match level {
        "${username}" => Some("%u"),
        "${clientid}" => Some("%c"),
        _ => Some(level)
            .filter(|level| !level.contains(['%', '{']) && !level.starts_with("$client-")),
    });
    Some(levels.collect::<Option<Vec<_>>>()?.join("/")).filter(|filter| check_topic(filter).is_ok())
}

fn add_permission(group: &str, permission: &Setting<'_>, plan: &mut Plan<'_>) -> Result<(), Error> {
    let written = permission.required_text("topic")?;
    // A single pair of braces is no placeholder in HiveMQ.
    let topic = written
        .replace("${username}", "%")
        .replace("${clientid}", "%")
        .replace("${{username}}", "${username}")
        .replace("${{clientid}}", "${clientid}");
    let actions = granted_actions(permission)?;
    let grants = match translate_filter(&topic) {
        Some(filter) => vec![(Audience::Group(group.to_owned()), Some(filter))],
        None => {
            if topic.contains("${username}") {
                plan.report.entry_for(Different, EXPANSION_ADVICE, permission.describe());
            }
            let members =
                plan.users().iter().filter(|(_, user)| user.groups.iter().any(|own| own == group));
            members
                .map(|(name, _)| {
                    (
                        Audience::User(name.clone()),
                        expand_username(&topic, name).and_then(|it| translate_filter(&it)),
                    )
                })
                .collect()
        }
    };
    for (who, filter) in grants {
        match filter {
            Some(filter) => {
                for (action, when) in &actions {
                    let (audience, topics) = ([who.clone()].into(), vec![action(filter.clone())]);
                    plan.add_rule_when(AclRule { allows: true, audience, topics }, when);
                }
            }
            None => {
                let text = "An MqttAcl cannot express these topics, so they are omitted. Make the client ID a whole level";
                plan.remark(Unsupported, text, permission);
                plan.report.entry_for(
                    LostAccess,
                    "The users of these roles lose a permission",
                    format!("{group}: {written}"),
                );
            }
        }
    }
    Ok(())
}
