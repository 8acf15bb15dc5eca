//! Text in the columns of a terminal: names that are safe to print, and aligned tables.

use unicode_width::UnicodeWidthChar;

/// The space between two columns.
pub const GAP: &str = "  ";

/// The side of its column at which a cell stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Align {
    Left,
    Right,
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

/// The number of columns that a printable text takes.
pub fn width(text: &str) -> usize {
    text.chars().map(|c| c.width().unwrap_or(0)).sum()
}

/// Fills a text up to `columns` with spaces.
pub fn pad(text: &str, columns: usize, align: Align) -> String {
    let spaces = " ".repeat(columns.saturating_sub(width(text)));
    match align {
        Align::Left => format!("{text}{spaces}"),
        Align::Right => format!("{spaces}{text}"),
    }
}

/// Returns a line for each row, in which each column is as wide as its widest cell.
pub fn aligned(aligns: &[Align], rows: &[Vec<String>]) -> Vec<String> {
    let widest = |at| {
        rows.iter()
            .filter_map(|row| row.get(at))
            .map(|it: &String| width(it))
            .max()
    };
    let widths: Vec<usize> = (0..aligns.len())
        .map(|at| widest(at).unwrap_or(0))
        .collect();
    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(&widths).zip(aligns);
        let cells = cells.filter(|((_, width), _)| **width > 0);
        let cells = cells.map(|((cell, width), align)| pad(cell, *width, *align));
        cells.collect::<Vec<_>>().join(GAP).trim_end().to_owned()
    };
    rows.iter().map(line).collect()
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
    fn wide_characters_keep_the_columns_aligned() {
        let rows =
            [["\u{6ce8}\u{6587}", "1"], ["abc", "22"]].map(|row| row.map(String::from).to_vec());
        let lines = aligned(&[Align::Left, Align::Right], &rows);
        assert_eq!(lines, ["\u{6ce8}\u{6587}   1", "abc   22"]);
    }
}
