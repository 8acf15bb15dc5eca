//! Applies `cordoned.log.dirs` to the log directories of this broker (KIP-1066).

use crate::manager::ReplicaManager;
use barnabas_base::DirectoryId;
use barnabas_base::logging::info;

const LOGGER: &str = "barnabas::replica::dirs::cordoning";

impl ReplicaManager {
    /// Marks the directories that the current options name, and no others.
    pub fn apply_cordoned_dirs(&self) {
        let options = self.options.current();
        let online = self.dirs.dirs();
        let entries = self.options.startup_config().data_dirs();
        for (entry, path) in entries.iter().zip(self.dirs.paths()) {
            let is_cordoned = options.config.is_cordoned(entry);
            let dir = online.iter().find(|dir| dir.path() == path);
            if dir.is_some_and(|dir| dir.set_cordoned(is_cordoned)) {
                let state = if is_cordoned {
                    "is cordoned and gets no new replicas"
                } else {
                    "is no longer cordoned"
                };
                info!(dir = %path.display(), "a log directory {state}");
            }
        }
    }

    /// The ids of the online directories that are cordoned.
    pub fn cordoned_dirs(&self) -> Vec<DirectoryId> {
        let dirs = self.dirs.dirs().into_iter();
        let cordoned = dirs.filter(|dir| dir.is_cordoned());
        cordoned.map(|dir| dir.id()).collect()
    }
}
