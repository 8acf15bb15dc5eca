//! Splits a large request of the leader, such as a snapshot, into fragments. Each fragment gets a
//! response, so both voters stay in contact however slow the link is, and a transfer continues
//! where a lost connection has ended it.

use std::time::Duration;

use super::wire::FragmentRequest;
use barnabas_protocol::records::checksum::crc32c;

const BYTES_MIN: usize = 16 << 10;
const BYTES_MAX: usize = 1 << 20;

/// The size of the fragments for one voter, which follows the speed of the link.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FragmentSize(usize);

impl Default for FragmentSize {
    fn default() -> Self {
        Self(2 * BYTES_MIN)
    }
}

impl FragmentSize {
    pub(crate) fn bytes(self) -> usize {
        self.0
    }

    /// Adapts the size after a full fragment, so that the next one takes well below `timeout`.
    pub(crate) fn adapt(&mut self, elapsed: Duration, timeout: Duration) {
        if elapsed < timeout / 4 {
            self.0 = (self.0 * 2).min(BYTES_MAX);
        } else if elapsed > timeout / 2 {
            self.0 = (self.0 / 2).max(BYTES_MIN);
        }
    }

    /// A request may have failed because it was too large for the link.
    pub(crate) fn shrink(&mut self) {
        self.0 = BYTES_MIN;
    }
}

/// The fragments of one request that have arrived. Its memory grows only with their bytes.
#[derive(Debug, Default)]
pub(crate) struct Reassembly {
    /// The size and the checksum of the whole request, which together identify it.
    size: i64,
    checksum: i64,
    bytes: Vec<u8>,
}

/// The state of a request after one of its fragments.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Reassembled {
    /// The number of bytes that have arrived, which is the position of the next fragment.
    Incomplete(usize),
    Whole(Vec<u8>),
    Corrupt,
}

impl Reassembly {
    /// Adds a fragment if it continues the request. A fragment of another request replaces it.
    pub(crate) fn add(&mut self, fragment: &FragmentRequest) -> Reassembled {
        if self.size != fragment.size || self.checksum != fragment.checksum {
            *self = Self {
                size: fragment.size,
                checksum: fragment.checksum,
                bytes: Vec::new(),
            };
        }
        if usize::try_from(fragment.position) == Ok(self.bytes.len()) {
            self.bytes.extend_from_slice(&fragment.bytes);
        }
        if usize::try_from(fragment.size).is_ok_and(|size| self.bytes.len() < size) {
            return Reassembled::Incomplete(self.bytes.len());
        }
        let bytes = std::mem::take(self).bytes;
        if i64::from(crc32c(&bytes)) == fragment.checksum {
            Reassembled::Whole(bytes)
        } else {
            Reassembled::Corrupt
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fragment(whole: &'static [u8], from: u8, until: usize) -> FragmentRequest {
        FragmentRequest {
            size: whole.len().try_into().unwrap(),
            checksum: crc32c(whole).into(),
            position: from.into(),
            bytes: whole[from.into()..until].into(),
            ..Default::default()
        }
    }

    #[test]
    fn a_sender_that_starts_again_learns_where_to_continue() {
        let mut parts = Reassembly::default();
        assert_eq!(
            parts.add(&fragment(b"abcdef", 0, 4)),
            Reassembled::Incomplete(4)
        );
        assert_eq!(
            parts.add(&fragment(b"abcdef", 0, 2)),
            Reassembled::Incomplete(4)
        );
        let whole = Reassembled::Whole(b"abcdef".to_vec());
        assert_eq!(parts.add(&fragment(b"abcdef", 4, 6)), whole);
        assert_eq!(parts.bytes.capacity(), 0);
    }

    #[test]
    fn fragments_of_different_requests_are_never_joined() {
        let mut parts = Reassembly::default();
        parts.add(&fragment(b"abcdef", 0, 4));
        assert_eq!(
            parts.add(&fragment(b"uvwxyz", 4, 6)),
            Reassembled::Incomplete(0)
        );
        let changed = FragmentRequest {
            bytes: b"uvwxyZ"[..].into(),
            ..fragment(b"uvwxyz", 0, 6)
        };
        assert_eq!(parts.add(&changed), Reassembled::Corrupt);
    }

    #[test]
    fn a_fragment_takes_less_than_the_timeout_on_any_usable_link() {
        let timeout = Duration::from_secs(2);
        for bytes_per_ms in [20, 300, 5_000, 1_000_000] {
            let mut size = FragmentSize::default();
            for _ in 0..20 {
                let elapsed = Duration::from_millis((size.bytes() / bytes_per_ms) as u64);
                assert!(elapsed < timeout, "{bytes_per_ms}");
                size.adapt(elapsed, timeout);
            }
            assert!(size.bytes() >= (bytes_per_ms * 500).min(BYTES_MAX));
        }
    }
}
