//! CRC-32C, the checksum of record batches and snapshots.

use crc_fast::{CrcAlgorithm, Digest};

/// Computes the checksum of `bytes`.
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_as_u32(crc_fast::checksum(CrcAlgorithm::Crc32Iscsi, bytes))
}

/// Extends the checksum `crc` of earlier bytes by the following `bytes`.
pub fn crc32c_append(crc: u32, bytes: &[u8]) -> u32 {
    let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, u64::from(!crc));
    digest.update(bytes);
    crc_as_u32(digest.finalize())
}

/// Computes how a change at the start of some data affects the checksum of the whole.
/// `difference_at_start` is the XOR of the old and new checksums of the changed part, and
/// `following_bytes` is the number of unchanged bytes after it. The result is the XOR of the old
/// and new checksums of the whole.
pub(crate) fn crc_difference_after(difference_at_start: u32, following_bytes: usize) -> u32 {
    let mut shifted = difference_at_start;
    for (bit, power) in APPENDED_ZEROS_FACTORS.iter().enumerate() {
        if (following_bytes >> bit) & 1 == 1 {
            shifted = multiply(shifted, *power);
        }
    }
    shifted
}

/// The polynomial of CRC-32C. The highest bit is the coefficient of the lowest power.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// The factors by which 1, 2, 4, 8, ... appended zero bytes multiply a checksum.
static APPENDED_ZEROS_FACTORS: [u32; usize::BITS as usize] = {
    // The polynomial x^8.
    let mut power = 1 << 23;
    let mut powers = [0; usize::BITS as usize];
    let mut at = 0;
    while at < powers.len() {
        powers[at] = power;
        power = multiply(power, power);
        at += 1;
    }
    powers
};

/// Multiplies two polynomials over GF(2), modulo the polynomial of CRC-32C.
const fn multiply(a: u32, mut b: u32) -> u32 {
    let mut product = 0;
    let mut bit = 1 << 31;
    while bit > 0 {
        if a & bit > 0 {
            product ^= b;
        }
        b = match b & 1 {
            0 => b >> 1,
            _ => (b >> 1) ^ POLYNOMIAL,
        };
        bit >>= 1;
    }
    product
}

/// The `crc_fast` crate returns checksums of all widths as 64 bits.
fn crc_as_u32(crc: u64) -> u32 {
    u32::try_from(crc).expect("a checksum of 32 bits")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_polynomial_is_that_of_crc_32c() {
        // The check value of CRC-32/ISCSI.
        assert_eq!(crc32c(b"123456789"), 0xe306_9283);
        assert_eq!(crc32c(b""), 0);
    }

    #[test]
    fn a_checksum_can_be_updated_after_a_change_at_the_beginning() {
        let rest: Vec<u8> = (0..70_000_u32).map(|n| (n * 31 % 251) as u8).collect();
        let before = b"a head of some length";
        let after = b"and another of it....";
        for len in [0, 1, 2, 3, 8, 61, 4096, 65_535, 70_000] {
            let rest = &rest[..len];
            let whole = |head: &[u8]| crc32c_append(crc32c(head), rest);
            let difference = crc32c(before) ^ crc32c(after);
            let carried = crc_difference_after(difference, len);
            assert_eq!(whole(before) ^ carried, whole(after), "{len}");
        }
    }

    #[test]
    fn a_checksum_can_be_computed_in_parts() {
        let bytes: Vec<u8> = (0..4000_u32).map(|n| (n * 31 % 251) as u8).collect();
        for cut in [0, 1, 7, 61, 64, 255, 1024, 3999, 4000] {
            let (head, tail) = bytes.split_at(cut);
            assert_eq!(crc32c_append(crc32c(head), tail), crc32c(&bytes), "{cut}");
            let slow = tail.iter().fold(crc32c(head), |crc, byte| {
                crc32c_append(crc, std::slice::from_ref(byte))
            });
            assert_eq!(slow, crc32c(&bytes), "{cut}");
        }
    }
}
