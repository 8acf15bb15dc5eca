//! Three nodes that sync every record lose power, also during a start. Any two of them serve again,
//! and the workload finds nothing missing.

use super::steps::{cut_power, expect_service, sleep_ms, start_all, start_together, stir_clients};
use crate::client::Client;
use barnabas_os::sim;

pub(super) async fn run(client: Client) {
    let world = &client.world;
    world.tolerate_everything();
    let some_nodes = |count| sim::shuffled(world.cluster.ids())[..count].to_vec();
    for node in &world.cluster.nodes {
        node.host.disk_delay_ms.set(sim::pick(&[0, 2, 10]));
    }
    for _ in 0..=sim::below(3) {
        sleep_ms(0..=1500).await;
        stir_clients(world).await;
        cut_power(world, &some_nodes(sim::pick(&[1, 2, 3, 3])));
        while sim::one_in(3) {
            start_together(world, &some_nodes(sim::pick(&[1, 2, 3])));
            sleep_ms(sim::pick(&[0..=100, 0..=4000])).await;
            cut_power(world, &some_nodes(3));
        }
        let nodes = some_nodes(3);
        let (away, returning) = nodes.split_at(1);
        cut_power(world, away);
        sleep_ms(sim::pick(&[0..=10, 0..=3000])).await;
        start_together(world, returning);
        expect_service(world, returning, world.busy_partitions).await;
        if sim::one_in(2) {
            start_together(world, away);
        }
    }
    start_all(world).await;
}
