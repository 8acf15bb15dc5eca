//! A rolling restart in which a node gets a wrong option. It may refuse to start, but it must not harm
//! the others or the metadata, and the right options bring it back.

use super::steps::{sleep_ms, stir_clients};
use crate::admin;
use crate::client::Client;
use crate::node::{BOTH, BROKER, BROKER_PORT, CONTROLLER, CONTROLLER_PORT, SimNode};
use crate::world::World;
use barnabas_base::logging::info;
use barnabas_os::sim;

const LOGGER: &str = "barnabas::sim::themes::options";

const VOTERS: &str = "controller.quorum.voters";
const LOG_DIRS: &str = "log.dirs";

pub(super) async fn run(mut client: Client) {
    let world = client.world.clone();
    world.tolerate(&[], usize::MAX);
    for node in sim::shuffled(&world.cluster.nodes).into_iter().take(2) {
        stir_clients(&world).await;
        node.stop().await;
        let (name, value) = random_mistake(&world, node);
        info!("node {} gets {name}={value:?}", node.id());
        let mut properties = node.properties.clone();
        match value {
            Some(value) => drop(properties.insert(name.to_owned(), value)),
            None => {
                let right = properties.remove(name).filter(|_| sim::one_in(2));
                properties.extend(right.map(|value| (format!("{name}s"), value)));
            }
        }
        if name == LOG_DIRS {
            node.former_metadata_dirs
                .borrow_mut()
                .push(properties[name].clone().into());
        }
        node.start_with_mistake(&properties);
        sleep_ms(100..=3000).await;
        admin::change_metadata(&mut client).await;
        sleep_ms(100..=1000).await;
        node.kill();
        if name == LOG_DIRS {
            world.loses_records(node.id());
        }
        node.start();
        world.settle().await;
    }
}

/// An option and its wrong value; `None` if it is left out or misspelled.
fn random_mistake(world: &World, node: &SimNode) -> (&'static str, Option<String>) {
    let others = world.cluster.nodes.iter().filter(|it| it.id() != node.id());
    let other = sim::shuffled(others)[0];
    let voters = &node.properties[VOTERS];
    let address = |node: &SimNode| node.address(CONTROLLER_PORT).to_string();
    let own_voter = format!("{}@{}", node.id(), address(node));
    let but_one = sim::shuffled(voters.split(','))[1..].join(",");
    let third = sim::pick(&world.cluster.nodes);
    let misdirected = voters.replace(&address(other), &address(&third));
    let advertised = format!("PLAINTEXT://{}", other.address(BROKER_PORT));
    let other_ports = node.properties["listeners"].replace(&CONTROLLER_PORT.to_string(), "9094");
    // The default of `log.dirs` is outside of the simulated disk, so this option is never left out.
    let unmounted = format!("{}/unmounted", node.host.dir().display());
    sim::pick(&[
        (VOTERS, None),
        (VOTERS, None),
        (VOTERS, Some(own_voter)),
        (VOTERS, Some(but_one)),
        (
            VOTERS,
            Some(format!("{voters},7@127.0.1.7:{CONTROLLER_PORT}")),
        ),
        (VOTERS, Some(misdirected)),
        ("node.id", None),
        ("node.id", Some(other.id().to_string())),
        ("cluster.id", None),
        ("cluster.id", Some("YW5vdGhlci1jbHVzdGVyIQ".to_owned())),
        ("process.roles", None),
        (
            "process.roles",
            Some(sim::pick(&[BOTH, BROKER, CONTROLLER]).to_owned()),
        ),
        ("controller.listener.names", None),
        ("listeners", None),
        ("listeners", Some(other_ports)),
        ("advertised.listeners", Some(advertised)),
        ("min.insync.replicas", None),
        (LOG_DIRS, Some(unmounted)),
    ])
}
