//! Reads an Avro schema as `org.apache.avro.Schema.Parser` does. A name may be used before its
//! definition, and be defined again in the same way.

use std::collections::{HashMap, HashSet};

use indexmap::{IndexMap, IndexSet};

use super::model::{Avro, Body, Field, Kind, Name, Named, PRIMITIVES, Type, TypeId};
use crate::context::{Age, Import};
use crate::json::{Json, Object};
use crate::limits::{Budget, Invalid, check_name_length, deeper, invalid, shortened};

/// The attributes that the specification defines for types. Others are kept as properties.
const OF_TYPES: [&str; 10] = [
    "type",
    "name",
    "namespace",
    "doc",
    "aliases",
    "fields",
    "symbols",
    "items",
    "values",
    "size",
];
/// The attributes that the specification defines for fields.
const OF_FIELDS: [&str; 6] = ["name", "type", "doc", "default", "order", "aliases"];
const ORDERS: [&str; 3] = ["ascending", "descending", "ignore"];

pub(crate) fn parse(
    text: &str,
    imports: &[Import<'_>],
    age: Age,
    budget: &Budget,
) -> Result<Avro, Invalid> {
    let mut parser = Parser {
        avro: Avro::default(),
        defined: HashMap::new(),
        awaited: IndexMap::new(),
        age: Age::Stored,
        budget,
    };
    for Import { name, text } in imports {
        let in_import =
            |why| Invalid::Other(format!("in the reference {}, {why}", shortened(name)));
        let root = parser.document(text).map_err(in_import)?;
        parser.avro.imported.push(root);
    }
    parser.age = age;
    parser.avro.root = parser.document(text)?;
    Ok(parser.avro)
}

struct Parser<'a> {
    avro: Avro,
    defined: HashMap<String, TypeId>,
    /// The ids of the placeholders for types that are used but not yet defined.
    awaited: IndexMap<String, TypeId>,
    /// Whether the stricter rules for new schemas apply. They never do for imports.
    age: Age,
    budget: &'a Budget,
}

impl Parser<'_> {
    /// Parses one schema text, and returns its outermost type.
    fn document(&mut self, text: &str) -> Result<TypeId, Invalid> {
        self.budget.spend_on(text)?;
        let first = self.avro.types.len();
        let root = self.any(&Json::parse_with_comments(text)?, "")?;
        if let Some((name, _)) = self.awaited.first() {
            return invalid(format!("the type {} is not defined", shortened(name)));
        }
        self.avro.types[first..]
            .iter()
            .try_for_each(|it| self.check(it))?;
        Ok(root)
    }

    fn add(&mut self, kind: Kind, properties: Object) -> TypeId {
        self.avro.types.push(Type { kind, properties });
        self.avro.types.len() - 1
    }

    /// Parses a type in any of its JSON forms. `namespace` is that of the enclosing named type.
    fn any(&mut self, json: &Json, namespace: &str) -> Result<TypeId, Invalid> {
        self.budget.spend(16)?;
        let kind = match json {
            Json::String(name) => return self.find(name, namespace),
            Json::Array(branches) => {
                let mut ids = Vec::new();
                for branch in branches {
                    ids.push(self.any(branch, namespace)?);
                }
                Kind::Union(ids)
            }
            Json::Object(_) => match text_at(json, "type")? {
                "array" => Kind::Array(self.any(member(json, "items")?, namespace)?),
                "map" => Kind::Map(self.any(member(json, "values")?, namespace)?),
                keyword @ ("record" | "error" | "enum" | "fixed") => {
                    return self.named(json, keyword, namespace);
                }
                other => match primitive(other) {
                    Some(kind) => kind,
                    None => return self.find(other, namespace),
                },
            },
            Json::Null | Json::Bool(_) | Json::Number(_) => {
                return Err(mistake(json, "a name, an object or an array is expected"));
            }
        };
        Ok(self.add(kind, other_attributes(json, &OF_TYPES)))
    }

    /// Resolves a type name. An unknown name gets a placeholder, which `define` fills in later.
    fn find(&mut self, name: &str, namespace: &str) -> Result<TypeId, Invalid> {
        if let Some(kind) = primitive(name) {
            return Ok(self.add(kind, Object::default()));
        }
        let full = self.name(name, namespace)?.0;
        let known = self
            .defined
            .get(&full)
            .or_else(|| self.defined.get(name))
            .or_else(|| self.awaited.get(&full));
        if let Some(id) = known {
            return Ok(*id);
        }
        let id = self.add(Kind::Primitive("null"), Object::default());
        self.awaited.insert(full, id);
        Ok(id)
    }

    fn name(&self, name: &str, namespace: &str) -> Result<Name, Invalid> {
        let name = Name::new(name, namespace);
        check_name_length(&name.0)?;
        self.budget.spend_on(&name.0)?;
        Ok(name)
    }

    fn check_identifier(&self, name: &str) -> Result<(), Invalid> {
        let is_valid = name.starts_with(|it: char| !it.is_ascii_digit())
            && name
                .bytes()
                .all(|it| it.is_ascii_alphanumeric() || it == b'_');
        if !is_valid && self.age == Age::New {
            return invalid(format!(
                "the name \"{}\" must consist of letters, digits and _, and not begin with a digit",
                shortened(name)
            ));
        }
        check_name_length(name)
    }

    /// Parses a record, an enum or a fixed type. `outer` is the enclosing namespace.
    fn named(&mut self, json: &Json, keyword: &str, outer: &str) -> Result<TypeId, Invalid> {
        let name = self.name(
            text_at(json, "name")?,
            json.text_at("namespace").unwrap_or(outer),
        )?;
        name.0
            .split('.')
            .try_for_each(|it| self.check_identifier(it))?;
        if primitive(&name.0).is_some() {
            return invalid(format!("the name {} is that of a primitive type", name.0));
        }
        let mut properties = other_attributes(json, &OF_TYPES);
        let body = match keyword {
            "enum" => {
                properties.shift_remove("default");
                self.enumeration(json)?
            }
            "fixed" => {
                let size = member(json, "size")?.as_number().filter(|it| *it >= 0);
                Body::Fixed(size.ok_or_else(|| mistake(json, "the size is invalid"))?)
            }
            _ => Body::Record {
                is_error: keyword == "error",
                fields: self.fields(json, &name)?,
            },
        };
        self.define(json, name, body, properties)
    }

    /// Adds a named type, or fills in its placeholder. A second definition must equal the first.
    fn define(
        &mut self,
        json: &Json,
        name: Name,
        body: Body,
        properties: Object,
    ) -> Result<TypeId, Invalid> {
        let mut aliases = IndexSet::new();
        for alias in aliases_of(json)? {
            let alias = self.name(&alias, name.namespace())?;
            self.check_identifier(alias.short())?;
            aliases.insert(alias);
        }
        let full = name.0.clone();
        if let Some(&id) = self.defined.get(&full) {
            let first = &self.avro.types[id];
            let is_same = first
                .named()
                .is_some_and(|it| self.is_same_body(&it.body, &body));
            return if is_same && first.properties == properties {
                Ok(id)
            } else {
                invalid(format!("the type {} is defined twice", shortened(&full)))
            };
        }
        let doc = json.text_at("doc").map(str::to_owned);
        let kind = Kind::Named(Box::new(Named {
            name,
            doc,
            aliases,
            body,
        }));
        let id = match self.awaited.swap_remove(&full) {
            Some(id) => {
                self.avro.types[id] = Type { kind, properties };
                id
            }
            None => self.add(kind, properties),
        };
        self.defined.insert(full, id);
        Ok(id)
    }

    fn enumeration(&self, json: &Json) -> Result<Body, Invalid> {
        let mut symbols = IndexSet::new();
        for symbol in array_at(json, "symbols")? {
            let symbol = symbol
                .as_str()
                .ok_or_else(|| mistake(json, "a symbol is not a string"))?;
            self.check_identifier(symbol)?;
            if !symbols.insert(symbol.to_owned()) {
                return Err(mistake(json, &format!("the symbol {symbol} occurs twice")));
            }
        }
        let default = json.text_at("default").map(str::to_owned);
        if default.as_ref().is_some_and(|it| !symbols.contains(it)) {
            return Err(mistake(json, "the default is none of the symbols"));
        }
        Ok(Body::Enum { symbols, default })
    }

    fn fields(&mut self, json: &Json, record: &Name) -> Result<IndexMap<String, Field>, Invalid> {
        let mut fields = IndexMap::new();
        for field in array_at(json, "fields")? {
            let name = text_at(field, "name")?;
            self.check_identifier(name)?;
            let of = self.any(member(field, "type")?, record.namespace())?;
            if fields
                .insert(name.to_owned(), self.field(field, of)?)
                .is_some()
            {
                return invalid(format!(
                    "the record {} has the field {name} twice",
                    record.0
                ));
            }
        }
        Ok(fields)
    }

    fn field(&self, json: &Json, of: TypeId) -> Result<Field, Invalid> {
        let attribute = |key| json.as_object().and_then(|it| it.get(key));
        let order = attribute("order").map_or(Some(ORDERS[0]), |order| {
            ORDERS.into_iter().find(|it| {
                order
                    .as_str()
                    .is_some_and(|order| order.eq_ignore_ascii_case(it))
            })
        });
        let mut default = attribute("default").map(as_in_java);
        if matches!(self.avro.types[of].keyword(), "float" | "double")
            && let Some(Json::String(text)) = &default
        {
            let number = text.trim().parse();
            default = Some(double(
                number.map_err(|_| mistake(json, "the default is no number"))?,
            ));
        }
        Ok(Field {
            of,
            doc: json.text_at("doc").map(str::to_owned),
            default,
            order: order.ok_or_else(|| mistake(json, "the order is invalid"))?,
            aliases: aliases_of(json)?,
            properties: other_attributes(json, &OF_FIELDS),
        })
    }

    fn is_same_body(&self, first: &Body, second: &Body) -> bool {
        match (first, second) {
            (Body::Fixed(first), Body::Fixed(second)) => first == second,
            (Body::Enum { symbols, .. }, Body::Enum { symbols: again, .. }) => {
                symbols.iter().eq(again)
            }
            (Body::Record { fields, .. }, Body::Record { fields: again, .. }) => {
                fields.keys().eq(again.keys())
                    && fields.values().zip(again.values()).all(|(first, second)| {
                        (&first.default, first.order, &first.properties)
                            == (&second.default, second.order, &second.properties)
                            && self.is_same_type(first.of, second.of)
                    })
            }
            _ => false,
        }
    }

    fn is_same_type(&self, first: TypeId, second: TypeId) -> bool {
        let one = &self.avro.types[first];
        let other = &self.avro.types[second];
        first == second
            || (one.properties == other.properties && self.is_same_kind(&one.kind, &other.kind))
    }

    fn is_same_kind(&self, one: &Kind, other: &Kind) -> bool {
        match (one, other) {
            (Kind::Primitive(one), Kind::Primitive(other)) => one == other,
            (Kind::Array(one), Kind::Array(other)) | (Kind::Map(one), Kind::Map(other)) => {
                self.is_same_type(*one, *other)
            }
            (Kind::Union(one), Kind::Union(other)) => {
                let mut branches = one.iter().zip(other);
                one.len() == other.len()
                    && branches.all(|(one, other)| self.is_same_type(*one, *other))
            }
            _ => false,
        }
    }

    /// Checks the rules that need all names to be defined: the branches of a union, and in a new
    /// schema the defaults of fields.
    fn check(&self, checked: &Type) -> Result<(), Invalid> {
        if let Kind::Union(branches) = &checked.kind {
            let mut names = HashSet::new();
            for branch in branches.iter().map(|it| &self.avro.types[*it]) {
                if matches!(branch.kind, Kind::Union(_)) {
                    return invalid("a union is a branch of a union");
                }
                if !names.insert(branch.full_name()) {
                    return invalid(format!("a union has {} twice", branch.full_name()));
                }
            }
        }
        if self.age == Age::New
            && let Some(Named {
                name,
                body: Body::Record { fields, .. },
                ..
            }) = checked.named()
        {
            for (field_name, field) in fields {
                if let Some(default) = &field.default
                    && !self.is_value_of(field.of, default, 0)?
                {
                    return invalid(format!(
                        "the default {} of the field {field_name} in {} does not have the type {}",
                        shortened(&default.to_string()),
                        name.0,
                        self.avro.types[field.of].full_name(),
                    ));
                }
            }
        }
        Ok(())
    }

    /// Whether `value` is a valid default for the type `of`.
    fn is_value_of(&self, of: TypeId, value: &Json, depth: usize) -> Result<bool, Invalid> {
        self.budget.spend(1)?;
        let of = &self.avro.types[of];
        let depth = deeper(depth)?;
        let parts: Vec<(TypeId, Option<&Json>)> = match (&of.kind, value) {
            (Kind::Union(branches), _) => {
                for branch in branches {
                    if self.is_value_of(*branch, value, depth)? {
                        return Ok(true);
                    }
                }
                return Ok(false);
            }
            (Kind::Array(of), Json::Array(items)) => {
                items.iter().map(|it| (*of, Some(it))).collect()
            }
            (Kind::Map(of), Json::Object(members)) => {
                members.values().map(|it| (*of, Some(it))).collect()
            }
            (Kind::Named(named), Json::Object(members)) => {
                let Body::Record { fields, .. } = &named.body else {
                    return Ok(false);
                };
                let values = fields
                    .iter()
                    .map(|(name, it)| (it.of, members.get(name).or(it.default.as_ref())));
                values.collect()
            }
            _ => return Ok(is_scalar_of(of.keyword(), value)),
        };
        self.budget.spend(parts.len())?;
        for (of, value) in parts {
            if !value.map_or(Ok(false), |it| self.is_value_of(of, it, depth))? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

fn is_scalar_of(keyword: &str, value: &Json) -> bool {
    match keyword {
        "null" => *value == Json::Null,
        "boolean" => value.as_bool().is_some(),
        "int" => value.as_number::<i32>().is_some(),
        "long" => value.as_number::<i64>().is_some(),
        "float" | "double" => {
            matches!(value, Json::Number(_))
                || matches!(value.as_str(), Some("NaN" | "Infinity" | "-Infinity"))
        }
        "string" | "bytes" | "enum" | "fixed" => value.as_str().is_some(),
        _ => false,
    }
}

fn primitive(name: &str) -> Option<Kind> {
    PRIMITIVES
        .into_iter()
        .find(|it| *it == name)
        .map(Kind::Primitive)
}

/// An error that quotes the JSON in which it was found.
fn mistake(json: &Json, what: &str) -> Invalid {
    Invalid::Other(format!("{what} in {}", shortened(&json.to_string())))
}

fn member<'a>(json: &'a Json, key: &str) -> Result<&'a Json, Invalid> {
    json.get(key)
        .ok_or_else(|| mistake(json, &format!("\"{key}\" is missing")))
}

fn text_at<'a>(json: &'a Json, key: &str) -> Result<&'a str, Invalid> {
    member(json, key)?
        .as_str()
        .ok_or_else(|| mistake(json, &format!("\"{key}\" is not a string")))
}

fn array_at<'a>(json: &'a Json, key: &str) -> Result<&'a [Json], Invalid> {
    member(json, key)?
        .as_array()
        .ok_or_else(|| mistake(json, &format!("\"{key}\" is not an array")))
}

fn aliases_of(json: &Json) -> Result<IndexSet<String>, Invalid> {
    if json
        .as_object()
        .is_none_or(|it| !it.contains_key("aliases"))
    {
        return Ok(IndexSet::new());
    }
    let aliases = array_at(json, "aliases")?.iter();
    let aliases = aliases.map(|it| it.as_str().map(str::to_owned));
    aliases
        .collect::<Option<_>>()
        .ok_or_else(|| mistake(json, "an alias is not a string"))
}

/// The members of `json` whose keys are not in `defined`.
fn other_attributes(json: &Json, defined: &[&str]) -> Object {
    let members = json.as_object().into_iter().flatten();
    let others = members.filter(|it| !defined.contains(&it.0.as_str()));
    others.map(|it| (it.0.clone(), as_in_java(it.1))).collect()
}

/// Rewrites numbers as Java prints them. It keeps a number with a fraction or an exponent as a
/// `double`.
fn as_in_java(value: &Json) -> Json {
    value.rewritten(false, &|text| match text.parse() {
        Ok(number) if text.contains(['.', 'e', 'E']) => double(number),
        _ if text == "-0" => Json::from(0),
        _ => Json::Number(text.to_owned()),
    })
}

/// Formats a number as Java's `Double.toString` does. NaN and the infinities become JSON strings.
pub(super) fn double(number: f64) -> Json {
    if !number.is_finite() {
        return number.to_string().replace("inf", "Infinity").into();
    }
    if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        return Json::Number(format!("{number:?}"));
    }
    let text = format!("{number:E}");
    Json::Number(if text.contains('.') {
        text
    } else {
        text.replace('E', ".0E")
    })
}
