//! The metadata and the rule set of a schema. The registry stores, merges and compares them.

use std::collections::HashSet;

use barnabas_schemas::json::{Json, Object};

/// The property in which a client can ask for the number of the version.
const VERSION: &str = "confluent:version";
/// The members of a rule set that have rules.
pub(crate) const RULE_LISTS: [&str; 3] = ["migrationRules", "domainRules", "encodingRules"];
/// The members of a rule, in the order in which they count for the GUID.
pub(crate) const RULE_FIELDS: [&str; 10] = [
    "name",
    "doc",
    "kind",
    "mode",
    "type",
    "tags",
    "params",
    "expr",
    "onSuccess",
    "onFailure",
];

/// The metadata and the rule set. Each is an object or null, and is normalized, so that `==`
/// compares their meaning.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Annotations {
    pub metadata: Json,
    pub rule_set: Json,
}

impl Annotations {
    /// Reads and normalizes the annotations from the two named members of `json`.
    pub(crate) fn read(json: &Json, [metadata, rule_set]: [&str; 2]) -> Self {
        let read = |key| json.get(key).map(|it| tidy(it, key)).unwrap_or_default();
        Self {
            metadata: read(metadata),
            rule_set: read(rule_set),
        }
    }

    /// Returns these annotations, with the metadata or the rule set of `earlier` where one is
    /// missing altogether.
    pub(crate) fn or(&self, earlier: &Self) -> Self {
        let pick =
            |own: &Json, earlier: &Json| if *own == Json::Null { earlier } else { own }.clone();
        Self {
            metadata: pick(&self.metadata, &earlier.metadata),
            rule_set: pick(&self.rule_set, &earlier.rule_set),
        }
    }

    /// Adds the entries and rules of `later`, which replace those with the same names.
    pub(crate) fn merged(&self, later: &Self) -> Self {
        let merge = |earlier: &Json, later: &Json| {
            let mut merged = earlier.clone();
            let (Some(members), Some(later)) = (merged.as_object_mut(), later.as_object()) else {
                return if *later == Json::Null { earlier } else { later }.clone();
            };
            for (key, value) in later {
                merge_member(members.entry(key.clone()).or_default(), value);
            }
            tidy(&merged, "")
        };
        Self {
            metadata: merge(&self.metadata, &later.metadata),
            rule_set: merge(&self.rule_set, &later.rule_set),
        }
    }

    pub(crate) fn property(&self, name: &str) -> Option<&str> {
        self.metadata.get("properties")?.text_at(name)
    }

    pub(crate) fn version(&self) -> Option<i32> {
        self.property(VERSION)?.parse().ok()
    }

    /// Returns a copy with the property `confluent:version` set, or removed for `None`.
    pub(crate) fn with_version(&self, version: Option<i32>) -> Self {
        let mut metadata = self.metadata.as_object().cloned().unwrap_or_default();
        let mut properties = metadata
            .get("properties")
            .and_then(Json::as_object)
            .cloned()
            .unwrap_or_default();
        properties.insert(VERSION.to_owned(), version.map(|it| it.to_string()).into());
        metadata.insert("properties".to_owned(), properties.into());
        Self {
            metadata: Some(tidy(&metadata.into(), ""))
                .filter(|it| !is_empty(it))
                .into(),
            rule_set: self.rule_set.clone(),
        }
    }

    pub(crate) fn has_rule_of_type(&self, wanted: &str) -> bool {
        self.rules().any(|it| it.text_at("type") == Some(wanted))
    }

    fn rules(&self) -> impl Iterator<Item = &Json> {
        RULE_LISTS
            .iter()
            .filter_map(|it| self.rule_set.get(it)?.as_array())
            .flatten()
    }

    /// Passes to `add` the bytes that are hashed into the schema's GUID, in the order that
    /// Confluent's registry uses.
    pub(crate) fn digest(&self, add: &mut dyn FnMut(&[u8])) {
        if self.metadata != Json::Null {
            add(&[1]);
            digest_members(&self.metadata, &["tags", "properties", "sensitive"], add);
        }
        if self.rule_set != Json::Null {
            add(&[1]);
            for rule in self.rules() {
                digest_members(rule, &RULE_FIELDS, add);
                if rule.get("disabled").is_some() {
                    add(&[1]);
                }
            }
            digest_members(&self.rule_set, &["enableAt"], add);
        }
    }
}

fn digest_members(json: &Json, keys: &[&str], add: &mut dyn FnMut(&[u8])) {
    keys.iter()
        .filter_map(|key| json.get(key))
        .for_each(|it| digest_texts(it, add));
}

/// Passes all strings and object keys in `json` to `add`, depth first.
fn digest_texts(json: &Json, add: &mut dyn FnMut(&[u8])) {
    add(json.as_str().unwrap_or_default().as_bytes());
    json.as_array()
        .into_iter()
        .flatten()
        .for_each(|it| digest_texts(it, add));
    for (key, value) in json.as_object().into_iter().flatten() {
        add(key.as_bytes());
        digest_texts(value, add);
    }
}

/// Merges `later` into `earlier`. Objects are merged by key, arrays by the `name` of their items,
/// and any other value is replaced.
fn merge_member(earlier: &mut Json, later: &Json) {
    match (earlier, later) {
        (Json::Object(earlier), Json::Object(later)) => earlier.extend(Object::clone(later)),
        (Json::Array(earlier), Json::Array(later)) => {
            let names: HashSet<_> = later.iter().filter_map(|it| it.text_at("name")).collect();
            earlier.retain(|it| it.text_at("name").is_none_or(|name| !names.contains(name)));
            earlier.extend_from_slice(later);
        }
        (earlier, _) => *earlier = later.clone(),
    }
}

fn is_empty(json: &Json) -> bool {
    *json == Json::Null
        || json.as_object().is_some_and(Object::is_empty)
        || json.as_array().is_some_and(<[_]>::is_empty)
}

/// Normalizes a value: removes empty members, and sorts maps and sets. Clients differ in both.
/// `key` is the name of the member that holds the value, which determines whether it is a map.
fn tidy(json: &Json, key: &str) -> Json {
    match json {
        Json::Object(members) => {
            let is_map = matches!(key, "tags" | "properties" | "params");
            let mut tidied = Object::default();
            for (name, value) in members.iter() {
                let value = match value {
                    Json::Number(_) | Json::Bool(_) if is_map => value.to_string().into(),
                    Json::Bool(false) if name == "disabled" => Json::Null,
                    Json::Null
                    | Json::Bool(_)
                    | Json::Number(_)
                    | Json::String(_)
                    | Json::Array(_)
                    | Json::Object(_) => tidy(value, name),
                };
                if !is_empty(&value) {
                    tidied.insert(name.clone(), value);
                }
            }
            if is_map {
                tidied.sort_keys();
            }
            tidied.into()
        }
        Json::Array(items) if items.iter().all(|it| it.as_str().is_some()) => {
            let set: std::collections::BTreeSet<_> =
                items.iter().filter_map(Json::as_str).collect();
            set.into_iter().collect()
        }
        Json::Array(items) => items.iter().map(|it| tidy(it, "")).collect(),
        Json::Null | Json::Bool(_) | Json::Number(_) | Json::String(_) => json.clone(),
    }
}
