//! Decodes properties files. `java.util.Properties` reads every byte as a character (ISO 8859-1),
//! but editors save UTF-8, with or without a byte-order mark, and Windows also UTF-16.

use super::properties::physical_lines;

/// The decoded text of a file.
#[derive(Debug, PartialEq, Eq)]
pub struct DecodedText {
    pub text: String,
    /// The text that Java reads from the same file, if it differs. Both texts have the same lines.
    pub(crate) java_text: Option<String>,
}

/// Decodes each line as UTF-8 if it is valid, and otherwise as ISO 8859-1.
pub fn decode(bytes: &[u8]) -> DecodedText {
    if let Some(text) = decode_wide(bytes) {
        return DecodedText {
            text: remove_byte_order_marks(&text),
            java_text: None,
        };
    }
    let as_java = remove_byte_order_marks(&decode_latin1(bytes));
    let lines = bytes.split_inclusive(|byte| matches!(byte, b'\n' | b'\r'));
    let text: String = lines
        .map(|line| std::str::from_utf8(line).map_or_else(|_| decode_latin1(line), str::to_owned))
        .collect();
    let text = remove_byte_order_marks(&text);
    let as_java = Some(as_java).filter(|as_java| *as_java != text);
    DecodedText {
        text,
        java_text: as_java,
    }
}

fn decode_latin1(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

/// Decodes UTF-16 or UTF-32; `None` for other encodings. Without a byte-order mark, the zero bytes
/// next to the first character show the encoding, because files begin with an ASCII character.
fn decode_wide(bytes: &[u8]) -> Option<String> {
    let (width, big_endian) = match bytes {
        [0xff, 0xfe, 0, 0, ..] | [1..=0xff, 0, 0, 0, ..] => (4, false),
        [0, 0, 0xfe, 0xff, ..] | [0, 0, 0, 1..=0xff, ..] => (4, true),
        [0xff, 0xfe, ..] | [1..=0xff, 0, ..] => (2, false),
        [0xfe, 0xff, ..] | [0, 1..=0xff, ..] => (2, true),
        _ => return None,
    };
    let numbers = bytes.chunks_exact(width).map(|unit| {
        let push = |number: u32, byte: &u8| (number << 8) | u32::from(*byte);
        if big_endian {
            unit.iter().fold(0, push)
        } else {
            unit.iter().rev().fold(0, push)
        }
    });
    let unknown = char::REPLACEMENT_CHARACTER;
    if width == 4 {
        return Some(
            numbers
                .map(|number| char::from_u32(number).unwrap_or(unknown))
                .collect(),
        );
    }
    let units = numbers.filter_map(|number| u16::try_from(number).ok());
    Some(
        char::decode_utf16(units)
            .map(|number| number.unwrap_or(unknown))
            .collect(),
    )
}

/// Removes byte-order marks, which concatenated files contain before any line, and the zero bytes
/// of lines that a Windows shell appended in UTF-16.
fn remove_byte_order_marks(text: &str) -> String {
    const MARKS: [&str; 2] = ["\u{feff}", "\u{ef}\u{bb}\u{bf}"];
    if !text.contains('\0') && !MARKS.iter().any(|mark| text.contains(mark)) {
        return text.to_owned();
    }
    let text = text.replace('\0', "");
    let line = |line| {
        let bare = MARKS.iter().find_map(|mark| str::strip_prefix(line, mark));
        bare.unwrap_or(line)
    };
    physical_lines(&text)
        .map(line)
        .collect::<Vec<_>>()
        .join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: &str = "# données\nnode.id=7\nlog.dirs=/d\n";

    fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(to_bytes).collect()
    }

    #[test]
    fn the_encodings_of_editors_give_the_same_text() {
        let marked = format!("\u{feff}{PLAIN}");
        let utf32: Vec<u8> = marked
            .chars()
            .flat_map(|c| u32::from(c).to_le_bytes())
            .collect();
        for (name, bytes) in [
            ("UTF-8", PLAIN.as_bytes().to_vec()),
            ("UTF-8 with a mark", marked.as_bytes().to_vec()),
            ("UTF-16LE with a mark", utf16(&marked, u16::to_le_bytes)),
            ("UTF-16BE with a mark", utf16(&marked, u16::to_be_bytes)),
            ("UTF-16LE", utf16(PLAIN, u16::to_le_bytes)),
            ("UTF-16BE", utf16(PLAIN, u16::to_be_bytes)),
            ("UTF-32LE with a mark", utf32),
            (
                "ISO 8859-1",
                PLAIN.chars().map(|c| u8::try_from(c).unwrap()).collect(),
            ),
        ] {
            assert_eq!(decode(&bytes).text, PLAIN, "{name}");
        }
        assert_eq!(
            decode(b""),
            DecodedText {
                text: String::new(),
                java_text: None
            }
        );
        assert_eq!(decode(b"a").text, "a");
    }

    #[test]
    fn the_text_that_java_reads_is_returned_if_it_differs() {
        let read = decode("a=é\nb=1".as_bytes());
        assert_eq!(read.text, "a=é\nb=1");
        assert_eq!(read.java_text.as_deref(), Some("a=Ã©\nb=1"));
        assert_eq!(decode(b"a=1").java_text, None);
        assert_eq!(decode(b"a=\xe9").java_text, None);
    }

    #[test]
    fn each_line_of_a_file_may_have_another_encoding() {
        let mut bytes = b"# caf\xe9\n".to_vec();
        bytes.extend("log.dirs=/données\r\n".as_bytes());
        bytes.extend(utf16("node.id=7\r\n", u16::to_le_bytes));
        bytes.extend("\u{feff}broker.id=7".as_bytes());
        let names = super::super::properties::parse_pairs(&decode(&bytes).text);
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        assert_eq!(
            names,
            [
                pair("log.dirs", "/données"),
                pair("node.id", "7"),
                pair("broker.id", "7")
            ]
        );
    }
}
