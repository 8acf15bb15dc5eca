//! The text of distinguished names, exactly as Java's `X500Principal.getName()` prints them. ACLs
//! and the rules of `ssl.principal.mapping.rules` contain this form of RFC 2253.

use std::fmt::Write;

use super::asn1::{self, Malformed, Reader, Value};

/// Prints an encoded name: the last part first, with special characters escaped. `getName()`
/// separates the parts by a comma alone.
pub(super) fn format_name(encoded: &[u8], separator: &str) -> Result<String, Malformed> {
    let mut parts = Vec::new();
    let mut names = Reader::new(encoded).sequence()?;
    while !names.is_at_end() {
        let mut attributes = names.expect(asn1::SET)?.reader();
        let mut part = String::new();
        while !attributes.is_at_end() {
            if !part.is_empty() {
                part.push('+');
            }
            let mut attribute = attributes.sequence()?;
            write_attribute(&mut part, attribute.oid()?, attribute.value()?);
        }
        parts.push(part);
    }
    parts.reverse();
    Ok(parts.join(separator))
}

fn write_attribute(text: &mut String, oid: &[u8], value: Value<'_>) {
    let keyword = KEYWORDS.iter().find(|(_, known)| *known == oid);
    match keyword {
        Some((name, _)) => text.push_str(name),
        None => write_oid(text, oid),
    }
    text.push('=');
    if keyword.is_some() && TEXT_TAGS.contains(&value.tag) {
        // Java decodes every type of text as UTF-8, also those with two bytes a character.
        write_escaped(text, &String::from_utf8_lossy(value.content));
        return;
    }
    text.push('#');
    for byte in value.encoding {
        // Writing to a string cannot fail.
        let _ = write!(text, "{byte:02x}");
    }
}

/// Escapes special characters, and spaces at the beginning and the end.
fn write_escaped(text: &mut String, value: &str) {
    let blank = |c: char| c == ' ' || c == '\r';
    let begin = value.len() - value.trim_start_matches(blank).len();
    let end = value.trim_end_matches(blank).len();
    for (at, c) in value.char_indices() {
        match c {
            '\0' => text.push_str("\\00"),
            ',' | '=' | '+' | '<' | '>' | '#' | ';' | '"' | '\\' => {
                text.push('\\');
                text.push(c);
            }
            _ => {
                if at < begin || at >= end {
                    text.push('\\');
                }
                text.push(c);
            }
        }
    }
}

/// Writes an object identifier with dots, as in `1.2.840.113549.1.9.1`.
pub(super) fn write_oid(text: &mut String, oid: &[u8]) {
    let mut arc: u128 = 0;
    let mut is_first = true;
    for byte in oid {
        // Arcs that do not fit, which no registered identifier has, lose their first digits.
        arc = arc.wrapping_shl(7) | u128::from(byte & 0x7f);
        if byte & 0x80 != 0 {
            continue;
        }
        let _ = if is_first {
            // The first two arcs share one number.
            let root = (arc / 40).min(2);
            write!(text, "{root}.{}", arc - root * 40)
        } else {
            write!(text, ".{arc}")
        };
        arc = 0;
        is_first = false;
    }
}

/// The attributes that RFC 2253 gives a name. Java prints all others as numbers.
const KEYWORDS: &[(&str, &[u8])] = &[
    ("CN", &[0x55, 4, 3]),
    ("C", &[0x55, 4, 6]),
    ("L", &[0x55, 4, 7]),
    ("ST", &[0x55, 4, 8]),
    ("STREET", &[0x55, 4, 9]),
    ("O", &[0x55, 4, 10]),
    ("OU", &[0x55, 4, 11]),
    (
        "UID",
        &[0x09, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 0x64, 1, 1],
    ),
    (
        "DC",
        &[0x09, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 0x64, 1, 25],
    ),
];

/// The types of text that Java does not print as hexadecimal numbers: UTF8String, PrintableString,
/// T61String, IA5String, GeneralString and BMPString.
const TEXT_TAGS: [u8; 6] = [0x0c, 0x13, 0x14, 0x16, 0x1b, 0x1e];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::testdata::from_hex;

    /// Each line has an encoded name and what `X500Principal.getName()` of Java 17 returns for it,
    /// both in hexadecimal form.
    #[test]
    fn names_equal_those_of_java() {
        for line in include_str!("testdata/names.tsv").lines() {
            let (encoded, expected) = line.split_once('\t').unwrap();
            let name = format_name(&from_hex(encoded), ",").unwrap();
            let expected = String::from_utf8(from_hex(expected)).unwrap();
            assert_eq!(name, expected, "{encoded}");
        }
    }

    #[test]
    fn object_identifiers_have_dots() {
        let print = |oid: &[u8]| {
            let mut text = String::new();
            write_oid(&mut text, oid);
            text
        };
        assert_eq!(
            print(&[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 1]),
            "1.2.840.113549.1.9.1"
        );
        assert_eq!(print(&[0x88, 0x37, 3]), "2.999.3");
        assert_eq!(print(&[0xff; 200]), "");
    }
}
