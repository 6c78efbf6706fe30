//! Parses EndpointSlice lists and watch events. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::Deserialize;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Metadata {
    name: String,
    resource_version: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Slice {
    metadata: Metadata,
    /// May be `null`.
    endpoints: Option<Vec<Endpoint>>,
}

#[derive(Debug, Deserialize)]
struct Endpoint {
    addresses: Vec<String>,
}

#[derive(Debug, Deserialize)]
struct List {
    metadata: Metadata,
    items: Vec<Slice>,
}

#[derive(Debug, Deserialize)]
struct Event {
    #[serde(rename = "type")]
    kind: String,
    object: serde_json::Value,
}

/// An unusable API server response.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum SliceError {
    #[error("cannot parse the API server's response: {0}")]
    Malformed(String),
    /// For example, the watch's `resourceVersion` has expired.
    #[error("the watch ended: {0}")]
    Ended(String),
}

/// The EndpointSlices of one Service. Unready endpoints are included, because a broker becomes
/// ready only after finding its peers.
#[derive(Debug, Default)]
pub(super) struct Slices {
    addresses: BTreeMap<String, BTreeSet<IpAddr>>,
    /// The `resourceVersion` to watch from.
    pub(super) version: String,
}

impl Slices {
    /// Parses a list response.
    pub(super) fn from_list(json: &[u8]) -> Result<Self, SliceError> {
        let list: List = serde_json::from_slice(json).map_err(malformed_error)?;
        let mut slices = Self { version: list.metadata.resource_version, ..Self::default() };
        for slice in list.items {
            slices.put(slice);
        }
        Ok(slices)
    }

    /// Applies one watch event.
    pub(super) fn apply_event(&mut self, json: &[u8]) -> Result<(), SliceError> {
        let Event { kind, object } = serde_json::from_slice(json).map_err(malformed_error)?;
        if kind == "ERROR" {
            let message = object["message"].as_str().unwrap_or("no reason given");
            return Err(SliceError::Ended(message.to_owned()));
        }
        let slice: Slice = serde_json::from_value(object).map_err(malformed_error)?;
        self.version.clone_from(&slice.metadata.resource_version);
        match kind.as_str() {
            "ADDED" | "MODIFIED" => self.put(slice),
            "DELETED" => drop(self.addresses.remove(&slice.metadata.name)),
            // A BOOKMARK only updates the version.
            _ => {}
        }
        Ok(())
    }

    fn put(&mut self, slice: Slice) {
        let endpoints = slice.endpoints.unwrap_or_default();
        let addresses = endpoints.into_iter().flat_map(|endpoint| endpoint.addresses);
        // FQDN slices contain no IP addresses.
        let addresses = addresses.filter_map(|address| address.parse().ok());
        self.addresses.insert(slice.metadata.name, addresses.collect());
    }

    /// `host:port` of every endpoint.
    pub(super) fn targets(&self, port: u16) -> BTreeSet<String> {
        let addresses = self.addresses.values().flatten();
        addresses.map(|address| std::net::SocketAddr::from((*address, port)).to_string()).collect()
    }
}

fn malformed_error(error: serde_json::Error) -> SliceError {
    SliceError::Malformed(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIST: &[u8] = br#"{"metadata":{"resourceVersion":"7"},"items":[
        {"metadata":{"name":"a"},"addressType":"IPv4","endpoints":[
            {"addresses":["10.0.0.1"],"conditions":{"ready":false}},{"addresses":["10.0.0.2"]}]},
        {"metadata":{"name":"b"},"addressType":"FQDN","endpoints":[{"addresses":["x.example"]}]},
        {"metadata":{"name":"c"},"endpoints":null}]}"#;

    #[test]
    fn ready_and_unready_endpoints_are_discovered_and_updated_by_a_watch() {
        let mut slices = Slices::from_list(LIST).unwrap();
        assert_eq!(slices.targets(7), ["10.0.0.1:7", "10.0.0.2:7"].map(str::to_owned).into());
        let event = |kind: &str, name: &str, address: &str| {
            format!(
                r#"{{"type":"{kind}","object":{{"metadata":{{"name":"{name}","resourceVersion":"9"}},
                "endpoints":[{{"addresses":["{address}"]}}]}}}}"#
            )
        };
        slices.apply_event(event("ADDED", "d", "fd00::1").as_bytes()).unwrap();
        slices.apply_event(event("DELETED", "a", "10.0.0.1").as_bytes()).unwrap();
        assert_eq!(slices.targets(7), ["[fd00::1]:7".to_owned()].into());
        assert_eq!(slices.version, "9");
        let bookmark = br#"{"type":"BOOKMARK","object":{"metadata":{"resourceVersion":"12"}}}"#;
        slices.apply_event(bookmark).unwrap();
        assert_eq!((slices.version.as_str(), slices.targets(7).len()), ("12", 1));
        let gone = br#"{"type":"ERROR","object":{"code":410,"message":"too old"}}"#;
        assert_eq!(slices.apply_event(gone), Err(SliceError::Ended("too old".to_owned())));
        assert!(slices.apply_event(b"{").is_err() && Slices::from_list(b"[]").is_err());
    }
}
