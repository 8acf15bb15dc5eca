//! The blocks of code in a page of the manual, which tests run.

use std::fs;
use std::path::Path;

/// The block of commands with this index below a heading.
pub type Block = (&'static str, usize);

/// A block of commands, and the output that the page shows for it.
pub struct Step {
    pub commands: &'static str,
    pub output: &'static str,
}

#[derive(Clone, Copy)]
pub struct Page(&'static str);

impl Page {
    /// Reads a file of `docs`.
    pub fn read(name: &str) -> Self {
        let path = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../docs")
            .join(name);
        Self(fs::read_to_string(path).expect("the page exists").leak())
    }

    fn sections(self) -> impl Iterator<Item = (&'static str, Self)> {
        let sections = self.0.split("\n## ").skip(1);
        let sections = sections.filter_map(|section| section.split_once('\n'));
        sections.map(|(heading, text)| (heading, Self(text)))
    }

    /// Several pages as one. Their headings must differ.
    pub fn read_all(names: &[&str]) -> Self {
        let texts = names.iter().map(|name| Self::read(name).0);
        // The text before the first heading of a page is no part of the previous page.
        Self(texts.collect::<Vec<_>>().join("\n## Next page\n").leak())
    }

    pub fn section(self, heading: &str) -> Self {
        self.sections().find(|it| it.0 == heading).expect(heading).1
    }

    /// Each block of commands, with the block of text that directly follows it.
    pub fn steps(self) -> Vec<Step> {
        let mut blocks = self.0.split("```").skip(1).step_by(2).peekable();
        let mut steps = Vec::new();
        while let Some(block) = blocks.next() {
            if let Some(commands) = block.strip_prefix("sh\n") {
                let output = blocks.peek().and_then(|it| it.strip_prefix("text\n"));
                let output = output.unwrap_or_default();
                steps.push(Step { commands, output });
            }
        }
        steps
    }

    /// The text of each block in a language.
    pub fn blocks_in(self, language: &str) -> Vec<&'static str> {
        let blocks = self.0.split("```").skip(1).step_by(2);
        let blocks = blocks.filter_map(|it| it.strip_prefix(language)?.strip_prefix('\n'));
        blocks.collect()
    }

    pub fn all_blocks(self) -> Vec<Block> {
        let of_section = |(heading, text): (&'static str, Self)| {
            (0..text.blocks_in("sh").len()).map(move |at| (heading, at))
        };
        self.sections().flat_map(of_section).collect()
    }

    pub fn commands(self, (heading, index): Block) -> impl Iterator<Item = &'static str> {
        commands_of(self.section(heading).blocks_in("sh")[index])
    }

    /// The first code in the running text that begins with these words.
    pub fn inline_code(self, start: &str) -> &'static str {
        let (at, _) = self
            .0
            .match_indices(start)
            .find(|(at, _)| self.0[..*at].ends_with('`'))
            .expect(start);
        self.0[at..].split('`').next().expect(start)
    }
}

/// The commands of a block, without indentation and prompts. A backslash continues a line.
pub fn commands_of(block: &'static str) -> impl Iterator<Item = &'static str> {
    let mut previous = ' ';
    let is_end = move |next: char| std::mem::replace(&mut previous, next) != '\\' && next == '\n';
    let commands = block
        .split(is_end)
        .map(|it| it.trim().trim_start_matches("$ "));
    commands.filter(|it| !it.is_empty())
}
