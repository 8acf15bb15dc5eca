//! The rules and the journal that all nodes of a process share.

use super::journal::Journal;
use super::selection::ApiCatalog;
use super::table::FaultTable;

pub(crate) struct RequestControls {
    pub(crate) faults: FaultTable,
    pub(crate) journal: Journal,
}

impl RequestControls {
    pub(in crate::api) fn new(apis: ApiCatalog) -> Self {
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
