//! The buffers in which TLS records are written.

use rustls::Error;

/// The most data in a record.
pub(super) const SLOT_BYTES: usize = 16 << 10;

/// Where the data to encrypt and the encrypted records begin in their buffers.
///
/// rustls copies the data behind the header of a record, and the record to the output. AMD processors
/// copy up to 20 times slower (`rep movsb`, which memcpy(3) uses) if the destination is up to 63 bytes
/// after the source, modulo 4096. Without these distances, that would be so for every record.
pub(super) const DATA_OFFSET: usize = 2048;
const OUTPUT_OFFSET: usize = 1024;

/// A buffer for encrypted records. It stays initialized, so that its use costs no memset(3).
pub(super) struct Output {
    buffer: Vec<u8>,
    /// The end of the records, which begin at [`OUTPUT_OFFSET`].
    end: usize,
}

impl Output {
    pub(super) const fn new() -> Self {
        Self {
            buffer: Vec::new(),
            end: OUTPUT_OFFSET,
        }
    }

    /// Appends what `encode` writes. It fails with the size that it needs, or for good with `None`.
    pub(super) fn append(
        &mut self,
        mut encode: impl FnMut(&mut [u8]) -> Result<usize, Option<usize>>,
    ) -> Result<(), Error> {
        loop {
            let space = self.buffer.get_mut(self.end..).unwrap_or_default();
            match encode(space) {
                Ok(written) => {
                    self.end += written;
                    return Ok(());
                }
                Err(Some(needed)) => self.buffer.resize(self.end + needed, 0),
                Err(None) => return Err(Error::EncryptError),
            }
        }
    }

    /// Returns space after the records, which contains old bytes.
    pub(super) fn space(&mut self, len: usize) -> &mut [u8] {
        if self.buffer.len() < self.end + len {
            self.buffer.resize(self.end + len, 0);
        }
        &mut self.buffer[self.end..self.end + len]
    }

    /// Appends the records that were written to [`Self::space`].
    pub(super) fn advance(&mut self, len: usize) {
        self.end += len;
    }

    /// Returns the records, and begins anew.
    pub(super) fn take(&mut self) -> &[u8] {
        let end = std::mem::replace(&mut self.end, OUTPUT_OFFSET);
        self.buffer.get(OUTPUT_OFFSET..end).unwrap_or_default()
    }
}

/// Space for data to encrypt: a slot for each record, with gaps for what surrounds its data.
pub(super) struct Slots<'a> {
    buffer: &'a mut [u8],
    gap: usize,
}

impl<'a> Slots<'a> {
    pub(super) fn new(buffer: &'a mut [u8], gap: usize) -> Self {
        Self { buffer, gap }
    }

    /// The places of `len` bytes of the data, from `position` on.
    pub(super) fn parts(
        &mut self,
        position: usize,
        mut len: usize,
    ) -> impl Iterator<Item = &mut [u8]> {
        let mut start = position % SLOT_BYTES;
        let slots = self.buffer.chunks_mut(SLOT_BYTES + self.gap);
        slots.skip(position / SLOT_BYTES).map_while(move |slot| {
            let part = &mut slot[start..SLOT_BYTES.min(start + len)];
            (start, len) = (0, len - part.len());
            (!part.is_empty()).then_some(part)
        })
    }

    /// Copies bytes to a position of the data.
    pub(super) fn write(&mut self, position: usize, mut bytes: &[u8]) {
        for part in self.parts(position, bytes.len()) {
            let (first, rest) = bytes.split_at(part.len());
            part.copy_from_slice(first);
            bytes = rest;
        }
        // Otherwise old bytes of another connection could be sent.
        assert!(bytes.is_empty(), "the slots have space for the data");
    }
}
