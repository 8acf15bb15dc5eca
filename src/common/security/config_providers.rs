//! Config providers, which replace `${provider:path:key}` in options with the contents of files and
//! environment variables (KIP-297, KIP-421, KIP-887). The functions here may wait for a disk.
//!
//! Options that are set at run time come from clients, who must not be able to read the files of a
//! node through them. So providers fill such an option only if no response shows its value, and the
//! providers in the node's configuration file cannot be redefined.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use regex_lite::Regex;

use barnabas_config::describe::{self, ConfigLayers};
use barnabas_config::raw_options::RawOptions;
use barnabas_config::value::parse_list;
use barnabas_config::{ConfigError, OptionValues, encoding, properties};
use barnabas_os::disk::Disk;

/// The size of the largest file that a provider reads.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The providers that `config.providers` names.
#[derive(Debug, Default)]
pub struct Providers(BTreeMap<String, Provider>);

#[derive(Debug)]
struct Provider {
    source: Source,
    /// The parameter `allowlist.pattern` for variables, `allowed.paths` for files.
    limit: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Source {
    /// Environment variables.
    Environment,
    /// The properties of a file.
    File,
    /// The files of a directory.
    Directory,
}

impl Providers {
    /// Reads the declarations of providers. As in Kafka, a provider without a class is left out and
    /// an unknown class is an error.
    pub fn declared_in(options: &OptionValues) -> Result<Self, ConfigError> {
        let mut providers = BTreeMap::new();
        for name in parse_list(options.get("config.providers").map_or("", String::as_str)) {
            let option = format!("config.providers.{name}.class");
            let Some(class) = options.get(&option) else {
                continue;
            };
            let (source, limit) = match class.trim().rsplit('.').next() {
                Some("EnvVarConfigProvider") => (Source::Environment, "allowlist.pattern"),
                Some("FileConfigProvider") => (Source::File, "allowed.paths"),
                Some("DirectoryConfigProvider") => (Source::Directory, "allowed.paths"),
                _ => {
                    let why = "Could not load config provider class or one of its dependencies";
                    return Err(ConfigError::invalid_value(&option, class, why));
                }
            };
            let limit = options.get(&format!("config.providers.{name}.param.{limit}"));
            let limit = limit.cloned();
            providers.insert(name, Provider { source, limit });
        }
        Ok(Self(providers))
    }

    /// Replaces the placeholders in the value of an option. As in Kafka, a placeholder without a
    /// value stays, and a file that cannot be read is an error.
    pub fn resolve(&self, option: &str, value: &str) -> Result<String, ConfigError> {
        if option.starts_with("config.providers") {
            return Ok(value.to_owned());
        }
        properties::replace_placeholders(value, &mut |name, path, key| match self.0.get(name) {
            Some(provider) => provider.look_up(path, key),
            None => Ok(None),
        })
        .map_err(|why| ConfigError::invalid_config(format!("{why}, for {option}")))
    }
}

impl Provider {
    /// The value for the placeholder `path:key`; `None` if it is missing or not allowed.
    fn look_up(&self, path: &str, key: &str) -> Result<Option<String>, String> {
        let read = |path: &Path| {
            let bytes = Disk.read_small(path, FILE_BYTES_MAX)?;
            io::Result::Ok(encoding::decode(&bytes).text)
        };
        match self.source {
            Source::Environment if self.allows_variable(key) => Ok(std::env::var(key).ok()),
            Source::File if self.allows_path(path) => {
                let failed = |why: &dyn std::fmt::Display| {
                    format!("Could not read properties from file {path} ({why})")
                };
                let text = read(Path::new(path)).map_err(|why| failed(&why))?;
                let found = properties::parse(&text).map_err(|why| failed(&why))?;
                let last = found.into_iter().rev().find(|one| one.name == key);
                Ok(last.map(|one| one.value))
            }
            Source::Directory if self.allows_path(path) && !key.contains('/') => {
                match read(&Path::new(path).join(key)) {
                    Ok(text) => Ok(Some(text)),
                    Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(None),
                    Err(why) => Err(format!("Could not read file {path}/{key} ({why})")),
                }
            }
            Source::Environment | Source::File | Source::Directory => Ok(None),
        }
    }

    /// An invalid pattern allows no variable.
    fn allows_variable(&self, name: &str) -> bool {
        let pattern = self.limit.as_ref();
        let pattern = pattern.map(|text| Regex::new(&format!("^(?:{text})$")));
        pattern.is_none_or(|read| read.is_ok_and(|one| one.is_match(name)))
    }

    /// Whether `path` is inside one of the allowed directories. Without a list, every path is,
    /// except the empty one of a placeholder that has only a key.
    fn allows_path(&self, path: &str) -> bool {
        let canonical = |path: &str| Disk.canonical(Path::new(path)).ok();
        let Some(list) = &self.limit else {
            return !path.is_empty();
        };
        let Some(path) = canonical(path) else {
            return false;
        };
        list.split(',')
            .filter_map(|root| canonical(root.trim()))
            .any(|root| path.starts_with(root))
    }
}

/// Replaces the placeholders in the options that were set at run time. An option for which that
/// fails is removed; its error is returned with its name.
pub fn resolve_dynamic_options(layers: &mut ConfigLayers) -> Vec<(String, ConfigError)> {
    let mut failures = Vec::new();
    // The providers of the file were validated when the node started.
    let of_file = Providers::declared_in(&layers.file).unwrap_or_default();
    let declarations = layers.cluster.iter().chain(layers.node.iter());
    let declarations = declarations.map(|(name, value)| (name.clone(), value.clone()));
    let mut of_clients = Providers::declared_in(&declarations.collect()).unwrap_or_else(|error| {
        failures.push(("config.providers".to_owned(), error));
        Providers::default()
    });
    // A provider that a client declares inherits the limits of the file's provider for the same
    // kind of source. Otherwise a new name would evade them.
    of_clients.0.retain(|name, provider| {
        let reads_files = |it: &Provider| it.source != Source::Environment;
        let mut alike = of_file.0.values();
        let limited =
            alike.find(|it| reads_files(it) == reads_files(provider) && it.limit.is_some());
        if let Some(limited) = limited {
            provider.limit.clone_from(&limited.limit);
        }
        !of_file.0.contains_key(name)
    });
    // All providers are applied in one pass. A second pass could take a provided secret for a path,
    // and error messages contain paths.
    let mut providers = of_file;
    providers.0.extend(of_clients.0);
    for RawOptions(layer) in [&mut layers.cluster, &mut layers.node] {
        layer.retain(|name, value| {
            resolve_dynamic_option(name, value, &providers)
                .map(|resolved| *value = resolved)
                .map_err(|error| failures.push((name.clone(), error)))
                .is_ok()
        });
    }
    failures
}

/// Resolves one option that was set at run time. It refuses a placeholder in an option that clients
/// can read, and one that stays unresolved.
fn resolve_dynamic_option(
    name: &str,
    value: &str,
    providers: &Providers,
) -> Result<String, ConfigError> {
    let refusal = |why: &str| Err(ConfigError::invalid_value(name, value, why));
    let has_placeholder = |text: &str| {
        let named = properties::placeholder_providers(text);
        providers
            .0
            .keys()
            .any(|it| named.iter().any(|name| name == it))
    };
    // Responses contain no values of passwords and of unknown options.
    let is_shown = describe::find_definition(name).is_some_and(|key| !key.is_sensitive());
    if is_shown && has_placeholder(value) {
        return refusal("clients can read this option, so no config provider fills it at run time");
    }
    let resolved = providers.resolve(name, value)?;
    if has_placeholder(&resolved) {
        return refusal("the config provider has no value for the placeholder");
    }
    Ok(resolved)
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_os::testkit::TempDir;

    const DECLARATIONS: &str = "config.providers=env,file,dir\n\
        config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n\
        config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider\n\
        config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider\n";

    fn options(text: &str) -> OptionValues {
        properties::last_values(&properties::parse_pairs(text))
    }

    fn resolve(declarations: &str, value: &str) -> Result<String, ConfigError> {
        Providers::declared_in(&options(declarations))?.resolve("broker.rack", value)
    }

    fn folder_with_secrets() -> (TempDir, String) {
        let scratch = TempDir::new();
        let secrets = scratch.path().join("secrets");
        Disk.write_atomically(&secrets, b"a=1\na=two\nn=7\n")
            .unwrap();
        let folder = scratch.path().to_str().unwrap().to_owned();
        (scratch, folder)
    }

    #[test]
    fn providers_replace_only_placeholders_they_may_read() {
        let (_scratch, folder) = folder_with_secrets();
        let in_variable = "${env:PATH}";
        let in_file = format!("x-${{file:{folder}/secrets:a}}");
        let path = std::env::var("PATH").unwrap();
        assert_eq!(resolve(DECLARATIONS, in_variable).unwrap(), path);
        assert_eq!(resolve(DECLARATIONS, &in_file).unwrap(), "x-two");
        let whole = resolve(DECLARATIONS, &format!("${{dir:{folder}:secrets}}"));
        assert_eq!(whole.unwrap(), "a=1\na=two\nn=7\n");
        assert_eq!(resolve("", &in_file).unwrap(), in_file);
        let limited = format!(
            "{DECLARATIONS}config.providers.file.param.allowed.paths=/no/such\n\
             config.providers.env.param.allowlist.pattern=K8S_.*\n"
        );
        assert_eq!(resolve(&limited, &in_file).unwrap(), in_file);
        assert_eq!(resolve(&limited, in_variable).unwrap(), in_variable);
    }

    #[test]
    fn a_missing_file_and_an_unknown_class_are_errors() {
        let missing = resolve(DECLARATIONS, "${file:/no/such:a}").unwrap_err();
        let text = "Could not read properties from file /no/such";
        assert!(missing.message.starts_with(text), "{missing}");
        let unknown = resolve("config.providers=v\nconfig.providers.v.class=a.Vault", "");
        assert!(unknown.unwrap_err().message.contains("Could not load"));
    }

    #[test]
    fn options_of_clients_do_not_reveal_files() {
        let (_scratch, folder) = folder_with_secrets();
        let set = |file: &str, name: &str, key: &str| {
            let option = format!("{name}=${{file:{folder}/secrets:{key}}}");
            let mut layers = ConfigLayers {
                file: RawOptions(options(file)),
                node: RawOptions(options(&format!("{DECLARATIONS}{option}"))),
                ..ConfigLayers::default()
            };
            let failures = resolve_dynamic_options(&mut layers);
            assert!(failures.iter().all(|it| !it.1.message.contains("two")));
            assert_eq!(failures.is_empty(), layers.node.contains_key(name));
            layers.node.get(name).cloned()
        };
        let password = "listener.name.in.ssl.key.password";
        assert_eq!(set("", password, "a").as_deref(), Some("two"));
        assert_eq!(set("", password, "missing"), None);
        for file in ["", DECLARATIONS] {
            assert_eq!(set(file, "max.connections", "n"), None);
            assert_eq!(set(file, "leader.replication.throttled.rate", "a"), None);
            assert_eq!(set(file, "ssl.provider", "a"), None);
        }
        let limited = "config.providers=own\nconfig.providers.own.class=FileConfigProvider\n\
                       config.providers.own.param.allowed.paths=/no/such";
        assert_eq!(set(limited, password, "a"), None);
    }

    #[test]
    fn a_provided_value_does_not_become_the_path_in_an_error() {
        let (_scratch, folder) = folder_with_secrets();
        let node = format!(
            "config.providers=own\nconfig.providers.own.class=FileConfigProvider\n\
             ssl.key.password=${{own:/no/${{file:{folder}/secrets:a}}:key}}"
        );
        let mut layers = ConfigLayers {
            file: RawOptions(options(DECLARATIONS)),
            node: RawOptions(options(&node)),
            ..ConfigLayers::default()
        };
        let failures = resolve_dynamic_options(&mut layers);
        assert!(!failures[0].1.message.contains("two"), "{failures:?}");
    }

    #[test]
    fn allowed_paths_admit_their_own_files_and_no_path_that_leads_out_of_them() {
        let (_scratch, folder) = folder_with_secrets();
        for name in ["open", "open-not"] {
            let inner = Path::new(&folder).join(name);
            Disk.create_dir(&inner).unwrap();
            Disk.write_atomically(&inner.join("own"), b"a=1").unwrap();
        }
        let limited = format!(
            "{DECLARATIONS}config.providers.file.param.allowed.paths=/no/such, {folder}/open\n\
             config.providers.dir.param.allowed.paths={folder}/open\n"
        );
        let provided = |provider: &str, place: &str| {
            let placeholder = format!("${{{provider}:{folder}/{place}}}");
            Some(resolve(&limited, &placeholder).unwrap()).filter(|it| *it != placeholder)
        };
        assert_eq!(provided("file", "open/own:a").as_deref(), Some("1"));
        assert_eq!(provided("dir", "open:own").as_deref(), Some("a=1"));
        for outside in [
            "secrets:a",
            "open/../secrets:a",
            "open-not/own:a",
            "missing:a",
        ] {
            assert_eq!(provided("file", outside), None, "{outside}");
        }
        for outside in ["open/..:secrets", "open:../secrets", "open-not:own"] {
            assert_eq!(provided("dir", outside), None, "{outside}");
        }
    }

    #[test]
    fn a_missing_file_of_a_directory_has_no_value_and_an_unreadable_one_is_an_error() {
        let (_scratch, folder) = folder_with_secrets();
        let missing = format!("${{dir:{folder}:missing}}");
        assert_eq!(resolve(DECLARATIONS, &missing).unwrap(), missing);
        let below_a_file = format!("${{dir:{folder}/secrets:a}}");
        let error = resolve(DECLARATIONS, &below_a_file).unwrap_err();
        assert!(error.message.starts_with("Could not read file"), "{error}");
    }

    #[test]
    fn an_unknown_class_from_a_client_is_reported_and_the_providers_of_the_file_still_work() {
        let (_scratch, folder) = folder_with_secrets();
        let node = format!(
            "config.providers=v\nconfig.providers.v.class=a.Vault\n\
             ssl.key.password=${{file:{folder}/secrets:a}}"
        );
        let mut layers = ConfigLayers {
            file: RawOptions(options(DECLARATIONS)),
            node: RawOptions(options(&node)),
            ..ConfigLayers::default()
        };
        let failures = resolve_dynamic_options(&mut layers);
        let failed = Vec::from_iter(failures.iter().map(|it| it.0.as_str()));
        assert_eq!(failed, ["config.providers"]);
        assert_eq!(layers.node.get("ssl.key.password").unwrap(), "two");
    }

    #[test]
    fn a_placeholder_without_a_path_does_not_read_the_working_directory() {
        // Tests run in the directory of their crate.
        for placeholder in ["${dir:Cargo.toml}", "${dir::Cargo.toml}", "${file:a}"] {
            assert_eq!(resolve(DECLARATIONS, placeholder).unwrap(), placeholder);
        }
    }
}
