//! The summary printed when a cluster is ready: addresses, files and example commands. Pure except
//! for path lookups.

use std::fmt::Write as _;

use broker_policy::{Action, Policy};
use operator_api::acl::{Effect, RuleAction};
use operator_api::cluster::{AuthenticationMethod, Listener};
use operator_api::{AccessObject as _, MqttUser};
use operator_core::cluster::{ClusterNames, ValidatedCluster};
use operator_core::policy::CompiledPolicy;
use url::Url;

use super::super::address::ClientAddress;
use super::super::store::Store;
use super::configuration::Configured;
use super::desired_state::Desired;
use crate::shell_quoting::quote;

/// Maximum users and brokers to list. The rest are counted.
const LISTED_MAX: usize = 8;

/// The inputs of the summary.
pub(super) struct Summary<'a> {
    pub(super) cluster: &'a ValidatedCluster,
    pub(super) desired: &'a Desired,
    pub(super) compiled: &'a CompiledPolicy,
    pub(super) brokers: Vec<&'a Configured>,
    pub(super) store: &'a Store,
    pub(super) manifests: &'a str,
    pub(super) client_address: ClientAddress,
    /// The link to the console.
    pub(super) console: Option<String>,
}

/// A publisher and a matching subscriber for the example commands.
struct Pair<'a> {
    publication: (&'a MqttUser, String),
    subscription: Option<(&'a MqttUser, String)>,
}

impl Summary<'_> {
    pub(super) fn text(&self) -> String {
        let mut text = String::new();
        for (at, listener) in self.cluster.public_ports().iter().enumerate() {
            let addresses: Vec<String> = self
                .brokers
                .iter()
                .filter_map(|broker| broker.ports.listeners.get(&listener.name))
                .map(|port| self.client_address.with_port(*port))
                .collect();
            let is_listener = at < self.cluster.listeners.len();
            let scheme = if is_listener { listener.protocol.scheme() } else { "https" };
            self.row(&mut text, &format!("{} ({scheme})", listener.name), &addresses.join("  "));
        }
        if let Some(link) = &self.console {
            self.row(&mut text, "console", link);
            let advice = "works once, for 15 minutes; for another, run `mqtt-operator ctl console`";
            self.row(&mut text, "", advice);
        }
        self.row(&mut text, "CA certificate", &self.ca());
        for user in self.desired.users.iter().take(LISTED_MAX) {
            self.row(&mut text, &user.username(), &self.credentials(user));
        }
        if self.desired.users.len() > LISTED_MAX {
            let more = self.desired.users.len() - LISTED_MAX;
            let _ = writeln!(text, "  … and {more} more users, in sibling directories");
        }
        let lines = self.example_commands();
        if !lines.is_empty() {
            let _ = writeln!(text, "\nIn another terminal:\n");
            for line in lines {
                let _ = writeln!(text, "  {line}");
            }
        }
        let _ = write!(
            text,
            "\nChanges saved in {} are applied automatically; Ctrl-C stops the brokers.",
            self.manifests
        );
        text
    }

    fn row(&self, text: &mut String, name: &str, value: &str) {
        let _ = writeln!(text, "  {name:<16} {value}");
    }

    fn secret_dir(&self, secret: &str) -> String {
        self.store.display_secret_dir(&self.cluster.namespace, secret)
    }

    fn user_secret_dir(&self, user: &MqttUser) -> String {
        self.store
            .display_secret_dir(user.team().unwrap_or(&self.cluster.namespace), &user.secret_name())
    }

    fn ca(&self) -> String {
        let names = ClusterNames::new(&*self.cluster.name);
        format!("{}/ca.crt", self.secret_dir(&names.ca_bundle_secret()))
    }

    fn credentials(&self, user: &MqttUser) -> String {
        let dir = self.user_secret_dir(user);
        match user.spec.authentication.x509 {
            Some(_) if user.given_secret().is_some() => {
                format!("certificate {dir}/tls.crt, keeps its own key")
            }
            Some(_) => format!("certificate {dir}/tls.crt, key {dir}/tls.key"),
            None if has_hash_only(user) => "keeps its own password".to_owned(),
            None => format!("password in {dir}/password"),
        }
    }

    /// Example subscribe and publish commands that the policy allows.
    fn example_commands(&self) -> Vec<String> {
        let records = self.compiled.records.records().map(|record| (**record).clone());
        let Ok(policy) = Policy::from_records(records) else { return Vec::new() };
        let of_mqtt = self.listener(false).map(|listener| self.mqtt_lines(&policy, listener));
        of_mqtt.into_iter().flatten().chain(self.http_line(&policy)).collect()
    }

    fn mqtt_lines(&self, policy: &Policy, listener: &Listener) -> Vec<String> {
        let Some(pair) = self.pick_example_users(policy) else { return Vec::new() };
        let mut lines = Vec::new();
        let (host, is_tls) = (self.client_address.host(), listener.protocol.is_tls());
        let ca = if is_tls { format!(" --cafile {}", quote(&self.ca())) } else { String::new() };
        if let Some((subscriber, filter)) = pair.subscription {
            let (port, login, filter) =
                (self.port(listener, 1), self.login_arguments(subscriber, " -P "), quote(&filter));
            lines.push(format!(
                "mosquitto_sub -V mqttv5 -h {host} -p {port}{ca} {login} -t {filter} -v"
            ));
        }
        let (publisher, topic) = pair.publication;
        let (port, login, topic) =
            (self.port(listener, 0), self.login_arguments(publisher, " -P "), quote(&topic));
        lines.push(format!(
            "mosquitto_pub -V mqttv5 -h {host} -p {port}{ca} {login} -q 1 -t {topic} -m hello"
        ));
        lines
    }

    /// An HTTP request has no client ID, so its user must not be restricted to one.
    fn http_line(&self, policy: &Policy) -> Option<String> {
        let listener = self.listener(true)?;
        let (user, topic) = self.publications(policy).into_iter().find(|(user, _)| {
            let method = match user.spec.authentication.x509 {
                Some(_) => AuthenticationMethod::X509,
                None => AuthenticationMethod::Password,
            };
            client_id(user).is_none() && listener.authentication_methods().contains(&method)
        })?;
        let (scheme, port) = (listener.protocol.scheme(), self.port(listener, 0));
        let address = self.client_address.with_port(port);
        let mut url = Url::parse(&format!("{scheme}://{address}/topics?qos=1")).ok()?;
        url.path_segments_mut().ok()?.extend(topic.split('/'));
        let ca = listener.protocol.is_tls().then(|| format!(" --cacert {}", quote(&self.ca())));
        let (ca, login) = (ca.unwrap_or_default(), self.login_arguments(user, ":"));
        Some(format!("curl{ca} {login} -d hello {}", quote(url.as_str())))
    }

    /// Picks a publisher and a subscriber, preferably different users.
    fn pick_example_users(&self, policy: &Policy) -> Option<Pair<'_>> {
        let mut pairs = self.publications(policy).into_iter().map(|publication| {
            let (publisher, topic) = &publication;
            let subscription = self.subscription(policy, publisher, topic);
            Pair { publication, subscription }
        });
        let first = pairs.next()?;
        let is_between_two = |pair: &Pair<'_>| {
            let name = &pair.publication.0.metadata.name;
            pair.subscription.as_ref().is_some_and(|(other, _)| other.metadata.name != *name)
        };
        if is_between_two(&first) {
            Some(first)
        } else {
            Some(pairs.find(is_between_two).unwrap_or(first))
        }
    }

    /// The first HTTP or MQTT listener, preferring TLS.
    fn listener(&self, is_http: bool) -> Option<&Listener> {
        let all = self.cluster.listeners.iter().filter(|one| one.protocol.is_http() == is_http);
        all.min_by_key(|one| !one.protocol.is_tls())
    }

    /// A listener's port on one of the brokers.
    fn port(&self, listener: &Listener, broker: usize) -> u16 {
        let broker = self.brokers.get(broker).or(self.brokers.first());
        broker.and_then(|broker| broker.ports.listeners.get(&listener.name)).copied().unwrap_or(0)
    }

    /// `between` separates username and password, and differs for curl and Mosquitto's clients.
    fn login_arguments(&self, user: &MqttUser, between: &str) -> String {
        let dir = self.user_secret_dir(user);
        let client_id = client_id(user).map(|id| format!(" -i {}", quote(&id))).unwrap_or_default();
        match user.spec.authentication.x509 {
            Some(_) if user.given_secret().is_some() => {
                format!("--cert {} --key \"$KEY\"{client_id}", quote(&format!("{dir}/tls.crt")))
            }
            Some(_) => {
                let (crt, key) = (format!("{dir}/tls.crt"), format!("{dir}/tls.key"));
                format!("--cert {} --key {}{client_id}", quote(&crt), quote(&key))
            }
            None if has_hash_only(user) => {
                format!("-u {}{between}\"$PASSWORD\"{client_id}", quote(&user.username()))
            }
            None => {
                let password = format!("{dir}/password");
                let username = quote(&user.username());
                format!("-u {username}{between}\"$(cat {})\"{client_id}", quote(&password))
            }
        }
    }

    /// Users and topics that they may publish to, one each, users with passwords first.
    fn publications(&self, policy: &Policy) -> Vec<(&MqttUser, String)> {
        let topics = self.topics(RuleAction::Publish);
        let mut users: Vec<&MqttUser> = self.users().collect();
        users.sort_by_key(|user| user.spec.authentication.x509.is_some());
        let of = |user: &'_ MqttUser| {
            let (username, id) = (user.username(), client_id(user).unwrap_or_default());
            let authorizer = policy.authorizer(Some(&username), &id);
            topics
                .iter()
                .filter(|topic| can_substitute(topic, user))
                .map(|topic| example_topic(&substitute_placeholders(topic, user)))
                .find(|topic| authorizer.allows(Action::Publish, topic))
        };
        users.into_iter().filter_map(|user| Some((user, of(user)?))).collect()
    }

    /// Finds a user, preferably not `publisher`, and a filter that receives `topic`.
    fn subscription(
        &self,
        policy: &Policy,
        publisher: &MqttUser,
        topic: &str,
    ) -> Option<(&MqttUser, String)> {
        let filters = self.topics(RuleAction::Subscribe);
        let mut users: Vec<&MqttUser> = self.users().collect();
        users.sort_by_key(|user| user.metadata.name == publisher.metadata.name);
        users.into_iter().find_map(|user| {
            let (username, id) = (user.username(), client_id(user).unwrap_or_default());
            let authorizer = policy.authorizer(Some(&username), &id);
            filters
                .iter()
                .filter(|filter| can_substitute(filter, user))
                .map(|filter| substitute_placeholders(filter, user))
                .filter(|filter| mqtt_protocol::topic::matches(filter, topic))
                .find(|filter| {
                    authorizer.allows(Action::Subscribe, filter)
                        && authorizer.allows(Action::Receive, topic)
                })
                .map(|filter| (user, filter))
        })
    }

    /// The candidates for example commands: the first users that are not suspended.
    fn users(&self) -> impl Iterator<Item = &MqttUser> {
        self.desired.users.iter().map(|user| &**user).filter(|user| !user.spec.suspended).take(100)
    }

    fn topics(&self, action: RuleAction) -> Vec<&str> {
        let rules = self.desired.acls.iter().flat_map(|acl| &acl.spec.rules);
        rules
            .filter(|rule| rule.effect == Effect::Allow && rule.actions.contains(&action))
            .flat_map(|rule| rule.topics.iter().map(String::as_str))
            .collect()
    }
}

/// The client ID to use, if the user's client IDs are restricted.
fn client_id(user: &MqttUser) -> Option<String> {
    user.spec
        .client_ids
        .first()
        .map(|pattern| match pattern.strip_suffix('*') {
            Some(prefix) => format!("{prefix}1"),
            None => pattern.clone(),
        })
        .or_else(|| Some(format!("{}.{}", user.team()?, user.metadata.name.as_ref()?)))
}

/// A topic with a client id in it needs a user whose client id is known.
fn can_substitute(topic: &str, user: &MqttUser) -> bool {
    !topic.contains("%c") || client_id(user).is_some()
}

fn substitute_placeholders(topic: &str, user: &MqttUser) -> String {
    let id = client_id(user).unwrap_or_default();
    topic.replace("%u", &user.username()).replace("%c", &id)
}

/// A topic name that the filter matches.
fn example_topic(filter: &str) -> String {
    filter.replace(['+', '#'], "demo")
}

fn has_hash_only(user: &MqttUser) -> bool {
    user.spec.authentication.password.as_ref().is_some_and(|own| own.hash_secret_ref.is_some())
}
