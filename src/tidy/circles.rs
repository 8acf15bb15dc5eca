//! Finds files and folders of one directory that import each other in a circle.
//!
//! The parts of a directory are its files, its folders and its `mod.rs`. A file `x.rs` beside a
//! folder `x/` is the `mod.rs` of that folder.
//!
//! Method calls are not imports. So the files with the methods of one large type, such as `Log`,
//! may call each other.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;

use super::imports::Import;

pub(super) struct Circle<'a> {
    pub(super) dir: String,
    /// Each part with its import of the next part. The last part imports the first.
    pub(super) steps: Vec<(&'a str, &'a Import)>,
}

impl fmt::Display for Circle<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "src/{}: ", self.dir)?;
        for (part, _) in &self.steps {
            write!(f, "{part} -> ")?;
        }
        write!(f, "{}", self.steps[0].0)?;
        for (_, import) in &self.steps {
            write!(f, "\n    {} uses {}", import.file, import.name)?;
        }
        Ok(())
    }
}

/// For each part of a directory the parts that it imports, each with the first such import.
type Graph<'a> = BTreeMap<&'a str, BTreeMap<&'a str, &'a Import>>;

/// Returns short circles that together contain every import that is part of any circle.
pub(super) fn circles(imports: &[Import]) -> Vec<Circle<'_>> {
    let mut circles = Vec::new();
    for (dir, graph) in graphs(imports) {
        let mut found = Vec::new();
        for (from, imported) in &graph {
            for to in imported.keys() {
                found.extend(shortest_way(&graph, to, from).map(|way| [vec![*from], way].concat()));
            }
        }
        found.sort_by_key(Vec::len);
        let mut reported = BTreeSet::new();
        for parts in found {
            let pairs = parts.windows(2).map(|pair| (pair[0], pair[1]));
            if !reported.contains(&(parts[0], parts[1])) {
                reported.extend(pairs.clone());
                circles.push(Circle {
                    dir: dir.clone(),
                    steps: pairs.map(|(from, to)| (from, graph[from][to])).collect(),
                });
            }
        }
    }
    circles
}

/// Enters each import in the innermost directory that contains both of its ends.
fn graphs(imports: &[Import]) -> BTreeMap<String, Graph<'_>> {
    let mut graphs = BTreeMap::<_, Graph<'_>>::new();
    for import in imports {
        let from = &import.from;
        // A folder that passes a name on is imported too, but not by its own files.
        let through = Some(&import.through).filter(|folder| !from.starts_with(folder));
        for to in through.into_iter().chain([&import.to]) {
            if to != from {
                let depth = from.iter().zip(to).take_while(|(a, b)| a == b).count();
                let [source, target] =
                    [from, to].map(|path| path.get(depth).map_or("mod.rs", String::as_str));
                let graph = graphs.entry(from[..depth].join("/")).or_default();
                let imported = graph.entry(source).or_default();
                imported.entry(target).or_insert(import);
            }
        }
    }
    graphs
}

/// Returns the parts on a shortest chain of imports, with both ends.
fn shortest_way<'a>(graph: &Graph<'a>, start: &'a str, end: &str) -> Option<Vec<&'a str>> {
    let mut ways = VecDeque::from([vec![start]]);
    let mut seen = BTreeSet::from([start]);
    while let Some(way) = ways.pop_front() {
        let last = way[way.len() - 1];
        if last == end {
            return Some(way);
        }
        for next in graph.get(last).into_iter().flat_map(BTreeMap::keys) {
            if seen.insert(next) {
                ways.push_back([&way[..], &[next]].concat());
            }
        }
    }
    None
}
