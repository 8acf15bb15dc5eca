//! The buffer through which a thread sends short file slices. It keeps the latest of them, because
//! all followers and groups ask for a new batch within moments, and each read is a system call.
//!
//! Its size is fixed, it keeps no file open, and it is emptied after any file has been truncated.

use std::ops::Range;
use std::sync::{Arc, Weak};

use barnabas_os::disk::File;
use barnabas_os::page_cache;
use barnabas_protocol::chunk::FileSlice;

/// The room for the slices of one system call. As many bytes of earlier calls may be kept.
const BYTES_PER_SEND: usize = 128 << 10;
/// Searching more slices would cost as much as a read.
const KEPT_SLICES_MAX: usize = 48;

pub(super) struct CopiedSlices {
    buffer: Vec<u8>,
    slices: Vec<Copied>,
    /// `disk::truncation_count` before the first of them was read.
    truncations: u64,
}

/// A range of a file whose bytes are in the buffer.
struct Copied {
    /// Files are compared by pointer. The weak reference keeps another file from getting this one's
    /// address.
    file: Weak<File>,
    position: u64,
    in_buffer: Range<usize>,
}

impl CopiedSlices {
    pub(super) const fn new() -> Self {
        Self {
            buffer: Vec::new(),
            slices: Vec::new(),
            truncations: 0,
        }
    }

    /// Makes room for a system call. Earlier results of [`Self::copy`] become invalid.
    pub(super) fn begin_send(&mut self, truncations: u64) {
        if truncations != self.truncations
            || self.used() > BYTES_PER_SEND
            || self.slices.len() > KEPT_SLICES_MAX
        {
            self.truncations = truncations;
            self.slices.clear();
        }
    }

    /// Copies a slice into the buffer unless it is there already, and returns its range. `None` if
    /// the buffer is full, or the read would wait for the disk.
    pub(super) fn copy(&mut self, slice: &FileSlice) -> Option<Range<usize>> {
        if let Some(found) = self.slices.iter().rev().find_map(|it| it.place_of(slice)) {
            return Some(found);
        }
        let place = self.used()..self.used() + slice.len;
        if place.end > 2 * BYTES_PER_SEND {
            return None;
        }
        if self.buffer.len() < place.end {
            self.buffer.resize(place.end.next_power_of_two(), 0);
        }
        if !page_cache::read_if_cached(&slice.file, slice.position, &mut self.buffer[place.clone()])
        {
            return None;
        }
        self.slices.push(Copied {
            file: Arc::downgrade(&slice.file),
            position: slice.position,
            in_buffer: place.clone(),
        });
        Some(place)
    }

    pub(super) fn bytes(&self, place: Range<usize>) -> &[u8] {
        &self.buffer[place]
    }

    fn used(&self) -> usize {
        self.slices.last().map_or(0, |it| it.in_buffer.end)
    }
}

impl Copied {
    /// The range of `slice` in the buffer, if this copy starts with it.
    fn place_of(&self, slice: &FileSlice) -> Option<Range<usize>> {
        let is_same = self.position == slice.position
            && self.file.as_ptr() == Arc::as_ptr(&slice.file)
            && slice.len <= self.in_buffer.len();
        is_same.then(|| self.in_buffer.start..self.in_buffer.start + slice.len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_os::disk::{Disk, OpenMode, truncation_count};
    use barnabas_os::testkit::TempDir;

    fn slice_of(dir: &TempDir, name: &str, content: &[u8]) -> FileSlice {
        let file = Disk.open(&dir.path().join(name), OpenMode::New).unwrap();
        file.write_all_at(content, 0).unwrap();
        FileSlice {
            file: file.into(),
            position: 0,
            len: content.len(),
        }
    }

    /// Some file systems cannot read from the page cache alone, and nothing is copied there.
    #[track_caller]
    fn assert_copy(copies: &mut CopiedSlices, slice: &FileSlice, expected: &[u8]) {
        let is_possible = page_cache::read_if_cached(&slice.file, 0, &mut [0]);
        let copied = copies.copy(slice).map(|place| copies.bytes(place));
        assert_eq!(copied, is_possible.then_some(expected));
    }

    #[test]
    fn a_slice_is_read_once_until_any_handle_truncates_its_file() {
        let dir = TempDir::new();
        let mut copies = CopiedSlices::new();
        let slice = slice_of(&dir, "a", b"old");
        let other = slice_of(&dir, "b", b"two");
        copies.begin_send(truncation_count());
        assert_copy(
            &mut copies,
            &FileSlice {
                len: 2,
                ..slice.clone()
            },
            b"ol",
        );
        assert_copy(&mut copies, &slice, b"old");
        assert_copy(&mut copies, &other, b"two");
        let writer = Disk.open(&dir.path().join("a"), OpenMode::Write).unwrap();
        writer.set_len(0).unwrap();
        writer.write_all_at(b"new", 0).unwrap();
        assert_copy(&mut copies, &slice, b"old");
        copies.begin_send(truncation_count());
        assert_copy(&mut copies, &slice, b"new");
    }

    #[test]
    fn many_slices_take_bounded_memory_and_keep_no_file_open() {
        let dir = TempDir::new();
        let mut copies = CopiedSlices::new();
        let content = Vec::from_iter((0..=250).cycle().take(40_000));
        let whole = slice_of(&dir, "a", &content);
        for at in 0..400 {
            let len = if at < 200 { 30_000 } else { 1 };
            let slice = FileSlice {
                position: at as u64,
                len,
                ..whole.clone()
            };
            copies.begin_send(0);
            assert_copy(&mut copies, &slice, &content[at..at + len]);
            assert!(copies.slices.len() <= KEPT_SLICES_MAX + 1);
        }
        assert!(copies.buffer.capacity() <= 2 * BYTES_PER_SEND);
        assert_eq!(Arc::strong_count(&whole.file), 1);
    }
}
