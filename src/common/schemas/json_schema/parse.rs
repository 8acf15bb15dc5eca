//! Reads the keywords of a JSON Schema, and checks their types. Unknown keywords are allowed.
//!
//! The result is a list of parts: the schema and its subschemas, each with one kind.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::bounds::{self, Bounds, Keyword};
use super::documents::{Documents, Draft, Place};
use super::model::{
    ArrayRules, Criterion, JsonSchema, Kind, ObjectRules, Openness, Others, Part, PartId,
};
use crate::context::{Age, Import};
use crate::json::{Json, Object};
use crate::limits::{Budget, Invalid, invalid, shortened};

/// Each type with its bounds and its other keywords. A schema with any of these keywords is treated
/// as having that type, even if `type` does not list it.
const TYPED_KEYWORDS: [(&str, &[Keyword], &[&str]); 4] = [
    ("string", bounds::OF_STRINGS, &["pattern", "format"]),
    ("number", bounds::OF_NUMBERS, &["multipleOf"]),
    (
        "array",
        bounds::OF_ARRAYS,
        &[
            "items",
            "prefixItems",
            "additionalItems",
            "uniqueItems",
            "contains",
        ],
    ),
    (
        "object",
        bounds::OF_OBJECTS,
        &[
            "properties",
            "required",
            "patternProperties",
            "additionalProperties",
            "propertyNames",
            "dependencies",
            "dependentRequired",
            "dependentSchemas",
        ],
    ),
];

pub(crate) fn parse(
    text: &str,
    imports: &[Import<'_>],
    age: Age,
    budget: &Budget,
) -> Result<JsonSchema, Invalid> {
    let read = |text: &str| budget.spend_on(text).and_then(|()| Json::parse(text));
    let source = read(text)?;
    let imports = imports.iter().map(|Import { name, text }| {
        let in_import =
            |why| Invalid::Other(format!("in the reference {}, {why}", shortened(name)));
        Ok(((*name).to_owned(), read(text).map_err(in_import)?))
    });
    let imports = imports.collect::<Result<Vec<_>, Invalid>>()?;
    let (documents, root) = Documents::new(&source, &imports, budget)?;
    let mut parser = Parser {
        documents,
        parts: Vec::new(),
        ids: HashMap::new(),
        unread: Vec::new(),
        age,
        budget,
    };
    parser.id_of(root)?;
    while let Some((id, place)) = parser.unread.pop() {
        parser.parts[id] = parser.part(&place)?;
    }
    let mut parts = parser.parts;
    shorten_references(&mut parts, budget)?;
    Ok(JsonSchema {
        source,
        imports,
        parts,
    })
}

/// Points each `$ref` directly at the end of its chain of references, and refuses cycles.
fn shorten_references(parts: &mut [Part], budget: &Budget) -> Result<(), Invalid> {
    for id in 0..parts.len() {
        let mut target = id;
        let mut steps = 0;
        while let Kind::Reference(next) = parts[target].kind {
            budget.spend(1)?;
            target = next;
            steps += 1;
            if steps > parts.len() {
                return invalid("a $ref is circular: it leads to nothing but itself");
            }
        }
        if target != id {
            parts[id].kind = Kind::Reference(target);
        }
    }
    Ok(())
}

/// Parts are read from a list instead of by recursion, since a chain of references has any length.
struct Parser<'a> {
    documents: Documents<'a>,
    parts: Vec<Part>,
    /// The part of each JSON value seen so far, by the address of the value.
    ids: HashMap<*const Json, PartId>,
    /// The parts that have an id but are not parsed yet.
    unread: Vec<(PartId, Place<'a>)>,
    age: Age,
    budget: &'a Budget,
}

impl<'a> Parser<'a> {
    fn add(&mut self, kind: Kind) -> Result<PartId, Invalid> {
        self.budget.spend(24)?;
        self.parts.push(Part {
            kind,
            ..Part::default()
        });
        Ok(self.parts.len() - 1)
    }

    /// Returns the id of the part at `place`, and queues it for parsing if it is new.
    fn id_of(&mut self, place: Place<'a>) -> Result<PartId, Invalid> {
        if let Some(id) = self.ids.get(&std::ptr::from_ref(place.json)) {
            return Ok(*id);
        }
        let id = self.add(Kind::Anything)?;
        self.ids.insert(place.json, id);
        self.unread.push((id, place));
        Ok(id)
    }

    /// Returns the id of the subschema `json` of `outer`, and queues it for parsing if it is new.
    fn inner(&mut self, outer: &Place<'a>, json: &'a Json) -> Result<PartId, Invalid> {
        self.id_of(self.documents.enter(outer, json)?)
    }

    fn inner_list(&mut self, outer: &Place<'a>, list: &'a [Json]) -> Result<Vec<PartId>, Invalid> {
        list.iter().map(|it| self.inner(outer, it)).collect()
    }

    fn inner_by_name(
        &mut self,
        outer: &Place<'a>,
        key: &str,
    ) -> Result<BTreeMap<String, PartId>, Invalid> {
        let members = members_at(outer.json, key)?;
        members
            .map(|(name, it)| Ok((name.clone(), self.inner(outer, it)?)))
            .collect()
    }

    fn part(&mut self, place: &Place<'a>) -> Result<Part, Invalid> {
        let mut kinds = match place.json {
            Json::Bool(true) => Vec::new(),
            Json::Bool(false) => vec![Kind::Nothing],
            Json::Object(members) => self.kinds(place, members)?,
            Json::Null | Json::Number(_) | Json::String(_) | Json::Array(_) => {
                let found = shortened(&place.json.to_string());
                return invalid(format!(
                    "a schema must be an object or a boolean, not {found}"
                ));
            }
        };
        let kind = match kinds.len() {
            0 | 1 => kinds.pop().unwrap_or_default(),
            _ => self.combined(Criterion::All, kinds)?,
        };
        Ok(Part {
            kind,
            has_default: place
                .json
                .as_object()
                .is_some_and(|it| it.contains_key("default")),
            is_connect_bytes: place.json.text_at("connect.type") == Some("bytes"),
        })
    }

    fn combined(&mut self, criterion: Criterion, kinds: Vec<Kind>) -> Result<Kind, Invalid> {
        let ids: Result<_, _> = kinds.into_iter().map(|it| self.add(it)).collect();
        Ok(Kind::Combined(criterion, ids?))
    }

    /// Returns one kind for each condition in a schema object. A value must satisfy all of them.
    fn kinds(&mut self, place: &Place<'a>, members: &'a Object) -> Result<Vec<Kind>, Invalid> {
        let json = place.json;
        let mut kinds = Vec::new();
        if let Some(target) = typed(json, "$ref", "a string", Json::as_str)? {
            kinds.push(self.reference(place, target)?);
            // In these drafts, the keywords beside a reference have no effect.
            if place.draft < Draft::Of2019 {
                return Ok(kinds);
            }
        }
        let paid = |value: &Json| {
            let text = comparable(value);
            self.budget.spend_on(&text).map(|()| text)
        };
        if let Some(values) = typed(json, "enum", "an array", Json::as_array)? {
            kinds.push(Kind::Enum(
                values.iter().map(paid).collect::<Result<_, _>>()?,
            ));
        }
        kinds.extend(members.get("const").map(paid).transpose()?.map(Kind::Const));
        for criterion in [Criterion::All, Criterion::Any, Criterion::One] {
            if let Some(list) = typed(json, criterion.keyword(), "an array", Json::as_array)? {
                // Members with the same text count once.
                let mut seen = BTreeSet::new();
                let mut ids = Vec::new();
                for it in list {
                    let text = it.to_string();
                    self.budget.spend_on(&text)?;
                    if seen.insert(text) {
                        ids.push(self.inner(place, it)?);
                    }
                }
                kinds.push(Kind::Combined(criterion, ids));
            }
        }
        if let Some(refused) = json.get("not") {
            kinds.push(Kind::Not(self.inner(place, refused)?));
        }
        let conditions = ["if", "then", "else"]
            .into_iter()
            .filter_map(|key| json.get(key));
        if !conditions
            .map(|it| self.inner(place, it))
            .collect::<Result<Vec<_>, _>>()?
            .is_empty()
        {
            kinds.push(Kind::Conditional);
        }
        self.add_types(place, &mut kinds)?;
        Ok(kinds)
    }

    fn reference(&mut self, place: &Place<'a>, target: &str) -> Result<Kind, Invalid> {
        match self.documents.find(place, target)? {
            Some(found) => Ok(Kind::Reference(self.id_of(found)?)),
            // Another registry may have fetched the target of a stored schema.
            None if self.age == Age::Stored || target.contains("://json-schema.org/draft") => {
                Ok(Kind::Anything)
            }
            None => invalid(format!(
                "the $ref {} is neither in the schema nor among its references; addresses are not opened",
                shortened(target)
            )),
        }
    }

    /// Adds the kinds that `type` lists, and those that type-specific keywords imply.
    fn add_types(&mut self, place: &Place<'a>, kinds: &mut Vec<Kind>) -> Result<(), Invalid> {
        let json = place.json;
        let names = |it: &'a Json| {
            it.as_str()
                .map(|it| BTreeSet::from([it.to_owned()]))
                .or_else(|| strings(it))
        };
        let types = typed(json, "type", "a string or an array of strings", names)?;
        let types = types.unwrap_or_default();
        let listed = types.iter().map(|it| self.of_type(place, it));
        let mut listed = listed.collect::<Result<Vec<_>, _>>()?;
        match json.get("type").and_then(Json::as_array) {
            Some(_) => kinds.push(self.combined(Criterion::Any, listed)?),
            None => kinds.extend(listed.pop()),
        }
        for (name, bounds, others) in TYPED_KEYWORDS {
            let mut keywords = bounds.iter().map(|it| it.0).chain(others.iter().copied());
            let is_listed = types.contains(name) || (name == "number" && types.contains("integer"));
            // A format beside another type, such as int64, is only an annotation and implies no
            // string.
            let counts =
                |key: &str| json.get(key).is_some() && (key != "format" || types.is_empty());
            if !is_listed && keywords.any(counts) {
                kinds.push(self.of_type(place, name)?);
            }
        }
        Ok(())
    }

    fn of_type(&mut self, place: &Place<'a>, name: &str) -> Result<Kind, Invalid> {
        let json = place.json;
        Ok(match name {
            "null" => Kind::Null,
            "boolean" => Kind::Boolean,
            "string" => {
                let pattern = typed(json, "pattern", "a string", Json::as_str)?;
                Kind::String(
                    bounds_of(json, bounds::OF_STRINGS)?,
                    pattern.map(str::to_owned),
                )
            }
            "number" | "integer" => Kind::Number {
                is_integer: name == "integer",
                bounds: bounds_of(json, bounds::OF_NUMBERS)?,
                multiple_of: typed(json, "multipleOf", "a number", Json::as_number)?,
            },
            "object" => Kind::Object(Box::new(self.object(place)?)),
            "array" => Kind::Array(Box::new(self.array(place)?)),
            _ => return invalid(format!("the type {} is unknown", shortened(name))),
        })
    }

    /// Reads a keyword such as `additionalProperties`, which governs unlisted members.
    fn others(&mut self, place: &Place<'a>, key: &str) -> Result<Others, Invalid> {
        Ok(match place.json.get(key) {
            _ if key.starts_with("unevaluated") && place.draft < Draft::Of2019 => Others::Allowed,
            None | Some(Json::Bool(true)) => Others::Allowed,
            Some(Json::Bool(false)) => Others::Refused,
            Some(schema) => Others::Matching(self.inner(place, schema)?),
        })
    }

    fn object(&mut self, place: &Place<'a>) -> Result<ObjectRules, Invalid> {
        let json = place.json;
        let mut rules = ObjectRules {
            properties: self.inner_by_name(place, "properties")?,
            patterns: Vec::from_iter(self.inner_by_name(place, "patternProperties")?),
            required: typed(json, "required", "an array of strings", strings)?.unwrap_or_default(),
            dependent_names: BTreeMap::new(),
            dependent_schemas: self.inner_by_name(place, "dependentSchemas")?,
            openness: Openness {
                additional: self.others(place, "additionalProperties")?,
                unevaluated: self.others(place, "unevaluatedProperties")?,
            },
            bounds: bounds_of(json, bounds::OF_OBJECTS)?,
        };
        for (name, it) in
            members_at(json, "dependencies")?.chain(members_at(json, "dependentRequired")?)
        {
            match strings(it) {
                Some(names) => drop(rules.dependent_names.insert(name.clone(), names)),
                None => drop(
                    rules
                        .dependent_schemas
                        .insert(name.clone(), self.inner(place, it)?),
                ),
            }
        }
        Ok(rules)
    }

    fn array(&mut self, place: &Place<'a>) -> Result<ArrayRules, Invalid> {
        let json = place.json;
        let prefix = typed(json, "prefixItems", "an array", Json::as_array)?;
        let (items, tuple, additional) = match (prefix, json.get("items")) {
            (Some(tuple), _) if place.draft == Draft::Of2020 => (None, tuple, "items"),
            (_, Some(Json::Array(tuple))) => (None, &tuple[..], "additionalItems"),
            (_, items) => (items, &[][..], "additionalItems"),
        };
        Ok(ArrayRules {
            items: items.map(|it| self.inner(place, it)).transpose()?,
            tuple: self.inner_list(place, tuple)?,
            is_unique: typed(json, "uniqueItems", "a boolean", Json::as_bool)?.unwrap_or(false),
            openness: Openness {
                additional: self.others(place, additional)?,
                unevaluated: self.others(place, "unevaluatedItems")?,
            },
            bounds: bounds_of(json, bounds::OF_ARRAYS)?,
        })
    }
}

/// Reads an optional keyword with `convert`. If that fails, the error says that it must be
/// `expected`.
fn typed<'a, T>(
    json: &'a Json,
    key: &str,
    expected: &str,
    convert: impl FnOnce(&'a Json) -> Option<T>,
) -> Result<Option<T>, Invalid> {
    let Some(value) = json.get(key) else {
        return Ok(None);
    };
    let wrong = || {
        Invalid::Other(format!(
            "{key} must be {expected}, not {}",
            shortened(&value.to_string())
        ))
    };
    convert(value).map(Some).ok_or_else(wrong)
}

fn members_at<'a>(
    json: &'a Json,
    key: &str,
) -> Result<impl Iterator<Item = (&'a String, &'a Json)> + use<'a>, Invalid> {
    Ok(typed(json, key, "an object", Json::as_object)?
        .into_iter()
        .flatten())
}

fn strings(json: &Json) -> Option<BTreeSet<String>> {
    json.as_array()?
        .iter()
        .map(|it| it.as_str().map(str::to_owned))
        .collect()
}

fn bounds_of(json: &Json, keywords: &[Keyword]) -> Result<Bounds, Invalid> {
    let mut bounds = Vec::new();
    for &keyword in keywords {
        // In draft 4, `exclusiveMinimum` and `exclusiveMaximum` are booleans, not bounds.
        if !(keyword.0.starts_with("exclusive")
            && matches!(json.get(keyword.0), Some(Json::Bool(_))))
        {
            bounds.extend(
                typed(json, keyword.0, "a number", Json::as_number)?.map(|it| (keyword, it)),
            );
        }
    }
    Ok(bounds)
}

/// Prints a value with sorted keys and normalized numbers, so that equal values, such as 1.0 and 1,
/// have the same text.
pub(super) fn comparable(value: &Json) -> String {
    let number = |text: &str| match text.parse::<f64>() {
        Ok(number) if text.contains(['.', 'e', 'E']) && number.abs() < 1e15 => number.to_string(),
        _ => text.to_owned(),
    };
    value
        .rewritten(true, &|it| Json::Number(number(it)))
        .to_string()
}
