//! Checks a Protobuf file before the parser and the linker get it, and charges their expected work
//! to the request's `Budget`. Those crates recurse without a limit, copy the name of a scope into
//! each name within it, and compare each field with each range.

use prost::encoding::{WireType, decode_key, decode_varint};
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};

use crate::json::{comment_length, position};
use crate::limits::{Budget, Invalid, NAME_BYTES_MAX, PARTS_MAX, check_name_length, invalid};

const NESTING_MAX: usize = 32;
/// The most extension ranges in one statement with options. The parser copies the options for each
/// range.
const RANGES_WITH_OPTIONS_MAX: usize = 8;

/// Checks the limits on tokens, nesting and names. Returns the text with spaces in place of its
/// comments, so that positions in it stay the same.
pub(super) fn check_text(text: &str, budget: &Budget) -> Result<String, Invalid> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    budget.spend_on(text)?;
    let mut out = String::with_capacity(text.len());
    let mut seen = Seen::default();
    while out.len() < text.len() {
        let rest = &text[out.len()..];
        let comment = if rest.starts_with('#') {
            Some(rest.find('\n').unwrap_or(rest.len()))
        } else {
            comment_length(rest)
        };
        if let Some(length) = comment {
            out.extend(
                rest[..length]
                    .bytes()
                    .map(|it| if it == b'\n' { '\n' } else { ' ' }),
            );
            continue;
        }
        let token = &rest[..token_length(rest)];
        let excess = if rest.starts_with("/*") {
            Some("a comment has no end")
        } else {
            seen.count(token)
        };
        if let Some(excess) = excess {
            return invalid(format!("{excess} at {}", position(text, out.len())));
        }
        out.push_str(token);
    }
    budget.spend(8 * seen.tokens)?;
    Ok(out)
}

/// Splits a text without comments into words, strings and single characters.
pub(super) fn tokens(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let token;
        (token, text) = text.split_at((!text.is_empty()).then(|| token_length(text))?);
        Some(token)
    })
}

fn token_length(text: &str) -> usize {
    let is_word = |it: &u8| it.is_ascii_alphanumeric() || *it == b'_';
    let bytes = text.as_bytes();
    let mut length = bytes.iter().take_while(|it| is_word(it)).count().max(1);
    if let quote @ (b'"' | b'\'') = bytes[0] {
        while length < bytes.len() && bytes[length] != quote && bytes[length] != b'\n' {
            length += if bytes[length] == b'\\' { 2 } else { 1 };
        }
        length += 1;
    }
    text.ceil_char_boundary(length)
}

/// The counters of `check_text`.
#[derive(Default)]
struct Seen {
    tokens: usize,
    nesting: usize,
    /// The bytes in the words of the current name, which began after the last punctuation.
    name_bytes: usize,
    /// The dots between these words.
    name_dots: usize,
    /// The commas of the current statement, if it lists extension ranges.
    ranges: Option<usize>,
}

impl Seen {
    /// Counts a token, and returns a description of the limit that it exceeds, if any.
    fn count(&mut self, token: &str) -> Option<&'static str> {
        match token.as_bytes()[0] {
            // 11 and 12 are the vertical tab and the form feed.
            b' ' | b'\t' | b'\r' | b'\n' | 11 | 12 => return None,
            b'.' => self.name_dots += 1,
            b'(' | b')' => {}
            b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' | b'_' => self.name_bytes += token.len(),
            _ => {
                self.name_bytes = 0;
                self.name_dots = 0;
            }
        }
        match token {
            "[" if self.ranges.take() > Some(RANGES_WITH_OPTIONS_MAX) => {
                return Some("too many ranges have the same options");
            }
            "{" | "[" | "<" => self.nesting += 1,
            "}" | "]" | ">" => self.nesting = self.nesting.saturating_sub(1),
            "extensions" => self.ranges = Some(1),
            "," => self.ranges = self.ranges.map(|it| it + 1),
            ";" | "=" => self.ranges = None,
            _ => {}
        }
        self.tokens += 1;
        if self.tokens > PARTS_MAX {
            Some("the file has too many tokens")
        } else if self.nesting > NESTING_MAX {
            Some("the file is nested too deeply")
        } else if self.name_bytes > NAME_BYTES_MAX || self.name_dots > NESTING_MAX {
            Some("a name is too long")
        } else {
            None
        }
    }
}

/// Charges the budget for each field of an encoded descriptor, at any depth, before it is decoded.
/// Two bytes of input can become a large structure in memory.
pub(super) fn check_encoded(bytes: &[u8], budget: &Budget) -> Result<(), Invalid> {
    let mut unread = vec![bytes];
    while let Some(mut bytes) = unread.pop() {
        while let Ok((_, wire_type)) = decode_key(&mut bytes) {
            budget.spend(16)?;
            let length = match wire_type {
                WireType::Varint => decode_varint(&mut bytes).ok().map(|_| 0),
                WireType::LengthDelimited => decode_varint(&mut bytes).ok(),
                WireType::SixtyFourBit => Some(8),
                WireType::ThirtyTwoBit => Some(4),
                WireType::StartGroup | WireType::EndGroup => Some(0),
            };
            let Some(value) = length.and_then(|it| bytes.split_off(..usize::try_from(it).ok()?))
            else {
                break;
            };
            if wire_type == WireType::LengthDelimited {
                unread.push(value);
            }
        }
    }
    Ok(())
}

/// Charges the budget for the work of linking `file`, estimated from its numbers of names and
/// ranges.
pub(super) fn check_descriptor(file: &FileDescriptorProto, budget: &Budget) -> Result<(), Invalid> {
    let methods: usize = file.service.iter().map(|it| 1 + 2 * it.method.len()).sum();
    check_scope(
        file.package(),
        file.message_type.len() + 2 * file.extension.len() + methods,
        budget,
    )?;
    budget.spend(file.dependency.len().pow(2))?;
    file.service
        .iter()
        .try_for_each(|it| check_scope(it.name(), it.method.len(), budget))?;
    check_types(file.package(), &file.message_type, &file.enum_type, budget)
}

/// Does the work of `check_descriptor` for the messages and enums in `scope`, recursively.
fn check_types(
    scope: &str,
    messages: &[DescriptorProto],
    enums: &[EnumDescriptorProto],
    budget: &Budget,
) -> Result<(), Invalid> {
    for it in enums {
        check_scope(scope, 1 + it.value.len(), budget)?;
        budget.spend(it.value.len() * (it.reserved_range.len() + it.value.len() / 256))?;
    }
    for it in messages {
        let scope = format!("{scope}.{}", it.name());
        let fields = it.field.len() + 2 * it.extension.len();
        check_scope(&scope, 1 + fields + it.oneof_decl.len(), budget)?;
        let ranges = it.reserved_range.len() + it.extension_range.len() + it.reserved_name.len();
        budget.spend((fields + ranges) * ranges / 4 + fields * it.nested_type.len() / 16)?;
        check_types(&scope, &it.nested_type, &it.enum_type, budget)?;
    }
    Ok(())
}

/// Charges for `names` names in `scope`. The cost grows with the length and the depth of the scope,
/// because a type name is looked up in each enclosing one.
fn check_scope(scope: &str, names: usize, budget: &Budget) -> Result<(), Invalid> {
    check_name_length(scope)?;
    budget.spend(names * scope.len() * (16 + scope.matches('.').count()) / 64)
}
