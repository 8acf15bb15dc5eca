//! Sends the chunks of a response: bytes and short file slices by vectored writes, long file slices by
//! sendfile(2). The blocking thread pool reads what is not in the page cache.

use std::io::{self, IoSlice};

use bytes::{Buf, Bytes};

use super::send::{self, IMMEDIATE_CHUNKS_MAX};
use barnabas_os::net::TcpStream;
use barnabas_os::{page_cache, socket, tasks};
use barnabas_protocol::chunk::{Chunk, Chunks, FileSlice};

/// The most bytes of a file in one sendfile(2) call.
const SENDFILE_BYTES_MAX: usize = 1 << 20;

/// The most bytes of a file that are read from disk at once. Smaller than for cached data, so that
/// a consumer of old records does not delay the other connections of its thread.
pub(super) const DISK_READ_BYTES_MAX: usize = 128 << 10;

/// The most chunks in one vectored write.
const VECTORED_CHUNKS_MAX: usize = 64;

/// Sends a few chunks without waiting for the socket or the disk; returns whether all were sent.
/// The rest stays in `chunks`, for [`write_all`]. So do long file slices, since [`write_all`] lets
/// other connections run between their parts.
pub(super) fn try_write(stream: &TcpStream, chunks: &mut Chunks) -> io::Result<bool> {
    let in_files = chunks.iter().map(|chunk| match chunk {
        Chunk::Bytes(_) => 0,
        Chunk::File(slice) => slice.len,
    });
    if chunks.len() > IMMEDIATE_CHUNKS_MAX || in_files.sum::<usize>() >= DISK_READ_BYTES_MAX {
        return Ok(false);
    }
    while !chunks.is_empty() {
        match send::try_send(stream, chunks) {
            // The file is shorter than its slice, which `write_all` reports as an error.
            Ok(0) => return Ok(false),
            Ok(sent) => remove_sent(chunks, sent),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
            Err(error) => return Err(error),
        }
    }
    Ok(true)
}

/// A step of a long write.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    /// The socket has accepted bytes.
    Sent,
    ReadBegins,
    ReadEnds,
}

/// Called at each step of a write, so that the caller can distinguish a slow client from a slow
/// disk.
pub(super) type OnProgress<'a> = &'a (dyn Fn(Progress) + Sync);

/// Sends all chunks in order and leaves `chunks` empty.
pub(super) async fn write_all(
    stream: &TcpStream,
    chunks: &mut Chunks,
    progress: OnProgress<'_>,
) -> io::Result<()> {
    let mut rest = &mut chunks[..];
    while !rest.is_empty() {
        let copied = try_send_short_slices(stream, rest)?;
        let done = match &rest[0] {
            _ if copied > 0 => advance(rest, copied),
            Chunk::Bytes(_) => write_leading_bytes(stream, rest, progress).await?,
            // The failed copy has started a disk read. Its pages count as cached before they
            // arrive, so sendfile(2) would block this thread.
            Chunk::File(slice) if send::is_short_and_uncached(slice) => {
                write_from_disk(stream, slice.clone(), progress).await?;
                1
            }
            Chunk::File(slice) => {
                write_file_slice(stream, slice, progress).await?;
                1
            }
        };
        rest = &mut rest[done..];
        if copied > 0 {
            progress(Progress::Sent);
            // Each file slice, which is every second chunk, is charged to tokio's cooperative
            // budget, as it is with sendfile(2).
            for _ in 0..=done / 2 {
                tokio::task::coop::consume_budget().await;
            }
        }
    }
    chunks.clear();
    Ok(())
}

/// Sends the records of several partitions at once, if they are short. Returns the number of bytes
/// sent, which is 0 if the socket or the disk would make it wait.
fn try_send_short_slices(stream: &TcpStream, chunks: &[Chunk]) -> io::Result<usize> {
    let first_slice = chunks
        .iter()
        .take(2)
        .find(|it| matches!(it, Chunk::File(_)));
    if !first_slice.is_some_and(send::is_copied) {
        return Ok(0);
    }
    match send::try_send(stream, chunks) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(0),
        sent => sent,
    }
}

/// Sends the chunks before the first file slice; returns their number.
async fn write_leading_bytes(
    stream: &TcpStream,
    chunks: &[Chunk],
    progress: OnProgress<'_>,
) -> io::Result<usize> {
    let mut slices = Vec::with_capacity(chunks.len().min(VECTORED_CHUNKS_MAX));
    for chunk in chunks.iter().take(VECTORED_CHUNKS_MAX) {
        let Chunk::Bytes(bytes) = chunk else { break };
        slices.push(IoSlice::new(bytes));
    }
    let count = slices.len();
    let more = chunks.len() > count;
    let mut rest = &mut slices[..];
    // Skips leading empty slices, for which a write of 0 bytes would look like an error.
    IoSlice::advance_slices(&mut rest, 0);
    while !rest.is_empty() {
        let sent = socket::send_bytes(stream, rest, more).await?;
        if sent == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        progress(Progress::Sent);
        IoSlice::advance_slices(&mut rest, sent);
    }
    Ok(count)
}

/// Sends a file slice with sendfile(2) while it is in the page cache. From the first part that is
/// not, the rest is read on the blocking thread pool.
async fn write_file_slice(
    stream: &TcpStream,
    slice: &FileSlice,
    progress: OnProgress<'_>,
) -> io::Result<()> {
    let mut rest = slice.clone();
    let mut is_cold = is_long_uncached_read(slice);
    while rest.len > 0 {
        let len = rest.len.min(SENDFILE_BYTES_MAX);
        is_cold = is_cold || !page_cache::is_cached(&rest.file, rest.position, len);
        let sent = if is_cold {
            let len = len.min(DISK_READ_BYTES_MAX);
            let cold = FileSlice {
                len,
                ..rest.clone()
            };
            write_from_disk(stream, cold, progress).await?
        } else {
            socket::send_file(stream, &rest.file, rest.position, len).await?
        };
        if sent == 0 {
            // The response is incomplete but its size was sent already: the connection must close.
            return Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                "the log file is shorter than expected",
            ));
        }
        progress(Progress::Sent);
        rest.position += sent as u64;
        rest.len -= sent;
        if rest.len > 0 {
            // Other connections of this thread run even if the socket accepts every byte at once.
            tokio::task::yield_now().await;
        }
    }
    Ok(())
}

/// Whether a client is reading a long range that is not in the page cache. The slice itself may be
/// cached by the kernel's read-ahead, so the bytes after it are checked.
pub(super) fn is_long_uncached_read(slice: &FileSlice) -> bool {
    let end = slice.position + slice.len as u64;
    slice.len >= DISK_READ_BYTES_MAX && !page_cache::is_cached_beyond_read_ahead(&slice.file, end)
}

/// Reads a file slice on the blocking thread pool and sends it; returns its length.
async fn write_from_disk(
    stream: &TcpStream,
    slice: FileSlice,
    progress: OnProgress<'_>,
) -> io::Result<usize> {
    let bytes = read_from_disk(slice, progress).await?;
    let len = bytes.len();
    write_leading_bytes(stream, &[Chunk::Bytes(bytes)], progress).await?;
    Ok(len)
}

/// Reads a file slice on the blocking thread pool.
pub(super) async fn read_from_disk(
    slice: FileSlice,
    progress: OnProgress<'_>,
) -> io::Result<Bytes> {
    progress(Progress::ReadBegins);
    let read = tasks::spawn_blocking(move || -> io::Result<Bytes> {
        let mut buffer = vec![0; slice.len];
        slice.file.read_exact_at(&mut buffer, slice.position)?;
        Ok(buffer.into())
    });
    let read = read.await;
    progress(Progress::ReadEnds);
    read.map_err(io::Error::other)?
}

/// Removes the first `sent` bytes from `chunks`.
pub(super) fn remove_sent(chunks: &mut Chunks, sent: usize) {
    let sent_chunks = advance(chunks, sent);
    chunks.drain(..sent_chunks);
}

/// Shortens the chunk in which the first `sent` bytes end, and returns the number of those before it.
fn advance(chunks: &mut [Chunk], mut sent: usize) -> usize {
    let mut sent_chunks = 0;
    for chunk in chunks.iter_mut() {
        if sent < chunk.len() {
            match chunk {
                Chunk::Bytes(bytes) => bytes.advance(sent),
                Chunk::File(slice) => {
                    slice.position += sent as u64;
                    slice.len -= sent;
                }
            }
            break;
        }
        sent -= chunk.len();
        sent_chunks += 1;
    }
    sent_chunks
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::io::AsyncReadExt;

    use super::*;
    use barnabas_os::disk::{Disk, File, OpenMode};
    use barnabas_os::net::connected_sockets;
    use barnabas_os::testkit::TempDir;

    async fn write(stream: &TcpStream, chunks: &mut Chunks) -> io::Result<()> {
        write_all(stream, chunks, &|_| {}).await
    }

    /// Returns the bytes that a client receives from a socket to which `send` writes.
    async fn bytes_received_from<F: Future<Output = ()>>(
        send: impl FnOnce(TcpStream) -> F,
    ) -> Vec<u8> {
        let (mut client, server) = connected_sockets().await;
        let mut got = Vec::new();
        tokio::join!(send(server), async {
            client.read_to_end(&mut got).await.unwrap();
        });
        got
    }

    fn bytes(content: &'static [u8]) -> Chunk {
        Chunk::Bytes(Bytes::from_static(content))
    }

    fn file_slice(file: &Arc<File>, position: u64, len: usize) -> FileSlice {
        let file = file.clone();
        FileSlice {
            file,
            position,
            len,
        }
    }

    fn log_file(dir: &TempDir) -> (Arc<File>, Vec<u8>) {
        let content: Vec<u8> = (0..3_000_000_u32)
            .map(|n| (n.wrapping_mul(2_654_435_761) >> 24) as u8)
            .collect();
        let file = Disk.open(&dir.path().join("log"), OpenMode::New).unwrap();
        file.write_all_at(&content, 0).unwrap();
        (Arc::new(file), content)
    }

    #[tokio::test]
    async fn sendfile_and_copying_send_the_same_bytes() {
        let dir = TempDir::new();
        let (file, content) = log_file(&dir);
        let slice = file_slice(&file, 4_097, 2_900_003);
        let expected = &content[4_097..2_904_100];

        let spliced = bytes_received_from(|stream| async {
            let stream = stream;
            let mut rest = slice.clone();
            while rest.len > 0 {
                let len = rest.len.min(SENDFILE_BYTES_MAX);
                let sent = socket::send_file(&stream, &rest.file, rest.position, len).await;
                let sent = sent.unwrap();
                rest.position += sent as u64;
                rest.len -= sent;
            }
        })
        .await;
        let copied = bytes_received_from(|stream| async {
            let stream = stream;
            let written = write_from_disk(&stream, slice.clone(), &|_| {}).await;
            assert_eq!(written.unwrap(), slice.len);
        })
        .await;
        assert!(spliced == expected);
        assert!(copied == expected);
    }

    #[tokio::test]
    async fn chunks_of_bytes_and_files_arrive_in_order() {
        let dir = TempDir::new();
        let (file, content) = log_file(&dir);
        let mut chunks = vec![
            bytes(b"head"),
            Chunk::File(file_slice(&file, 10, 2_000_000)),
            bytes(b""),
            bytes(b"middle"),
            Chunk::File(file_slice(&file, 0, 5)),
            bytes(b"tail"),
        ];
        let long = &content[10..2_000_010];
        let short = &content[..5];
        let expected = [b"head", long, b"middle", short, b"tail"].concat();
        let got = bytes_received_from(|stream| async move {
            write(&stream, &mut chunks).await.unwrap();
            assert!(chunks.is_empty());
        })
        .await;
        assert!(got == expected);
    }

    #[tokio::test]
    async fn chunks_that_the_socket_does_not_take_at_once_remain() {
        let long = Bytes::from(vec![7; 20_000_000]);
        let mut chunks = vec![bytes(b"head"), Chunk::Bytes(long.clone())];
        let got = bytes_received_from(|stream| async move {
            stream.writable().await.unwrap();
            assert!(!try_write(&stream, &mut chunks).unwrap());
            assert_eq!(chunks.len(), 1);
            write(&stream, &mut chunks).await.unwrap();
            let mut tail = vec![bytes(b"tail")];
            stream.writable().await.unwrap();
            assert!(try_write(&stream, &mut tail).unwrap() && tail.is_empty());
        })
        .await;
        assert!(got == [b"head", &long[..], b"tail"].concat());
    }

    #[tokio::test]
    async fn cached_slices_of_every_size_are_written_without_waiting() {
        let dir = TempDir::new();
        let (file, content) = log_file(&dir);
        // On tmpfs, which lacks RWF_NOWAIT, no small slice counts as cached.
        if !page_cache::read_if_cached(&file, 0, &mut [0]) {
            // The test runner counts this line. libtest would hide what `eprintln!` writes.
            let line = b"this test is skipped: the temporary directory lacks RWF_NOWAIT\n";
            return io::Write::write_all(&mut io::stderr(), line).unwrap();
        }
        for len in [1, 5000, 32 << 10, 33 << 10, 100_000] {
            let slice = |position| Chunk::File(file_slice(&file, position, len));
            let mut chunks = vec![bytes(b"head"), slice(7), bytes(b"middle")];
            let mut expected = [b"head", &content[7..7 + len], b"middle"].concat();
            if len < 50_000 {
                chunks.extend([slice(9), bytes(b"tail")]);
                expected.extend([&content[9..9 + len], b"tail"].concat());
            }
            let got = bytes_received_from(|stream| async move {
                // The file was just written, so it is in the page cache.
                stream.writable().await.unwrap();
                while !try_write(&stream, &mut chunks).unwrap() {
                    stream.writable().await.unwrap();
                }
            })
            .await;
            assert!(got == expected, "{len}");
        }
    }

    #[tokio::test]
    async fn the_short_slices_of_many_partitions_share_their_writes() {
        let dir = TempDir::new();
        let (file, content) = log_file(&dir);
        let is_copying_possible = page_cache::read_if_cached(&file, 0, &mut [0]);
        // The second response fills the socket, and has long slices between the short ones.
        for (partitions, len_max) in [(48, 100), (1000, 40_000)] {
            let mut chunks = Vec::new();
            let mut expected = Vec::new();
            for at in 0..partitions {
                let len = 1 + at * 7919 % len_max;
                chunks.extend([
                    bytes(b"head"),
                    Chunk::File(file_slice(&file, at as u64, len)),
                ]);
                expected.extend([b"head", &content[at..at + len]].concat());
            }
            let writes = &parking_lot::Mutex::new(0);
            let got = bytes_received_from(|stream| async move {
                write_all(&stream, &mut chunks, &|_| *writes.lock() += 1)
                    .await
                    .unwrap();
            })
            .await;
            assert!(got == expected);
            assert!(
                *writes.lock() < partitions || !is_copying_possible,
                "{writes:?}"
            );
        }
    }

    #[test]
    fn remove_sent_removes_exactly_the_sent_bytes() {
        let dir = TempDir::new();
        let (file, _) = log_file(&dir);
        let slice = Chunk::File(file_slice(&file, 10, 20));
        let mut chunks = vec![bytes(b"head"), slice, bytes(b"tail")];
        remove_sent(&mut chunks, 3);
        assert_eq!((chunks.len(), chunks[0].len()), (3, 1));
        remove_sent(&mut chunks, 6);
        assert!(
            matches!(&chunks[0], Chunk::File(slice) if (slice.position, slice.len) == (15, 15))
        );
        remove_sent(&mut chunks, 19);
        assert!(chunks.is_empty());
    }

    #[tokio::test]
    async fn a_file_shorter_than_its_slice_is_an_error() {
        let dir = TempDir::new();
        let (file, _) = log_file(&dir);
        let mut chunks = vec![Chunk::File(file_slice(&file, 2_999_990, 20))];
        bytes_received_from(|stream| async move {
            assert!(write(&stream, &mut chunks).await.is_err());
        })
        .await;
    }
}
