//! Personal data commands: `export` and `forget`. Both start from an inventory of a user's data.

mod export;
mod forget;
mod objects;

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use broker_admin_api::{
    AuditLine, AuditQuery, Person, PersonMessage, PersonMessages, PersonRequest, path,
};
use kube::ResourceExt as _;
use mqtt_protocol::topic::covers;

pub(super) use self::export::{ExportArgs, export};
pub(super) use self::forget::{ForgetArgs, forget};
use self::objects::Objects;
use super::audit;
use super::broker_connections::{Brokers, Responses};
use super::command_context::Session;
use crate::broker_admin::BrokerEndpoint;

#[derive(Debug, clap::Args)]
struct PersonArgs {
    /// The username that the person's clients log in with.
    user: String,
    /// An additional filter for the user's topics. May be repeated.
    #[arg(short, long, value_name = "FILTER")]
    topic: Vec<String>,
    /// Use only the --topic filters, not those derived from the user's ACLs.
    #[arg(long)]
    only_given_topics: bool,
    /// If several identity providers have this username, include the data of all those users.
    #[arg(long)]
    all_sources: bool,
}

/// One user's data without its messages, and the brokers that hold it.
struct Inventory {
    cluster: String,
    /// The reachable brokers.
    brokers: Brokers,
    /// The broker from which the replicated state is read.
    newest: BrokerEndpoint,
    /// The errors of the unreachable brokers.
    broker_errors: Vec<String>,
    request: PersonRequest,
    person: Person,
    objects: Objects,
}

impl Inventory {
    async fn collect(session: &Session, args: &PersonArgs) -> Result<Self> {
        let cluster = session.cluster(None).await?;
        let mut brokers = Brokers::for_cluster(session, &cluster).await?;
        let newest = brokers.most_up_to_date().await?.clone();
        let statuses = brokers.statuses().await.into_iter();
        let able = Responses::from_results(
            statuses.map(|(broker, status)| status.map(|_| broker.clone())),
        )?;
        brokers.all = able.received;
        let (username, topics) = (args.user.clone(), args.topic.iter().cloned().collect());
        let mut all = Self {
            objects: Objects::for_username(session, &cluster.name_any(), &username).await?,
            cluster: cluster.name_any(),
            brokers,
            newest,
            broker_errors: able.errors,
            request: PersonRequest { username, topics, ..PersonRequest::default() },
            person: Person::default(),
        };
        let mut person = all.fetch_person().await?;
        let is_known = person.record.is_some()
            || person.source.is_some()
            || !person.sessions.is_empty()
            || !person.cached.is_empty();
        if let Some(other) = all.objects.other_username.as_ref().filter(|_| !is_known) {
            bail!("the MqttUser {} has the username {other:?}: specify that instead", args.user);
        }
        if !args.all_sources {
            check_single_provider(&person)?;
        }
        let topics = &mut all.request.topics;
        match args.only_given_topics {
            true => person.uncertain_topics.append(&mut person.topics),
            false => topics.append(&mut person.topics),
        }
        person.uncertain_topics.retain(|one| !topics.iter().any(|taken| covers(taken, one)));
        person.topics.clone_from(topics);
        Ok(Self { person, ..all })
    }

    /// One request per broker. The request for the replicated state comes last, so that an erasure
    /// closes all connections before it deletes their sessions.
    fn broker_requests(&self) -> Vec<(&BrokerEndpoint, PersonRequest)> {
        let others = self.brokers.all.iter().filter(|broker| broker.name != self.newest.name);
        let local = PersonRequest { local_only: true, ..self.request.clone() };
        others
            .map(|broker| (broker, local.clone()))
            .chain([(&self.newest, self.request.clone())])
            .collect()
    }

    async fn fetch_person(&self) -> Result<Person> {
        let mut all = Person::default();
        for (broker, request) in self.broker_requests() {
            let one: Person =
                self.brokers.post_json(broker, path::PERSON_DESCRIBE, &request).await?;
            (all.record, all.named_in, all.source) = (one.record, one.named_in, one.source);
            all.cached.extend(one.cached);
            all.sessions.extend(one.sessions);
            all.events.extend(one.events);
            all.topics.extend(one.topics);
            all.uncertain_topics.extend(one.uncertain_topics);
        }
        all.events.sort_by_key(|event| std::cmp::Reverse(event.at_ms));
        // The client's broker has more details of a durable session than the replicated state.
        all.sessions
            .sort_by_cached_key(|one| (one.summary.client_id.clone(), one.connection.is_none()));
        all.sessions.dedup_by(|one, other| one.summary.client_id == other.summary.client_id);
        Ok(all)
    }

    async fn visit_messages(
        &self,
        session: &Session,
        mut visit: impl FnMut(PersonMessage),
    ) -> Result<()> {
        for (broker, mut request) in self.broker_requests() {
            session.progress.set_message(&format!("searching the messages on {}", broker.name));
            loop {
                let page: PersonMessages =
                    self.brokers.post_json(broker, path::PERSON_EXPORT, &request).await?;
                page.messages.into_iter().for_each(&mut visit);
                request.after = page.next;
                if request.after.is_none() {
                    break;
                }
            }
        }
        Ok(())
    }

    async fn audit_lines(&self) -> Result<Vec<AuditLine>> {
        let query =
            AuditQuery { name: Some(self.request.username.clone()), ..AuditQuery::default() };
        Ok(audit::read_all_pages(&self.brokers, &self.newest, &query).await?.entries)
    }

    async fn devices(&self) -> Result<Vec<broker_admin_api::Device>> {
        let query = broker_admin_api::DeviceQuery {
            username: Some(self.request.username.clone()),
            ..Default::default()
        };
        Ok(super::devices::list_devices(&self.brokers, &self.newest, query, usize::MAX)
            .await?
            .devices)
    }

    /// Describes each omitted filter.
    fn uncertain_topics(&self) -> impl Iterator<Item = String> {
        self.person.uncertain_topics.iter().map(|filter| {
            let word = crate::shell_quoting::quote(filter);
            format!("{filter} may be shared: add --topic {word} if it is the user's")
        })
    }
}

/// The identity providers known to have this username.
fn identity_providers(person: &Person) -> BTreeSet<&String> {
    let in_sessions = person.sessions.iter().filter_map(|one| one.summary.source.as_ref());
    person.cached.keys().chain(in_sessions).chain(&person.source).collect()
}

fn check_single_provider(person: &Person) -> Result<()> {
    let sources = identity_providers(person);
    if sources.len() > 1 {
        bail!(
            "the identity providers {sources:?} each have a user of this name, who may be \
             different people: add --all-sources to include them all"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_name_at_two_providers_is_not_treated_as_one_person() {
        let cached = [("staff".to_owned(), Vec::new())].into();
        let one = Person { cached, source: Some("staff".into()), ..Person::default() };
        assert!(check_single_provider(&one).is_ok());
        let error =
            check_single_provider(&Person { source: Some("guests".into()), ..one }).unwrap_err();
        assert!(error.to_string().contains(r#"{"guests", "staff"}"#), "{error}");
    }
}
