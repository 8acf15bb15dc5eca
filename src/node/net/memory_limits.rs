//! The most memory that one frame, request or response may take. docs/reference/limits.md has the table.

use barnabas_config::BrokerConfig;
use barnabas_os::memory;
use barnabas_protocol::layout::DEFAULT_BYTES_MAX;

const REQUEST_BYTES_MIN: usize = 1 << 20;
/// The default of `one_request` on a large node. An OffsetCommit of 600,000 partitions fits.
const DEFAULT_REQUEST_BYTES_MAX: usize = DEFAULT_BYTES_MAX / 2;
/// The room in a request for all that is not its largest batch.
const BATCH_OVERHEAD_BYTES: usize = 1 << 20;
/// The least memory for all unfinished login messages together.
const LOGINS_BYTES: usize = 8 << 20;
/// The memory for logins has room for this many messages of the largest permitted size.
const LOGIN_MESSAGES: usize = 16;

/// The limits in bytes, for each role of a node.
#[derive(Clone, Copy, Debug)]
pub struct MemoryLimits {
    /// The size of a request on the wire.
    pub one_frame: usize,
    /// The options of a topic can raise `one_frame` to this.
    one_frame_max: usize,
    /// The memory for decoding and executing a client's request (`request.memory.max.bytes`).
    pub one_request: usize,
    /// The same for a request of another node. A follower cannot shorten its Fetch, so no option
    /// lowers this limit.
    pub one_request_of_node: usize,
    pub one_response: u32,
    /// A response that is built in pieces is in memory only once, so it may be larger.
    pub one_listing: usize,
    /// All unfinished login messages together.
    pub(crate) logins: usize,
    /// All incremental fetch sessions together.
    pub fetch_sessions: usize,
}

impl MemoryLimits {
    pub fn of(config: &BrokerConfig) -> Self {
        let node = memory::of_node(config.node_memory_bytes);
        let mut limits = Self::within(node);
        let of_socket = config.socket_request_max_bytes.try_into().unwrap_or(0);
        limits.one_frame_max = limits.one_frame_max.min(of_socket);
        limits.one_frame = limits
            .one_frame
            .max(asked_frame_bytes(config))
            .min(limits.one_frame_max);
        let login_message = usize::try_from(config.sasl_server_max_receive_size).unwrap_or(0);
        let logins = login_message.saturating_mul(LOGIN_MESSAGES);
        limits.logins = limits.logins.max(logins.min(node / 8));
        if let Ok(bytes) = usize::try_from(config.request_memory_max_bytes) {
            limits.one_request = bytes.max(REQUEST_BYTES_MIN);
            limits.one_request_of_node = limits.one_request_of_node.max(bytes);
            limits.one_listing = limits.one_listing.max(frame_size(bytes) as usize);
            limits.one_response = limits.one_response.max(frame_size(bytes));
        }
        limits
    }

    /// The limit of a frame if a topic allows batches of this size.
    pub fn frame_for_batch(&self, bytes: usize) -> usize {
        bytes
            .saturating_add(BATCH_OVERHEAD_BYTES)
            .clamp(self.one_frame, self.one_frame_max)
    }

    /// The default limits for a node with `node` bytes of memory.
    pub(crate) fn within(node: usize) -> Self {
        Self {
            one_frame: node / 8,
            // As a follower, a node receives such batches from several leaders at once.
            one_frame_max: node / 4,
            one_request: DEFAULT_REQUEST_BYTES_MAX.min(node / 4),
            one_request_of_node: DEFAULT_BYTES_MAX.min(node / 4),
            one_response: frame_size(node / 8),
            one_listing: frame_size(node / 4) as usize,
            logins: LOGINS_BYTES,
            fetch_sessions: node / 8,
        }
    }
}

/// The size of the requests that the operator's options ask for; 0 if they ask for none.
pub fn asked_frame_bytes(config: &BrokerConfig) -> usize {
    let of_socket = usize::try_from(config.socket_request_max_bytes).unwrap_or(0);
    let of_batch = usize::try_from(config.message_max_bytes).unwrap_or(0) + BATCH_OVERHEAD_BYTES;
    match ["socket.request.max.bytes", "message.max.bytes"].map(|it| config.is_set(it)) {
        [true, _] => of_socket,
        [false, true] => of_batch.min(of_socket),
        [false, false] => 0,
    }
}

/// Caps `bytes` at the largest size that the `i32` length prefix of a frame can express.
fn frame_size(bytes: usize) -> u32 {
    i32::try_from(bytes).unwrap_or(i32::MAX).unsigned_abs()
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_config::properties::parse_pairs;

    #[test]
    fn options_for_large_records_raise_the_limit_of_a_frame() {
        for (option, mib) in [
            ("", 40),
            ("socket.request.max.bytes=1048576", 1),
            ("socket.request.max.bytes=62914560", 60),
            ("socket.request.max.bytes=209715200", 80),
            ("message.max.bytes=1000", 40),
            ("message.max.bytes=52428800", 51),
            ("message.max.bytes=209715200", 80),
        ] {
            let options = format!("node.memory.bytes={}\n{option}", 320 << 20);
            let (config, _) = BrokerConfig::from_properties(&parse_pairs(&options)).unwrap();
            assert_eq!(MemoryLimits::of(&config).one_frame >> 20, mib, "{option}");
        }
    }

    #[test]
    fn larger_messages_of_logins_get_more_memory_within_that_for_frames() {
        let logins_mib = |message_mib: usize| {
            let options = format!(
                "node.memory.bytes=1073741824\nsasl.server.max.receive.size={}",
                message_mib << 20
            );
            let (config, _) = BrokerConfig::from_properties(&parse_pairs(&options)).unwrap();
            MemoryLimits::of(&config).logins >> 20
        };
        assert_eq!([0, 2, 100].map(logins_mib), [8, 32, 128]);
    }
}
