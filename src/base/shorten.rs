//! Bounds the memory of a text that a client has chosen.

use std::sync::Arc;

const ELLIPSIS: char = '…';

/// Copies a text; one of more than `bytes_max` is cut, and ends with an ellipsis.
pub fn shorten(text: &str, bytes_max: usize) -> Arc<str> {
    match text.len() <= bytes_max {
        true => text.into(),
        false => format!("{}{ELLIPSIS}", &text[..text.floor_char_boundary(bytes_max)]).into(),
    }
}

/// Whether a result of [`shorten`] may lack its end.
pub fn is_shortened(text: &str) -> bool {
    text.ends_with(ELLIPSIS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_is_cut_between_characters() {
        assert_eq!(&*shorten("aää", 5), "aää");
        assert_eq!(&*shorten("aää", 4), "aä…");
        assert!(is_shortened("aä…") && !is_shortened("aää"));
    }
}
