//! Tests rebalancing after a broker returns, and that an operator restart repeats no step.

use super::world::World;

const BROKERS: [&str; 3] = ["fleet-0", "fleet-1", "fleet-2"];

#[tokio::test]
async fn a_returning_broker_is_rebalanced_once_and_events_report_it() {
    let (world, running) = World::ready().await;
    running.stop().await;

    let unevenly = || {
        for (broker, clients) in BROKERS.into_iter().zip([45, 0, 45]) {
            world.brokers.set_connections(broker, clients);
        }
    };
    world.brokers.set_up("fleet-1", false);
    world.brokers.set_up("fleet-1", true);
    world.brokers.spread_moved_clients();
    unevenly();
    let running = world.start();
    let is_told =
        |world: &World| world.has_event("Normal Rebalanced: the load is balanced: fleet-0 has");
    world.until("the load is even", is_told).await;
    let begun =
        "Normal Rebalancing: moving clients to rebalance the load: fleet-0 has 45, fleet-1 has 0";
    assert!(world.has_event(begun), "{:?}", world.cluster_events());
    running.stop().await;

    // No broker has restarted since, so the clients caused this imbalance.
    unevenly();
    let (moved, running) = (world.brokers.moved(), world.start());
    world.until_at_rest(&running).await;
    assert!(moved > 0 && world.brokers.moved() == moved);
    running.stop().await;
}
