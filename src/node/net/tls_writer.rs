//! Sends the chunks of a response over TLS. File slices in the page cache are read directly into the
//! buffer that rustls encrypts; the blocking thread pool reads others first.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::tls::TlsConnection;
use super::writer::{self, OnProgress, Progress};
use barnabas_os::net::TcpStream;
use barnabas_os::page_cache;
use barnabas_protocol::chunk::{Chunk, Chunks, FileSlice};

/// The most bytes that are encrypted before other connections of the thread have their turn. This is
/// a multiple of the size of a record. A response with the default `max.partition.fetch.bytes` of
/// consumers fits in with its header, which costs 10 % less CPU time than parts of 512 KiB.
const ENCRYPTED_BYTES_MAX: usize = (1 << 20) + (16 << 10);

/// Above this much encrypted data that sockets have not accepted, all connections encrypt small parts.
const WAITING_BYTES_MAX: usize = 16 << 20;
const SMALL_PART_BYTES: usize = 128 << 10;

/// The encrypted bytes of all connections that wait for their sockets.
static WAITING_BYTES: AtomicUsize = AtomicUsize::new(0);

/// A share of [`WAITING_BYTES`], until it is dropped.
struct WaitingBytes(usize);

impl WaitingBytes {
    fn count(bytes: usize) -> Self {
        WAITING_BYTES.fetch_add(bytes, Ordering::Relaxed);
        Self(bytes)
    }
}

impl Drop for WaitingBytes {
    fn drop(&mut self) {
        WAITING_BYTES.fetch_sub(self.0, Ordering::Relaxed);
    }
}

/// How many bytes to encrypt at once. It is less while slow clients leave much data unsent.
fn part_bytes() -> usize {
    if WAITING_BYTES.load(Ordering::Relaxed) > WAITING_BYTES_MAX {
        SMALL_PART_BYTES
    } else {
        ENCRYPTED_BYTES_MAX
    }
}

/// Sends short chunks without waiting for the socket or the disk; returns whether all were sent. The
/// rest stays in `chunks` and in the connection, for [`write_all`].
pub(super) fn try_write(
    tls: &mut TlsConnection,
    stream: &TcpStream,
    chunks: &mut Chunks,
) -> io::Result<bool> {
    let len: usize = chunks.iter().map(Chunk::len).sum();
    if len > part_bytes() || !tls.try_flush(stream)? {
        return Ok(false);
    }
    let is_complete = send_cached(tls, stream, chunks)? == len;
    Ok(is_complete && tls.try_flush(stream)?)
}

/// Sends all chunks in order and leaves `chunks` empty.
pub(super) async fn write_all(
    tls: &mut TlsConnection,
    stream: &TcpStream,
    chunks: &mut Chunks,
    progress: OnProgress<'_>,
) -> io::Result<()> {
    loop {
        if tls.unsent_bytes() > 0 {
            let _waiting = WaitingBytes::count(tls.unsent_bytes());
            tls.flush(stream, progress).await?;
        }
        if chunks.is_empty() {
            return Ok(());
        }
        let is_cold = match &chunks[0] {
            Chunk::Bytes(_) => false,
            Chunk::File(slice) => writer::is_long_uncached_read(slice),
        };
        if is_cold || send_cached(tls, stream, chunks)? == 0 {
            read_first_from_disk(chunks, progress).await?;
            continue;
        }
        progress(Progress::Sent);
        // Other connections of this thread run even if the socket accepts every byte at once.
        tokio::task::yield_now().await;
    }
}

/// Encrypts and sends the first chunks, up to a file slice that is not in the page cache. Removes them
/// from `chunks` and returns their length.
fn send_cached(
    tls: &mut TlsConnection,
    stream: &TcpStream,
    chunks: &mut Chunks,
) -> io::Result<usize> {
    let len: usize = chunks.iter().map(Chunk::len).sum();
    let mut filled = 0;
    tls.send(stream, len.min(part_bytes()), |buffer| {
        filled = copy_cached(chunks, buffer);
        filled
    })?;
    writer::remove_sent(chunks, filled);
    Ok(filled)
}

/// Copies the beginning of the chunks, up to a file slice that needs the disk. Returns its length.
fn copy_cached(chunks: &[Chunk], buffer: &mut [u8]) -> usize {
    let mut filled = 0;
    for chunk in chunks {
        let rest = &mut buffer[filled..];
        let len = chunk.len().min(rest.len());
        match chunk {
            _ if rest.is_empty() => break,
            Chunk::Bytes(bytes) => rest[..len].copy_from_slice(&bytes[..len]),
            Chunk::File(slice) => {
                if !page_cache::read_if_cached(&slice.file, slice.position, &mut rest[..len]) {
                    break;
                }
            }
        }
        filled += len;
    }
    filled
}

/// Reads the beginning of the first file slice from the disk, and replaces it by its bytes.
async fn read_first_from_disk(chunks: &mut Chunks, progress: OnProgress<'_>) -> io::Result<()> {
    let Some(Chunk::File(slice)) = chunks.first_mut() else {
        return Ok(());
    };
    let beginning = FileSlice {
        len: slice.len.min(writer::DISK_READ_BYTES_MAX),
        ..slice.clone()
    };
    let bytes = writer::read_from_disk(beginning, progress).await?;
    slice.position += bytes.len() as u64;
    slice.len -= bytes.len();
    chunks.insert(0, Chunk::Bytes(bytes));
    Ok(())
}
