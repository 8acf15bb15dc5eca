//! Makes a text that a client has chosen safe to keep and to print.

use std::sync::Arc;

use unicode_width::UnicodeWidthChar;

const ELLIPSIS: char = '…';

/// Copies a text; one of more than `bytes_max` is cut, and ends with an ellipsis.
pub fn shorten(text: &str, bytes_max: usize) -> Arc<str> {
    if text.len() <= bytes_max {
        text.into()
    } else {
        format!("{}{ELLIPSIS}", &text[..text.floor_char_boundary(bytes_max)]).into()
    }
}

/// Whether a result of [`shorten`] may lack its end.
pub fn is_shortened(text: &str) -> bool {
    text.ends_with(ELLIPSIS)
}

/// Escapes each character that a terminal would execute, hide or merge with its neighbour.
/// Different texts stay different.
pub fn printable(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        let is_at_edge = at == 0 || at + 1 == text.len();
        // Terminals disagree on the width of flags and of skin tones.
        let merges = matches!(c, '\u{1f1e6}'..='\u{1f1ff}' | '\u{1f3fb}'..='\u{1f3ff}');
        match c {
            '\'' | '"' => out.push(c),
            ' ' if is_at_edge => out.extend(c.escape_unicode()),
            _ if merges || c.width() == Some(0) => out.extend(c.escape_unicode()),
            _ => out.extend(c.escape_debug()),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_control_the_terminal() {
        let cases = [
            ("a\u{1b}[2J\r\n\u{9b}", r"a\u{1b}[2J\r\n\u{9b}"),
            ("a\u{202e}b\u{200d}\u{2028}", r"a\u{202e}b\u{200d}\u{2028}"),
            (r"a\n", r"a\\n"),
            (" a b ", r"\u{20}a b\u{20}"),
            (
                "M\u{fc}ller's \u{6ce8}\u{6587}",
                "M\u{fc}ller's \u{6ce8}\u{6587}",
            ),
        ];
        for (name, shown) in cases {
            assert_eq!(printable(name), shown);
        }
    }

    #[test]
    fn a_long_text_is_cut_between_characters() {
        assert_eq!(&*shorten("aää", 5), "aää");
        assert_eq!(&*shorten("aää", 4), "aä…");
        assert!(is_shortened("aä…") && !is_shortened("aää"));
    }
}
