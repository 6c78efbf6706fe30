//! Careless clients that fill the total queue limit with abandoned sessions. All invariants must
//! still hold for the other clients.

use super::{Numbers, Script};
use crate::cluster::Cluster;
use crate::environment::sleep;
use crate::random::Random;

/// The total queue limit of a run with these clients.
pub(crate) const TOTAL_BYTES: u64 = 512 << 10;
const MESSAGE_BYTES: usize = 16 << 10;
const SESSIONS: usize = 4;
const QUOTA_EXCEEDED: u8 = 0x97;

/// Connects to any broker that accepts the client.
async fn connect(
    cluster: &Cluster,
    client: &str,
    random: &mut Random,
    numbers: &Numbers,
) -> Script {
    loop {
        let place = random.place(cluster.size());
        if let Ok(script) = Script::connect(cluster, place, client, true, random, numbers).await {
            return script;
        }
        sleep(random.millis(50, 400)).await;
    }
}

/// Leaves sessions behind, and publishes to them until they are refused.
pub(crate) async fn crowd(cluster: Cluster, mut random: Random, numbers: Numbers) {
    for client in (0..SESSIONS).map(|number| format!("abandoned-{number}")) {
        loop {
            let mut script = connect(&cluster, &client, &mut random, &numbers).await;
            script.subscribe("noise/");
            if script.store("noise/hello", 0, 0, false).await.is_ok() {
                break;
            }
        }
    }
    let mut stored = 0;
    loop {
        let mut script = connect(&cluster, "flooder", &mut random, &numbers).await;
        while let Ok(reason) = script.publish("noise/firmware", 0, MESSAGE_BYTES, false).await {
            stored += u64::from(reason == 0) * MESSAGE_BYTES as u64;
            if stored > 2 * TOTAL_BYTES {
                return check_limit(&cluster);
            }
            if reason == QUOTA_EXCEEDED && stored > TOTAL_BYTES / 2 {
                return;
            }
            sleep(random.millis(20, 200)).await;
        }
    }
}

/// A connected subscriber to `#` takes messages that the abandoned sessions drop, so acknowledgements
/// do not show what is queued.
fn check_limit(cluster: &Cluster) {
    let mut nodes = (0..cluster.size()).filter_map(|place| cluster.node(place));
    if nodes.any(|node| node.raft.state().queued_bytes() > TOTAL_BYTES * 7 / 4) {
        cluster.history.violate("the total queue limit is not enforced".to_owned());
    }
}
