//! Generates text that is hard to transport unchanged.

use crate::SeededRandom;

const WORDS: &[&str] = &[
    "offset",
    "leader",
    "epoch",
    "\"quoted\"",
    "'single'",
    "back\\slash",
    "%s%n",
    "a\tb",
    "\t",
    " ",
    "  ",
    "ünïcödé",
    "日本語",
    "🦀🦀",
    "\u{feff}",
    "{\"json\": [1, 2]}",
    "<xml/>",
    "\u{1b}[31mred",
    "-",
    "=",
    ":",
    ";",
    ",",
    "NULL",
    "null",
    "\\n",
    "\\0",
    "\r",
    "\u{7f}",
    "\u{2028}",
    "e\u{301}",
    "0",
];

/// The longest line: a message of librdkafka has at most 1,000,000 bytes, with its header.
const LONGEST_LINE: usize = 900_000;

/// Generates lines of every length, including empty ones. The last line has no line break.
pub fn difficult_text(random: &mut SeededRandom, min_bytes: usize) -> Vec<u8> {
    let mut text = Vec::with_capacity(min_bytes + LONGEST_LINE);
    let mut long_ones = 0;
    while text.len() < min_bytes {
        let start = text.len();
        let length = match random.number_below(1000) {
            0 => {
                long_ones += 1;
                random.number_between(100_000, LONGEST_LINE)
            }
            1..80 => 0,
            80..100 => random.number_between(2_000, 20_000),
            100..300 => random.number_between(1, 30),
            _ => random.number_between(30, 400),
        };
        // A line consists either of words, which compress well, or of random digits, which do not.
        let noise = random.number_below(4) == 0;
        while text.len() < start + length {
            if noise {
                text.extend(format!("{:x}", random.next_u64()).bytes());
            } else {
                text.extend_from_slice(random.one_of(WORDS).as_bytes());
            }
        }
        text.push(b'\n');
    }
    assert!(
        long_ones > 0 || min_bytes < 5_000_000,
        "a long text has a long line"
    );
    text.extend_from_slice("the last line, and no end of line after it: ¶".as_bytes());
    text
}

/// Fails with the position of the first difference and the bytes around it.
#[track_caller]
pub fn assert_same_bytes(got: &[u8], expected: &[u8], description: &str) {
    if got == expected {
        return;
    }
    let at = got.iter().zip(expected).take_while(|(a, b)| a == b).count();
    let near = |side: &[u8]| {
        let from = at.saturating_sub(60).min(side.len());
        let to = (at + 60).min(side.len());
        String::from_utf8_lossy(&side[from..to]).into_owned()
    };
    panic!(
        "{description}: {} bytes instead of {}, different from byte {at} on:\n     got: {:?}\nexpected: {:?}",
        got.len(),
        expected.len(),
        near(got),
        near(expected)
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_seed_gives_the_same_text() {
        let text = |seed| difficult_text(&mut SeededRandom::from_seed(seed), 6_000_000);
        assert_eq!(text(7), text(7));
        assert_ne!(text(7), text(8));
        assert!(
            text(7).split(|byte| *byte == b'\n').any(<[u8]>::is_empty),
            "it has empty lines"
        );
    }

    #[test]
    #[should_panic(expected = "different from byte 3 on")]
    fn a_changed_byte_is_reported() {
        assert_same_bytes(b"abcd", b"abce", "the text");
    }

    #[test]
    #[should_panic(expected = "3 bytes instead of 4")]
    fn a_missing_end_is_reported() {
        assert_same_bytes(b"abc", b"abcd", "the text");
    }
}
