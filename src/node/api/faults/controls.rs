//! What all nodes of a process share about the requests of their clients.

use std::sync::Arc;

use super::journal::Journal;
use super::positions::Positions;
use super::reset::Resets;
use super::selection::ApiCatalog;
use super::table::FaultTable;
use barnabas_net::registry::Connections;

pub struct RequestControls {
    pub faults: FaultTable,
    pub journal: Journal,
    pub positions: Positions,
    pub resets: Resets,
}

impl RequestControls {
    pub fn new(apis: ApiCatalog) -> Self {
        Self {
            faults: FaultTable::new(apis.clone()),
            journal: Journal::new(apis),
            positions: Positions::default(),
            resets: Resets::default(),
        }
    }

    /// Deletes all rules and empties the journal.
    pub fn clear(&self) {
        self.faults.clear();
        self.journal.clear();
    }
}

/// What one broker needs to intercept the requests of its clients.
pub struct BrokerControls {
    pub requests: Arc<RequestControls>,
    pub connections: Arc<Connections>,
}
