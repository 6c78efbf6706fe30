//! Translates the users and roles of the file RBAC extension.

use std::collections::BTreeSet;

use broker_policy::PasswordHash;
use operator_core::policy::check_topic;
use operator_migration::Difference::{Different, Unsupported};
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
    for user in credentials.get("users.user").items() {
        let (name, text) = (user.required_text("name")?, user.required_text("password")?);
        let roles = user.get("roles.id").items();
        let groups = roles
            .iter()
            .map(|id| id.text_or("").map(object_name))
            .collect::<Result<BTreeSet<_>, _>>()?;
        let password = match is_plain {
            _ if groups.len() > GROUPS_MAX => {
                Err(format!("an MqttUser has at most {GROUPS_MAX} groups"))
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
    let text = "A client ID with + or # can connect, but matches no permission with ${{clientid}}";
    plan.report.add(Different, text);
    let text = "HiveMQ keeps its earlier users if credentials.xml has a mistake, such as an unknown role. Check its log";
    plan.report.add(Different, text);
    let mut ids = BTreeSet::new();
    for role in credentials.get("roles.role").items() {
        let id = role.required_text("id")?;
        if !ids.insert(id.to_owned()) {
            return Err(role
                .get("id")
                .error("is also an earlier role's, so HiveMQ rejects this file: remove one"));
        }
        let group = object_name(id);
        for permission in role.get("permissions.permission").items() {
            add_permission(&group, &permission, plan)?;
        }
    }
    Ok(())
}

/// The actions that a permission grants. One with a condition needs the user's consent.
fn granted_actions(permission: &Setting<'_>, plan: &mut Plan<'_>) -> Result<Vec<Action>, Error> {
    let parse = |text: &str| {
        [("publish", [true, false]), ("subscribe", [false, true]), ("all", [true; 2])]
            .into_iter()
            .find(|(own, _)| *own == text)
    };
    let activity = permission
        .get("activity")
        .parse_with("PUBLISH, SUBSCRIBE or ALL", parse)?
        .map_or([true; 2], |(_, both)| both);
    let limits = |key, any| Ok::<_, Error>(permission.get(key).text_or(any)? != any);
    let is_unshared = permission.get("shared-subscription").text_or("ALL")? == "NOT_SHARED";
    let limits_sharing =
        limits("shared-subscription", "ALL")? | (limits("shared-group", "#")? && !is_unshared);
    let conditions =
        [limits("qos", "ALL")? | limits("retain", "ALL")?, limits("qos", "ALL")? | limits_sharing];
    let actions: [(&str, Action); 2] =
        [("publish", RuleTopic::Publish), ("subscribe", RuleTopic::Subscribe)];
    let mut granted = Vec::new();
    for (((name, action), is_granted), has_condition) in
        actions.into_iter().zip(activity).zip(conditions)
    {
        let what = format!("these permissions to {name} are");
        let restriction = "qos, retain, shared-subscription or shared-group";
        let condition = (is_granted && has_condition, restriction, permission.clone());
        if !plan.may_drop_restrictions([condition], &what) {
            plan.remark(Unsupported, &format!("The permission to {name} is omitted"), permission);
        } else if is_granted {
            granted.push(action);
        }
    }
    Ok(granted)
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
    let actions = granted_actions(permission, plan)?;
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
                let topics = actions.iter().map(|action| action(filter.clone())).collect();
                plan.add_rule(AclRule { allows: true, audience: [who].into(), topics });
            }
            None => plan.remark(Unsupported, "An MqttAcl cannot express these topics, so they are omitted. Make the client ID a whole level", permission),
        }
    }
    Ok(())
}
