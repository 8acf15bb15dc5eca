//! The buffers in which TLS records are written.

use rustls::Error;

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

    /// Appends what `encode` writes. If `encode` returns `Err(Some(size))`, the buffer grows by
    /// that size and it is called again. `Err(None)` is final.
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

    /// Returns the records, and empties the buffer.
    pub(super) fn take(&mut self) -> &[u8] {
        let end = std::mem::replace(&mut self.end, OUTPUT_OFFSET);
        self.buffer.get(OUTPUT_OFFSET..end).unwrap_or_default()
    }
}
