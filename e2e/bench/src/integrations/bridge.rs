//! Compares Dunlin's bridge with Mosquitto's, both with Mosquitto as the remote broker.

use std::net::SocketAddr;

use anyhow::{Result, anyhow};

use super::{FILTER, IntegrationsArgs, TOPIC, timed};
use crate::mosquitto;
use crate::output::print_head;
use crate::queued::client::Client;

const PAYLOAD_BYTES: usize = 64;
/// Messages in flight on each link.
const WINDOW: u16 = 1000;

pub(super) fn run(args: &IntegrationsArgs) -> Result<()> {
    if mosquitto::version(&args.mosquitto).is_err() {
        println!("Mosquitto is not installed.");
        return Ok(());
    }
    let rows = [
        ("Dunlin, queue on disk", Some("")),
        ("Dunlin, queue in memory", Some("durability = 'memory'")),
        ("Mosquitto, queue in memory", None),
    ];
    let medians = args.in_turn(&rows, |(_, keys)| measure(args, *keys))?;
    print_head(
        &format!(
            "Over a bridge to a subscriber on Mosquitto: {} QoS 1 messages of {PAYLOAD_BYTES} bytes, MQTT 5.0, {WINDOW} in flight.",
            args.messages
        ),
        &["bridge", "messages/s", "CPU-µs of the bridging broker"],
    );
    for ((name, _), [rate, cpu]) in rows.iter().zip(medians) {
        println!("| {name} | {rate:.0} | {cpu:.1} |");
    }
    Ok(())
}

/// Bridges from Dunlin with these top-level `keys`, or else from Mosquitto.
fn measure(args: &IntegrationsArgs, keys: Option<&str>) -> Result<[f64; 2]> {
    let mosquitto = |more: &str| {
        let lines = format!(
            "allow_anonymous true\nset_tcp_nodelay true\nmax_queued_messages 0\nmax_inflight_messages {WINDOW}\n{more}"
        );
        mosquitto::start(&args.mosquitto, &lines)
    };
    let far = mosquitto("")?;
    let address = far.address;
    let Some(keys) = keys else {
        let lines = format!(
            "connection far\naddress {address}\nbridge_protocol_version mqttv50\ntopic {FILTER} out 1\n"
        );
        let near = mosquitto(&lines)?;
        return relay(near.id(), near.address, address, args.messages);
    };
    let tables = format!(
        "[[bridge]]
         name = 'far'
         topics = [{{ filter = '{FILTER}' }}]
         remote = {{ address = 'mqtt://{address}', protocol = '5.0', inflight_max = {WINDOW} }}"
    );
    let near = args.dunlin(keys, &tables)?;
    relay(near.id(), near.address, address, args.messages)
}

/// The subscriber checks that each message arrives once and in order.
fn relay(pid: u32, near: SocketAddr, far: SocketAddr, messages: u32) -> Result<[f64; 2]> {
    let mut publisher = Client::connect(near, "publisher", false)?;
    let mut subscriber = Client::connect(far, "subscriber", false)?;
    subscriber.subscribe(FILTER)?;
    let mut send = |count: u32| {
        std::thread::scope(|scope| {
            let received = scope.spawn(|| subscriber.fetch(count as usize, PAYLOAD_BYTES));
            (0..count.into())
                .try_for_each(|number| publisher.publish(TOPIC, PAYLOAD_BYTES, number))?;
            publisher.wait_for_acknowledgements()?;
            received.join().map_err(|_| anyhow!("the subscriber panicked"))?
        })
    };
    // The link is up once a message has crossed it.
    send(1)?;
    timed(pid, messages, || send(messages))
}
