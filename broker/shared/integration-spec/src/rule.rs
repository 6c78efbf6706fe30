//! Compilation and validation of a rule's query and actions.

use std::fmt;

use broker_config::{
    ActionSpec, BridgeAction, EntryError, Integrations, KeyErrorCause, KeyPath, RepublishAction,
    RuleSpec, SinkAction, SinkKind, Step, StreamSpec,
};
use broker_sql::Query;
use mqtt_protocol::topic::covers;

use crate::publish::PublishTemplate;
use crate::request::RequestTemplate;
use crate::templates::{KeyError, require};

/// A compiled rule.
#[derive(Clone, Debug)]
pub struct Rule {
    /// Turns a message into rows.
    pub query: Query,
    /// The actions to run on each row, in spec order.
    pub actions: Vec<Action>,
}

/// A compiled action.
#[derive(Clone, Debug)]
pub enum Action {
    /// Publishes on this broker.
    Republish(PublishTemplate),
    /// Publishes to a bridge's remote broker.
    Bridge {
        /// The bridge.
        name: String,
        /// The message.
        template: PublishTemplate,
    },
    /// Writes to a sink.
    Sink {
        /// The sink.
        name: String,
        /// The request.
        template: RequestTemplate,
    },
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Republish(_) => f.write_str("republish"),
            Self::Bridge { name, .. } => write!(f, "bridge {name}"),
            Self::Sink { name, .. } => write!(f, "sink {name}"),
        }
    }
}

/// Compiles every rule in a file against its sinks, bridges and streams.
///
/// # Errors
/// The first invalid key.
pub fn check(all: &Integrations) -> Result<(), EntryError> {
    let sink = |name: &str| all.sinks.iter().find(|sink| sink.name == name)?.kind();
    let has_bridge = |name: &str| all.bridges.iter().any(|bridge| bridge.name == name);
    let stream = |name: &str| all.streams.iter().find(|stream| stream.name == name).cloned();
    all.rules
        .iter()
        .try_for_each(|rule| Rule::compile(rule, sink, has_bridge)?.check_stream(rule, stream))
}

impl Rule {
    /// Validates the keys, query and templates, and checks each action against its target.
    ///
    /// # Errors
    /// The first invalid key.
    pub fn compile(
        spec: &RuleSpec,
        sink: impl Fn(&str) -> Option<SinkKind>,
        has_bridge: impl Fn(&str) -> bool,
    ) -> Result<Self, EntryError> {
        spec.validate()?;
        Self::build(spec, &|action| sink(&action.name), &has_bridge)
    }

    /// Checks that the rule's stream, if any, captures every topic that the query reads.
    ///
    /// # Errors
    /// The stream is missing, or lacks one of the query's filters.
    pub fn check_stream(
        &self,
        spec: &RuleSpec,
        find: impl Fn(&str) -> Option<StreamSpec>,
    ) -> Result<(), EntryError> {
        let Some(name) = spec.stream.as_ref().map(|stream| &stream.name) else { return Ok(()) };
        let error =
            |cause| KeyError { path: "stream.name".into(), cause }.for_entry("rule", &spec.name);
        let stream = find(name).ok_or_else(|| error(KeyErrorCause::NoStream(name.clone())))?;
        let is_kept = |filter: &str| stream.topics.iter().any(|kept| covers(kept, filter));
        match self.query.filters().iter().find(|filter| !is_kept(filter)) {
            Some(filter) => Err(error(KeyErrorCause::Value(format!(
                "the stream {name:?} does not cover {filter:?}: add the filter to the stream's \
                 topics, or narrow the FROM clause"
            )))),
            None => Ok(()),
        }
    }

    pub(crate) fn build(
        spec: &RuleSpec,
        sink: &dyn Fn(&SinkAction) -> Option<SinkKind>,
        has_bridge: &dyn Fn(&str) -> bool,
    ) -> Result<Self, EntryError> {
        let error = |path, cause| KeyError { path, cause }.for_entry("rule", &spec.name);
        let query = Query::parse(&spec.sql)
            .map_err(|e| error("sql".into(), KeyErrorCause::Sql(e.to_string())))?;
        if spec.stream.is_some() && !query.events().is_empty() {
            let advice = "streams do not store events: read $events/ in a separate rule";
            return Err(error("stream".into(), KeyErrorCause::Value(advice.to_owned())));
        }
        let actions = spec.actions.iter().enumerate().map(|(index, action)| {
            let (table, compiled) = match action {
                ActionSpec::Republish(action) => ("republish", compile_republish(&query, action)),
                ActionSpec::Bridge(action) => {
                    ("bridge", to_bridge(&query, action, has_bridge(&action.name)))
                }
                ActionSpec::Sink(action) => ("sink", to_sink(&query, action, sink(action))),
            };
            let at = KeyPath::from("actions").join(Step::Index(index)).join(table);
            compiled.map_err(|mistake| error(at.join(mistake.path), mistake.cause))
        });
        let actions = actions.collect::<Result<_, _>>()?;
        Ok(Self { query, actions })
    }
}

fn compile_republish(query: &Query, action: &RepublishAction) -> Result<Action, KeyError> {
    let template = PublishTemplate::compile(query, action)?;
    let advice = "must not start with $: such topics are reserved for the broker, and rules cannot use $delayed";
    require(!template.is_reserved(), "topic", advice)?;
    Ok(Action::Republish(template))
}

fn to_bridge(query: &Query, action: &BridgeAction, exists: bool) -> Result<Action, KeyError> {
    let BridgeAction { name, topic, qos, retain, payload, user_properties } = action.clone();
    if !exists {
        return Err(KeyError { path: "name".into(), cause: KeyErrorCause::NoBridge(name) });
    }
    let message = RepublishAction { topic, qos, retain, payload, user_properties };
    Ok(Action::Bridge { name, template: PublishTemplate::compile(query, &message)? })
}

fn to_sink(query: &Query, action: &SinkAction, kind: Option<SinkKind>) -> Result<Action, KeyError> {
    let name = action.name.clone();
    let Some(kind) = kind else {
        return Err(KeyError { path: "name".into(), cause: KeyErrorCause::NoSink(name) });
    };
    Ok(Action::Sink { name, template: RequestTemplate::compile(query, action, kind)? })
}
