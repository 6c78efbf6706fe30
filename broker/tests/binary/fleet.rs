//! The benchmark's broker, whose devices are connected in memory.

use crate::support::client::Client;
use crate::support::eventually;
use crate::support::metrics::number;
use crate::support::mosquitto::Mosquitto;

#[test]
fn more_devices_than_open_files_subscribe_acknowledge_and_return() {
    let mut broker = Mosquitto::new();
    broker.write("m.conf", "listener PORT 127.0.0.1\nallow_anonymous true\n");
    broker.binary = "sh".into();
    let program = env!("CARGO_BIN_EXE_mqtt-broker-fleet");
    let mut command = broker.command(&["-c", "ulimit -n 100 && exec \"$0\" -c m.conf", program]);
    let fleet = "prefix=a,count=150,will=true,filters=2";
    broker.launch(command.env("DUNLIN_FLEET", fleet).env("DUNLIN_WORKERS", "1")).unwrap();
    let mut watcher = broker.client("watcher", None, b"");
    let reaches = |name: &str, wanted| {
        eventually(name, || (number(broker.metrics, name) == wanted).then_some(()));
    };
    reaches("subscriptions{worker=\"0\"}", 300);

    assert_eq!(watcher.publish_acknowledged("fleet/a-7/commands/open", b"x"), 0);
    assert_eq!(watcher.publish_acknowledged("fleet/all/time", b"x"), 0);
    let (connects, subscribes, acknowledgements) = (151, 150, 151);
    reaches(
        "other_packets_total{direction=\"received\"}",
        connects + subscribes + acknowledgements,
    );

    watcher.subscribe("fleet/+/status", 0);
    let mut intruder = Client::plain(broker.address);
    assert_eq!(intruder.connect("a-149", None, b""), 0);
    assert_eq!(watcher.message(), ("fleet/a-149/status".to_owned(), b"offline".to_vec()));
    intruder.until_closed();
    reaches("subscriptions{worker=\"0\"}", 301);
}
