//! What a set of objects allows, according to the manual.

use serde_json::Value;
use test_kit::authorisation::{ACTIONS, Attempt, Reference, Rule, covers};
use test_servers::condition;

use super::client::{Client, Source, TOPIC};

/// The admitted objects, with their statuses. The first is the MqttCluster.
pub(super) struct Model(pub(super) Vec<Value>);

pub(super) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn texts(list: &Value) -> impl Iterator<Item = &str> {
    items(list).filter_map(Value::as_str)
}

pub(super) fn reason(object: &Value) -> &str {
    condition(object, "Ready")["reason"].as_str().unwrap_or_default()
}

fn team(object: &Value) -> Option<&str> {
    object["metadata"]["namespace"].as_str()
}

fn selects(acl: &Value, subject: &Value, user: &Value) -> bool {
    let (selector, labels) = (&subject["users"], &user["metadata"]["labels"]);
    let meets = |requirement: &Value| {
        let label = &labels[requirement["key"].as_str().unwrap()];
        let operator = requirement["operator"].as_str().unwrap();
        let is_found = items(&requirement["values"]).any(|it| it == label)
            || operator.contains("Exist") && !label.is_null();
        is_found != operator.contains("Not")
    };
    if let Some(namespace) = subject["namespace"].as_str() {
        return team(user) == Some(namespace) && subject["serviceAccount"].is_null();
    }
    let mut required = selector["matchLabels"].as_object().into_iter().flatten();
    let has_labels = selector.is_object()
        && required.all(|(key, value)| value.is_null() || labels[key] == *value)
        && items(&selector["matchExpressions"]).all(meets);
    let is_member = items(&user["spec"]["groups"]).any(|it| *it == subject["group"]);
    team(acl) == team(user)
        && (has_labels || is_member || subject["user"] == user["metadata"]["name"])
}

impl Model {
    fn of_kind(&self, kind: &str) -> impl Iterator<Item = &Value> {
        self.0.iter().filter(move |it| it["kind"] == kind && reason(it) != "UnknownCluster")
    }

    /// The entry of `allowedNamespaces` that admits a team's object.
    fn admission(&self, object: &Value) -> Option<&Value> {
        items(&self.0[0]["spec"]["allowedNamespaces"])
            .find(|it| it["name"].as_str() == team(object))
    }

    /// The client's MqttUser, if it is active and allows the client ID.
    fn user(&self, client: &Client) -> Option<&Value> {
        self.of_kind("MqttUser").find(|user| {
            let name = user["spec"]["username"].as_str().or(user["metadata"]["name"].as_str());
            let ids = Vec::from_iter(texts(&user["spec"]["clientIDs"]));
            name == client.username.rsplit('.').next()
                && (ids.is_empty() || ids.contains(&&*client.id))
                && user["spec"]["suspended"] != true
                && !reason(user).starts_with("Invalid")
                && (team(user).is_none() || self.admission(user).is_some())
        })
    }

    pub(super) fn may_connect(&self, client: &Client) -> bool {
        self.user(client).is_some_and(|user| {
            let is_x509 = user["spec"]["authentication"]["x509"].is_object();
            // Until new credentials are issued, the previous ones are valid.
            let is_issued = condition(user, "CredentialsIssued")["status"] == "True";
            !is_issued || is_x509 == (client.username == "certificate")
        })
    }

    fn rules(&self, acl: &Value, topic: &str) -> Vec<Rule> {
        let rules = items(&acl["spec"]["rules"]).flat_map(|rule| {
            let lists = |action: &&str| texts(&rule["actions"]).any(|it| it == *action);
            texts(&rule["topics"]).map(move |topic| Rule {
                allows: rule["effect"] == "Allow",
                is_literal: rule["match"] == "Literal",
                actions: ACTIONS.into_iter().filter(lists).collect(),
                topic: topic.to_owned(),
                priority: rule["priority"].as_i64().unwrap_or(0) as i32,
            })
        });
        let controls = |filter: &str| {
            self.admission(acl).is_none_or(|team| {
                texts(&team["topicPrefixes"]).any(|prefix| covers(&format!("{prefix}/#"), filter))
            })
        };
        let applies = |rule: &Rule| match rule.allows {
            true => controls(&rule.topic) && !reason(acl).starts_with("Invalid"),
            false => controls(topic),
        };
        rules.filter(applies).collect()
    }

    /// Asks the reference authoriser about the client's topic.
    pub(super) fn allows(&self, client: &Client, action: &str) -> bool {
        let Some(user) = self.user(client) else { return false };
        let mut acls = Vec::from_iter(self.of_kind("MqttAcl"));
        acls.retain(|acl| items(&acl["spec"]["subjects"]).any(|it| selects(acl, it, user)));
        acls.sort_by_key(|acl| {
            let priority = acl["spec"]["priority"].as_i64().unwrap_or(0);
            (team(acl), -priority, acl["metadata"]["name"].as_str())
        });
        let is_default = |action: &&str| {
            let access = &self.0[0]["spec"]["policy"]["defaultAccess"][action.to_lowercase()];
            access.as_str().map_or(*action == "Receive", |it| it == "Allow")
        };
        let acls = acls.iter().map(|acl| self.rules(acl, client.topic())).collect();
        let defaults = ACTIONS.into_iter().filter(is_default).collect();
        let reference = Reference { acls, conditions: Vec::new(), defaults };
        reference.allows(Attempt::default(), action, client.topic(), None)
    }

    /// Whether a message that is published now is stored for the client, or sent to it.
    pub(super) fn routes_to(&self, client: &Client) -> bool {
        if client.reads_stream() {
            // After an invalid edit, the previous version is active.
            return self.of_kind("MqttStream").any(|stream| {
                condition(stream, "Compiled")["status"] == "False"
                    || texts(&stream["spec"]["topics"]).any(|filter| covers(filter, TOPIC))
            });
        }
        self.allows(client, "Subscribe")
            && (client.source != Source::Rule || self.of_kind("MqttRule").next().is_some())
    }

    /// Whether the client may be sent that message now.
    pub(super) fn delivers_to(&self, client: &Client) -> bool {
        self.routes_to(client)
            && self.allows(client, "Subscribe")
            && self.allows(client, "Receive")
            && (client.source != Source::Group || self.allows(client, "Replay"))
    }
}
