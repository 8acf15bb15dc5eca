//! The properties of a consumer's formatter or a producer's line reader. Kafka ignores unknown
//! ones, whereas these tools warn about them.

use std::collections::BTreeMap;

use barnabas_base::logging::warn;
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::options::key_values;
use barnabas_tool_support::session::ClientProperties;

const LOGGER: &str = "barnabas::tools::console_properties";

/// The properties that have not been used yet. Reading a property removes it.
#[derive(Default)]
pub(super) struct Properties(pub(super) BTreeMap<String, String>);

impl Properties {
    /// Reads a file, and then `name=value` pairs.
    pub(super) fn read<'a>(
        file: Option<&str>,
        pairs: impl Iterator<Item = &'a str>,
    ) -> Result<Self, Exception> {
        let of_file = ClientProperties::read(file)?.into_map().into_iter();
        Ok(Self(of_file.chain(key_values(pairs)).collect()))
    }

    pub(super) fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name)
    }

    pub(super) fn take_all(&mut self, is_taken: fn(&str) -> bool) -> barnabas_config::OptionValues {
        self.0.extract_if(.., |name, _| is_taken(name)).collect()
    }

    pub(super) fn text(&mut self, name: &str, default: &str) -> String {
        self.take(name).unwrap_or_else(|| default.to_owned())
    }

    pub(super) fn boolean(&mut self, name: &str, default: bool) -> bool {
        let Some(value) = self.take(name) else {
            return default;
        };
        value.trim().to_lowercase().parse().unwrap_or_else(|_| {
            warn!("{name}={value} counts as false; set it to true to enable it");
            false
        })
    }

    /// Warns about the properties that nothing has read. `owner` is "formatter" or "reader".
    pub(super) fn warn_of_rest(self, owner: &str) {
        if !self.0.is_empty() {
            let names = Vec::from_iter(self.0.into_keys()).join(", ");
            warn!("The {owner} does not know these properties, and ignores them: {names}");
        }
    }
}
