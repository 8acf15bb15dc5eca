//! Regular expressions in the syntax of RE2/J, for subscriptions by regular expression (KIP-848).
//!
//! Kafka compiles `SubscribedTopicRegex` with RE2/J in Perl mode. Its syntax differs from that of
//! the crate `regex_lite` in nested repetitions, nested character classes, flags and escapes. An
//! expression is therefore parsed by the rules of RE2, refused with the messages of RE2/J, and
//! translated to syntax that both engines share. Topic names are ASCII without line breaks, so
//! character classes are reduced to ASCII, and greediness, line modes and captures are dropped.

use std::collections::HashSet;
use std::fmt::Write;

use regex_lite::{Regex, RegexBuilder};

/// A compiled regular expression that must match a whole topic name.
#[derive(Debug)]
pub struct TopicRegex(Regex);

/// A syntax error with the message of RE2/J.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidRegex(pub &'static str);

const CHAR_RANGE: InvalidRegex = InvalidRegex("invalid character class range");
const ESCAPE: InvalidRegex = InvalidRegex("invalid escape sequence");
const NAMED_CAPTURE: InvalidRegex = InvalidRegex("invalid named capture");
const DUPLICATE_NAME: InvalidRegex = InvalidRegex("duplicate capture group name");
const PERL: InvalidRegex = InvalidRegex("invalid or unsupported Perl syntax");
const NESTED_REPEAT: InvalidRegex = InvalidRegex("invalid nested repetition operator");
const REPEAT_SIZE: InvalidRegex = InvalidRegex("invalid repeat count");
const REPEAT_ARGUMENT: InvalidRegex = InvalidRegex("missing argument to repetition operator");
const MISSING_BRACKET: InvalidRegex = InvalidRegex("missing closing ]");
const MISSING_PAREN: InvalidRegex = InvalidRegex("missing closing )");
const TRAILING_BACKSLASH: InvalidRegex = InvalidRegex("trailing backslash at end of expression");
// RE2/J reports this internal error for an unmatched closing parenthesis.
const UNEXPECTED_PAREN: InvalidRegex = InvalidRegex("regexp/syntax: internal error");
const TOO_LARGE: InvalidRegex = InvalidRegex("expression too large");

/// The maximum size in bytes of a compiled regular expression.
const SIZE_LIMIT: usize = 2 << 20;
const MAX_REPEAT: u32 = 1000;

impl TopicRegex {
    /// Translates and compiles a regular expression.
    pub fn compile(pattern: &str) -> Result<Self, InvalidRegex> {
        let core = Translator::new(pattern).translate()?;
        RegexBuilder::new(&format!("\\A(?:{core})\\z"))
            .size_limit(SIZE_LIMIT)
            .build()
            .map(Self)
            .map_err(|_| TOO_LARGE)
    }

    /// Whether the expression matches the whole name.
    pub fn matches(&self, name: &str) -> bool {
        self.0.is_match(name)
    }
}

/// A set of ASCII characters, with one bit for each character code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct AsciiSet(u128);

impl AsciiSet {
    const NONE: Self = Self(0);
    const ALL: Self = Self(u128::MAX);

    /// Builds a set from pairs of characters, each the first and last of a range: `"09AZ"` is the
    /// digits and the capital letters.
    fn from_ranges(text: &str) -> Self {
        let mut set = Self::NONE;
        let mut chars = text.chars();
        while let Some(low) = chars.next() {
            let high = chars.next().unwrap_or(low);
            set.add_range(low, high);
        }
        set
    }

    fn add_range(&mut self, low: char, high: char) {
        for code in u32::from(low)..=u32::from(high).min(127) {
            self.0 |= 1 << code;
        }
    }

    fn insert_range_ignoring_case(&mut self, low: char, high: char) {
        self.add_range(low, high);
        for letter in 'a'..='z' {
            let mut others = vec![letter, letter.to_ascii_uppercase()];
            // The Kelvin sign and the long s equal ASCII letters when case is ignored.
            others.extend(match letter {
                'k' => Some('\u{212a}'),
                's' => Some('\u{17f}'),
                _ => None,
            });
            if others.iter().any(|other| (low..=high).contains(other)) {
                self.add(Self::from_ranges(&format!("{letter}{letter}")).ignoring_case());
            }
        }
    }

    fn add(&mut self, other: Self) {
        self.0 |= other.0;
    }

    fn insert_class(&mut self, other: Self, negated: bool) {
        self.add(if negated { other.complement() } else { other });
    }

    const fn complement(self) -> Self {
        Self(!self.0)
    }

    /// Adds the other case of each letter. The codes of the two cases differ by 32.
    fn ignoring_case(self) -> Self {
        let upper = Self::from_ranges("AZ").0;
        let lower = Self::from_ranges("az").0;
        Self(self.0 | (self.0 & upper) << 32 | (self.0 & lower) >> 32)
    }

    /// Appends the set as a character class of hexadecimal ranges.
    fn write(self, out: &mut String) {
        if self == Self::NONE {
            // This class matches no topic name.
            out.push_str("[^\\x00-\\xFF]");
            return;
        }
        out.push('[');
        let has = |code: u32| code < 128 && self.0 & (1 << code) != 0;
        let mut code = 0;
        while code < 128 {
            let mut end = code;
            while has(end) {
                end += 1;
            }
            if end > code {
                let _ = write!(out, "\\x{code:02X}-\\x{:02X}", end - 1);
            }
            code = end + 1;
        }
        out.push(']');
    }
}

fn posix_class(name: &str) -> Option<AsciiSet> {
    Some(match name {
        "alnum" => AsciiSet::from_ranges("09AZaz"),
        "alpha" => AsciiSet::from_ranges("AZaz"),
        "ascii" => AsciiSet::ALL,
        "blank" => AsciiSet::from_ranges("\t\t  "),
        "cntrl" => AsciiSet::from_ranges("\0\x1f\x7f\x7f"),
        "digit" => AsciiSet::from_ranges("09"),
        "graph" => AsciiSet::from_ranges("!~"),
        "lower" => AsciiSet::from_ranges("az"),
        "print" => AsciiSet::from_ranges(" ~"),
        "punct" => AsciiSet::from_ranges("!/:@[`{~"),
        "space" => AsciiSet::from_ranges("\t\r  "),
        "upper" => AsciiSet::from_ranges("AZ"),
        "word" => AsciiSet::from_ranges("09AZaz__"),
        "xdigit" => AsciiSet::from_ranges("09AFaf"),
        _ => return None,
    })
}

/// Unicode general categories and scripts that RE2/J supports. Most contain no ASCII characters.
fn unicode_class(name: &str) -> Option<AsciiSet> {
    Some(match name {
        "Any" => AsciiSet::ALL,
        "Latin" | "L" => AsciiSet::from_ranges("AZaz"),
        "Lu" => AsciiSet::from_ranges("AZ"),
        "Ll" => AsciiSet::from_ranges("az"),
        "N" | "Nd" => AsciiSet::from_ranges("09"),
        "C" | "Cc" => AsciiSet::from_ranges("\0\x1f\x7f\x7f"),
        "Z" | "Zs" => AsciiSet::from_ranges("  "),
        "Pc" => AsciiSet::from_ranges("__"),
        "Pd" => AsciiSet::from_ranges("--"),
        "Ps" => AsciiSet::from_ranges("(([[{{"),
        "Pe" => AsciiSet::from_ranges("))]]}}"),
        "Po" => AsciiSet::from_ranges("!#%'**,,./:;?@\\\\"),
        "P" => AsciiSet::from_ranges("!#%*,/:;?@[]__{{}}"),
        "Sc" => AsciiSet::from_ranges("$$"),
        "Sk" => AsciiSet::from_ranges("^^``"),
        "Sm" => AsciiSet::from_ranges("++<>||~~"),
        "S" => AsciiSet::from_ranges("$$++<>^^``||~~"),
        "Common" => AsciiSet::from_ranges("AZaz").complement(),
        "Cf" | "Co" | "Cs" | "Lm" | "Lo" | "Lt" | "M" | "Mc" | "Me" | "Mn" | "Nl" | "No" | "Pf"
        | "Pi" | "So" | "Zl" | "Zp" => AsciiSet::NONE,
        name => OTHER_SCRIPTS
            .split_ascii_whitespace()
            .any(|script| script == name)
            .then_some(AsciiSet::NONE)?,
    })
}

const OTHER_SCRIPTS: &str = "Arabic Armenian Avestan Balinese Bamum Batak Bengali Bopomofo Brahmi \
    Braille Buginese Buhid Canadian_Aboriginal Carian Cham Cherokee Coptic Cuneiform Cypriot \
    Cyrillic Deseret Devanagari Egyptian_Hieroglyphs Ethiopic Georgian Glagolitic Gothic Greek \
    Gujarati Gurmukhi Han Hangul Hanunoo Hebrew Hiragana Imperial_Aramaic Inherited \
    Inscriptional_Pahlavi Inscriptional_Parthian Javanese Kaithi Kannada Katakana Kayah_Li \
    Kharoshthi Khmer Lao Lepcha Limbu Linear_B Lisu Lycian Lydian Malayalam Mandaic Meetei_Mayek \
    Mongolian Myanmar New_Tai_Lue Nko Ogham Ol_Chiki Old_Italic Old_Persian Old_South_Arabian \
    Old_Turkic Oriya Osmanya Phags_Pa Phoenician Rejang Runic Samaritan Saurashtra Shavian \
    Sinhala Sundanese Syloti_Nagri Syriac Tagalog Tagbanwa Tai_Le Tai_Tham Tai_Viet Tamil Telugu \
    Thaana Thai Tibetan Tifinagh Ugaritic Unknown Vai Yi";

/// An open group, or the whole expression at the outermost level.
#[derive(Clone, Copy)]
struct Group {
    /// Whether case was ignored before the group. That setting applies again after it.
    ignored_case_before: bool,
    last: Option<RepeatableItem>,
}

/// The last item of the current sequence, to which a repetition operator applies.
#[derive(Clone, Copy)]
struct RepeatableItem {
    /// The position of the item in the output.
    start: usize,
    is_repeated: bool,
}

struct Translator<'a> {
    rest: &'a str,
    out: String,
    /// The groups around the current one, the outermost first.
    open: Vec<Group>,
    current: Group,
    ignores_case: bool,
    /// The names of the capture groups so far, which must be distinct.
    names: HashSet<&'a str>,
}

impl<'a> Translator<'a> {
    fn new(pattern: &'a str) -> Self {
        Self {
            rest: pattern,
            out: String::with_capacity(pattern.len() * 2),
            open: Vec::new(),
            current: Group {
                ignored_case_before: false,
                last: None,
            },
            ignores_case: false,
            names: HashSet::new(),
        }
    }

    fn translate(mut self) -> Result<String, InvalidRegex> {
        // RE2 only checks the preceding token for nested repetitions, even if it is a literal
        // brace.
        let mut after_repeat = false;
        while let Some(next) = self.rest.chars().next() {
            let was_repeat = std::mem::take(&mut after_repeat);
            match next {
                '(' => self.open_group()?,
                ')' => self.close_group()?,
                '|' => {
                    self.skip(1);
                    self.out.push('|');
                    self.current.last = None;
                }
                '^' => self.write_assertion(1, "\\A"),
                '$' => self.write_assertion(1, "\\z"),
                '.' => {
                    self.skip(1);
                    self.write_class(AsciiSet::from_ranges("\0\t\x0b\x7f"));
                }
                '[' => {
                    let set = self.parse_bracket_class()?;
                    self.write_class(set);
                }
                '*' | '+' | '?' => {
                    self.skip(1);
                    self.write_repetition(next.encode_utf8(&mut [0; 4]), was_repeat)?;
                    after_repeat = true;
                }
                '{' => {
                    match self.parse_repetition_counts()? {
                        Some(counts) => self.write_repetition(&counts, was_repeat)?,
                        None => self.write_next_literal(),
                    }
                    after_repeat = true;
                }
                '\\' => self.translate_escape()?,
                _ => self.write_next_literal(),
            }
        }
        if self.open.is_empty() {
            Ok(self.out)
        } else {
            Err(MISSING_PAREN)
        }
    }

    fn skip(&mut self, bytes: usize) {
        self.rest = &self.rest[bytes..];
    }

    fn next_char(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.skip(next.len_utf8());
        Some(next)
    }

    fn skip_prefix(&mut self, text: &str) -> bool {
        let found = self.rest.strip_prefix(text);
        self.rest = found.unwrap_or(self.rest);
        found.is_some()
    }

    fn start_item(&mut self) {
        self.current.last = Some(RepeatableItem {
            start: self.out.len(),
            is_repeated: false,
        });
    }

    /// Skips `bytes` of the pattern and writes the assertion `written` in their place.
    fn write_assertion(&mut self, bytes: usize, written: &str) {
        self.skip(bytes);
        self.start_item();
        self.out.push_str(written);
    }

    fn write_class(&mut self, set: AsciiSet) {
        self.start_item();
        set.write(&mut self.out);
    }

    fn write_next_literal(&mut self) {
        if let Some(literal) = self.next_char() {
            self.write_literal(literal);
        }
    }

    fn write_literal(&mut self, literal: char) {
        let mut set = AsciiSet::NONE;
        self.add_range(&mut set, literal, literal);
        self.write_class(set);
    }

    fn add_range(&self, set: &mut AsciiSet, low: char, high: char) {
        if self.ignores_case {
            set.insert_range_ignoring_case(low, high);
        } else {
            set.add_range(low, high);
        }
    }

    fn open_group(&mut self) -> Result<(), InvalidRegex> {
        let fold_before = self.ignores_case;
        if self.rest.starts_with("(?") {
            if !self.parse_group_prefix()? {
                return Ok(());
            }
        } else {
            self.skip(1);
        }
        self.start_item();
        self.out.push_str("(?:");
        let group = Group {
            ignored_case_before: fold_before,
            last: None,
        };
        self.open.push(std::mem::replace(&mut self.current, group));
        Ok(())
    }

    fn close_group(&mut self) -> Result<(), InvalidRegex> {
        self.skip(1);
        let outer = self.open.pop().ok_or(UNEXPECTED_PAREN)?;
        self.ignores_case = self.current.ignored_case_before;
        self.current = outer;
        self.out.push(')');
        Ok(())
    }

    /// Parses a group that starts with a name or flags. Returns false if it only sets flags.
    fn parse_group_prefix(&mut self) -> Result<bool, InvalidRegex> {
        if self.skip_prefix("(?P<") || self.skip_prefix("(?<") {
            let end = self.rest.find('>').ok_or(NAMED_CAPTURE)?;
            let name = &self.rest[..end];
            let is_word = |c: char| c == '_' || c.is_ascii_alphanumeric();
            if name.is_empty() || !name.chars().all(is_word) {
                return Err(NAMED_CAPTURE);
            }
            if !self.names.insert(name) {
                return Err(DUPLICATE_NAME);
            }
            self.skip(end + 1);
            return Ok(true);
        }
        self.skip(2);
        let mut fold = self.ignores_case;
        let mut negated = false;
        let mut saw_flag = false;
        loop {
            match self.next_char().ok_or(PERL)? {
                'i' => {
                    fold = !negated;
                    saw_flag = true;
                }
                'm' | 's' | 'U' => saw_flag = true,
                '-' if !negated => {
                    negated = true;
                    saw_flag = false;
                }
                end @ (':' | ')') if saw_flag || !negated => {
                    self.ignores_case = fold;
                    return Ok(end == ':');
                }
                _ => return Err(PERL),
            }
        }
    }

    /// Applies a repetition operator to the last item. `after_repeat` means that the previous token
    /// was such an operator too, which RE2 refuses.
    fn write_repetition(&mut self, operator: &str, after_repeat: bool) -> Result<(), InvalidRegex> {
        // A non-greedy repetition matches the same whole names as a greedy one.
        self.skip_prefix("?");
        if after_repeat {
            return Err(NESTED_REPEAT);
        }
        let last = self.current.last.as_mut().ok_or(REPEAT_ARGUMENT)?;
        if std::mem::replace(&mut last.is_repeated, true) {
            self.out.insert_str(last.start, "(?:");
            self.out.push(')');
        }
        self.out.push_str(operator);
        Ok(())
    }

    /// Parses repetition counts in braces. Returns `None` if the brace is a literal.
    fn parse_repetition_counts(&mut self) -> Result<Option<String>, InvalidRegex> {
        let Some(end) = self.rest.find('}') else {
            return Ok(None);
        };
        let inside = &self.rest[1..end];
        let (low, high) = match inside.split_once(',') {
            None => (inside, Some(inside)),
            Some((low, "")) => (low, None),
            Some((low, high)) => (low, Some(high)),
        };
        let (Some(low), Some(high)) = (
            parse_repetition_count(low),
            high.map_or(Some(0), parse_repetition_count),
        ) else {
            return Ok(None);
        };
        let is_open = inside.ends_with(',');
        if low > MAX_REPEAT || high > MAX_REPEAT || (!is_open && low > high) {
            return Err(REPEAT_SIZE);
        }
        let counts = self.rest[..=end].to_owned();
        self.skip(end + 1);
        Ok(Some(counts))
    }

    fn translate_escape(&mut self) -> Result<(), InvalidRegex> {
        match self.rest.as_bytes().get(1) {
            Some(b'A') => self.write_assertion(2, "\\A"),
            Some(b'z') => self.write_assertion(2, "\\z"),
            Some(b'b') => self.write_assertion(2, "\\b"),
            Some(b'B') => self.write_assertion(2, "\\B"),
            Some(b'C') => return Err(ESCAPE),
            Some(b'Q') => {
                self.skip(2);
                let (quoted, rest) = self.rest.split_once("\\E").unwrap_or((self.rest, ""));
                self.rest = rest;
                quoted.chars().for_each(|c| self.write_literal(c));
            }
            _ => {
                let mut set = AsciiSet::NONE;
                if self.parse_class_escape(&mut set)? {
                    self.write_class(set);
                } else {
                    let literal = self.parse_escaped_char()?;
                    self.write_literal(literal);
                }
            }
        }
        Ok(())
    }

    /// Parses class escapes such as `\pL` and `\d`. Returns false if there is none.
    fn parse_class_escape(&mut self, set: &mut AsciiSet) -> Result<bool, InvalidRegex> {
        let Some(kind) = self.rest.strip_prefix('\\').and_then(|r| r.chars().next()) else {
            return Ok(false);
        };
        let perl = match kind.to_ascii_lowercase() {
            'p' => {
                self.skip(2);
                self.parse_unicode_class(set, kind == 'P')?;
                return Ok(true);
            }
            'd' => AsciiSet::from_ranges("09"),
            's' => AsciiSet::from_ranges("\t\n\x0c\r  "),
            'w' => AsciiSet::from_ranges("09AZaz__"),
            _ => return Ok(false),
        };
        self.skip(2);
        set.insert_class(perl, kind.is_ascii_uppercase());
        Ok(true)
    }

    fn parse_unicode_class(
        &mut self,
        set: &mut AsciiSet,
        negated: bool,
    ) -> Result<(), InvalidRegex> {
        let name = if self.skip_prefix("{") {
            let end = self.rest.find('}').ok_or(CHAR_RANGE)?;
            let name = &self.rest[..end];
            self.skip(end + 1);
            name
        } else {
            let rest = self.rest;
            let next = self.next_char().ok_or(CHAR_RANGE)?;
            &rest[..next.len_utf8()]
        };
        self.add_named_class(set, name, unicode_class, negated)
    }

    /// Adds the class that `find` returns for a name. A caret before the name negates the class.
    fn add_named_class(
        &self,
        set: &mut AsciiSet,
        name: &str,
        find: fn(&str) -> Option<AsciiSet>,
        negated: bool,
    ) -> Result<(), InvalidRegex> {
        let (name, has_caret) = match name.strip_prefix('^') {
            Some(name) => (name, true),
            None => (name, false),
        };
        let mut class = find(name).ok_or(CHAR_RANGE)?;
        if self.ignores_case {
            class = class.ignoring_case();
        }
        set.insert_class(class, negated != has_caret);
        Ok(())
    }

    fn parse_escaped_char(&mut self) -> Result<char, InvalidRegex> {
        self.skip(1);
        let escaped = self.next_char().ok_or(TRAILING_BACKSLASH)?;
        let is_octal = |text: &str| text.starts_with(|c| ('0'..='7').contains(&c));
        match escaped {
            '1'..='7' if !is_octal(self.rest) => Err(ESCAPE),
            '0'..='7' => {
                let mut code = u32::from(escaped) - u32::from('0');
                for _ in 0..2 {
                    if is_octal(self.rest) {
                        code = code * 8 + self.next_char().and_then(|c| c.to_digit(8)).unwrap_or(0);
                    }
                }
                char::from_u32(code).ok_or(ESCAPE)
            }
            'x' => self.parse_hex_escape(),
            'a' => Ok('\x07'),
            'f' => Ok('\x0c'),
            'n' => Ok('\n'),
            'r' => Ok('\r'),
            't' => Ok('\t'),
            'v' => Ok('\x0b'),
            other if other.is_ascii_alphanumeric() => Err(ESCAPE),
            other => Ok(other),
        }
    }

    fn parse_hex_escape(&mut self) -> Result<char, InvalidRegex> {
        let digits = if self.skip_prefix("{") {
            let end = self.rest.find('}').ok_or(ESCAPE)?;
            let digits = &self.rest[..end];
            self.skip(end + 1);
            digits
        } else {
            let digits = self.rest.get(..2).ok_or(ESCAPE)?;
            self.skip(2);
            digits
        };
        if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(ESCAPE);
        }
        let digits = digits.trim_start_matches('0');
        let code = match digits {
            "" => 0,
            digits => u32::from_str_radix(digits, 16).map_err(|_| ESCAPE)?,
        };
        // Java accepts surrogates as characters. No topic name contains them.
        let surrogate = (0xd800..0xe000).contains(&code);
        char::from_u32(if surrogate { 0xfffd } else { code }).ok_or(ESCAPE)
    }

    fn parse_bracket_class(&mut self) -> Result<AsciiSet, InvalidRegex> {
        self.skip(1);
        let negated = self.skip_prefix("^");
        let mut set = AsciiSet::NONE;
        let mut is_first = true;
        // A closing bracket in the first position is a literal.
        while is_first || !self.rest.starts_with(']') {
            is_first = false;
            if self.parse_posix_class(&mut set)? || self.parse_class_escape(&mut set)? {
                continue;
            }
            let low = self.class_char()?;
            let mut high = low;
            // A hyphen in the last position is a literal.
            if self.rest.starts_with('-') && !self.rest.starts_with("-]") {
                self.skip(1);
                high = self.class_char()?;
                if high < low {
                    return Err(CHAR_RANGE);
                }
            }
            self.add_range(&mut set, low, high);
        }
        self.skip(1);
        Ok(if negated { set.complement() } else { set })
    }

    fn parse_posix_class(&mut self, set: &mut AsciiSet) -> Result<bool, InvalidRegex> {
        let inside = self.rest.strip_prefix("[:");
        let Some((name, rest)) = inside.and_then(|inside| inside.split_once(":]")) else {
            return Ok(false);
        };
        self.add_named_class(set, name, posix_class, false)?;
        self.rest = rest;
        Ok(true)
    }

    fn class_char(&mut self) -> Result<char, InvalidRegex> {
        if self.rest.starts_with('\\') {
            return self.parse_escaped_char();
        }
        self.next_char().ok_or(MISSING_BRACKET)
    }
}

/// Parses a count without leading zeros. A count that overflows becomes the maximum value.
fn parse_repetition_count(digits: &str) -> Option<u32> {
    let has_leading_zero = digits.len() > 1 && digits.starts_with('0');
    if digits.is_empty() || has_leading_zero || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    Some(digits.parse().unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The results of RE2/J, which testdata/Patterns.java writes: the names to match, then a line for
    /// each regular expression.
    const RE2J: &str = include_str!("testdata/patterns.txt");

    fn unescaped(text: &str) -> String {
        let mut pieces = text.split('\\');
        let mut plain = pieces.next().unwrap().to_owned();
        for piece in pieces {
            let code = u32::from_str_radix(&piece[..4], 16).unwrap();
            plain.push(char::from_u32(code).unwrap());
            plain.push_str(&piece[4..]);
        }
        plain
    }

    #[test]
    fn regexes_match_the_same_names_as_in_re2j() {
        let mut lines = RE2J.lines();
        let names: Vec<_> = lines.next().unwrap().split(' ').collect();
        let mut wrong = Vec::new();
        let mut seen = 0;
        for line in lines {
            let words: Vec<_> = line.split('\t').collect();
            let pattern = unescaped(words[0]);
            let (verdict, matched) = match TopicRegex::compile(&pattern) {
                Err(InvalidRegex(words)) => (words, String::new()),
                Ok(compiled) => {
                    let matched = (0..names.len()).filter(|at| compiled.matches(names[*at]));
                    let matched: Vec<_> = matched.map(|at| at.to_string()).collect();
                    ("ok", matched.join(","))
                }
            };
            if (verdict, matched.as_str()) != (words[1], words[2]) {
                let expected = &words[1..];
                wrong.push(format!(
                    "{pattern:?}: {verdict} {matched}, RE2/J: {expected:?}"
                ));
            }
            seen += 1;
        }
        assert!(wrong.is_empty(), "{wrong:#?}");
        assert_eq!(seen, 1194);
    }

    #[test]
    fn a_regex_that_would_need_too_much_memory_is_refused() {
        let bombs = [
            "((((a{1000}){1000}){1000}){1000}){1000}",
            "(x+x+)+y{1000}{1",
        ];
        assert_eq!(TopicRegex::compile(bombs[0]).err(), Some(TOO_LARGE));
        assert!(TopicRegex::compile(bombs[1]).is_ok());
        let deep = format!("{}a{}", "(".repeat(10_000), ")".repeat(10_000));
        assert_eq!(TopicRegex::compile(&deep).err(), Some(TOO_LARGE));
        let again = "a*(?i)".repeat(5_000);
        assert!(TopicRegex::compile(&format!("a{}", "(?i)*".repeat(5_000))).is_err());
        assert!(TopicRegex::compile(&again).is_ok());
    }
}
