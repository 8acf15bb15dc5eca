//! Parses CSV as programs and spreadsheets save it: with commas, semicolons or tabs, with quotes,
//! and with any line endings.

const SEPARATORS: [char; 3] = [',', ';', '\t'];

/// A row with at least one cell that is not empty.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Row {
    /// The line on which the row begins, counted from 1.
    pub(crate) line: usize,
    /// The cells up to the last one that is not empty, without the spaces around them.
    pub(crate) cells: Vec<String>,
}

/// Why a line cannot be used.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Mistake {
    pub(crate) line: usize,
    pub(crate) cause: String,
}

/// Splits the text into rows and passes them to `interpret`. The separators are tried from the most
/// frequent one on, until `interpret` succeeds. If all fail, the error on the latest line is
/// returned, and in a tie that of the more frequent separator.
pub(crate) fn parse<T>(
    text: &str,
    interpret: impl Fn(Vec<Row>) -> Result<T, Mistake>,
) -> Result<T, Mistake> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    if let Some((separator, rest)) = declared_separator(&text) {
        return interpret(split(rest, separator, 2)?);
    }
    let mut separators = SEPARATORS;
    separators.sort_by_key(|it| std::cmp::Reverse(text.matches(*it).count()));
    let read = |separator| interpret(split(&text, separator, 1)?);
    separators[1..]
        .iter()
        .fold(read(separators[0]), |so_far, it| {
            so_far.or_else(|earlier| {
                read(*it).map_err(|next| {
                    if next.line > earlier.line {
                        next
                    } else {
                        earlier
                    }
                })
            })
        })
}

/// Reads Excel's optional first line `sep=;`, and returns the separator and the remaining text.
fn declared_separator(text: &str) -> Option<(char, &str)> {
    let (first, rest) = text.split_once('\n')?;
    let (name, value) = first.trim_matches('"').split_once('=')?;
    let separator = value.chars().next()?;
    let is_alone = value.chars().all(|c| c == separator || c == ' ');
    (name.eq_ignore_ascii_case("sep") && is_alone).then_some((separator, rest))
}

/// Splits a text into its non-empty rows. `line` is the number of the text's first line.
fn split(mut text: &str, separator: char, mut line: usize) -> Result<Vec<Row>, Mistake> {
    let mut rows = Vec::new();
    while !text.is_empty() {
        let before = text;
        let mut cells = Vec::new();
        loop {
            let (cell, rest) = take_cell(text, separator).map_err(|cause| Mistake {
                line,
                cause: cause.to_owned(),
            })?;
            cells.push(cell);
            let mut rest = rest.chars();
            let end = rest.next();
            text = rest.as_str();
            if end != Some(separator) {
                break;
            }
        }
        while cells.pop_if(|cell| cell.is_empty()).is_some() {}
        if !cells.is_empty() {
            rows.push(Row { line, cells });
        }
        line += before[..before.len() - text.len()].matches('\n').count();
    }
    Ok(rows)
}

/// Returns the first cell, and the text from the separator or the line break that ends it.
fn take_cell(text: &str, separator: char) -> Result<(String, &str), &'static str> {
    let ends = [separator, '\n'];
    let is_space = |c: char| c.is_whitespace() && !ends.contains(&c);
    let Some(mut rest) = text.trim_start_matches(is_space).strip_prefix('"') else {
        let (cell, rest) = text.split_at(text.find(ends).unwrap_or(text.len()));
        return Ok((cell.trim().to_owned(), rest));
    };
    let mut cell = String::new();
    loop {
        let (part, after) = rest.split_once('"').ok_or("a quote is not closed")?;
        cell += part;
        // Two quotes stand for one.
        if let Some(after) = after.strip_prefix('"') {
            cell.push('"');
            rest = after;
            continue;
        }
        let after = after.trim_start_matches(is_space);
        return if after.is_empty() || after.starts_with(ends) {
            Ok((cell, after))
        } else {
            Err("text follows a closing quote")
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_keep_their_lines_and_their_quoted_cells() {
        let rows = parse("sep=|\r\n\r a | \"b|\"\"\nc\" ||\n||\nd", Ok).unwrap();
        let rows = Vec::from_iter(rows.iter().map(|it| (it.line, it.cells.join("/"))));
        assert_eq!(rows, [(3, "a/b|\"\nc".to_owned()), (6, "d".to_owned())]);
    }

    #[test]
    fn an_open_quote_is_reported_with_its_line() {
        let mistake = parse("a,b\n\"c,d\ne,f\n", Ok).unwrap_err();
        assert_eq!(
            (mistake.line, &*mistake.cause),
            (2, "a quote is not closed")
        );
    }
}
