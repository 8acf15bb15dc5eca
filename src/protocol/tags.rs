//! The tagged fields that nodes of Barnabas add to Kafka's messages. Apache Kafka ignores them, and
//! its own tags start at 0.

/// In an Envelope response: the high watermark of the metadata log after the request, as 64 bits.
pub(crate) const COMMITTED_END_OFFSET: i32 = 1000;

/// In a BrokerHeartbeat request, without content: the broker sends another heartbeat at once if
/// this connection closes. A missing one then shows that the broker has ended.
pub(crate) const RECONNECTS_AT_ONCE: i32 = 1000;

/// In a marker of WriteTxnMarkers, without content: the marker has the epoch of the producer's next
/// transaction. A copy that arrives late must not end that one.
pub(crate) const HAS_NEXT_EPOCH: i32 = 1000;
