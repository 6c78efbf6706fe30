//! Tests that requests forbidden by a cloud profile are never sent.

use broker_config::BridgeProfile::{AwsIotCore, AzureIotHub};
use broker_config::BridgeWill;
use broker_core::codec::packet::PublishProperties;

use super::*;

fn aws() -> BridgeSpec {
    let mut spec = spec("#", "here/", "there/");
    spec.remote.profile = AwsIotCore;
    spec
}

/// The RETAIN flag of a rule's outgoing message; `None` if it is not sent.
fn sent(publish: Publish<'_>) -> Option<bool> {
    let mut first = None;
    connected_by(&aws(), |rig| {
        rig.take(1, publish, Stamp { note: Some(DIRECT.into()), ..Stamp::of(rig.now, "", None) });
        rig.relay.write_packets(rig.now, &mut rig.out).unwrap();
        first = rig.out.first().copied();
    });
    first.map(|byte| byte & 1 == 1)
}

#[test]
fn aws_gets_no_retain_flag_on_a_reserved_topic() {
    for (topic, is_retained) in
        [("a", true), ("$aws/rules/r/a", false), ("$aws/things/t/shadow/update", false)]
    {
        assert_eq!(
            sent(plain_publish(topic, b"1", QoS::AtLeastOnce, true)),
            Some(is_retained),
            "{topic}"
        );
    }
}

#[test]
fn aws_gets_no_property_beyond_its_limit() {
    for excess in [0, 1] {
        let (text, none) = ("x".repeat(8192 + excess), PublishProperties::default());
        let pairs = [("k", &text[1..])];
        for properties in [
            PublishProperties { content_type: Some(&text[..256 + excess]), ..none },
            PublishProperties { correlation_data: Some(text.as_bytes()), ..none },
            PublishProperties { user_properties: UserProperties::from_pairs(&pairs), ..none },
        ] {
            let publish =
                Publish { properties, ..plain_publish("a", b"", QoS::AtLeastOnce, false) };
            assert_eq!(sent(publish).is_some(), excess == 0);
        }
    }
}

#[test]
fn a_forbidden_subscription_is_reported_and_stops_no_other_topic() {
    for filter in ["1/2/3/4/5/6/7/8/9", "$SYS/#", "$aws/rules/r/#", "$share/g/$SYS/#"] {
        let mut all = aws();
        all.topics.extend(spec(filter, "", "").topics);
        connected_by(&all, |rig| {
            rig.queue(1, "here/a", QoS::AtLeastOnce, None);
            assert_eq!(rig.written(), ["there/a"]);
            assert!(rig.relay.report().error.unwrap().contains(filter));
        });
    }
    assert_eq!(remote_limits::check_filter(AwsIotCore, "$share/g/1/2/3/4/5/6/7/8"), Ok(()));
    assert!(remote_limits::check_filter(AzureIotHub, "#").is_err());
}

#[test]
fn a_connect_that_aws_forbids_is_reported_with_a_remedy() {
    let will = BridgeWill { topic: "$SYS/gone".into(), payload: "0".into(), qos: 0, retain: false };
    assert!(
        remote_limits::check_connect_for_aws("c", Some(&will)).unwrap_err().contains("the will")
    );
    assert!(
        remote_limits::check_connect_for_aws(&"c".repeat(129), None).unwrap_err().contains("128")
    );
}
