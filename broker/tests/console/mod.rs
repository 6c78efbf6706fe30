//! The routes of the console, against real brokers.

mod access_control;
mod bulk_deletion;
pub(crate) mod clients;
mod devices;
mod listener;
mod login;
mod messages;
mod overview;
mod streams;
mod timeline;
mod trace;

use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::support::broker::Broker;
use crate::support::eventually;

/// The first answer to which every broker has contributed, so an election or a slow broker fails no
/// test. A null body makes it a `GET`.
#[track_caller]
pub(crate) fn ask<T: DeserializeOwned>(broker: &Broker, path: &str, body: &Value) -> T {
    let (method, body) =
        if body.is_null() { ("GET", String::new()) } else { ("POST", body.to_string()) };
    let answer = eventually(path, || {
        let (status, text) = broker.call(method, path, &body);
        assert!(status == 200 || status >= 500, "{path}: {text}");
        let answer: Value = serde_json::from_str(&text)?;
        let is_whole = answer["silent"].as_array().is_none_or(Vec::is_empty);
        anyhow::ensure!(status == 200 && is_whole && answer["enforced"] != false, text);
        Ok(answer)
    });
    serde_json::from_value(answer).unwrap()
}
