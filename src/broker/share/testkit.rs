//! A share manager for the tests of the layers above.

use std::sync::Arc;

use tokio::sync::watch;

use super::manager::ShareManager;
use barnabas_client::{ControllerRoute, NodeConnector};
use barnabas_coordinator::dead_letters::DeadLetterWriter;
use barnabas_coordinator::testkit::{NODE_ID, TestGroupNode};
use barnabas_os::tasks::Tasks;

/// Creates a manager that sees only the current metadata image of a node, and no controller.
pub fn new_share_manager(node: &TestGroupNode) -> Arc<ShareManager> {
    let image = Arc::new(node.image.clone());
    ShareManager::new(
        node.options.clone(),
        Arc::new(move || image.clone()),
        node.new_persister(),
        new_dead_letter_writer(node),
        Tasks::new(),
    )
}

/// Creates a writer of dead letters with the same view.
pub(super) fn new_dead_letter_writer(node: &TestGroupNode) -> Arc<DeadLetterWriter> {
    let image = Arc::new(node.image.clone());
    let image = Arc::new(move || image.clone());
    let route = ControllerRoute {
        node_id: NODE_ID,
        location: watch::channel(None).1,
        connector: NodeConnector::new("PLAINTEXT", None),
        local: None,
    };
    let options = node.options.clone();
    let replicas = node.replicas.clone();
    let connections = (&route.connector, route.channel());
    Arc::new(DeadLetterWriter::new(options, replicas, connections, image))
}
