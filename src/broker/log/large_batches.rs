//! Lets only one thread at a time decompress a large stored batch. Any consumer can ask for that
//! with a small request, and on many connections at once, which could use up the memory.

use parking_lot::Mutex;

use barnabas_protocol::records::record::BadRecord;

/// The decompressed size up to which any number of threads may read batches at the same time.
const USUAL_BYTES_MAX: u64 = 2 << 20;

/// Calls `read` with a low limit for the decompressed size, and again with `limit` if that was too
/// low. The second call holds a lock that the whole process shares.
pub(crate) fn read_in_turn<T>(
    limit: u64,
    mut read: impl FnMut(u64) -> Result<T, BadRecord>,
) -> Result<T, BadRecord> {
    static TURN: Mutex<()> = Mutex::new(());
    match read(limit.min(USUAL_BYTES_MAX)) {
        Err(bad) if bad.is_over_limit() => {
            let _turn = TURN.lock();
            read(limit)
        }
        result => result,
    }
}
