//! Tests of HTTP listeners.

use operator_api::cluster::AuthenticationMethod::Password;

use super::ValidatedCluster;
use super::configuration::effective_config;
use super::fixture::validated;
use crate::user::credentials::uri;

const WEB: &str = "{name: web, port: 8444, protocol: https}";
const PLAIN: &str = "{name: plain, port: 1883, protocol: mqtt, acknowledgePlaintext: true}";

fn cluster(listeners: &[&str], more: &str) -> ValidatedCluster {
    validated(&format!("{{version: 0.2.0, listeners: [{}], {more}}}", listeners.join(", ")))
}

#[test]
fn an_https_listener_publishes_and_users_are_still_sent_to_mqtt() {
    let both = cluster(&[WEB, PLAIN], "");
    let listeners = effective_config(&both).unwrap().listeners;
    assert!(listeners[0].http_publish && listeners[0].protocol.is_tls());
    assert!(!listeners[1].http_publish);
    assert_eq!(uri(&both, Password), "mqtt://fleet-plain.iot.svc:1883");
    assert_eq!(uri(&cluster(&[WEB], ""), Password), "https://fleet-web.iot.svc:8444");
}
