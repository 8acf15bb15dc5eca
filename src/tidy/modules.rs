//! Reads the tree of modules in the binary and in each crate, and collects the names and paths in each.

use std::collections::{BTreeMap, BTreeSet};

use super::tokens::Token::{Group, Literal, Separator, Sign, Word};
use super::tokens::{Code, Token, tokenize, without_tests};

/// The segments of a path. The path of a module starts with its directory in `src`.
pub(super) type Path = Vec<String>;

/// The text of each file by its path below `src`, such as `log/read.rs`.
pub(super) type Files = BTreeMap<String, String>;

pub(super) type Modules = BTreeMap<Path, Module>;

#[derive(Default)]
pub(super) struct Module {
    pub(super) file: String,
    /// The module that is the whole file. It differs from this one for `mod name { .. }`.
    pub(super) file_module: Path,
    /// Whether the module has children in files of their own, as a `mod.rs` has.
    pub(super) is_folder: bool,
    /// The text without tests, comments and literals.
    pub(super) code: String,
    pub(super) defined: BTreeSet<String>,
    pub(super) uses: Vec<Use>,
    /// The paths and single names outside of `use` declarations.
    pub(super) mentions: BTreeSet<Path>,
}

/// One leaf of a `use` declaration.
pub(super) struct Use {
    pub(super) path: Path,
    /// The name that it introduces, or `None` for a glob.
    pub(super) name: Option<String>,
    pub(super) is_public: bool,
}

/// Reads all modules except those for tests. `also` has the files of test modules to read anyway.
pub(super) fn read_modules(files: &Files, also: &[&str]) -> Modules {
    let mut reader = Reader {
        files,
        also,
        modules: Modules::new(),
    };
    reader.read_file(&[], "main.rs");
    for file in files.keys() {
        if let Some(name) = file.strip_suffix("/lib.rs").filter(|name| *name != "tidy") {
            reader.read_file(&[name.to_owned()], file);
        }
    }
    reader.modules
}

struct Reader<'a> {
    files: &'a Files,
    also: &'a [&'a str],
    modules: Modules,
}

impl Reader<'_> {
    fn read_file(&mut self, path: &[String], file: &str) {
        let dir: String = path.iter().map(|name| format!("{name}/")).collect();
        let children = self.also.iter().filter_map(|file| file.strip_prefix(&dir));
        let kept: Vec<_> = children.map(|file| file.trim_end_matches(".rs")).collect();
        let tokens = without_tests(tokenize(&self.files[file]), &kept);
        self.read_module(path, file, path, &tokens);
    }

    fn read_module(&mut self, path: &[String], file: &str, file_module: &[String], all: &[Token]) {
        let mut module = Module {
            file: file.to_owned(),
            file_module: file_module.to_vec(),
            code: Code(all).to_string(),
            ..Module::default()
        };
        let mut start = 0;
        for at in 0..all.len() {
            let [keyword, Word(name), body, ..] = &all[at..] else {
                continue;
            };
            if !keyword.is("mod") {
                continue;
            }
            let child = [path, std::slice::from_ref(name)].concat();
            if let Group(_, inner) = body {
                self.read_module(&child, file, file_module, inner);
            } else {
                module.is_folder = true;
                self.read_file(&child, &self.file_of(&child, file, &all[start..at]));
            }
            module.collect(&all[start..at], true);
            start = at + 3;
        }
        module.collect(&all[start..], true);
        self.modules.insert(path.to_vec(), module);
    }

    /// Returns the file of the module whose declaration follows `before` in the file `parent`.
    fn file_of(&self, module: &[String], parent: &str, before: &[Token]) -> String {
        let is_in_item = |token: &&Token| !matches!(token, Sign(';') | Group('{', _));
        for token in before.iter().rev().take_while(is_in_item) {
            if let Group('[', attribute) = token
                && let [key, Sign('='), Literal(file)] = &attribute[..]
                && key.is("path")
            {
                return format!("{}{file}", parent.trim_end_matches(|c| c != '/'));
            }
        }
        let name = module.join("/");
        let mut candidates = [format!("{name}.rs"), format!("{name}/mod.rs")].into_iter();
        let file = candidates.find(|file| self.files.contains_key(file));
        file.unwrap_or_else(|| panic!("{parent} declares {name}, which has no file"))
    }
}

const DEFINING_KEYWORDS: &[&str] = &["const", "enum", "fn", "static", "struct", "trait", "type"];

impl Module {
    /// Collects names and paths. `has_items` is false within the body of an item.
    fn collect(&mut self, tokens: &[Token], has_items: bool) {
        let mut at = 0;
        while at < tokens.len() {
            let (before, rest) = tokens.split_at(at);
            at += 1;
            match rest {
                // `use<'a>` in a return type is not a declaration.
                [keyword, tree @ ..] if keyword.is("use") && tree.first() != Some(&Sign('<')) => {
                    let tree = tree.split(|token| *token == Sign(';')).next().unwrap();
                    let is_public =
                        matches!(before, [.., word] | [.., word, Group('(', _)] if word.is("pub"));
                    self.collect_use(Path::new(), tree, is_public);
                    at += tree.len();
                }
                [Word(keyword), Word(name), ..]
                    if has_items && DEFINING_KEYWORDS.contains(&keyword.as_str()) =>
                {
                    self.defined.insert(name.clone());
                }
                [keyword, Sign('!'), Word(name), ..] if keyword.is("macro_rules") => {
                    self.defined.insert(name.clone());
                }
                [Word(_), ..] if !is_member(before, rest) => {
                    let path = leading_path(rest);
                    at += 2 * (path.len() - 1);
                    self.mentions.insert(path);
                }
                [Group(_, inner), ..] => {
                    let is_macro_call = before.last() == Some(&Sign('!'));
                    self.collect(inner, has_items && is_macro_call);
                }
                _ => {}
            }
        }
    }

    fn collect_use(&mut self, mut path: Path, tree: &[Token], is_public: bool) {
        let mut parts = tree.split(|token| token.is("as"));
        let tree = parts.next().unwrap();
        let alias = parts.next().and_then(|alias| alias.last()?.word());
        path.extend(tree.iter().filter_map(Token::word).map(str::to_owned));
        if path.len() > 1 {
            path.pop_if(|last| last == "self" && tree.len() == 1);
        }
        let name = match tree.last() {
            None => return,
            Some(Group(_, list)) => {
                for tree in list.split(|token| *token == Sign(',')) {
                    self.collect_use(path.clone(), tree, is_public);
                }
                return;
            }
            Some(Sign('*')) => None,
            Some(_) => alias.map(str::to_owned).or_else(|| path.last().cloned()),
        };
        self.uses.push(Use {
            path,
            name,
            is_public,
        });
    }
}

/// Whether the word at the start of `rest` is a field, a method or an associated item.
fn is_member(before: &[Token], rest: &[Token]) -> bool {
    let follows_range = matches!(before, [.., Sign('.'), Sign('.')]);
    let follows_owner = matches!(before, [.., Sign('.') | Separator]) && !follows_range;
    follows_owner || (matches!(rest, [_, Sign(':'), ..]))
}

fn leading_path(mut tokens: &[Token]) -> Path {
    let mut path = Path::new();
    while let [Word(name), rest @ ..] = tokens {
        path.push(name.clone());
        let [Separator, rest @ ..] = rest else { break };
        tokens = rest;
    }
    path
}
