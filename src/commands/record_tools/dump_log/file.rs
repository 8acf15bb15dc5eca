//! Reads a file of any size through a buffer (the window), and parses the names of segment files.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::failure::Failure;
use barnabas_os::disk::{Disk, File, OpenMode};
use barnabas_protocol::records::checksum::crc32c_append;

const WINDOW_BYTES: usize = 64 << 10;

/// A file that is open for reading. A running node may append to it or shorten it meanwhile.
pub(super) struct WindowedFile {
    path: PathBuf,
    file: File,
    /// The bytes that were read last, which start at `window_position` in the file.
    window: Vec<u8>,
    window_position: u64,
}

impl WindowedFile {
    pub(super) fn open(path: &Path) -> Result<Self, Failure> {
        let file = Disk.open(path, OpenMode::Read);
        Ok(Self {
            path: path.to_owned(),
            file: file.map_err(|why| Failure::unreadable(path, &why))?,
            window: Vec::new(),
            window_position: 0,
        })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// The current size in bytes.
    pub(super) fn size(&self) -> Result<u64, Failure> {
        let size = self.file.len();
        size.map_err(|why| Failure::unreadable(&self.path, &why))
    }

    /// The `count` bytes at a position, or fewer at the end of the file.
    pub(super) fn up_to(&mut self, position: u64, count: usize) -> Result<&[u8], Failure> {
        let start = position.checked_sub(self.window_position);
        let start = start.and_then(|start| usize::try_from(start).ok());
        if let Some(start) = start.filter(|start| start.saturating_add(count) <= self.window.len())
        {
            return Ok(&self.window[start..start + count]);
        }
        self.window.resize(count.max(WINDOW_BYTES), 0);
        let read = self.file.read_at(&mut self.window, position);
        let read = read.map_err(|why| Failure::unreadable(&self.path, &why))?;
        self.window.truncate(read);
        self.window_position = position;
        Ok(&self.window[..count.min(read)])
    }

    /// The `count` bytes at a position that the caller has checked against the file's size. Fails
    /// if the file has been truncated since.
    pub(super) fn exactly(&mut self, position: u64, count: usize) -> Result<&[u8], Failure> {
        if self.up_to(position, count)?.len() < count {
            let why = io::Error::other("the file was shortened while it was read");
            return Err(Failure::unreadable(&self.path, &why));
        }
        self.up_to(position, count)
    }

    /// The `N` bytes at a position; `None` if the file ends before.
    pub(super) fn array<const N: usize>(
        &mut self,
        position: u64,
    ) -> Result<Option<[u8; N]>, Failure> {
        Ok(self.up_to(position, N)?.first_chunk().copied())
    }

    /// The checksum of a range of the file, which is read one window at a time.
    pub(super) fn crc32c(&mut self, range: Range<u64>) -> Result<u32, Failure> {
        let mut crc = 0;
        for position in range.clone().step_by(WINDOW_BYTES) {
            let left = usize::try_from(range.end - position).unwrap_or(usize::MAX);
            crc = crc32c_append(crc, self.exactly(position, left.min(WINDOW_BYTES))?);
        }
        Ok(crc)
    }
}

pub(super) fn file_name(path: &Path) -> &str {
    let name = path.file_name().and_then(|name| name.to_str());
    name.unwrap_or_default()
}

/// The name of a file up to its first dot.
fn stem(path: &Path) -> &str {
    file_name(path).split('.').next().unwrap_or_default()
}

/// The offset at which the segment of a file begins.
pub(super) fn base_offset(path: &Path) -> Result<i64, Failure> {
    let digits = match stem(path).split_once('-') {
        // An object in tiered storage is named with 20 digits of offset and a 22-character id.
        Some((offset, id)) if (offset.len(), id.len()) == (20, 22) => offset,
        Some(_) | None => stem(path),
    };
    digits.parse().map_err(|_| {
        let mut message = format!("For input string: \"{}\"", stem(path));
        if Disk.exists(path) {
            message += ". The name of this file must be the first offset of its segment, as in \
                        00000000000000000000.index. Give the file its former name.";
        }
        Failure::exception("java.lang.NumberFormatException", message)
    })
}

/// The absolute path of another file of the same segment.
pub(super) fn sibling(path: &Path, extension: &str) -> PathBuf {
    Disk.absolute(path)
        .with_file_name(format!("{}.{extension}", stem(path)))
}
