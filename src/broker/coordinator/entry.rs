//! The entries in the log of a coordinator: its records, and the ends of transactions that contain
//! such records.

use barnabas_base::ProducerId;
use barnabas_protocol::codec::Malformed;
use barnabas_replica::TransactionVerification;

/// The id and epoch of a transactional producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Producer {
    pub id: ProducerId,
    pub epoch: i16,
    /// What the log checks before it appends the entry.
    pub verification: TransactionVerification,
}

/// An entry in the log of a coordinator with records of type `R`.
#[derive(Clone, Debug, PartialEq)]
pub enum JournalEntry<R> {
    /// A record that takes effect immediately.
    Record(R),
    /// A record that takes effect when the transaction of its producer commits.
    Transactional(Producer, R),
    /// The end of a transaction.
    EndTransaction {
        producer: Producer,
        coordinator_epoch: i32,
        committed: bool,
        /// The base timestamp of a new marker, unless it is the current time.
        timestamp: Option<i64>,
    },
}

/// The name and the value of a record's header.
pub type Header<'a> = (&'a [u8], Option<&'a [u8]>);

/// A header that a coordinator writes.
pub struct OwnHeader {
    pub name: &'static [u8],
    pub value: Vec<u8>,
}

impl OwnHeader {
    pub(crate) fn borrowed(&self) -> Header<'_> {
        (self.name, Some(&self.value))
    }
}

/// A record type with Kafka's encoding.
pub trait StoredRecord: Sized {
    /// The encoded key.
    fn key(&self) -> Vec<u8>;

    /// The encoded value; `None` for a tombstone.
    fn value(&self) -> Option<Vec<u8>>;

    /// Record headers for data that Kafka's schema of the value has no field for. Apache Kafka and
    /// earlier releases ignore them.
    fn headers(&self) -> Vec<OwnHeader> {
        Vec::new()
    }

    /// Completes a decoded record with one of its headers.
    fn read_header(&mut self, _header: Header<'_>) {}

    /// Decodes a record. Returns `None` for a record type of a later Kafka version.
    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<Self>, Malformed>;
}
