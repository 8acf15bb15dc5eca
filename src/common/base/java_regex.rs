//! Translates a regular expression of Java to the syntax of `regex_lite`, where the two differ:
//! quotation with `\Q` and `\E`, named classes, escapes, and the contents of brackets.
//!
//! Everything else is copied, so the engine refuses what is invalid or what it lacks.

use std::str::Chars;

/// A construct of Java that the engine lacks, or would read differently.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Untranslatable {
    #[error("the class \\p{{{0}}} is unknown or needs the tables of Unicode: list the characters")]
    NamedClass(String),
    #[error("an intersection or a negated class within a class: list the characters")]
    ClassOperation,
    #[error("a class or an escape is incomplete, or a range ends in a class")]
    Syntax,
}

/// The classes of POSIX, which contain only ASCII characters in both engines.
const NAMED_CLASSES: &[&str] = &[
    "Lower", "Upper", "ASCII", "Alpha", "Digit", "Alnum", "Punct", "Graph", "Print", "Blank",
    "Cntrl", "XDigit", "Space",
];
const HORIZONTAL_SPACE: &str = r" \t\xA0\u1680\u180e\u2000-\u200a\u202f\u205f\u3000";
const VERTICAL_SPACE: &str = r"\n-\r\x85\u2028\u2029";

/// What an escape or a character in brackets stands for, in the syntax of the engine.
enum Item {
    /// One character, or an escape that is copied.
    Single(String),
    /// Several characters, as they are written within brackets.
    Set(String),
}

pub fn translate(pattern: &str) -> Result<String, Untranslatable> {
    let unquoted = unquote(pattern);
    let mut rest = unquoted.chars();
    let mut translated = String::new();
    while let Some(c) = rest.next() {
        match c {
            '[' => translated += &class(&mut rest)?,
            '\\' => match escape(&mut rest)? {
                Item::Single(text) => translated += &text,
                Item::Set(set) => translated += &format!("[{set}]"),
            },
            _ => translated.push(c),
        }
    }
    Ok(translated)
}

/// Escapes each character between `\Q` and `\E`. Java does that first too, also within brackets.
fn unquote(pattern: &str) -> String {
    let mut unquoted = String::new();
    let mut rest = pattern.chars();
    while let Some(c) = rest.next() {
        if c != '\\' || !skip(&mut rest, "Q") {
            unquoted.push(c);
            unquoted.extend((c == '\\').then(|| rest.next()).flatten());
            continue;
        }
        let text = rest.as_str();
        let (quoted, after) = text.split_once(r"\E").unwrap_or((text, ""));
        for c in quoted.chars() {
            unquoted.extend((!c.is_ascii_alphanumeric()).then_some('\\'));
            unquoted.push(c);
        }
        rest = after.chars();
    }
    unquoted
}

/// Reads what follows a backslash.
fn escape(rest: &mut Chars<'_>) -> Result<Item, Untranslatable> {
    Ok(match rest.next().ok_or(Untranslatable::Syntax)? {
        c @ ('d' | 'D' | 's' | 'S' | 'w' | 'W') => Item::Set(format!(r"\{c}")),
        'h' => Item::Set(HORIZONTAL_SPACE.to_owned()),
        'v' => Item::Set(VERTICAL_SPACE.to_owned()),
        'p' => Item::Set(format!("[:{}:]", class_name(rest)?)),
        'P' => Item::Set(format!("[:^{}:]", class_name(rest)?)),
        'e' => Item::Single(r"\x1b".to_owned()),
        // Java's `\Z` also matches before a last line end, as its `$` does.
        'Z' => Item::Single(r"\z".to_owned()),
        // The engine takes `\<` and `\>` for the ends of a word.
        c if c == '<' || c == '>' || !c.is_ascii() => Item::Single(c.into()),
        c => Item::Single(format!(r"\{c}")),
    })
}

fn class_name(rest: &mut Chars<'_>) -> Result<String, Untranslatable> {
    let name: String = if skip(rest, "{") {
        let (name, after) = rest
            .as_str()
            .split_once('}')
            .ok_or(Untranslatable::Syntax)?;
        *rest = after.chars();
        name.to_owned()
    } else {
        rest.take(1).collect()
    };
    if NAMED_CLASSES.contains(&name.as_str()) {
        Ok(name.to_ascii_lowercase())
    } else {
        Err(Untranslatable::NamedClass(name))
    }
}

/// Reads what follows an opening bracket. A class within a class adds its characters.
fn class(rest: &mut Chars<'_>) -> Result<String, Untranslatable> {
    let mut translated = if skip(rest, "^") { "[^" } else { "[" }.to_owned();
    let mut depth = 1_usize;
    let mut is_first = true;
    while depth > 0 {
        if skip(rest, "&&") || skip(rest, "[^") {
            return Err(Untranslatable::ClassOperation);
        }
        if skip(rest, "[") {
            depth += 1;
            is_first = true;
        } else if !is_first && skip(rest, "]") {
            depth -= 1;
        } else {
            translated += &range(rest)?;
            is_first = false;
        }
    }
    Ok(translated + "]")
}

/// Reads a character, a range or a set. A hyphen is a character unless it stands between two.
fn range(rest: &mut Chars<'_>) -> Result<String, Untranslatable> {
    let first = match class_item(rest)? {
        Item::Set(set) => return Ok(set),
        Item::Single(first) => first,
    };
    let text = rest.as_str();
    if text.starts_with("-]") || text.starts_with("-[") || !skip(rest, "-") {
        return Ok(first);
    }
    match class_item(rest)? {
        Item::Single(last) => Ok(format!("{first}-{last}")),
        Item::Set(_) => Err(Untranslatable::Syntax),
    }
}

fn class_item(rest: &mut Chars<'_>) -> Result<Item, Untranslatable> {
    match rest.next().ok_or(Untranslatable::Syntax)? {
        '\\' => escape(rest),
        c if "[]^-&~".contains(c) => Ok(Item::Single(format!(r"\{c}"))),
        c => Ok(Item::Single(c.into())),
    }
}

/// Skips `text` if it comes next.
fn skip(rest: &mut Chars<'_>, text: &str) -> bool {
    let Some(after) = rest.as_str().strip_prefix(text) else {
        return false;
    };
    *rest = after.chars();
    true
}
