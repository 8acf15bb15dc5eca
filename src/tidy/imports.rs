//! Resolves the paths in each module to the modules that define what they name.
//!
//! A name that a `mod.rs` only passes on belongs to the file that defines it. A `mod.rs` imports
//! its child only if its own code uses the child, not by `mod child;` or by `pub use`.

use super::modules::{Module, Modules, Path};

/// A path in the code of one file that leads to another file.
pub(super) struct Import {
    pub(super) file: String,
    /// The path as it is written.
    pub(super) name: String,
    pub(super) from: Path,
    /// The last module that the path names.
    pub(super) through: Path,
    /// The module that defines the name. It differs from `through` after a re-export.
    pub(super) to: Path,
}

pub(super) fn imports(modules: &Modules) -> Vec<Import> {
    let mut imports = Vec::new();
    for (path, module) in modules {
        let mut add = |name: &Path, target: Target| {
            // The name of a surrounding module, as in `pub(super)`, uses nothing in that module.
            if !(target.is_module && path.starts_with(&target.to)) {
                imports.push(Import {
                    file: module.file.clone(),
                    name: name.join("::"),
                    from: module.file_module.clone(),
                    through: modules[&target.through].file_module.clone(),
                    to: modules[&target.to].file_module.clone(),
                });
            }
        };
        for declared in &module.uses {
            if let Some(target) = resolve(modules, path, &declared.path)
                && !(declared.is_public && module.is_folder && target.through.starts_with(path))
            {
                add(&declared.path, target);
            }
        }
        for mention in &module.mentions {
            // A single word that equals the name of a module is a variable.
            if let Some(target) = resolve(modules, path, mention)
                && !(target.is_module && mention.len() == 1)
            {
                add(mention, target);
            }
        }
    }
    imports
}

/// Where a path leads.
struct Target {
    through: Path,
    to: Path,
    is_module: bool,
}

impl Target {
    fn new(module: &[String], is_module: bool) -> Self {
        Self {
            through: module.to_vec(),
            to: module.to_vec(),
            is_module,
        }
    }
}

/// Resolves a path in the module `start`. Returns `None` for foreign crates and for local names.
fn resolve(modules: &Modules, start: &[String], path: &[String]) -> Option<Target> {
    let mut resolver = Resolver {
        modules,
        open: Vec::new(),
    };
    resolver.resolve(start, path)
}

struct Resolver<'a> {
    modules: &'a Modules,
    /// The names that are being looked up, each after its module. Globs can lead back to them.
    open: Vec<Path>,
}

impl Resolver<'_> {
    fn resolve(&mut self, start: &[String], path: &[String]) -> Option<Target> {
        let mut target = Target::new(start, true);
        for (at, name) in path.iter().enumerate() {
            let module = target.to;
            target = match name.as_str() {
                "crate" => Target::new(self.crate_of(start), true),
                "self" => Target::new(&module, true),
                "super" => Target::new(module.split_last()?.1, true),
                _ if at == 0 => match name.strip_prefix("barnabas_") {
                    Some(directory) => self.look_up(&[], directory)?,
                    None => self.look_up(&module, name)?,
                },
                _ => {
                    // A name that is not found comes from a macro or from another crate.
                    let found = self.look_up(&module, name);
                    let is_passed_on = self.modules[&module].is_folder;
                    match found {
                        Some(found) if found.is_module => found,
                        Some(found) if is_passed_on => Target {
                            through: module,
                            ..found
                        },
                        None if is_passed_on && declares(&self.modules[&module], name) => {
                            return None;
                        }
                        Some(_) | None => Target::new(&module, false),
                    }
                }
            };
            if !target.is_module {
                break;
            }
        }
        Some(target)
    }

    /// Returns the root module of the library or the binary that contains `module`.
    fn crate_of<'a>(&self, module: &'a [String]) -> &'a [String] {
        let is_library = |top: &&[String]| self.modules[*top].file.ends_with("/lib.rs");
        module.get(..1).filter(is_library).unwrap_or_default()
    }

    fn look_up(&mut self, path: &[String], name: &str) -> Option<Target> {
        let child = [path, &[name.to_owned()]].concat();
        if self.modules.contains_key(&child) {
            return Some(Target::new(&child, true));
        }
        let module = &self.modules[path];
        if module.defined.contains(name) {
            return Some(Target::new(path, false));
        }
        if self.open.contains(&child) {
            return None;
        }
        self.open.push(child);
        let is_declared = declares(module, name);
        let mut uses = module.uses.iter();
        let found = uses.find_map(|declared| match &declared.name {
            Some(declared_name) if declared_name == name => self.resolve(path, &declared.path),
            None if !is_declared => {
                let source = self.resolve(path, &declared.path)?;
                source.is_module.then(|| self.look_up(&source.to, name))?
            }
            Some(_) | None => None,
        });
        self.open.pop();
        found
    }
}

/// Whether a `use` declaration of the module introduces the name.
fn declares(module: &Module, name: &str) -> bool {
    let mut uses = module.uses.iter();
    uses.any(|declared| declared.name.as_deref() == Some(name))
}
