//! The syntax of JAAS, in which Kafka's options hold users and passwords: the value of
//! `sasl.jaas.config`, and files with one section for each use.
//!
//! Errors name a line and never quote the text, of which any word can be a password.

use std::collections::BTreeMap;
use std::iter::Peekable;

use super::properties;
use super::raw_options::RawOptions;

/// One entry: `class flag name="value" ... ;`. The flag has no meaning for Kafka's modules.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoginModule {
    pub(crate) class: String,
    pub(crate) options: RawOptions,
}

/// The login modules of a file, by the name of their section.
pub type Sections = BTreeMap<String, Vec<LoginModule>>;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{problem} (line {line})")]
pub struct JaasError {
    problem: &'static str,
    line: usize,
}

/// Writes a value in quotes. An octal escape keeps `${` from being a placeholder.
pub fn quote(text: &str) -> String {
    let escaped = properties::escape(text)
        .replace('"', "\\\"")
        .replace('$', "\\044");
    format!("\"{escaped}\"")
}

/// Parses the value of `sasl.jaas.config`, which has exactly one module.
pub(crate) fn parse_option(text: &str) -> Result<LoginModule, JaasError> {
    let mut parser = Parser::new(text);
    let module = parser.module()?;
    match parser.next()? {
        None => Ok(module),
        Some(_) => Err(parser.error("JAAS config property contains more than 1 login module")),
    }
}

/// Parses a file of the form `Section { module; ... };`.
pub fn parse_file(text: &str) -> Result<Sections, JaasError> {
    let mut parser = Parser::new(text);
    let mut sections = Sections::new();
    while let Some(first) = parser.next()? {
        let (Token::Text(name), Some(Token::Sign('{'))) = (first, parser.next()?) else {
            return Err(parser.error("a section must begin with its name and {"));
        };
        let mut modules = Vec::new();
        while !parser.skip('}')? {
            modules.push(parser.module()?);
        }
        parser.skip(';')?;
        if sections.insert(name, modules).is_some() {
            return Err(parser.error("the name of a section occurs twice"));
        }
    }
    Ok(sections)
}

enum Token {
    /// A word, or the contents of quotes.
    Text(String),
    Sign(char),
}

struct Parser<'a> {
    rest: &'a str,
    line: usize,
}

impl<'a> Parser<'a> {
    fn new(text: &'a str) -> Self {
        Self {
            rest: text,
            line: 1,
        }
    }

    fn module(&mut self) -> Result<LoginModule, JaasError> {
        let Some(Token::Text(class)) = self.next()? else {
            return Err(self.error("Login module not specified in JAAS config"));
        };
        let flags = ["required", "requisite", "sufficient", "optional"];
        match self.next()? {
            Some(Token::Text(flag)) if flags.iter().any(|it| it.eq_ignore_ascii_case(&flag)) => {}
            _ => {
                return Err(self.error(
                    "Login module control flag not specified in JAAS config: write `required` \
                     after the class",
                ));
            }
        }
        let mut options = RawOptions::default();
        loop {
            let name = match self.next()? {
                Some(Token::Sign(';')) => return Ok(LoginModule { class, options }),
                Some(Token::Text(name)) => name,
                _ => return Err(self.error("JAAS config entry not terminated by semi-colon")),
            };
            let (true, Some(Token::Text(value))) = (self.skip('=')?, self.next()?) else {
                return Err(self.error(
                    "Value not specified for a key in JAAS config: write name=\"value\", and end \
                     each module with a semi-colon",
                ));
            };
            options.0.insert(name, value);
        }
    }

    /// Removes a sign if it comes next.
    fn skip(&mut self, sign: char) -> Result<bool, JaasError> {
        self.skip_blanks_and_comments()?;
        let is_next = self.rest.starts_with(sign);
        self.advance(usize::from(is_next));
        Ok(is_next)
    }

    fn next(&mut self) -> Result<Option<Token>, JaasError> {
        self.skip_blanks_and_comments()?;
        let Some(first) = self.rest.chars().next() else {
            return Ok(None);
        };
        if SIGNS.contains(&first) {
            self.advance(1);
            return Ok(Some(Token::Sign(first)));
        }
        if QUOTES.contains(&first) {
            return self.quoted(first).map(|text| Some(Token::Text(text)));
        }
        if ['“', '”', '„', '‘', '’'].contains(&first) {
            // Java would take them for a part of the password.
            return Err(self.error("a value in JAAS config has typographic quotes: write \""));
        }
        let ends_word = |(at, c): &(usize, char)| {
            let is_comment =
                self.rest[*at..].starts_with("//") || self.rest[*at..].starts_with("/*");
            is_comment || c.is_whitespace() || SIGNS.contains(c) || QUOTES.contains(c)
        };
        let end = self.rest.char_indices().find(ends_word);
        let word = self.advance(end.map_or(self.rest.len(), |(at, _)| at));
        Ok(Some(Token::Text(word.to_owned())))
    }

    /// Reads text in quotes, with the escapes of `java.io.StreamTokenizer`.
    fn quoted(&mut self, quote: char) -> Result<String, JaasError> {
        let mut text = String::new();
        let mut chars = self.rest.char_indices().skip(1).peekable();
        while let Some((at, c)) = chars.next() {
            match c {
                '\n' | '\r' => break,
                '\\' => text.extend(unescape(&mut chars)),
                _ if c == quote => {
                    self.advance(at + 1);
                    return Ok(text);
                }
                _ => text.push(c),
            }
        }
        Err(self.error("a value in JAAS config lacks its closing quote"))
    }

    fn skip_blanks_and_comments(&mut self) -> Result<(), JaasError> {
        loop {
            self.advance(self.rest.len() - self.rest.trim_start().len());
            let length = if self.rest.starts_with("//") {
                self.rest.find(['\n', '\r']).unwrap_or(self.rest.len())
            } else if let Some(comment) = self.rest.strip_prefix("/*") {
                let end = comment.find("*/");
                end.ok_or_else(|| self.error("a comment in JAAS config does not end"))? + 4
            } else {
                return Ok(());
            };
            self.advance(length);
        }
    }

    fn advance(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.line += taken.matches('\n').count();
        self.rest = rest;
        taken
    }

    fn error(&self, problem: &'static str) -> JaasError {
        let line = self.line;
        JaasError { problem, line }
    }
}

/// The character that the text after a backslash stands for.
fn unescape(chars: &mut Peekable<impl Iterator<Item = (usize, char)>>) -> Option<char> {
    let (_, first) = chars.next()?;
    let Some(mut code) = first.to_digit(8) else {
        // The escapes `\a`, `\b`, `\t`, `\n`, `\v`, `\f` and `\r` have the consecutive codes 7 to
        // 13.
        let control = "abtnvfr".chars().zip('\u{7}'..).find(|it| it.0 == first);
        return Some(control.map_or(first, |it| it.1));
    };
    // An octal escape is at most `\377`, so it has three digits only if the first is at most 3.
    for _ in 0..if first <= '3' { 2 } else { 1 } {
        if let Some((_, digit)) = chars.next_if(|(_, c)| c.is_digit(8)) {
            code = code * 8 + digit.to_digit(8)?;
        }
    }
    char::from_u32(code)
}

const SIGNS: [char; 4] = ['=', ';', '{', '}'];
const QUOTES: [char; 2] = ['"', '\''];

#[cfg(test)]
mod tests {
    use super::*;

    fn options(module: &LoginModule) -> Vec<String> {
        let pairs = module.options.iter();
        pairs
            .map(|(name, value)| format!("{name}:{value}"))
            .collect()
    }

    #[test]
    fn a_quoted_password_passes_through_a_properties_file_unchanged() {
        let parts = [
            "\\", "\"", "\n", "\r", "${env:A}", "$", "7", "u", "n", " ", "#", ";", "\u{e4}", "\t",
        ];
        for password in parts.iter().flat_map(|a| parts.map(|b| [a, b, a].concat())) {
            let entry = format!("M required p={};", quote(&password));
            let read =
                properties::parse_pairs(&properties::to_text(&[("jaas".into(), entry)].into()));
            assert!(properties::placeholder_providers(&read[0].1).is_empty());
            assert_eq!(
                options(&parse_option(&read[0].1).unwrap()),
                [format!("p:{password}")]
            );
        }
    }

    #[test]
    fn values_have_the_quotes_and_escapes_of_java() {
        let text =
            r#"a.B REQUIRED user_x = "p w;{=" 'user_y@z'='it"s' n=5 e="\"\\\t\101\q" u="//";"#;
        let module = parse_option(text).unwrap();
        assert_eq!(module.class, "a.B");
        assert_eq!(
            options(&module),
            [
                "e:\"\\\tAq",
                "n:5",
                "u://",
                "user_x:p w;{=",
                "user_y@z:it\"s"
            ]
        );
    }

    #[test]
    fn a_file_has_sections_with_modules_and_comments() {
        let text = "/* all\r\nusers */\r\nKafkaServer {\r\n  A required // user_old=\"x\"\r\n  \
                    k=v/**/;\r\n  B optional;\r\n};\r\nclient.KafkaServer{}";
        let sections = parse_file(text).unwrap();
        assert_eq!(options(&sections["KafkaServer"][0]), ["k:v"]);
        assert_eq!(sections["KafkaServer"][1].class, "B");
        assert_eq!(sections["client.KafkaServer"], []);
    }

    #[test]
    fn errors_name_the_line_and_no_password() {
        for (text, expected) in [
            ("", "Login module not specified"),
            ("A password=\"hunter2\";", "control flag"),
            ("A required password=\"hunter2\"", "semi-colon (line 1)"),
            (
                "A required\npassword=my hunter2;",
                "each module with a semi-colon (line 2)",
            ),
            ("A required password=\"hunter2;", "closing quote"),
            ("A required # user_a=\"hunter2\";", "Value not specified"),
            ("A required; B required;", "more than 1"),
            ("A required password=“hunter2”;", "typographic quotes"),
            ("A required /* hunter2", "does not end"),
        ] {
            let error = parse_option(text).unwrap_err().to_string();
            assert!(error.contains(expected), "{text}: {error}");
            assert!(!error.contains("hunter2"), "{error}");
        }
        for text in ["A required;", "S { A required;", "S {}; S {};"] {
            assert!(parse_file(text).is_err(), "{text}");
        }
        let module = parse_option("A required password=hunter2;").unwrap();
        assert!(!format!("{module:?}").contains("hunter2"));
    }

    #[test]
    fn every_part_of_a_file_is_parsed_or_refused() {
        let text = "é/*ü*/S{A required k='\\7ä\\' \\\n' //ß\n;};";
        let bounds = || text.char_indices().map(|(at, _)| at).chain([text.len()]);
        let parts = bounds().flat_map(|start| bounds().filter_map(move |end| text.get(start..end)));
        let parsed = parts.filter(|part| parse_file(part).is_ok_and(|it| it.contains_key("S")));
        assert_eq!(parsed.count(), 4);
    }
}
