//! LZ4 compression at higher levels (`compression.lz4.level`): it searches for the longest earlier
//! match instead of using the latest. The result is a normal LZ4 frame.
//!
//! Blocks have at most 64 KiB and do not refer to other blocks, as in all frames that Kafka writes.
//! So the distance of a match always fits in 16 bits.

const BLOCK_BYTES: usize = 64 << 10;
/// The frame header: magic bytes, version 1 with independent blocks, 64 KiB blocks, and a checksum.
const FRAME_HEADER: [u8; 7] = [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82];
/// The flag in the length of a block that marks uncompressed data.
const UNCOMPRESSED_FLAG: u32 = 1 << 31;

const MATCH_LEN_MIN: usize = 4;
/// Minimum number of bytes at the end of a block that must not belong to a match.
const LAST_LITERALS: usize = 5;
/// Minimum distance in bytes between the start of a match and the end of the block.
const MATCH_TO_END_MIN: usize = 12;
/// The search ends as soon as a match has this length.
const SUFFICIENT_MATCH_LEN: usize = 512;

const HASH_BITS: u32 = 14;
const NO_POSITION: u32 = u32::MAX;

/// Compresses `input` into an LZ4 frame. Each level up to 10 examines twice as many matches as the
/// one below. Higher levels are treated as 10, so that a single batch does not occupy a thread for
/// seconds.
pub(super) fn compress(input: &[u8], level: u32) -> Vec<u8> {
    let attempts = 1 << level.clamp(2, 10).saturating_sub(1);
    let mut out = FRAME_HEADER.to_vec();
    for block in input.chunks(BLOCK_BYTES) {
        let packed = compress_block(block, attempts);
        let (bytes, flag) = if packed.len() < block.len() {
            (&packed[..], 0)
        } else {
            (block, UNCOMPRESSED_FLAG)
        };
        let len = u32::try_from(bytes.len()).expect("a block has 64 KiB at most");
        out.extend((len | flag).to_le_bytes());
        out.extend(bytes);
    }
    out.extend(0_u32.to_le_bytes());
    out
}

fn compress_block(input: &[u8], attempts: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(input.len());
    let mut matches = MatchFinder::new(input, attempts);
    let last_start = input.len().saturating_sub(MATCH_TO_END_MIN);
    let mut at = 0;
    let mut literals_from = 0;
    while at < last_start {
        let Some(mut found) = matches.longest_match(at) else {
            at += 1;
            continue;
        };
        // A literal is written first if a longer match begins at the next byte.
        while at + 1 < last_start
            && let Some(next) = matches.longest_match(at + 1)
            && next.len > found.len
        {
            at += 1;
            found = next;
        }
        put_sequence(&mut out, &input[literals_from..at], Some(found));
        at += found.len;
        literals_from = at;
    }
    put_sequence(&mut out, &input[literals_from..], None);
    out
}

/// A reference to the same bytes earlier in the block.
#[derive(Clone, Copy, Debug)]
struct Match {
    distance: u16,
    len: usize,
}

/// Finds earlier positions in a block that begin with the same four bytes, starting with the
/// latest.
struct MatchFinder<'a> {
    input: &'a [u8],
    /// The maximum number of earlier positions that one search examines.
    attempts: usize,
    /// For each hash of four bytes, the latest position with that hash.
    latest_positions: Vec<u32>,
    /// For each position, the previous one with the same hash.
    previous_positions: Vec<u32>,
}

impl<'a> MatchFinder<'a> {
    fn new(input: &'a [u8], attempts: usize) -> Self {
        Self {
            input,
            attempts,
            latest_positions: vec![NO_POSITION; 1 << HASH_BITS],
            previous_positions: Vec::with_capacity(input.len()),
        }
    }

    /// Finds the longest match for the bytes at a position. The positions of successive calls must
    /// not decrease.
    fn longest_match(&mut self, position: usize) -> Option<Match> {
        while self.previous_positions.len() < position {
            self.index_position(self.previous_positions.len());
        }
        let limit = self.input.len() - LAST_LITERALS;
        let wanted = &self.input[position..limit];
        let mut best: Option<Match> = None;
        let mut earlier = self.latest_positions[self.hash(position)];
        for _ in 0..self.attempts {
            let Some(place) = usize::try_from(earlier)
                .ok()
                .filter(|_| earlier != NO_POSITION)
            else {
                break;
            };
            let least = best.map_or(MATCH_LEN_MIN - 1, |best| best.len);
            // A match can only be longer if this byte is equal as well.
            if self.input.get(place + least) == wanted.get(least) {
                let len = common_prefix_len(&self.input[place..], wanted);
                if len > least {
                    let distance = u16::try_from(position - place).ok()?;
                    best = Some(Match { distance, len });
                }
                if len >= SUFFICIENT_MATCH_LEN || len == wanted.len() {
                    break;
                }
            }
            earlier = self.previous_positions[place];
        }
        best
    }

    fn index_position(&mut self, position: usize) {
        let hash = self.hash(position);
        let at = u32::try_from(position).unwrap_or(NO_POSITION);
        self.previous_positions.push(self.latest_positions[hash]);
        self.latest_positions[hash] = at;
    }

    fn hash(&self, position: usize) -> usize {
        let bytes = self.input[position..]
            .first_chunk()
            .copied()
            .unwrap_or_default();
        // Knuth's multiplicative hash.
        let mixed = u32::from_le_bytes(bytes).wrapping_mul(2_654_435_761);
        (mixed >> (u32::BITS - HASH_BITS)) as usize
    }
}

/// The length of the common prefix of two slices.
fn common_prefix_len(a: &[u8], b: &[u8]) -> usize {
    let (a_words, _) = a.as_chunks::<8>();
    let (b_words, _) = b.as_chunks::<8>();
    let words = a_words.iter().zip(b_words);
    let same = 8 * words.take_while(|(a, b)| a == b).count();
    let rest = a[same..].iter().zip(&b[same..]);
    same + rest.take_while(|(a, b)| a == b).count()
}

/// Writes literals and the following match. The last sequence of a block has no match.
fn put_sequence(out: &mut Vec<u8>, literals: &[u8], following_match: Option<Match>) {
    let beyond = following_match.map_or(0, |found| found.len - MATCH_LEN_MIN);
    let nibble = |len: usize| u8::try_from(len.min(15)).unwrap_or(15);
    out.push((nibble(literals.len()) << 4) | nibble(beyond));
    put_length_remainder(out, literals.len());
    out.extend(literals);
    if let Some(found) = following_match {
        out.extend(found.distance.to_le_bytes());
        put_length_remainder(out, beyond);
    }
}

/// Writes the part of a length that does not fit in its four bits.
fn put_length_remainder(out: &mut Vec<u8>, len: usize) {
    let Some(mut rest) = len.checked_sub(15) else {
        return;
    };
    while rest >= 255 {
        out.push(255);
        rest -= 255;
    }
    out.push(u8::try_from(rest).unwrap_or(0));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::compress::{Codec, Compression, decompress};

    /// Generates text of a few words in a random order.
    fn random_words(len: usize) -> Vec<u8> {
        let words = ["offset", "leader", "epoch", "segment", "index", "replica"];
        let mut state = 7_u32;
        let mut out = Vec::new();
        while out.len() < len {
            state = state.wrapping_mul(1_103_515_245).wrapping_add(12345);
            out.extend(words[(state >> 16) as usize % words.len()].bytes());
            out.push(b'0' + (state >> 24) as u8 % 3);
        }
        out.truncate(len);
        out
    }

    fn random_bytes(len: usize) -> Vec<u8> {
        let mut state = 9_u64;
        let mut next = || {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            (state >> 56) as u8
        };
        (0..len).map(|_| next()).collect()
    }

    #[test]
    fn compressed_data_can_be_decompressed() {
        let period = |n: usize| {
            (0..70_000)
                .map(|at| u8::try_from(at % n).unwrap())
                .collect()
        };
        let mut inputs: Vec<Vec<u8>> =
            vec![period(1), period(3), period(251), random_bytes(70_000)];
        inputs.extend((0..40).map(random_words));
        inputs.extend((0..40).map(|len| vec![b'a'; len]));
        inputs.extend([65_535, 65_537].map(random_words));
        for input in inputs {
            for level in [1, 17] {
                let packed = compress(&input, level);
                let back = decompress(Codec::Lz4, &packed, 1 << 20).unwrap();
                assert!(back == input, "{} bytes at level {level}", input.len());
            }
        }
    }

    #[test]
    fn a_higher_level_takes_less_space_than_the_default() {
        let input = random_words(200_000);
        let size = |level| {
            let with = Compression {
                codec: Codec::Lz4,
                level,
            };
            with.compress(&input).unwrap().len()
        };
        assert_eq!(size(None), size(Some(9)), "9 is Kafka's default, and fast");
        assert!(size(Some(3)) < size(None));
        assert!(size(Some(12)) < size(Some(3)));
    }
}
