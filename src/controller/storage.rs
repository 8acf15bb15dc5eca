//! What the records of a client's request add to the memory of every node.

use std::fmt;
use std::sync::Arc;

use barnabas_metadata::record::Record;
use barnabas_protocol::error::Refusal;

/// The memory of an entry of the metadata image, apart from its texts.
const ENTRY_BYTES: usize = 512;

/// Decides whether a client may store so many bytes.
#[derive(Clone)]
pub struct StorageCheck(pub Arc<dyn Fn(usize) -> Result<(), Refusal> + Send + Sync>);

impl fmt::Debug for StorageCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StorageCheck")
    }
}

impl StorageCheck {
    /// Records that only remove something always pass, since they end a shortage.
    pub(super) fn admit(&self, records: &[Record]) -> Result<(), Refusal> {
        let sizes = records.iter().filter_map(stored_text_bytes);
        match sizes.map(|it| ENTRY_BYTES + it).sum() {
            0 => Ok(()),
            bytes => self.0(bytes),
        }
    }
}

/// Partitions are admitted before their records are built, and tokens have a limit of their own.
fn stored_text_bytes(record: &Record) -> Option<usize> {
    if let Record::Config(it) = record {
        Some(it.value.as_ref()?.len() + it.name.len() + it.resource_name.len())
    } else if let Record::AccessControlEntry(it) = record {
        Some(it.resource_name.len() + it.principal.len() + it.host.len())
    } else if let Record::ClientQuota(it) = record {
        let names = it.entity.iter().flat_map(|part| &part.entity_name);
        (!it.remove).then(|| names.map(String::len).sum())
    } else if let Record::UserScramCredential(it) = record {
        Some(it.name.len() + it.salt.len())
    } else {
        None
    }
}
