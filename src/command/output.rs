//! Lines and tables on standard output and standard error.

use std::fmt;
use std::io::{ErrorKind, Write};
use std::process::ExitCode;

/// Prints a line on standard output. Returns false if nobody reads it any more, which tools that
/// print a few lines ignore, as Java's do.
pub fn print_line(line: impl fmt::Display) -> bool {
    writeln!(std::io::stdout().lock(), "{line}").is_ok()
}

/// Prints a text on standard output without ending the line.
pub fn print_text(text: &str) {
    let mut out = std::io::stdout().lock();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}

/// Prints the result of a command or the reason for its failure, and returns its exit code. A
/// reader that closes the pipe early, such as `head`, is no failure.
pub fn print_result(result: Result<String, String>) -> ExitCode {
    let printed = result.and_then(|text| {
        let mut out = std::io::stdout().lock();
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
        let cells = cells.map(|(cell, width)| format!("{cell:width$}"));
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
        .collect();
    let widths: [usize; N] = std::array::from_fn(|column| {
        let cells = rows.iter().map(|row| row[column].chars().count());
        cells.max().unwrap_or(0)
    });
    for row in rows {
        let mut line = String::new();
        for (cell, width) in row.iter().zip(widths) {
            // A list of partitions can be wider than a format string allows.
            line += &format!("{cell}{}\t", " ".repeat(width - cell.chars().count()));
        }
        print_line(line);
    }
}

/// Prints a line on standard error.
pub fn print_error(line: impl fmt::Display) {
    let _ = writeln!(std::io::stderr().lock(), "{line}");
}
