//! Switches on what a broker records only for the console.

use crate::context::BrokerServices;

/// Records clients, refusals and rebalances from now until the broker stops.
pub fn start(broker: &BrokerServices) {
    broker.node.activity.start();
    broker.groups.keep_history();
}
