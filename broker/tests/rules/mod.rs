//! Rules in real broker processes, with real targets.

mod backfill;
mod crashes;
mod databases;
mod event_order;
pub(crate) mod faults;
pub(crate) mod fixture;
mod poison_message;
mod refusal;
mod schemas;
mod sparkplug;
mod standalone;
mod time_series;
mod validation;

use test_servers::{DATABASE, PASSWORD, Server, USER};

/// A `[[rule]]` table. Further keys may follow it.
pub(crate) fn rule(name: &str, sql: &str, actions: &[&str]) -> String {
    format!("[[rule]]\nname = {name:?}\nsql = {sql:?}\nactions = [{}]\n", actions.join(", "))
}

pub(crate) fn republish(topic: &str, payload: &str) -> String {
    format!("{{ republish = {{ topic = {topic:?}, payload = {payload:?} }} }}")
}

fn insert(sink: &str, statement: &str) -> String {
    format!("{{ sink = {{ name = {sink:?}, statement = {statement:?} }} }}")
}

/// A `[[sink]]` table whose name is its type. It verifies the server's certificate.
fn database(kind: &str, server: &Server, address: &str) -> String {
    format!(
        "[[sink]]\nname = {kind:?}\n[sink.{kind}]\naddress = {address:?}\ndatabase = {DATABASE:?}\n\
         username = {USER:?}\npassword = {PASSWORD:?}\ntls.ca_file = {:?}\n",
        server.tls().ca_file.unwrap()
    )
}
