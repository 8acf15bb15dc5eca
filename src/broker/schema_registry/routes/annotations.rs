//! Checks the metadata and the rule set in a request.

use std::collections::HashSet;

use crate::error::{Error, Result};
use crate::subjects::annotations::{RULE_FIELDS, RULE_LISTS};
use barnabas_schemas::json::Json;
use barnabas_schemas::limits::shortened;

/// Checks the types in the metadata and the rule set, which are the members `keys` of `body`. If a
/// wrong type were stored, clients with typed models could not decode any list that includes it.
pub(super) fn check(body: &Json, keys: [&str; 2]) -> Result<()> {
    let metadata = body.get(keys[0]);
    let rule_set = body.get(keys[1]);
    let is_scalar = |it: &Json| it.as_object().is_none() && it.as_array().is_none();
    let is_list = |it: &Json| it.as_array().is_some_and(|it| it.iter().all(is_scalar));
    let is_map = |it: &Json| it.as_object().is_some_and(|it| it.values().all(is_scalar));
    let has_lists = |it: &Json| it.as_object().is_some_and(|it| it.values().all(is_list));
    let is_object = |it: &Json| it.as_object().is_some();
    let has_objects = |it: &Json| it.as_array().is_some_and(|it| it.iter().all(is_object));
    let is_kind = |it: &Json| matches!(it.as_str(), Some("TRANSFORM" | "CONDITION"));
    // Fails if the member `key` of `parent` exists and `fits` rejects it.
    let member = |parent: Option<&Json>, key, fits: &dyn Fn(&Json) -> bool, expected| {
        if parent.and_then(|it| it.get(key)).is_none_or(fits) {
            Ok(())
        } else {
            Err(Error::wrong_field(key, expected))
        }
    };
    for key in keys {
        member(Some(body), key, &is_object, "an object")?;
    }
    member(
        metadata,
        "tags",
        &has_lists,
        "an object with arrays of strings",
    )?;
    member(metadata, "properties", &is_map, "an object with strings")?;
    member(metadata, "sensitive", &is_list, "an array of strings")?;
    for list in RULE_LISTS {
        member(rule_set, list, &has_objects, "an array of objects")?;
        let modes = match list {
            "migrationRules" => ["UPGRADE", "DOWNGRADE", "UPDOWN"],
            _ => ["WRITE", "READ", "WRITEREAD"],
        };
        let mut names = HashSet::new();
        let rules = rule_set.and_then(|it| it.get(list)?.as_array());
        for rule in rules.unwrap_or_default() {
            for key in RULE_FIELDS {
                match key {
                    "tags" => member(Some(rule), key, &is_list, "an array of strings"),
                    "kind" => member(Some(rule), key, &is_kind, "TRANSFORM or CONDITION"),
                    "params" => member(Some(rule), key, &is_map, "an object with strings"),
                    _ => member(Some(rule), key, &is_scalar, "a string"),
                }?;
            }
            let name = rule.text_at("name").unwrap_or_default();
            let refusal = |why: &str| Err(Error::invalid_rule(shortened(name), why));
            if name.is_empty() || !names.insert(name) {
                return refusal("each rule of a list needs a name of its own");
            }
            if rule.text_at("mode").is_some_and(|it| !modes.contains(&it)) {
                return refusal(&format!("the modes of {list} are {}", modes.join(", ")));
            }
        }
    }
    Ok(())
}
