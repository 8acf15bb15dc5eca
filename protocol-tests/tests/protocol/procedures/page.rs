//! The blocks of code in `docs/procedures.md`.

const TEXT: &str = include_str!("../../../../docs/procedures.md");

/// The block of commands with this index below a heading.
pub(super) type Block = (&'static str, usize);

fn sections() -> impl Iterator<Item = (&'static str, &'static str)> {
    let sections = TEXT.split("\n## ").skip(1);
    sections.map(|section| section.split_once('\n').unwrap())
}

fn blocks_in(text: &'static str, language: &str) -> Vec<&'static str> {
    let blocks = text.split("```").skip(1).step_by(2);
    let blocks = blocks.filter_map(|it| it.strip_prefix(language)?.strip_prefix('\n'));
    blocks.collect()
}

pub(super) fn all_blocks() -> Vec<Block> {
    let of_section =
        |(heading, text)| (0..blocks_in(text, "sh").len()).map(move |at| (heading, at));
    sections().flat_map(of_section).collect()
}

pub(super) fn commands((heading, index): Block) -> impl Iterator<Item = &'static str> {
    let (_, text) = sections().find(|it| it.0 == heading).expect(heading);
    blocks_in(text, "sh")[index].lines()
}

/// The options of node 1.
pub(super) fn options() -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = blocks_in(TEXT, "properties")[0].lines();
    lines.map(|line| line.split_once('=').unwrap())
}
