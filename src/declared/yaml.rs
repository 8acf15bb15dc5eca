//! A YAML document as a tree with the line of each node.
//!
//! Scalars stay the text that was written, so `no`, `007` and `1e3` mean what their field makes of
//! them. Aliases and merge keys are resolved within limits on depth and size. No error quotes the
//! document, which may contain passwords.

use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use saphyr_parser::{Event, Parser, ScalarStyle, ScanError, StrInput, Tag};

use super::mistakes::Mistakes;

/// The deepest nesting. Declarations need six levels, and each merge key adds one or two.
const DEPTH_MAX: usize = 32;
/// The largest size of a document with its aliases written out.
const EXPANDED_BYTES_MAX: usize = 32 << 20;
/// What a node adds to that size, besides its text.
const NODE_BYTES: usize = 16;

/// A value with the line on which it begins.
pub(super) struct Node {
    pub(super) line: usize,
    pub(super) value: Value,
    /// The levels of collections in this node.
    height: usize,
    expanded_bytes: usize,
}

pub(super) enum Value {
    /// Nothing, `~` or `null`. The text counts only in a key.
    Null(Rc<str>),
    Text(Rc<str>),
    List(Vec<Rc<Node>>),
    Map(Vec<Entry>),
}

/// A key with its value.
#[derive(Clone)]
pub(super) struct Entry {
    pub(super) line: usize,
    pub(super) key: Rc<str>,
    pub(super) node: Rc<Node>,
}

/// A line with the mistake after which the rest cannot be read.
type Fatal = (usize, String);

/// Returns the only document of a text; `None` if it is empty or cannot be read.
pub(super) fn parse(text: &str, mistakes: &mut Mistakes) -> Option<Rc<Node>> {
    let mut reader = Reader {
        text,
        parser: Parser::new_from_str(text),
        anchors: HashMap::new(),
        expanded_bytes: 0,
        mistakes,
    };
    reader.only_document().unwrap_or_else(|(line, message)| {
        mistakes.add(line, message);
        None
    })
}

struct Reader<'a> {
    text: &'a str,
    parser: Parser<'a, StrInput<'a>>,
    anchors: HashMap<usize, Rc<Node>>,
    expanded_bytes: usize,
    mistakes: &'a mut Mistakes,
}

impl Reader<'_> {
    fn only_document(&mut self) -> Result<Option<Rc<Node>>, Fatal> {
        let mut found = None;
        while self.parser.peek().is_some() {
            let node = self.next_node(0)?;
            let Some(node) = node.filter(|it| !matches!(it.value, Value::Null(_))) else {
                continue;
            };
            if found.is_some() {
                let message = "a second document begins here; remove the --- and join both";
                return Err((node.line, message.into()));
            }
            found = Some(node);
        }
        Ok(found)
    }

    /// Reads a node inside `depth` collections. Returns `None` for the bounds of a collection or
    /// a document.
    fn next_node(&mut self, depth: usize) -> Result<Option<Rc<Node>>, Fatal> {
        let Some(next) = self.parser.next_event() else {
            return Ok(None);
        };
        let (event, span) = next.map_err(|error| syntax_error(&error, self.text))?;
        let (line, bytes_before) = (span.start.line(), self.expanded_bytes);
        let (value, height, anchor) = match event {
            Event::Alias(anchor) => return self.alias(anchor, line, depth).map(Some),
            Event::Scalar(text, style, anchor, tag) => {
                check_tag(tag.as_deref(), line)?;
                self.count_bytes(text.len(), line)?;
                let is_null = style == ScalarStyle::Plain
                    && tag.is_none()
                    && ["", "~", "null", "Null", "NULL"].contains(&&*text);
                let value = if is_null { Value::Null } else { Value::Text };
                (value(text.into()), 0, anchor)
            }
            Event::SequenceStart(anchor, tag) => {
                check_tag(tag.as_deref(), line)?;
                let (items, height) = self.children(line, depth)?;
                (Value::List(items), height, anchor)
            }
            Event::MappingStart(anchor, tag) => {
                check_tag(tag.as_deref(), line)?;
                let (items, height) = self.children(line, depth)?;
                (Value::Map(self.entries(&items)), height, anchor)
            }
            Event::Nothing
            | Event::StreamStart
            | Event::StreamEnd
            | Event::DocumentStart(_)
            | Event::DocumentEnd
            | Event::SequenceEnd
            | Event::MappingEnd => return Ok(None),
        };
        self.count_bytes(NODE_BYTES, line)?;
        let node = Rc::new(Node {
            line,
            value,
            height,
            expanded_bytes: self.expanded_bytes - bytes_before,
        });
        // The parser numbers anchors from 1.
        if anchor > 0 {
            self.anchors.insert(anchor, node.clone());
        }
        Ok(Some(node))
    }

    fn alias(&mut self, anchor: usize, line: usize, depth: usize) -> Result<Rc<Node>, Fatal> {
        let node = self.anchors.get(&anchor).cloned();
        let node =
            node.ok_or_else(|| (line, "an alias refers to a value that contains it".into()))?;
        check_depth(depth + node.height, line)?;
        self.count_bytes(node.expanded_bytes, line)?;
        Ok(node)
    }

    /// Reads the rest of a collection, and returns its nodes and its height.
    fn children(&mut self, line: usize, depth: usize) -> Result<(Vec<Rc<Node>>, usize), Fatal> {
        check_depth(depth + 1, line)?;
        let (mut children, mut height) = (Vec::new(), 0);
        while let Some(child) = self.next_node(depth + 1)? {
            height = height.max(child.height);
            children.push(child);
        }
        Ok((children, height + 1))
    }

    /// Pairs keys with values. The keys of a mapping take precedence over those that `<<` adds.
    fn entries(&mut self, nodes: &[Rc<Node>]) -> Vec<Entry> {
        let (mut entries, mut merged, mut lines) = (Vec::new(), Vec::new(), HashMap::new());
        for [key, node] in nodes.as_chunks().0 {
            let line = key.line;
            let (Value::Text(key) | Value::Null(key)) = &key.value else {
                self.mistakes.add(line, "a key must be a single value");
                continue;
            };
            if let Some(first) = lines.insert(key.clone(), line) {
                self.mistakes
                    .add(line, format!("the same key is on line {first}"));
            } else if &**key == "<<" {
                merged = self.merged_entries(line, node);
            } else {
                let (key, node) = (key.clone(), node.clone());
                entries.push(Entry { line, key, node });
            }
        }
        let mut keys: HashSet<Rc<str>> = lines.into_keys().collect();
        entries.extend(merged.into_iter().filter(|it| keys.insert(it.key.clone())));
        entries
    }

    fn merged_entries(&mut self, line: usize, node: &Rc<Node>) -> Vec<Entry> {
        let sources = match &node.value {
            Value::List(items) => items,
            Value::Null(_) | Value::Text(_) | Value::Map(_) => std::slice::from_ref(node),
        };
        let mut merged = Vec::new();
        for source in sources {
            match &source.value {
                Value::Map(entries) => merged.extend_from_slice(entries),
                Value::Null(_) | Value::Text(_) | Value::List(_) => {
                    self.mistakes
                        .add(line, "<< needs a mapping or a list of mappings");
                }
            }
        }
        merged
    }

    fn count_bytes(&mut self, bytes: usize, line: usize) -> Result<(), Fatal> {
        self.expanded_bytes += bytes;
        if self.expanded_bytes <= EXPANDED_BYTES_MAX {
            return Ok(());
        }
        let limit = EXPANDED_BYTES_MAX >> 20;
        Err((line, format!("the aliases expand to more than {limit} MiB")))
    }
}

fn check_depth(depth: usize, line: usize) -> Result<(), Fatal> {
    match depth <= DEPTH_MAX {
        true => Ok(()),
        false => Err((line, too_deep())),
    }
}

fn too_deep() -> String {
    format!("the values are nested more than {DEPTH_MAX} levels deep")
}

/// A tag such as `!vault` or `!!binary` would be ignored, and its value taken for something else.
fn check_tag(tag: Option<&Tag>, line: usize) -> Result<(), Fatal> {
    const HARMLESS: [&str; 6] = ["str", "int", "float", "bool", "map", "seq"];
    if tag.is_none_or(|it| it.is_yaml_core_schema() && HARMLESS.contains(&it.suffix.as_str())) {
        return Ok(());
    }
    let message = "tags are not supported; a value that begins with ! needs quotes";
    Err((line, message.into()))
}

fn syntax_error(error: &ScanError, text: &str) -> Fatal {
    let (line, column) = (error.marker().line(), error.marker().col() + 1);
    // The parser notices wrong white space a line later, or names the value before a tab.
    let count = if error.info().contains("a tab") {
        usize::MAX
    } else {
        2
    };
    for (line, text) in (1..)
        .zip(text.lines())
        .skip(line.saturating_sub(2))
        .take(count)
    {
        if text.trim_start_matches(' ').starts_with('\t') {
            let message = "the line is indented with a tab, and YAML allows only spaces";
            return (line, message.into());
        }
        if text.contains(":\u{a0}") || text.trim_start_matches(' ').starts_with('\u{a0}') {
            return (
                line,
                "the line has a no-break space in place of a space".into(),
            );
        }
    }
    let cause = match error.info() {
        "recursion limit exceeded" => return (line, too_deep()),
        // The rest of this message is a character of the document.
        info if info.starts_with("unexpected character") => {
            "a value that begins with this character needs quotes"
        }
        info => info,
    };
    (line, format!("invalid YAML at column {column}: {cause}"))
}
