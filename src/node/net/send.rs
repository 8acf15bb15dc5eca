//! Sends the first chunks of a response with one system call, and waits for neither the socket nor
//! the disk.

use std::io::{self, IoSlice};

use super::copied_slices::CopiedSlices;
use barnabas_os::net::TcpStream;
use barnabas_os::{disk, page_cache, socket};
use barnabas_protocol::chunk::{Chunk, FileSlice};

/// The most chunks in one system call. A Fetch response has two for each partition with records.
pub(super) const IMMEDIATE_CHUNKS_MAX: usize = 33;

/// File slices up to this size are copied and sent together with the bytes around them. sendfile(2)
/// would need separate system calls and split the response into more packets.
const COPIED_SLICE_MAX: usize = 32 << 10;

barnabas_base::thread_buffers! {
    static COPIES: CopiedSlices = CopiedSlices::new();
}

/// Whether [`try_send`] copies this chunk from its file.
pub(super) fn is_copied(chunk: &Chunk) -> bool {
    matches!(chunk, Chunk::File(slice) if slice.len <= COPIED_SLICE_MAX)
}

/// Whether [`try_send`] would copy this slice, but a part of it must come from the disk.
pub(super) fn is_short_and_uncached(slice: &FileSlice) -> bool {
    slice.len <= COPIED_SLICE_MAX
        && with_copies(|copies| copies.copy(slice)).is_none()
        && page_cache::can_read_cached()
}

/// Sends the first of these chunks and returns the number of bytes sent. Fails with `WouldBlock` if
/// the socket is full or the first chunk is not in the page cache.
pub(super) fn try_send(stream: &TcpStream, chunks: &[Chunk]) -> io::Result<usize> {
    match chunks {
        [Chunk::File(slice), ..] if slice.len > COPIED_SLICE_MAX => try_send_file(stream, slice),
        [Chunk::Bytes(bytes)] => socket::try_send_bytes(stream, &[IoSlice::new(bytes)], false),
        [Chunk::Bytes(bytes), Chunk::File(next), ..] if next.len > COPIED_SLICE_MAX => {
            socket::try_send_bytes(stream, &[IoSlice::new(bytes)], true)
        }
        _ => with_copies(|copies| try_send_copied(stream, chunks, copies)),
    }
}

fn try_send_file(stream: &TcpStream, slice: &FileSlice) -> io::Result<usize> {
    if !page_cache::is_cached(&slice.file, slice.position, slice.len) {
        return Err(io::ErrorKind::WouldBlock.into());
    }
    socket::try_send_file(stream, &slice.file, slice.position, slice.len)
}

fn with_copies<T>(work: impl FnOnce(&mut CopiedSlices) -> T) -> T {
    COPIES.with_borrow_mut(|copies| {
        copies.begin_send(disk::truncation_count());
        work(copies)
    })
}

/// Sends the leading chunks with one vectored write, copying short file slices into `copies`. Stops
/// before the first slice that is long, is not cached or does not fit.
fn try_send_copied(
    stream: &TcpStream,
    chunks: &[Chunk],
    copies: &mut CopiedSlices,
) -> io::Result<usize> {
    let mut places = [const { 0..0 }; IMMEDIATE_CHUNKS_MAX];
    let mut count = 0;
    for (place, chunk) in places.iter_mut().zip(chunks) {
        if let Chunk::File(slice) = chunk {
            let Some(copied) = is_copied(chunk).then(|| copies.copy(slice)).flatten() else {
                break;
            };
            *place = copied;
        }
        count += 1;
    }
    if count == 0 {
        return Err(io::ErrorKind::WouldBlock.into());
    }
    let mut slices = [IoSlice::new(&[]); IMMEDIATE_CHUNKS_MAX];
    for (at, chunk) in chunks[..count].iter().enumerate() {
        slices[at] = IoSlice::new(match chunk {
            Chunk::Bytes(bytes) => bytes,
            Chunk::File(_) => copies.bytes(places[at].clone()),
        });
    }
    socket::try_send_bytes(stream, &slices[..count], count < chunks.len())
}
