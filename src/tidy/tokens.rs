//! Splits Rust source into tokens, without comments, literals and code that only tests compile.

use std::fmt;

#[derive(Debug, PartialEq)]
pub(super) enum Token {
    /// A name, a keyword or a number.
    Word(String),
    /// `::`
    Separator,
    Sign(char),
    /// A string or a character, with the text between its quotes.
    Literal(String),
    /// An opening bracket and the tokens up to its closing bracket.
    Group(char, Vec<Self>),
}

use Token::{Group, Literal, Separator, Sign, Word};

impl Token {
    pub(super) fn word(&self) -> Option<&str> {
        let Word(word) = self else { return None };
        Some(word)
    }

    pub(super) fn is(&self, word: &str) -> bool {
        self.word() == Some(word)
    }
}

/// Prints tokens without literals, and with spaces only between words.
pub(super) struct Code<'a>(pub(super) &'a [Token]);

impl fmt::Display for Code<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, token) in self.0.iter().enumerate() {
            match token {
                Word(word) if at > 0 && self.0[at - 1].word().is_some() => write!(f, " {word}")?,
                Word(word) => f.write_str(word)?,
                Separator => f.write_str("::")?,
                Sign(sign) => write!(f, "{sign}")?,
                Literal(_) => f.write_str("\"\"")?,
                Group('(', inner) => write!(f, "({})", Code(inner))?,
                Group('[', inner) => write!(f, "[{}]", Code(inner))?,
                Group(_, inner) => write!(f, "{{{}}}", Code(inner))?,
            }
        }
        Ok(())
    }
}

pub(super) fn tokenize(mut text: &str) -> Vec<Token> {
    read_group(&mut text)
}

/// Reads tokens up to a closing bracket or the end of the text.
fn read_group(text: &mut &str) -> Vec<Token> {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let mut tokens = Vec::new();
    while let Some(first) = text.chars().next() {
        if let Some(length) = comment_length(text) {
            *text = &text[length..];
        } else if let Some((content, rest)) = split_literal(text) {
            tokens.push(Literal(content.to_owned()));
            *text = rest;
        } else if let Some(rest) = text.strip_prefix("::") {
            tokens.push(Separator);
            *text = rest;
        } else if is_word(first) {
            let (word, rest) = text.split_at(text.find(|c| !is_word(c)).unwrap_or(text.len()));
            tokens.push(Word(word.to_owned()));
            *text = rest;
        } else {
            *text = &text[first.len_utf8()..];
            match first {
                '(' | '[' | '{' => tokens.push(Group(first, read_group(text))),
                ')' | ']' | '}' => break,
                _ if first.is_whitespace() => {}
                _ => tokens.push(Sign(first)),
            }
        }
    }
    tokens
}

fn comment_length(text: &str) -> Option<usize> {
    if text.starts_with("//") {
        return Some(text.find('\n').unwrap_or(text.len()));
    }
    let mut rest = text.strip_prefix("/*")?;
    while !rest.starts_with("*/") {
        let length = comment_length(rest).filter(|_| rest.starts_with("/*"));
        rest = &rest[length.unwrap_or(rest.chars().next()?.len_utf8())..];
    }
    Some(text.len() - rest.len() + 2)
}

/// Returns the content of the literal at the start of `text`, and the text after it.
fn split_literal(text: &str) -> Option<(&str, &str)> {
    let text = text.strip_prefix(['b', 'c']).unwrap_or(text);
    if let Some(raw) = text.strip_prefix('r') {
        let (hashes, quoted) = raw.split_at(raw.find(|c| c != '#')?);
        return quoted.strip_prefix('"')?.split_once(&format!("\"{hashes}"));
    }
    let quote = text.chars().next().filter(|c| ['"', '\''].contains(c))?;
    let text = &text[1..];
    let is_lifetime = !text.starts_with('\\') && text.chars().nth(1) != Some('\'');
    if quote == '\'' && is_lifetime {
        return None;
    }
    let mut is_escaped = false;
    text.split_once(|c| {
        let ends = c == quote && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        ends
    })
}

/// Removes the items, fields and statements that only tests compile, except the modules in `kept`.
pub(super) fn without_tests(tokens: Vec<Token>, kept: &[&str]) -> Vec<Token> {
    let mut removed_until = 0;
    let mut is_kept = Vec::new();
    for at in 0..tokens.len() {
        if let [Sign('#'), Group('[', attribute), item @ ..] = &tokens[at..]
            && at >= removed_until
            && ["cfg(test)", "cfg(any(test,"]
                .iter()
                .any(|it| Code(attribute).to_string().starts_with(it))
        {
            let item = &item[..item_length(item)];
            let is_kept_module = matches!(item, [.., keyword, Word(name), Sign(';')]
                if keyword.is("mod") && kept.contains(&name.as_str()));
            if !is_kept_module {
                removed_until = at + 2 + item.len();
            }
        }
        is_kept.push(at >= removed_until);
    }
    let tokens = tokens.into_iter().zip(is_kept).filter(|(_, kept)| *kept);
    let tokens = tokens.map(|(token, _)| match token {
        Group(bracket, inner) => Group(bracket, without_tests(inner, &[])),
        Word(_) | Separator | Sign(_) | Literal(_) => token,
    });
    tokens.collect()
}

/// The number of tokens of the item, field, match arm or statement that `tokens` start with.
fn item_length(tokens: &[Token]) -> usize {
    let mut open_angles = 0;
    let mut has_where = false;
    for (at, token) in tokens.iter().enumerate() {
        let goes_on = tokens
            .get(at + 1)
            .is_some_and(|next| next.is("else") || matches!(next, Sign(';' | ',' | '.' | '=')));
        has_where |= token.is("where");
        match token {
            Sign('<') => open_angles += 1,
            Sign('>') if open_angles > 0 => open_angles -= 1,
            Sign(',') if open_angles == 0 && !has_where => return at + 1,
            Group('{', _) if !goes_on => return at + 1,
            Sign(';') => return at + 1,
            Word(_) | Separator | Sign(_) | Literal(_) | Group(..) => {}
        }
    }
    tokens.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn code(text: &str) -> String {
        Code(&without_tests(tokenize(text), &["sim"])).to_string()
    }

    #[test]
    fn comments_and_literals_are_not_code() {
        assert_eq!(code("a // b {\n c /* d /* e */ ) */ f"), "a c f");
        assert_eq!(code(r#"f("a\")", b"\\") g"#), r#"f("","")g"#);
        assert_eq!(code(r##"f(r#"a")\"#, r"\") br"##), r#"f("","")br"#);
        assert_eq!(code(r#"f<'a>('"', '\'', b'}') g"#), r#"f<'a>("","","")g"#);
    }

    #[test]
    fn code_for_tests_is_removed() {
        for item in [
            "mod tests { fn a() {} }",
            "#[path = \"a_test.rs\"] pub(crate) mod a;",
            "use a::{b, c};",
            "fn a<B, C>() -> D<B, C> where B: E, C: E { f }",
            "field: Map<A, B>,",
            "A { b } => c(),",
            "if a { b } else { c }",
            "let a = B { c }.d();",
        ] {
            assert_eq!(code(&format!("{{ x; #[cfg(test)] {item} y }}")), "{x;y}");
        }
        assert!(code("#[cfg(not(test))] mod a;").ends_with("mod a;"));
        assert!(code("#[cfg(test)] mod sim;").ends_with("mod sim;"));
    }
}
