//! The profiles of AWS IoT Core and Azure IoT Hub, against a server with their documented limits.

use super::cloud_server::{Cloud, Service};
use super::rig::*;
use crate::support::eventually;
use crate::support::standalone::Standalone;

#[test]
fn aws_accepts_a_signature_or_a_certificate_and_its_limits_are_never_exceeded() {
    let signed = "aws = {region = 'eu-west-1', access_key_id = 'AKID', secret_access_key = 'key', session_token = 'a/b='}";
    let certified = "protocol = '3.1.1'\ntls.certificate_file = 'FILES/peer-0.crt'\ntls.key_file = 'FILES/peer-0.key'";
    for (service, login) in [(Service::AwsSigned, signed), (Service::AwsCertified, certified)] {
        let cloud = Cloud::start(service);
        let topics: String = (0..9)
            .map(|n| format!("{{direction = 'in', filter = 'down/{n}', qos = 2}},"))
            .collect();
        let remote =
            cloud.remote(&format!("profile = 'aws_iot_core'\nkeep_alive_seconds = 5000\n{login}"));
        let near = bridged(&(topics + "{filter = 'up/#', qos = 2}"), &remote);
        let mut dead = Watcher::new(near.address, "dead-letter/link");
        let (long, large) = (format!("up/{}", "x".repeat(254)), "x".repeat((128 << 10) + 1));
        publish(
            near.address,
            &[message("up/2/3/4/5/6/7/8/9", ""), message(&long, ""), message("up/a", &large)],
        );
        for reason in ["7 slashes", "256 bytes", "131072 bytes"] {
            dead.expect_property(reason);
        }
        publish(near.address, &[message("up/2/3/4/5/6/7/8", &large[1..])]);
        publish(near.address, &[message("up/a", "1"); 150]);
        eventually("all messages arrive", || cloud.log().topics.len() == 151);
        assert_eq!(cloud.log().logins, 1);
    }
}

#[test]
fn azure_gets_new_tokens_from_a_changed_key_and_topics_as_properties() {
    let (cloud, mut near) = (Cloud::start(Service::Azure), Standalone::new(""));
    cloud.pki.write("key", b"d3Jvbmc=\n");
    let topics = "{filter = 'up/#', qos = 2}, {direction = 'in', filter = '#', \
                  local_prefix = 'down/', remote_prefix = 'devices/plant/messages/devicebound/'}";
    let remote = cloud.remote(
        "profile = 'azure_iot_hub'\nkeep_alive_seconds = 5000\n\
         azure = {shared_access_key = {file = 'FILES/key'}, token_seconds = 2}",
    );
    start_with_bridge(&mut near, topics, &remote);
    near.log("check the credentials");
    let (mut dead, mut down) =
        (Watcher::new(near.address, "dead-letter/link"), Watcher::new(near.address, "down/#"));
    cloud.pki.write("key", b"a2V5\n");
    assert_eq!(down.next().text, "down/a=b hello");
    eventually("the token is renewed", || cloud.log().logins > 1);
    publish(near.address, &[message("up/a", &"x".repeat(256 << 10)), retained("up/a&b=c", "1")]);
    dead.expect_property("the remote broker's limit is 262144");
    let topic = eventually("the message arrives", || cloud.log().topics.pop());
    assert!(
        topic.starts_with("devices/plant/messages/events/topic=up%2Fa%26b%3Dc&%24.mid="),
        "{topic}"
    );
}
