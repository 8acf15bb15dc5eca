//! The rules and the journal that all nodes of a process share.

use std::sync::Arc;

use super::journal::Journal;
use super::selection::ApiCatalog;
use super::table::FaultTable;
use crate::net::registry::Connections;

pub(crate) struct RequestControls {
    pub(crate) faults: FaultTable,
    pub(crate) journal: Journal,
}

impl RequestControls {
    pub(in crate::router) fn new(apis: ApiCatalog) -> Self {
        Self {
            faults: FaultTable::new(apis.clone()),
            journal: Journal::new(apis),
        }
    }

    /// Deletes all rules and empties the journal.
    pub(crate) fn clear(&self) {
        self.faults.clear();
        self.journal.clear();
    }
}

/// What one broker needs to intercept the requests of its clients.
pub(crate) struct BrokerControls {
    pub(in crate::router) requests: Arc<RequestControls>,
    pub(in crate::router) connections: Arc<Connections>,
}
