//! Translates a policy's statements to allowed and denied ACL topics.

use std::collections::BTreeSet;

use operator_api::acl::RuleAction;
use operator_migration::{Difference, Report};

use crate::Problem;
use crate::arn::{Arn, Names, matches_glob};
use crate::connect::{CONNECT, ClientIds, allowed_client_ids};
use crate::document::{Condition, Effect, Policy, Statement};
use crate::pattern::{Form, Target, Topics, USER_VARIABLES, topics_for_allow, topics_for_deny};

const PUBLISH: &str = "iot:Publish";
const RETAIN: &str = "iot:RetainPublish";
/// Each messaging action, its resource type, and the equivalent ACL action.
const ACTIONS: [(&str, &str, RuleAction); 4] = [
    (PUBLISH, "topic", RuleAction::Publish),
    (RETAIN, "topic", RuleAction::Publish),
    ("iot:Subscribe", "topicfilter", RuleAction::Subscribe),
    ("iot:Receive", "topic", RuleAction::Receive),
];

/// An action on a topic.
pub(crate) type Right = (Form, RuleAction, String);

/// The permissions of one policy.
#[derive(Debug, Default)]
pub(crate) struct Permissions {
    pub(crate) allowed: BTreeSet<Right>,
    pub(crate) denied: BTreeSet<Right>,
}

/// Translates a policy, and reports each difference.
pub(crate) fn translate(policy: &Policy, report: &mut Report) -> Result<Permissions, Problem> {
    let mut translation = Translation {
        policy,
        client_ids: allowed_client_ids(policy, report),
        report,
        permissions: Permissions::default(),
        published: BTreeSet::new(),
        retained: BTreeSet::new(),
        accounts: BTreeSet::new(),
    };
    for statement in &policy.statements {
        translation.add_statement(statement)?;
    }
    Ok(translation.finish())
}

struct Translation<'a> {
    policy: &'a Policy,
    client_ids: ClientIds,
    report: &'a mut Report,
    permissions: Permissions,
    /// The names that may be published to, and those where a message may be retained.
    published: BTreeSet<&'a str>,
    retained: BTreeSet<&'a str>,
    /// The regions and accounts of the allowed resources.
    accounts: BTreeSet<(&'a str, &'a str)>,
}

impl<'a> Translation<'a> {
    fn add_statement(&mut self, statement: &'a Statement) -> Result<(), Problem> {
        let allows = statement.effect == Effect::Allow;
        for action in statement.actions().iter().filter(|action| allows && !is_mqtt_action(action))
        {
            let text = "Omitted: these are not MQTT actions";
            self.differs(Difference::Gap, text, statement, action);
        }
        if !ACTIONS.iter().any(|(action, ..)| statement.covers_action(action)) {
            return Ok(());
        }
        match (allows, statement.condition()) {
            (_, Condition::Nothing) => {}
            (true, Condition::Attached) => self.report_thing_name(statement, "IsAttached"),
            (true, Condition::Other) => {
                let text = "Omitted: ACL rules do not support conditions";
                self.differs(Difference::Gap, text, statement, "Condition");
                return Ok(());
            }
            (false, _) => {
                let text = "Denies more: ACL rules do not support conditions";
                self.differs(Difference::Gap, text, statement, "Condition");
            }
        }
        let Some(resources) = statement.resources() else {
            let text = if allows { "Omitted" } else { "Denies everything" };
            let text = format!("{text}: ACL rules do not support exceptions");
            self.differs(Difference::Gap, &text, statement, "NotResource");
            return if allows { Ok(()) } else { self.add_resource(statement, "*") };
        };
        resources.iter().try_for_each(|resource| self.add_resource(statement, resource))
    }

    fn add_resource(&mut self, statement: &Statement, resource: &'a str) -> Result<(), Problem> {
        let Some(arn) = Arn::parse(resource) else {
            return Err(statement.problem(format!(
                "{resource:?} is not an ARN: use arn:aws:iot:REGION:ACCOUNT:topic/NAME, and fill \
                 in any template placeholders"
            )));
        };
        let mut is_used =
            statement.covers_action(CONNECT) && arn.matched_names("client") != Names::Nothing;
        for (action, kind, counterpart) in
            ACTIONS.into_iter().filter(|a| statement.covers_action(a.0))
        {
            let names = arn.matched_names(kind);
            is_used |= names != Names::Nothing;
            let why = "the resource type contains a wildcard or a variable";
            match (statement.effect, names) {
                (_, Names::Nothing) => {}
                (Effect::Allow, Names::Matching(name)) => {
                    self.accounts.extend(arn.account);
                    self.allow(statement, action, counterpart, name);
                }
                (Effect::Allow, Names::Unclear) => {
                    self.differs(Difference::Gap, &format!("Omitted: {why}"), statement, resource);
                }
                (Effect::Deny, Names::Matching(name)) => self.deny(statement, counterpart, name)?,
                (Effect::Deny, Names::Unclear) => {
                    let text = format!("Denies everything: {why}");
                    self.differs(Difference::Gap, &text, statement, resource);
                    self.deny(statement, counterpart, "*")?;
                }
            }
        }
        if !is_used {
            let text = "No effect, as in AWS: no MQTT action of the statement applies to this resource type";
            self.differs(Difference::Note, text, statement, resource);
        } else if statement.effect == Effect::Deny
            && statement.covers_action(RETAIN)
            && !statement.covers_action(PUBLISH)
        {
            let text = "Denies more: ACL rules cannot distinguish retained messages from others";
            self.differs(Difference::Gap, text, statement, resource);
        }
        Ok(())
    }

    fn allow(&mut self, statement: &Statement, action: &str, right: RuleAction, name: &'a str) {
        if action == RETAIN {
            // This action grants nothing on its own.
            self.retained.insert(name);
            return;
        }
        let client = match self.client_ids {
            ClientIds::Any => Some("%c"),
            // The client may choose another identifier here, but gains no topic by that.
            ClientIds::OwnName => Some("%u"),
            ClientIds::Limited => None,
        };
        let target = Target { is_filter: right == RuleAction::Subscribe, client };
        let Topics { topics, difference } = topics_for_allow(name, target);
        if let Some(why) = difference {
            let what = if topics.is_empty() { "Omitted" } else { "Allows less" };
            let item = format!("{action} {name}");
            self.differs(Difference::Gap, &format!("{what}: {why}"), statement, &item);
        }
        if topics.is_empty() {
            return;
        }
        if action == PUBLISH {
            self.published.insert(name);
        }
        self.report_assumptions(statement, name, &topics);
        self.permissions
            .allowed
            .extend(topics.into_iter().map(|(form, topic)| (form, right, topic)));
    }

    fn deny(
        &mut self,
        statement: &Statement,
        right: RuleAction,
        name: &str,
    ) -> Result<(), Problem> {
        let clients: &[&'static str] =
            if self.client_ids == ClientIds::OwnName { &["%c", "%u"] } else { &["%c"] };
        for client in clients {
            let target = Target { is_filter: right == RuleAction::Subscribe, client: Some(client) };
            let Some(Topics { topics, difference }) = topics_for_deny(name, target) else {
                return Err(statement.problem(format!(
                    "no rule can deny {name:?}: remove this resource, or specify a topic that covers it"
                )));
            };
            if let Some(why) = difference {
                let (kind, what) = match topics.is_empty() {
                    true => (Difference::Note, "No effect, as in AWS"),
                    false => (Difference::Gap, "Denies more"),
                };
                self.differs(
                    kind,
                    &format!("{what}: {why}"),
                    statement,
                    &format!("{right:?} {name}"),
                );
            }
            self.report_assumptions(statement, name, &topics);
            self.permissions
                .denied
                .extend(topics.into_iter().map(|(form, topic)| (form, right, topic)));
        }
        Ok(())
    }

    /// Reports a rule's assumptions about things and AWS services.
    fn report_assumptions(&mut self, statement: &Statement, name: &str, topics: &[(Form, String)]) {
        let [_, common_name] = USER_VARIABLES;
        let is_of_user = topics.iter().any(|(_, topic)| topic.contains("%u"));
        if is_of_user && name.replace(common_name, "").contains("${iot:") {
            self.report_thing_name(statement, name);
        }
        if name.starts_with("$aws/") && statement.effect == Effect::Allow {
            let text = "Topics below `$aws/` are ordinary topics here: no shadow, job or rule service responds";
            self.differs(Difference::Gap, text, statement, name);
        }
    }

    fn report_thing_name(&mut self, statement: &Statement, item: &str) {
        let text = "There is no thing registry: the username is used as the thing name. Each \
            certificate's common name must be its thing name";
        self.differs(Difference::Wider, text, statement, item);
    }

    fn differs(&mut self, kind: Difference, text: &str, statement: &Statement, item: &str) {
        self.report.entry_for(
            kind,
            text,
            format!("{}, {}: {item}", self.policy.name, statement.label),
        );
    }

    /// Reports the limits that no rule can impose.
    fn finish(self) -> Permissions {
        let policy = &self.policy.name;
        if !self.retained.contains("*") {
            for name in self.published.difference(&self.retained) {
                let text = "A client that may publish may also retain, without `iot:RetainPublish`";
                self.report.entry_for(Difference::Wider, text, format!("{policy}: {name}"));
            }
        }
        let allowed = || self.permissions.allowed.iter();
        let subscribed = || allowed().filter(|(_, action, _)| *action == RuleAction::Subscribe);
        if subscribed().next().is_some() && subscribed().all(|(.., topic)| topic != "#") {
            let text = "A client that may subscribe to a filter may also use it in a `$share/` subscription";
            self.report.entry_for(Difference::Wider, text, policy);
        }
        if self.accounts.len() > 1 {
            for (region, account) in &self.accounts {
                let text = "Permissions from several regions or accounts all apply in one cluster";
                self.report.entry_for(
                    Difference::Wider,
                    text,
                    format!("{policy}: {region} {account}"),
                );
            }
        }
        self.permissions
    }
}

fn is_mqtt_action(named: &str) -> bool {
    let mut all = ACTIONS.iter().map(|(action, ..)| *action).chain([CONNECT]);
    all.any(|action| matches_glob(&named.to_ascii_lowercase(), &action.to_ascii_lowercase()))
}
