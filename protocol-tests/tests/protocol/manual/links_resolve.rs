//! Links between pages, and the pages that log lines, help texts, scripts and alerts name.

use std::fs;
use std::path::{Path, PathBuf};

use protocol_tests::installation::tests_dir;
use protocol_tests::log_dirs::paths_in;

/// Directories that builds, nodes or other programs have written.
const GENERATED: [&str; 7] = [
    ".git",
    ".venv",
    "barnabas-data",
    "fixtures",
    "node_modules",
    "target",
    "testdata",
];

fn root() -> PathBuf {
    tests_dir().join("..")
}

/// Each text file below a directory, with its text.
fn texts_below(directory: &Path) -> Vec<(PathBuf, String)> {
    let mut texts = Vec::new();
    for path in paths_in(directory) {
        if path.is_symlink() || GENERATED.iter().any(|name| path.ends_with(name)) {
            continue;
        }
        if path.is_dir() {
            texts.extend(texts_below(&path))
        } else {
            texts.extend(fs::read_to_string(&path).map(|text| (path, text)))
        }
    }
    texts
}

fn pages_below(directory: &Path) -> Vec<(PathBuf, String)> {
    let mut texts = texts_below(directory);
    texts.retain(|(path, _)| path.extension().is_some_and(|it| it == "md"));
    texts
}

fn without_code_blocks(page: &str) -> String {
    page.split("```").step_by(2).collect()
}

fn links(page: &str) -> Vec<String> {
    let prose = without_code_blocks(page);
    let targets = prose
        .split("](")
        .skip(1)
        .filter_map(|it| it.split_once(')'));
    let own = targets.filter(|(target, _)| !target.contains("://"));
    own.map(|(target, _)| target.to_owned()).collect()
}

/// The anchor that GitHub and GitLab give to a heading.
fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase();
    let is_kept = |it: &char| it.is_alphanumeric() || " -_".contains(*it);
    String::from_iter(text.chars().filter(is_kept)).replace(' ', "-")
}

/// Whether a link in a file leads to an existing file, and to a heading there.
fn resolves(from: &Path, link: &str) -> bool {
    let (path, wanted) = link.split_once('#').unwrap_or((link, ""));
    let file = match path {
        "" => from.to_owned(),
        _ => from.with_file_name(path),
    };
    let has_heading = |page: String| {
        let prose = without_code_blocks(&page);
        let mut headings = prose.lines().filter(|line| line.starts_with('#'));
        headings.any(|heading| anchor(heading) == wanted)
    };
    file.exists() && (wanted.is_empty() || fs::read_to_string(file).is_ok_and(has_heading))
}

#[test]
fn in_all_pages() {
    let mut count = 0;
    let mut broken = Vec::new();
    for (path, page) in pages_below(&root()) {
        let links = links(&page);
        count += links.len();
        let wrong = links.into_iter().filter(|link| !resolves(&path, link));
        broken.extend(wrong.map(|link| format!("{}: {link}", path.display())));
    }
    assert!(count > 200 && broken.is_empty(), "{count}: {broken:#?}");
}

#[test]
fn in_sources_scripts_and_alerts() {
    let mut count = 0;
    let mut broken = Vec::new();
    for (path, text) in texts_below(&root()) {
        let is_in_link = |it: char| it.is_alphanumeric() || "/-_.#".contains(it);
        let words = text.split(|it| !is_in_link(it));
        let named = words.filter_map(|word| Some(&word[word.find("docs/")?..]));
        for link in named.filter(|it| it.contains(".md")) {
            count += 1;
            if !resolves(&root().join("README.md"), link.trim_end_matches('.')) {
                broken.push(format!("{}: {link}", path.display()));
            }
        }
    }
    assert!(count > 40 && broken.is_empty(), "{count}: {broken:#?}");
}

#[test]
fn the_index_has_every_page() {
    let manual = root().join("docs");
    let listed = links(&fs::read_to_string(manual.join("README.md")).unwrap());
    let mut pages = Vec::from_iter(pages_below(&manual).into_iter().map(|it| it.0));
    pages.retain(|page| !listed.iter().any(|link| manual.join(link) == *page));
    assert_eq!(pages, [manual.join("README.md")]);
}

#[test]
fn the_pages_for_contributors_name_existing_sources() {
    let mut places = paths_in(&root().join("src"));
    places.extend([root(), root().join("src")]);
    for page in [
        ".github/CONTRIBUTING.md",
        "docs/architecture.md",
        "docs/internals/libraries.md",
    ] {
        let prose = without_code_blocks(&fs::read_to_string(root().join(page)).unwrap());
        let mut paths = Vec::from_iter(prose.split('`').skip(1).step_by(2));
        paths.retain(|it| it.contains('/') && !it.contains(' '));
        assert!(paths.len() > 10, "{page}");
        paths.retain(|it| !places.iter().any(|place| place.join(it).exists()));
        assert_eq!(paths, [""; 0], "{page}");
    }
}
