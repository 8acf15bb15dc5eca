//! Formats arbitrarily long lists of names for the log: either the first few names as examples, or
//! all of them in several lines.

use std::fmt::{self, Display};

/// The number of names that are kept.
const NAMES_MAX: usize = 5;
/// Longer names are cut. The longest topic name with a partition index still fits.
const NAME_BYTES_MAX: usize = 260;
/// The log cuts a field after 2,048 bytes.
const LIST_BYTES_MAX: usize = 2000;

/// Counts names and keeps the first ones. The text is `a, b, c, d, e and 995 more`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Examples {
    names: Vec<String>,
    count: usize,
}

impl Examples {
    pub fn add(&mut self, name: impl Display) {
        self.count += 1;
        if self.names.len() == NAMES_MAX {
            return;
        }
        self.names.push(shortened(name));
    }

    pub fn count(&self) -> usize {
        self.count
    }

    /// The text, unless there are no names. As a field of a log line, `None` prints nothing.
    pub fn text(&self) -> Option<String> {
        (self.count > 0).then(|| self.to_string())
    }
}

impl<T: Display> FromIterator<T> for Examples {
    fn from_iter<I: IntoIterator<Item = T>>(names: I) -> Self {
        let mut examples = Self::default();
        names.into_iter().for_each(|name| examples.add(name));
        examples
    }
}

impl Display for Examples {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.names.join(", "))?;
        match self.count - self.names.len() {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}

/// Joins all names into lists that each fit into a field of a line.
pub fn complete_lists(names: impl IntoIterator<Item = impl Display>) -> Vec<String> {
    let mut lists: Vec<String> = Vec::new();
    for name in names.into_iter().map(shortened) {
        match lists
            .last_mut()
            .filter(|it| it.len() + name.len() < LIST_BYTES_MAX)
        {
            Some(list) => list.extend([", ", &name]),
            None => lists.push(name),
        }
    }
    lists
}

fn shortened(name: impl Display) -> String {
    let name = name.to_string();
    if name.len() > NAME_BYTES_MAX {
        format!("{}...", &name[..name.floor_char_boundary(NAME_BYTES_MAX)])
    } else {
        name
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_names_are_kept() {
        assert_eq!(Examples::default().text(), None);
        assert_eq!(Examples::from_iter(1..=5).to_string(), "1, 2, 3, 4, 5");
        let many = Examples::from_iter(1..=1000);
        assert_eq!(many.to_string(), "1, 2, 3, 4, 5 and 995 more");
        assert_eq!(many.count(), 1000);
    }

    #[test]
    fn complete_lists_have_every_name_in_few_lines() {
        let lists = complete_lists(0..10_000);
        assert!(lists.len() < 40 && lists.iter().all(|it| it.len() <= 2048));
        let names = lists.iter().flat_map(|it| it.split(", "));
        assert!(names.map(|it| it.parse::<i32>().unwrap()).eq(0..10_000));
    }

    #[test]
    fn a_long_name_does_not_hide_the_next_one() {
        let text = Examples::from_iter(["€".repeat(10_000).as_str(), "next"]).to_string();
        assert_eq!(text, format!("{}..., next", "€".repeat(86)));
    }
}
