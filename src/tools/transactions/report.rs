//! The tables of the tool, and the messages of its failures.

use crate::tools::exception::Exception;
use crate::tools::output::print_line;

/// Returns the function that words an error as the failure of an action.
pub(super) fn failed(action: &str) -> impl Fn(Exception) -> String {
    move |error| {
        let cause = error.message();
        format!("Failed to {action}: {cause}. Enable debug logging for additional detail.")
    }
}

/// A number, or `None` if it is negative.
pub(super) fn number_or_none(number: i64) -> String {
    match number {
        ..0 => "None".to_owned(),
        _ => number.to_string(),
    }
}

/// Prints a table in which each cell is padded to the width of its column and ends with a tab.
pub(super) fn print_table<const N: usize>(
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
