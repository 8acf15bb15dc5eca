//! A YAML document as a tree with the line of each node.
//!
//! Scalars stay the text that was written, so `no`, `007` and `1e3` mean what their field makes of
//! them. Aliases and merge keys are resolved within limits on depth and size. No error quotes the
//! document, which may contain passwords.

use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use saphyr_parser::{Event, Input, Parser, ScalarStyle, ScanError, Span, Tag};

use super::mistakes::Mistakes;
use super::read_ahead::{self, ReadAhead};

/// The deepest nesting. Declarations need six levels, and each merge key adds one or two.
const DEPTH_MAX: usize = 32;
/// The most keys and values with the aliases written out: 10,000 topics with ten options each.
const NODES_MAX: usize = 300_000;
/// The same for the bytes of their texts.
const TEXT_BYTES_MAX: usize = 8 << 20;
/// The document marker that is put before JSON. A bracket after it cannot begin a key, so the
/// parser does not read the whole file ahead.
const JSON_PREFIX: &str = "--- ";

/// A value with the line on which it begins.
pub(super) struct Node {
    pub(super) line: usize,
    pub(super) value: Value,
    /// The levels of collections in this node.
    height: usize,
    size: Size,
}

/// The size of a node or a document with its aliases written out.
#[derive(Clone, Copy, Default)]
struct Size {
    nodes: usize,
    text_bytes: usize,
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

/// A mistake after which the rest of the text cannot be read.
struct Fatal {
    line: usize,
    message: String,
}

impl Fatal {
    fn new(line: usize, message: impl Into<String>) -> Self {
        Self {
            line,
            message: message.into(),
        }
    }
}

/// Returns the only document of a text; `None` if it is empty or cannot be read.
pub(super) fn parse(text: &str, mistakes: &mut Mistakes) -> Option<Rc<Node>> {
    let read_ahead = &ReadAhead::default();
    let prefix = if is_json(text) { JSON_PREFIX } else { "" };
    let mut reader = Reader {
        text,
        parser: Parser::new_from_iter(read_ahead.limit(prefix.chars().chain(text.chars()))),
        read_ahead,
        has_ended: false,
        anchors: HashMap::new(),
        size: Size::default(),
        mistakes,
    };
    reader.only_document().unwrap_or_else(|fatal| {
        mistakes.add(fatal.line, fatal.message);
        None
    })
}

fn is_json(text: &str) -> bool {
    text.starts_with('{')
}

/// Builds the tree from the events of the YAML parser.
struct Reader<'a, T: Input> {
    text: &'a str,
    parser: Parser<'a, T>,
    read_ahead: &'a ReadAhead,
    has_ended: bool,
    /// The completed nodes that have an anchor, by the parser's number for it.
    anchors: HashMap<usize, Rc<Node>>,
    /// The size of all that was read so far.
    size: Size,
    mistakes: &'a mut Mistakes,
}

impl<'a, T: Input> Reader<'a, T> {
    fn only_document(&mut self) -> Result<Option<Rc<Node>>, Fatal> {
        let mut found = None;
        while !self.has_ended {
            let node = self.next_node(0)?;
            let Some(node) = node.filter(|it| !matches!(it.value, Value::Null(_))) else {
                continue;
            };
            if found.is_some() {
                let message = "a second document begins here; remove the --- and join both";
                return Err(Fatal::new(node.line, message));
            }
            found = Some(node);
        }
        Ok(found)
    }

    /// Reads a node inside `depth` collections. Returns `None` for the bounds of a collection or
    /// a document.
    fn next_node(&mut self, depth: usize) -> Result<Option<Rc<Node>>, Fatal> {
        let (event, line) = self.next_event(depth)?;
        let before = self.size;
        let (value, height, anchor) = match event {
            Event::Alias(anchor) => return self.alias(anchor, line, depth).map(Some),
            Event::Scalar(text, style, anchor, tag) => {
                check_tag(tag.as_deref(), line)?;
                self.size.text_bytes += text.len();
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
            Event::StreamEnd => {
                self.has_ended = true;
                return Ok(None);
            }
            Event::Nothing
            | Event::StreamStart
            | Event::DocumentStart(_)
            | Event::DocumentEnd
            | Event::SequenceEnd
            | Event::MappingEnd => return Ok(None),
        };
        self.size.nodes += 1;
        self.check_size(line)?;
        let node = Rc::new(Node {
            line,
            value,
            height,
            size: Size {
                nodes: self.size.nodes - before.nodes,
                text_bytes: self.size.text_bytes - before.text_bytes,
            },
        });
        // The parser numbers anchors from 1.
        if anchor > 0 {
            self.anchors.insert(anchor, node.clone());
        }
        Ok(Some(node))
    }

    /// Returns the next event and its line.
    fn next_event(&mut self, depth: usize) -> Result<(Event<'a>, usize), Fatal> {
        self.read_ahead.restart();
        let Some(next) = self.parser.next_event() else {
            return Ok((Event::StreamEnd, 0));
        };
        if self.read_ahead.is_exceeded() {
            return Err(self.explain_early_end(next, depth));
        }
        let (event, span) = next.map_err(|error| syntax_error(&error, self.text))?;
        Ok((event, span.start.line()))
    }

    /// Builds the error for an exceeded read-ahead limit. The parser takes the limit for the end of
    /// its text, and returns the events that it has queued, beginning with `first`. If these are
    /// nested too deeply, that is reported as the cause.
    fn explain_early_end(
        &mut self,
        first: Result<(Event<'a>, Span), ScanError>,
        mut depth: usize,
    ) -> Fatal {
        let line = match &first {
            Ok((_, span)) => span.start.line(),
            Err(error) => error.marker().line(),
        };
        let events = std::iter::once(first).chain(&mut self.parser);
        for (event, span) in events.map_while(Result::ok) {
            if matches!(event, Event::SequenceStart(..) | Event::MappingStart(..)) {
                depth += 1;
            } else if matches!(event, Event::SequenceEnd | Event::MappingEnd) {
                depth = depth.saturating_sub(1);
            }
            if let Err(fatal) = check_depth(depth, span.start.line()) {
                return fatal;
            }
        }
        let message = format!(
            "a value does not end within {} characters; close its quotes or brackets, or put its \
             opening bracket on the line of its key",
            read_ahead::CHARS_MAX
        );
        Fatal::new(line, message)
    }

    /// Resolves an alias, and counts the node that it refers to against the limits again.
    fn alias(&mut self, anchor: usize, line: usize, depth: usize) -> Result<Rc<Node>, Fatal> {
        let node = self.anchors.get(&anchor).cloned();
        let node =
            node.ok_or_else(|| Fatal::new(line, "an alias refers to a value that contains it"))?;
        check_depth(depth + node.height, line)?;
        self.size.nodes += node.size.nodes;
        self.size.text_bytes += node.size.text_bytes;
        self.check_size(line)?;
        Ok(node)
    }

    /// Reads the rest of a collection, and returns its nodes and its height.
    fn children(&mut self, line: usize, depth: usize) -> Result<(Vec<Rc<Node>>, usize), Fatal> {
        check_depth(depth + 1, line)?;
        let mut children = Vec::new();
        let mut height = 0;
        while let Some(child) = self.next_node(depth + 1)? {
            height = height.max(child.height);
            children.push(child);
        }
        Ok((children, height + 1))
    }

    /// Pairs keys with values. The keys of a mapping take precedence over those that `<<` adds.
    fn entries(&mut self, nodes: &[Rc<Node>]) -> Vec<Entry> {
        let mut entries = Vec::new();
        let mut merged = Vec::new();
        let mut lines = HashMap::new();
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
                let key = key.clone();
                let node = node.clone();
                entries.push(Entry { line, key, node });
            }
        }
        let mut keys: HashSet<Rc<str>> = lines.into_keys().collect();
        entries.extend(merged.into_iter().filter(|it| keys.insert(it.key.clone())));
        entries
    }

    /// The entries that the value of a merge key `<<` adds.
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

    fn check_size(&self, line: usize) -> Result<(), Fatal> {
        let limit = if self.size.nodes > NODES_MAX {
            format!("{NODES_MAX} keys and values")
        } else if self.size.text_bytes > TEXT_BYTES_MAX {
            format!("{} MiB", TEXT_BYTES_MAX >> 20)
        } else {
            return Ok(());
        };
        let message = format!("the file has more than {limit} with its aliases written out");
        Err(Fatal::new(line, message))
    }
}

fn check_depth(depth: usize, line: usize) -> Result<(), Fatal> {
    if depth <= DEPTH_MAX {
        Ok(())
    } else {
        Err(Fatal::new(line, too_deep()))
    }
}

fn too_deep() -> String {
    format!("the values are nested more than {DEPTH_MAX} levels deep")
}

/// Refuses all tags but the basic ones of YAML. A tag such as `!vault` or `!!binary` would be
/// ignored, and its value taken for something else.
fn check_tag(tag: Option<&Tag>, line: usize) -> Result<(), Fatal> {
    const HARMLESS: [&str; 6] = ["str", "int", "float", "bool", "map", "seq"];
    if tag.is_none_or(|it| it.is_yaml_core_schema() && HARMLESS.contains(&it.suffix.as_str())) {
        return Ok(());
    }
    let message = "tags are not supported; a value that begins with ! needs quotes";
    Err(Fatal::new(line, message))
}

/// Rewords an error of the YAML parser. Its errors have no kinds, so their texts have to decide.
fn syntax_error(error: &ScanError, text: &str) -> Fatal {
    let line = error.marker().line();
    let mut column = error.marker().col() + 1;
    if line == 1 && is_json(text) {
        column = column.saturating_sub(JSON_PREFIX.len());
    }
    // The parser reports wrong white space one line late, so the reported line and the one before
    // it are searched. For a tab it names the value before the tab, so the search continues to the
    // end.
    let count = if error.info().contains("a tab") {
        usize::MAX
    } else {
        2
    };
    let allows_tabs = is_json(text);
    for (line, text) in (1..)
        .zip(text.lines())
        .skip(line.saturating_sub(2))
        .take(count)
    {
        // Tabs are allowed in JSON, before a comment and on an empty line.
        let has_content = text.trim_start().starts_with(|it| it != '#');
        if !allows_tabs && has_content && text.trim_start_matches(' ').starts_with('\t') {
            let message = "the line is indented with a tab, and YAML allows only spaces";
            return Fatal::new(line, message);
        }
        if text.contains(":\u{a0}") || text.trim_start_matches(' ').starts_with('\u{a0}') {
            return Fatal::new(line, "the line has a no-break space in place of a space");
        }
    }
    let cause = match error.info() {
        "recursion limit exceeded" => return Fatal::new(line, too_deep()),
        // The rest of this message is a character of the document.
        info if info.starts_with("unexpected character") => {
            "a value that begins with this character needs quotes"
        }
        info if info.starts_with("while scanning an anchor or alias") => {
            "a value that begins with * or & needs quotes"
        }
        info => info,
    };
    Fatal::new(line, format!("invalid YAML at column {column}: {cause}"))
}
