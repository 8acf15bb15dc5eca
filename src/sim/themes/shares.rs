//! Random faults of all kinds, and in half of the runs a leader that is replaced without learning it.
//! That leader still reaches the members and the share coordinator, which must fence its writes.

use std::time::Duration;

use futures_util::future::{join, join_all};

use super::steps::sleep_ms;
use crate::client::Client;
use crate::faults::{self, divert};
use crate::node::CONTROLLER_PORT;
use crate::topics::QUEUES;
use crate::world::World;
use barnabas_base::logging::info;
use barnabas_os::sim;
use barnabas_os::sim::net::Detour;

const LOGGER: &str = "barnabas::sim::themes::shares";

/// Long enough for the end of a session, and for members to use both leaders afterwards.
const ISOLATION: Duration = Duration::from_secs(6);

pub(super) async fn run(client: Client) {
    let world = client.world.clone();
    join(faults::run(client), keep_metadata_from_leader(&world)).await;
}

async fn keep_metadata_from_leader(world: &World) {
    sleep_ms(0..=3000).await;
    let leader = world.history.borrow().last_leader(sim::pick(&QUEUES));
    let Some(leader) = leader.filter(|_| sim::one_in(2)) else {
        return;
    };
    info!("node {leader} is cut off from the quorum");
    let cluster = &world.cluster;
    let (own, others): (Vec<_>, Vec<_>) = cluster.nodes.iter().partition(|it| it.id() == leader);
    let cut = [(&own, &others), (&others, &own)].map(|(from, to)| {
        let hosts = Vec::from_iter(from.iter().map(|it| it.host.ip()));
        let addresses = Vec::from_iter(to.iter().map(|it| it.address(CONTROLLER_PORT)));
        async move { divert(&hosts, &addresses, Detour::Refused, ISOLATION).await }
    });
    join_all(cut).await;
}
