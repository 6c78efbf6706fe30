//! Builds the sample event of `extension test` from command-line arguments.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use anyhow::{Result, ensure};
use broker_config::ExtensionSpec;
use broker_extension::{Event, Field, Hook, Number};
use broker_sql::is_topic;
use clap::value_parser;
use data_encoding::HEXLOWER_PERMISSIVE;
use mqtt_protocol::topic::{matches, validate_filter};

use crate::ctl::pub_sub::read_file;

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Sample options")]
pub(super) struct SampleArgs {
    /// The topic, topic filter or event [default: the first of --file, with "test" for each wildcard].
    #[arg(short, long)]
    topic: Option<String>,
    /// The payload, or the JSON of an event.
    #[arg(short = 'm', long, alias = "message", allow_negative_numbers = true, group = "bytes")]
    payload: Option<String>,
    /// The payload in hexadecimal, such as "01 ff".
    #[arg(short = 'x', long, value_name = "HEX", value_parser = parse_hex, group = "bytes")]
    payload_hex: Option<Arc<[u8]>>,
    /// Read the payload from this file; - for standard input.
    #[arg(long, value_name = "FILE", group = "bytes")]
    pub(super) payload_file: Option<PathBuf>,
    /// The QoS of the message or the subscription.
    #[arg(short, long, default_value_t = 1, value_parser = value_parser!(u8).range(..=2))]
    qos: u8,
    /// Set the RETAIN flag.
    #[arg(short, long)]
    retain: bool,
    /// A user property. May be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_key_value)]
    property: Vec<(String, String)>,
    /// The Content Type.
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,
    /// The Response Topic.
    #[arg(long, value_name = "TOPIC")]
    response_topic: Option<String>,
    /// The Correlation Data.
    #[arg(long, value_name = "TEXT")]
    correlation_data: Option<String>,
    /// The client ID.
    #[arg(short = 'i', long, default_value = "test")]
    client_id: String,
    /// The username; '' for an anonymous client.
    #[arg(short, long, default_value = "test")]
    username: String,
    /// The name in the client's verified certificate.
    #[arg(long, value_name = "NAME")]
    certificate: Option<String>,
    /// The client's address and port.
    #[arg(long, default_value = "192.0.2.1:50000")]
    address: SocketAddr,
    /// The listener's name.
    #[arg(long, value_name = "NAME", default_value = "test")]
    listener: String,
    /// The protocol level: 3 for MQTT 3.1, 4 for 3.1.1, or 5.
    #[arg(long, value_name = "LEVEL", default_value_t = 5, value_parser = value_parser!(u8).range(3..=5))]
    protocol: u8,
    /// An attribute of the connection. May be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_key_value)]
    attribute: Vec<(String, String)>,
    /// For authenticate: the password, or the Authentication Data.
    #[arg(short = 'P', long)]
    password: Option<String>,
    /// For authenticate: the Authentication Method.
    #[arg(long, value_name = "METHOD")]
    auth_method: Option<String>,
    /// For authenticate: the state saved by the previous step of the exchange.
    #[arg(long, value_name = "TEXT", requires = "auth_method")]
    auth_state: Option<String>,
    /// For authorise: the requested action.
    #[arg(long, default_value = "publish")]
    action: Action,
    /// For authorise: a group of the user. May be repeated.
    #[arg(long, value_name = "NAME")]
    group: Vec<String>,
    /// For disconnect: the disconnect reason.
    #[arg(long, default_value = "normal")]
    reason: String,
}

/// In the order of [`Number::Action`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Action {
    Publish,
    Receive,
    Subscribe,
}

pub(super) fn parse_key_value(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected two parts separated by =")?;
    Ok((name.to_owned(), value.to_owned()))
}

fn parse_hex(text: &str) -> Result<Arc<[u8]>, &'static str> {
    let bytes = HEXLOWER_PERMISSIVE.decode(text.replace(char::is_whitespace, "").as_bytes());
    bytes.map(Arc::from).map_err(|_| "expected two hexadecimal digits for each byte")
}

/// A template from which each run builds its event.
pub(super) struct Sample<'a> {
    args: &'a SampleArgs,
    pub(super) hook: Hook,
    pub(super) topic: String,
    payload: Vec<u8>,
}

impl<'a> Sample<'a> {
    /// Rejects a sample that a broker would never pass to this extension.
    pub(super) fn new(args: &'a SampleArgs, hook: Hook, spec: &ExtensionSpec) -> Result<Self> {
        let (filters, usual) = match hook {
            Hook::Event => (&spec.events, "$events/client_connected"),
            _ => (&spec.topics, "test"),
        };
        let first = || filters.first().map_or(usual, String::as_str).replace(['+', '#'], "test");
        let topic = args.topic.clone().unwrap_or_else(first);
        let is_filter = matches!(hook, Hook::Subscribe | Hook::Unsubscribe)
            || (hook == Hook::Authorise && args.action == Action::Subscribe);
        match is_filter {
            true => ensure!(validate_filter(&topic).is_ok(), "--topic must be a topic filter"),
            false => ensure!(is_topic(&topic), "--topic must be a topic name, without wildcards"),
        }
        ensure!(
            !hook.has_message()
                || filters.is_empty()
                || filters.iter().any(|it| matches(it, &topic)),
            "the extension does not apply to {topic}: specify a --topic that matches {}",
            filters.join(" or ")
        );
        let payload = match (&args.payload, &args.payload_hex, &args.payload_file) {
            (Some(text), ..) => text.clone().into_bytes(),
            (_, Some(bytes), _) => bytes.to_vec(),
            (.., Some(path)) => read_file(path)?,
            _ if hook == Hook::Event => b"{}".to_vec(),
            _ => Vec::new(),
        };
        let is_text = hook != Hook::Event || str::from_utf8(&payload).is_ok();
        ensure!(is_text, "the payload of an event must be JSON");
        Ok(Self { args, hook, topic, payload })
    }

    /// Builds the event with the fields that a broker passes to this hook.
    pub(super) fn build_event(&self) -> Box<Event> {
        let (args, mut event) = (self.args, Event::new(self.hook));
        if !matches!(self.hook, Hook::Start | Hook::Timer | Hook::Event) {
            self.add_client(&mut event);
        }
        match self.hook {
            Hook::Start | Hook::Timer => {}
            Hook::Connect => {
                event.set_number(Number::CleanStart, Some(true));
                event.set_number(Number::KeepAlive, Some(60));
            }
            Hook::Authenticate => {
                event.set(Field::Password, args.password.as_deref());
                event.set(Field::Method, args.auth_method.as_deref());
                event.set(Field::State, args.auth_state.as_deref());
            }
            Hook::Authorise => {
                event.set(Field::Topic, Some(&self.topic));
                event.set_number(Number::Action, Some(args.action as u8));
                args.group.iter().for_each(|group| event.append(Field::Groups, group.as_bytes()));
            }
            Hook::Subscribe | Hook::Unsubscribe => {
                event.set(Field::Topic, Some(&self.topic));
                event.set_number(Number::Qos, (self.hook == Hook::Subscribe).then_some(args.qos));
            }
            Hook::Publish | Hook::Deliver => self.add_message(&mut event),
            Hook::Disconnect => event.set(Field::Reason, Some(&args.reason)),
            Hook::Event => {
                event.set(Field::Topic, Some(&self.topic));
                event.set(Field::Payload, Some(&self.payload));
            }
        }
        event
    }

    fn add_client(&self, event: &mut Event) {
        let args = self.args;
        event.set(Field::ClientId, Some(&args.client_id));
        event.set(Field::Username, Some(&args.username).filter(|name| !name.is_empty()));
        event.set(Field::Listener, Some(&args.listener));
        event.set(Field::Certificate, args.certificate.as_deref());
        event.set_number(Number::Protocol, Some(args.protocol));
        let bytes = |text: &str| Box::<[u8]>::from(text.as_bytes());
        let attributes = args.attribute.iter().map(|(name, value)| (bytes(name), bytes(value)));
        event.attributes = Some(Arc::new(Mutex::new(attributes.collect())));
        event.address = Some(args.address);
    }

    fn add_message(&self, event: &mut Event) {
        let args = self.args;
        event.set(Field::Topic, Some(&self.topic));
        event.set(Field::Payload, Some(&self.payload));
        event.set(Field::ContentType, args.content_type.as_deref());
        event.set(Field::ResponseTopic, args.response_topic.as_deref());
        event.set(Field::CorrelationData, args.correlation_data.as_deref());
        for (name, value) in &args.property {
            event.append(Field::Properties, name.as_bytes());
            event.append(Field::Properties, value.as_bytes());
        }
        event.set_number(Number::Qos, Some(args.qos));
        event.set_number(Number::Retain, Some(args.retain));
    }
}
