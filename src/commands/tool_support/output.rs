//! Lines and tables on standard output and standard error.
//!
//! Any client can choose the id of a group or a transaction, so a terminal gets escapes in place of
//! the characters that it would execute. Pipes and files get the text as it is.

use std::fmt;
use std::io::{self, ErrorKind, IsTerminal, Write};
use std::process::ExitCode;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// Set when standard output may carry only the command's result, such as a JSON document.
static IS_STDOUT_RESERVED: AtomicBool = AtomicBool::new(false);

/// `LINES`, `SINGLE_LINE` and `CELL` list the control characters that are not escaped in each kind
/// of text.
const LINES: &[char] = &['\n', '\t'];
const SINGLE_LINE: &[char] = &['\t'];
const CELL: &[char] = &[];

#[derive(Clone, Copy)]
enum Stream {
    Out,
    Error,
}

impl Stream {
    /// The stream for all that is not an error.
    fn normal() -> Self {
        if is_stdout_reserved() {
            Self::Error
        } else {
            Self::Out
        }
    }

    /// Whether the stream is a terminal. The answer is computed once per process.
    fn is_terminal(self) -> bool {
        static TERMINALS: LazyLock<[bool; 2]> =
            LazyLock::new(|| [io::stdout().is_terminal(), io::stderr().is_terminal()]);
        TERMINALS[self as usize]
    }

    /// Escapes the control characters that are not in `layout`, if the stream is a terminal.
    fn shown(self, text: String, layout: &[char]) -> String {
        if self.is_terminal() {
            escape(&text, layout)
        } else {
            text
        }
    }

    /// Writes `text` and then `end`, and flushes. Returns whether the write succeeded.
    fn print(self, text: &dyn fmt::Display, layout: &[char], end: &str) -> bool {
        let text = self.shown(text.to_string(), layout) + end;
        let write = |out: &mut dyn Write| out.write_all(text.as_bytes()).and_then(|()| out.flush());
        match self {
            Self::Out => write(&mut io::stdout().lock()).is_ok(),
            Self::Error => write(&mut io::stderr().lock()).is_ok(),
        }
    }
}

/// Prints why a command failed to standard error.
pub fn print_failure(why: &str) -> ExitCode {
    // Writing fails if the reader has closed the pipe.
    let _ = writeln!(io::stderr(), "{why}");
    ExitCode::FAILURE
}

/// Whether a terminal would execute a character, or reorder or break a line at it.
pub fn controls_terminal(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn escape(text: &str, layout: &[char]) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if controls_terminal(c) && !layout.contains(&c) {
            out.extend(c.escape_default())
        } else {
            out.push(c)
        }
    }
    out
}

/// Keeps standard output for [`print_result`]. All lines and tables go to standard error from now on.
pub fn reserve_stdout() {
    IS_STDOUT_RESERVED.store(true, Ordering::Relaxed);
}

pub fn is_stdout_reserved() -> bool {
    IS_STDOUT_RESERVED.load(Ordering::Relaxed)
}

/// Prints a line or several on standard output. Returns false if nobody reads it any more, which
/// tools that print a few lines ignore, as Java's do.
pub fn print_line(line: impl fmt::Display) -> bool {
    Stream::normal().print(&line, LINES, "\n")
}

/// Prints a line with names from the cluster. A terminal shows their line breaks as escapes, so that
/// a name cannot pass for another line.
pub fn print_single_line(line: impl fmt::Display) {
    Stream::normal().print(&line, SINGLE_LINE, "\n");
}

/// Prints a text on standard output without ending the line.
pub fn print_text(text: &str) {
    Stream::normal().print(&text, LINES, "");
}

/// A name as standard output shows it, for the width of a column or as a part of several lines.
pub fn shown_cell(text: String) -> String {
    Stream::normal().shown(text, CELL)
}

/// Prints the result of a command or the reason for its failure, and returns its exit code. A
/// reader that closes the pipe early, such as `head`, is no failure.
pub fn print_result(result: Result<String, String>) -> ExitCode {
    let printed = result.and_then(|text| {
        let mut out = io::stdout().lock();
        match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
            Err(why) if why.kind() != ErrorKind::BrokenPipe => {
                Err(format!("the output cannot be written: {why}"))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    });
    match printed {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            print_error(format_args!("error: {why}"));
            ExitCode::FAILURE
        }
    }
}

/// The width of a column in characters.
#[derive(Clone, Copy, Debug)]
pub enum Width {
    /// Longer cells move the rest of their row.
    Fixed(usize),
    /// The width of the longest cell, but at least this one.
    Fit(usize),
}

/// Prints rows whose cells are padded to the widths of their columns and separated by a space.
pub fn print_table(columns: &[Width], rows: Vec<Vec<String>>) {
    let shown = |row: Vec<String>| Vec::from_iter(row.into_iter().map(shown_cell));
    let rows = Vec::from_iter(rows.into_iter().map(shown));
    let length = |cell: &String| cell.chars().count();
    let longest = |column: usize| {
        rows.iter()
            .filter_map(|row| row.get(column))
            .map(length)
            .max()
    };
    let widths = columns
        .iter()
        .enumerate()
        .map(|(column, width)| match width {
            Width::Fixed(width) => *width,
            Width::Fit(minimum) => longest(column).unwrap_or_default().max(*minimum),
        });
    let widths: Vec<usize> = widths.collect();
    for row in &rows {
        let cells = row.iter().zip(&widths);
        let cells = cells.map(|(cell, width)| pad_cell(cell, *width));
        print_line(cells.collect::<Vec<_>>().join(" "));
    }
}

/// Prints a table in which each cell is padded to the width of its column and ends with a tab.
pub fn print_tab_table<const N: usize>(
    titles: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) {
    let rows: Vec<_> = [titles.map(str::to_owned)]
        .into_iter()
        .chain(rows)
        .map(|row| row.map(shown_cell))
        .collect();
    let widths: [usize; N] = std::array::from_fn(|column| {
        let cells = rows.iter().map(|row| row[column].chars().count());
        cells.max().unwrap_or(0)
    });
    for row in rows {
        let mut line = String::new();
        for (cell, width) in row.iter().zip(widths) {
            line += &(pad_cell(cell, width) + "\t");
        }
        print_line(line);
    }
}

/// Pads a cell with spaces. A format string is not used because it limits the width.
pub fn pad_cell(cell: &str, width: usize) -> String {
    cell.to_owned() + &" ".repeat(width.saturating_sub(cell.chars().count()))
}

/// Prints a line or several on standard error.
pub fn print_error(line: impl fmt::Display) {
    Stream::Error.print(&line, LINES, "\n");
}

/// Like [`print_single_line`], on standard error.
pub fn print_single_error(line: impl fmt::Display) {
    Stream::Error.print(&line, SINGLE_LINE, "\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_layout_of_a_text_reaches_a_terminal() {
        let text = "\u{e4}\\\u{1b}[2J\u{9b}\u{202e}\r\t\n";
        let escaped = "\u{e4}\\\\u{1b}[2J\\u{9b}\\u{202e}\\r";
        assert_eq!(escape(text, LINES), format!("{escaped}\t\n"));
        assert_eq!(escape(text, SINGLE_LINE), format!("{escaped}\t\\n"));
        assert_eq!(escape(text, CELL), format!("{escaped}\\t\\n"));
    }
}
