//! A connection of the control broker, which splits received bytes into frames and sends responses.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read};
use std::net::TcpStream;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::sync::Arc;

use nix::sys::epoll::EpollFlags;
use nix::sys::sendfile::sendfile64;
use nix::sys::socket::{MsgFlags, send};
use protocol_tests::load::frames::i32_at;
use protocol_tests::load::invalid;

const FRAME: usize = 100 << 20;

/// MSG_MORE: more data follows, so the kernel may delay an incomplete packet.
const MORE: MsgFlags = MsgFlags::from_bits_retain(0x8000);

/// A part of a response.
pub(super) enum ResponsePart {
    Bytes(Vec<u8>),
    File {
        file: Arc<File>,
        at: u64,
        len: usize,
    },
}

impl ResponsePart {
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::File { len, .. } => *len,
        }
    }
}

/// The parts of responses that are still to be sent.
pub(super) type Responses = VecDeque<ResponsePart>;

pub(super) struct Connection {
    stream: TcpStream,
    /// A frame that has not arrived completely; empty if there is none.
    partial_frame: Vec<u8>,
    filled: usize,
    out: Responses,
    /// The number of bytes of the first part that have been sent.
    written: usize,
    blocked: bool,
    registered_blocked: bool,
}

impl Connection {
    pub(super) fn new(stream: TcpStream) -> Self {
        Self {
            stream,
            partial_frame: Vec::new(),
            filled: 0,
            out: Responses::new(),
            written: 0,
            blocked: false,
            registered_blocked: false,
        }
    }

    pub(super) fn stream(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }

    pub(super) fn pending_responses(&mut self) -> &mut Responses {
        &mut self.out
    }

    /// Reads once and calls `each` for every complete frame. Returns false at the end of the
    /// stream.
    pub(super) fn read(
        &mut self,
        scratch: &mut [u8],
        mut each: impl FnMut(&mut [u8], &mut Responses) -> io::Result<()>,
    ) -> io::Result<bool> {
        if !self.partial_frame.is_empty() {
            return self.read_partial_frame(each);
        }
        let read = match (&self.stream).read(scratch) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(true),
            read => read?,
        };
        let mut at = 0;
        while let Some(size) = frame_size(&scratch[at..read])? {
            if read - at < size {
                break;
            }
            each(&mut scratch[at..at + size], &mut self.out)?;
            at += size;
        }
        self.keep_partial_frame(&scratch[at..read])?;
        Ok(read > 0)
    }

    /// Reads more of the incomplete frame, but nothing beyond its end.
    fn read_partial_frame(
        &mut self,
        mut each: impl FnMut(&mut [u8], &mut Responses) -> io::Result<()>,
    ) -> io::Result<bool> {
        match (&self.stream).read(&mut self.partial_frame[self.filled..]) {
            Ok(0) => return Ok(false),
            Ok(read) => self.filled += read,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(true),
            Err(error) => return Err(error),
        }
        if self.filled < self.partial_frame.len() {
            return Ok(true);
        }
        let size = frame_size(&self.partial_frame)?.unwrap_or(0);
        if size > self.partial_frame.len() {
            // So far only the size field had arrived.
            self.partial_frame.resize(size, 0);
            return Ok(true);
        }
        each(&mut self.partial_frame, &mut self.out)?;
        self.partial_frame.clear();
        self.filled = 0;
        Ok(true)
    }

    /// Stores the beginning of an incomplete frame, with room for the whole frame.
    fn keep_partial_frame(&mut self, rest: &[u8]) -> io::Result<()> {
        if rest.is_empty() {
            return Ok(());
        }
        // If even the size field is incomplete, read that first.
        let size = frame_size(rest)?.unwrap_or(4);
        self.partial_frame.resize(size, 0);
        self.partial_frame[..rest.len()].copy_from_slice(rest);
        self.filled = rest.len();
        Ok(())
    }

    /// Sends until the queue is empty or the socket buffer is full.
    pub(super) fn write(&mut self) -> io::Result<()> {
        self.blocked = false;
        while let Some(piece) = self.out.front() {
            let (sent, len) = match piece {
                ResponsePart::Bytes(bytes) => {
                    let more = self.out.len() > 1;
                    let flags = if more { MORE } else { MsgFlags::empty() };
                    let flags = flags | MsgFlags::MSG_NOSIGNAL;
                    let rest = &bytes[self.written..];
                    (send(self.stream.as_raw_fd(), rest, flags), bytes.len())
                }
                ResponsePart::File { file, at, len } => {
                    let mut offset = i64::try_from(at + self.written as u64).map_err(invalid)?;
                    let left = len - self.written;
                    (
                        sendfile64(&self.stream, file, Some(&mut offset), left),
                        *len,
                    )
                }
            };
            match sent {
                Ok(0) if len > 0 => return Err(invalid("a partition file became shorter")),
                Ok(sent) => self.written += sent,
                Err(nix::errno::Errno::EAGAIN) => {
                    self.blocked = true;
                    return Ok(());
                }
                Err(error) => return Err(error.into()),
            }
            if self.written == len {
                self.written = 0;
                self.out.pop_front();
            }
        }
        Ok(())
    }

    pub(super) fn changed_events(&mut self) -> Option<EpollFlags> {
        if self.blocked == self.registered_blocked {
            return None;
        }
        self.registered_blocked = self.blocked;
        Some(if self.blocked {
            EpollFlags::EPOLLIN | EpollFlags::EPOLLOUT
        } else {
            EpollFlags::EPOLLIN
        })
    }
}

/// Returns the size of the first frame in `bytes`, including its size field.
fn frame_size(bytes: &[u8]) -> io::Result<Option<usize>> {
    if bytes.len() < 4 {
        return Ok(None);
    }
    let size = usize::try_from(i32_at(bytes, 0)).map_err(invalid)?;
    if size > FRAME {
        return Err(invalid(format!("a frame of {size} bytes")));
    }
    Ok(Some(4 + size))
}
