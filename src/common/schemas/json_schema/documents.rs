//! Finds the target of a `$ref` in a schema and in the schemas that it names as references. An address
//! is only a name here, and is never opened.

use std::collections::HashMap;
use std::rc::Rc;

use percent_encoding::percent_decode_str;
use url::Url;

use crate::json::Json;
use crate::limits::{Budget, Invalid, check_name_length};

/// A JSON value within a schema, with the base URL and the draft that it inherits from the schemas
/// around it.
#[derive(Clone)]
pub(super) struct Place<'a> {
    pub(super) json: &'a Json,
    base: Rc<Url>,
    pub(super) draft: Draft,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Draft {
    Four,
    Seven,
    Of2019,
    Of2020,
}

/// The index of all schemas that a `$ref` can name.
pub(super) struct Documents<'a> {
    /// By absolute address, and by the name of a reference as it is written.
    places: HashMap<String, Place<'a>>,
    budget: &'a Budget,
}

impl<'a> Documents<'a> {
    /// Indexes `root` and its imports. Also returns the place of `root`.
    pub(super) fn new(
        root: &'a Json,
        imports: &'a [(String, Json)],
        budget: &'a Budget,
    ) -> Result<(Self, Place<'a>), Invalid> {
        let mut this = Self {
            places: HashMap::new(),
            budget,
        };
        // Relative references need some base URL, even if the schema has no `$id`.
        let nowhere =
            Url::parse("schema://registry/").map_err(|why| Invalid::Other(why.to_string()))?;
        let root = this.add(root, nowhere, Draft::Seven)?;
        for (name, json) in imports {
            let address = this.join(&root.base, name)?;
            let address = address.unwrap_or_else(|| Url::clone(&root.base));
            let place = this.add(json, address, root.draft)?;
            this.places.insert(name.clone(), place);
        }
        Ok((this, root))
    }

    /// Indexes one document under `address`. `draft` applies unless it has a `$schema`.
    fn add(
        &mut self,
        json: &'a Json,
        mut address: Url,
        draft: Draft,
    ) -> Result<Place<'a>, Invalid> {
        let draft = match json.text_at("$schema") {
            Some(it) if it.contains("draft-04") => Draft::Four,
            Some(it) if it.contains("2019-09") => Draft::Of2019,
            Some(it) if it.contains("2020-12") => Draft::Of2020,
            Some(_) => Draft::Seven,
            None => draft,
        };
        address.set_fragment(None);
        let key = address.to_string();
        let base = Rc::new(address);
        let place = self.enter(&Place { json, base, draft }, json)?;
        self.places.entry(key).or_insert_with(|| place.clone());
        self.index(&place)?;
        Ok(place)
    }

    /// Remembers each schema that has an id or an anchor.
    fn index(&mut self, place: &Place<'a>) -> Result<(), Invalid> {
        let id = id_of(place.json, place.draft);
        let anchors = ["$anchor", "$dynamicAnchor"].map(|key| place.json.text_at(key));
        let anchor = id.and_then(|it| it.split_once('#')).map(|it| it.1);
        let mut keys = Vec::from_iter(
            id.filter(|it| !it.starts_with('#'))
                .map(|_| place.base.to_string()),
        );
        keys.extend(
            anchors
                .into_iter()
                .chain([anchor])
                .flatten()
                .map(|it| format!("{}#{it}", place.base)),
        );
        for key in keys {
            self.budget.spend_on(&key)?;
            self.places.entry(key).or_insert_with(|| place.clone());
        }
        let members = place
            .json
            .as_object()
            .into_iter()
            .flat_map(|it| it.values());
        for json in members.chain(place.json.as_array().into_iter().flatten()) {
            self.index(&self.enter(place, json)?)?;
        }
        Ok(())
    }

    /// Resolves `relative` against `base`; `None` if it is no valid URL.
    fn join(&self, base: &Url, relative: &str) -> Result<Option<Url>, Invalid> {
        check_name_length(relative)?;
        check_name_length(base.as_str())?;
        self.budget.spend(32 + base.as_str().len() / 4)?;
        Ok(base.join(relative).ok())
    }

    /// The place of a value within `outer`. An id in the value changes its base URL.
    pub(super) fn enter(&self, outer: &Place<'a>, json: &'a Json) -> Result<Place<'a>, Invalid> {
        let mut place = Place {
            json,
            ..outer.clone()
        };
        if let Some(id) = id_of(json, outer.draft)
            && let Some(mut base) = self.join(&outer.base, id)?
        {
            base.set_fragment(None);
            place.base = Rc::new(base);
        }
        Ok(place)
    }

    /// Resolves the `$ref` `target` that occurs at `from`. Its fragment is empty, an anchor or a
    /// JSON Pointer.
    pub(super) fn find(
        &self,
        from: &Place<'a>,
        target: &str,
    ) -> Result<Option<Place<'a>>, Invalid> {
        let (name, fragment) = target.split_once('#').unwrap_or((target, ""));
        let address = match name {
            "" => Some(from.base.to_string()),
            _ => self.join(&from.base, name)?.map(String::from),
        };
        let document = address.and_then(|it| self.places.get(&it));
        let Some(document) = document.or_else(|| self.places.get(name)) else {
            return Ok(self.places.get(target).cloned());
        };
        let fragment = percent_decode_str(fragment).decode_utf8_lossy();
        let Some(pointer) = fragment.strip_prefix('/') else {
            let anchored = || self.places.get(&format!("{}#{fragment}", document.base));
            return Ok(if fragment.is_empty() {
                Some(document)
            } else {
                anchored()
            }
            .cloned());
        };
        let mut place = document.clone();
        for key in pointer.split('/') {
            let item = || place.json.as_array()?.get(key.parse::<usize>().ok()?);
            let Some(json) = place
                .json
                .get(&key.replace("~1", "/").replace("~0", "~"))
                .or_else(item)
            else {
                return Ok(None);
            };
            place = self.enter(&place, json)?;
        }
        Ok(Some(place))
    }
}

fn id_of(json: &Json, draft: Draft) -> Option<&str> {
    json.text_at(if draft == Draft::Four { "id" } else { "$id" })
}
