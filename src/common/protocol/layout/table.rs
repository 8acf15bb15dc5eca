//! Reads `requests.txt`. The protocol tests include this file, so it uses only `std`.

use std::ops::RangeInclusive;

const TABLE: &str = include_str!("requests.txt");
const VALID: &str = "a test reads each row of the table";

/// One version of a request.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) version: i16,
    pub(super) is_flexible: bool,
    /// The estimated memory for one array element, from decoding to the encoded response.
    pub(super) element_bytes: usize,
    /// How often a request may repeat an entry; `None` if there is no limit.
    pub(super) repeats_max: Option<u8>,
    pub(super) body: Struct,
}

#[derive(Debug, Default)]
pub(super) struct Struct {
    pub(super) fields: Vec<Field>,
    pub(super) tagged: Vec<(u32, Field)>,
}

/// The kinds of fields. The comment at the top of `requests.txt` explains each of them.
#[derive(Debug)]
#[repr(u8)]
pub(super) enum Field {
    /// One or more consecutive fixed-size values, with their total size in bytes.
    Fixed(usize),
    Text,
    Name,
    Id,
    Bytes,
    Slice,
    Partitions,
    /// An array of values with this size each.
    Numbers(usize),
    Array(Box<Self>),
    Struct(Struct),
    Nullable(Struct),
}

type Words<'a> = dyn Iterator<Item = &'static str> + 'a;

/// The layouts of an API from its first version on; none for an unknown key.
pub(super) fn layouts_of(key: i16) -> Vec<Layout> {
    let start = format!("{key} ");
    let mut lines = TABLE.lines().skip_while(|it| !it.starts_with(&start));
    let row = lines
        .next()
        .into_iter()
        .chain(lines.take_while(|it| it.starts_with(' ')));
    let words: Vec<_> = row.flat_map(str::split_ascii_whitespace).collect();
    let [_, _, all, flexible, element_bytes, repeats, fields @ ..] = &words[..] else {
        return Vec::new();
    };
    let layout = |version| Layout {
        version,
        is_flexible: flexible.parse().is_ok_and(|first: i16| first <= version),
        element_bytes: element_bytes.parse().expect(VALID),
        repeats_max: repeats.parse().ok(),
        body: read_struct(&mut fields.iter().copied(), version),
    };
    versions(all).map(layout).collect()
}

fn versions(range: &str) -> RangeInclusive<i16> {
    let (first, last) = range.split_once("..").expect(VALID);
    first.parse().unwrap_or(0)..=last.parse().unwrap_or(i16::MAX)
}

/// Reads fields up to the closing bracket, and keeps those that exist in `version`. Adjacent
/// fixed-size fields are merged, so that a request is checked in fewer steps.
fn read_struct(words: &mut Words<'_>, version: i16) -> Struct {
    let mut read = Struct::default();
    while let Some(word) = words.next().filter(|it| !["]", "}"].contains(it)) {
        let (range, word) = word.split_once(':').unwrap_or(("..", word));
        let tag = word.strip_prefix("tag");
        let word = tag.map_or(word, |_| words.next().expect(VALID));
        match (
            read_field(word, words, version),
            tag,
            read.fields.last_mut(),
        ) {
            _ if !versions(range).contains(&version) => {}
            (field, Some(tag), _) => read.tagged.push((tag.parse().expect(VALID), field)),
            (Field::Fixed(size), None, Some(Field::Fixed(before))) => *before += size,
            (field, None, _) => read.fields.push(field),
        }
    }
    read
}

fn read_field(word: &str, words: &mut Words<'_>, version: i16) -> Field {
    match word {
        "i8" => Field::Fixed(1),
        "i16" => Field::Fixed(2),
        "i32" => Field::Fixed(4),
        "i64" => Field::Fixed(8),
        "uuid" => Field::Fixed(16),
        "text" => Field::Text,
        "name" => Field::Name,
        "id" => Field::Id,
        "bytes" => Field::Bytes,
        "slice" => Field::Slice,
        "partitions" => Field::Partitions,
        "list" => {
            let element = read_field(words.next().expect(VALID), words, version);
            if let Field::Fixed(size) = element {
                return Field::Numbers(size);
            }
            Field::Array(element.into())
        }
        "[" => Field::Array(Field::Struct(read_struct(words, version)).into()),
        "{" => Field::Struct(read_struct(words, version)),
        "?{" => Field::Nullable(read_struct(words, version)),
        _ => unreachable!("{word}: {VALID}"),
    }
}
