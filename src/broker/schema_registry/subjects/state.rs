//! The subjects, schema ids and settings that result from applying the records of `_schemas`.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use crate::subjects::annotations::Annotations;
use crate::subjects::content::{ANNOTATION_KEYS, Content, Hash, Reference};
use crate::subjects::record::{Key, Record};
use barnabas_schemas::json::{Json, Object};
use barnabas_schemas::schema::Format;

/// The members of a schema record that `Version` interprets.
const KNOWN_FIELDS: [&str; 9] = [
    "subject",
    "version",
    "id",
    "schemaType",
    "references",
    "metadata",
    "ruleSet",
    "schema",
    "deleted",
];

#[derive(Clone, Debug)]
pub(crate) struct Version {
    pub number: i32,
    pub id: i32,
    pub content: Arc<Content>,
    pub is_deleted: bool,
    /// The members of its record that are not used here. They stay when the record is written
    /// again.
    pub other_fields: Vec<(String, Json)>,
}

/// The schema that an id stands for.
#[derive(Debug)]
pub(crate) struct Registered {
    pub content: Arc<Content>,
    /// The subjects and versions that have this id.
    pub uses: BTreeSet<(String, i32)>,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    /// The versions of each subject, in order. No list is empty.
    pub subjects: BTreeMap<String, Vec<Version>>,
    pub ids: HashMap<i32, Registered>,
    /// Pairs of a GUID and an id; the next field has those of a fingerprint. Both find the ids of a
    /// schema by its content.
    by_guid: BTreeSet<(Hash, i32)>,
    by_fingerprint: BTreeSet<(u64, i32)>,
    referrers: BTreeSet<Referrer>,
    /// The config of each subject. Here and in `modes`, the key `None` has the global one.
    configs: HashMap<Option<String>, Object>,
    modes: HashMap<Option<String>, String>,
    /// For each key, the other byte sequences in which older or other registries have written it.
    /// Deleting the key needs a tombstone for each.
    spellings: HashMap<Key, Vec<Vec<u8>>>,
    pub highest_id: i32,
}

/// A reference of the schema with `id` to a version of a subject. The fields are in this order so
/// that the references to one version form a range.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Referrer {
    subject: String,
    version: i32,
    id: i32,
}

impl Referrer {
    fn new(reference: &Reference, id: i32) -> Self {
        Self {
            subject: reference.subject.clone(),
            version: reference.version,
            id,
        }
    }
}

/// Why a record was skipped, or applied only in part.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Oddity {
    UnknownKey,
    InvalidValue,
    OtherContext,
    SecondSchemaOfId,
}

impl Oddity {
    pub(crate) fn describe(self) -> &'static str {
        match self {
            Self::UnknownKey => "have a key of an unknown type, and are skipped",
            Self::InvalidValue => "have an invalid value, and are skipped",
            Self::OtherContext => "belong to contexts, which are not supported, and are skipped",
            Self::SecondSchemaOfId => "give an id to a second schema; the id keeps its first one",
        }
    }
}

impl Version {
    pub(crate) fn to_record(&self, subject: &str) -> Record {
        let content = &self.content;
        let mut value = Json::object([
            ("subject", subject.into()),
            ("version", self.number.into()),
            ("id", self.id.into()),
            (
                "schemaType",
                Some(content.type_name.as_str())
                    .filter(|it| *it != Format::Avro.name())
                    .into(),
            ),
        ]);
        content.add_to(&mut value, &content.text);
        self.other_fields
            .iter()
            .for_each(|(key, it)| value.set(key, it.clone()));
        value.set("deleted", self.is_deleted);
        Key::Schema(subject.to_owned(), self.number).with_value(&value)
    }

    fn read(number: i32, value: &Json) -> Option<Self> {
        let references = value
            .get("references")
            .and_then(Json::as_array)
            .unwrap_or_default();
        let content = Content::new(
            value
                .text_at("schemaType")
                .unwrap_or_else(|| Format::Avro.name()),
            value.text_at("schema")?.to_owned(),
            references
                .iter()
                .map(Reference::read)
                .collect::<Option<_>>()?,
            Annotations::read(value, ANNOTATION_KEYS),
        );
        let others = value
            .as_object()?
            .iter()
            .filter(|it| !KNOWN_FIELDS.contains(&it.0.as_str()));
        Some(Self {
            number,
            id: value.get("id")?.as_number()?,
            content: Arc::new(content),
            is_deleted: value
                .get("deleted")
                .and_then(Json::as_bool)
                .unwrap_or(false),
            other_fields: others.map(|it| (it.0.clone(), it.1.clone())).collect(),
        })
    }
}

// Records.
impl State {
    /// Applies one record of the topic. A record without a value deletes its key.
    pub(crate) fn apply(&mut self, record: &Record) -> Result<(), Oddity> {
        let parse = |bytes| Json::parse_stored(str::from_utf8(bytes).ok()?).ok();
        let json = parse(&record.key).ok_or(Oddity::UnknownKey)?;
        if json
            .text_at("subject")
            .is_some_and(|it| it.starts_with(":."))
        {
            return Err(Oddity::OtherContext);
        }
        let key = Key::read(&json).ok_or(Oddity::UnknownKey)?;
        if key == Key::Noop {
            return Ok(());
        }
        self.note_spelling(&key, record);
        let value = record
            .value
            .as_deref()
            .map(|it| parse(it).ok_or(Oddity::InvalidValue));
        match value.transpose()? {
            Some(value) => self.set(key, value).unwrap_or(Err(Oddity::InvalidValue)),
            None => {
                self.remove(key);
                Ok(())
            }
        }
    }

    /// Tracks a key that is encoded differently from ours, until a tombstone with the same bytes
    /// removes it.
    fn note_spelling(&mut self, key: &Key, record: &Record) {
        if record.key != key.encode() {
            let spellings = self.spellings.entry(key.clone()).or_default();
            spellings.retain(|it| *it != record.key);
            spellings.extend(record.value.as_ref().map(|_| record.key.clone()));
            if spellings.is_empty() {
                self.spellings.remove(key);
            }
        }
    }

    /// Applies a record that has a value. Returns `None` if the value lacks a required member.
    fn set(&mut self, key: Key, value: Json) -> Option<Result<(), Oddity>> {
        match key {
            Key::Schema(subject, number) => {
                // The id counts as taken even if its schema cannot be read.
                self.highest_id = self.highest_id.max(value.get("id")?.as_number()?);
                return Some(self.add_version(subject, Version::read(number, &value)?));
            }
            Key::Config(subject) => {
                let mut config = value.as_object()?.clone();
                config.retain(|key, it| key != "subject" && *it != Json::Null);
                self.configs.insert(subject, config);
            }
            Key::Mode(subject) => drop(
                self.modes
                    .insert(subject, value.text_at("mode")?.to_owned()),
            ),
            Key::DeleteSubject(subject) => {
                let last: i32 = value.get("version")?.as_number()?;
                let versions = self.subjects.get_mut(&subject).into_iter().flatten();
                versions.for_each(|it| it.is_deleted |= it.number <= last);
            }
            Key::ClearSubject(subject) => {
                for (subject, number) in self.deleted_versions(subject.as_deref()) {
                    self.remove_version(&subject, number);
                }
            }
            Key::HighestId => self.highest_id = self.highest_id.max(value.get("id")?.as_number()?),
            Key::Noop => {}
        }
        Some(Ok(()))
    }

    fn remove(&mut self, key: Key) {
        match key {
            Key::Schema(subject, number) => self.remove_version(&subject, number),
            Key::Config(subject) => drop(self.configs.remove(&subject)),
            Key::Mode(subject) => drop(self.modes.remove(&subject)),
            Key::DeleteSubject(_) | Key::ClearSubject(_) | Key::HighestId | Key::Noop => {}
        }
    }

    /// Adds or replaces a version. If its id already stands for another schema, the version keeps
    /// its own content, the id keeps the first, and an error reports that.
    fn add_version(&mut self, subject: String, mut version: Version) -> Result<(), Oddity> {
        self.remove_version(&subject, version.number);
        let id = version.id;
        let content = &version.content;
        let registered = self.ids.entry(id).or_insert_with(|| {
            self.by_guid.insert((content.guid, id));
            self.by_fingerprint.insert((content.fingerprint, id));
            self.referrers
                .extend(content.references.iter().map(|it| Referrer::new(it, id)));
            Registered {
                content: content.clone(),
                uses: BTreeSet::new(),
            }
        });
        registered.uses.insert((subject.clone(), version.number));
        let is_same = registered.content.is_same(content);
        if is_same {
            version.content = registered.content.clone();
        }
        let versions = self
            .subjects
            .entry(subject)
            .or_insert_with(|| Vec::with_capacity(1));
        versions.insert(
            versions.partition_point(|it| it.number < version.number),
            version,
        );
        is_same.then_some(()).ok_or(Oddity::SecondSchemaOfId)
    }

    /// Removes a version, and its id if no other version has that.
    fn remove_version(&mut self, subject: &str, number: i32) {
        let Some(versions) = self.subjects.get_mut(subject) else {
            return;
        };
        let Ok(at) = versions.binary_search_by_key(&number, |it| it.number) else {
            return;
        };
        let id = versions.remove(at).id;
        if versions.is_empty() {
            self.subjects.remove(subject);
        }
        let is_unused = self.ids.get_mut(&id).is_some_and(|it| {
            it.uses.remove(&(subject.to_owned(), number));
            it.uses.is_empty()
        });
        if is_unused && let Some(Registered { content, .. }) = self.ids.remove(&id) {
            self.by_guid.remove(&(content.guid, id));
            self.by_fingerprint.remove(&(content.fingerprint, id));
            for it in &content.references {
                self.referrers.remove(&Referrer::new(it, id));
            }
        }
    }

    /// The tombstones that delete a key. There is one for each way in which the key has been
    /// written, because compaction compares bytes, and would otherwise keep an older value.
    pub(crate) fn tombstones(&self, key: &Key) -> impl Iterator<Item = Record> + use<> {
        let others = self.spellings.get(key).cloned().unwrap_or_default();
        others
            .into_iter()
            .chain([key.encode()])
            .map(|key| Record { key, value: None })
    }
}

// Lookups.
impl State {
    /// All versions of a subject, including the soft-deleted ones.
    pub(crate) fn versions(&self, subject: &str) -> &[Version] {
        self.subjects.get(subject).map_or(&[], Vec::as_slice)
    }

    /// The versions of a subject, beginning with the latest.
    pub(crate) fn newest_first(
        &self,
        subject: &str,
        with_deleted: bool,
    ) -> impl Iterator<Item = &Version> + use<'_> {
        self.versions(subject)
            .iter()
            .rev()
            .filter(move |it| with_deleted || !it.is_deleted)
    }

    pub(crate) fn latest(&self, subject: &str) -> Option<&Version> {
        self.newest_first(subject, false).next()
    }

    pub(crate) fn version(&self, subject: &str, number: i32) -> Option<&Version> {
        let versions = self.versions(subject);
        versions.get(
            versions
                .binary_search_by_key(&number, |it| it.number)
                .ok()?,
        )
    }

    /// The soft-deleted versions of one subject, or of all.
    pub(crate) fn deleted_versions(&self, subject: Option<&str>) -> Vec<(String, i32)> {
        let subjects = self
            .subjects
            .iter()
            .filter(|it| subject.is_none_or(|subject| subject == it.0));
        let versions =
            subjects.flat_map(|(subject, versions)| versions.iter().map(move |it| (subject, it)));
        versions
            .filter(|it| it.1.is_deleted)
            .map(|it| (it.0.clone(), it.1.number))
            .collect()
    }

    /// The subjects and versions that have this schema id.
    pub(crate) fn uses(
        &self,
        id: i32,
        with_deleted: bool,
    ) -> impl Iterator<Item = (&str, &Version)> {
        let uses = self.ids.get(&id).into_iter().flat_map(|it| &it.uses);
        let uses = uses.filter_map(|(subject, number)| {
            Some((subject.as_str(), self.version(subject, *number)?))
        });
        uses.filter(move |it| with_deleted || !it.1.is_deleted)
    }

    /// The versions of one subject that have an id; the latest is first.
    pub(crate) fn uses_in<'a>(
        &'a self,
        id: i32,
        subject: &'a str,
    ) -> impl Iterator<Item = &'a Version> {
        let range = (subject.to_owned(), i32::MIN)..=(subject.to_owned(), i32::MAX);
        let uses = self.ids.get(&id).map(|it| it.uses.range(range).rev());
        uses.into_iter()
            .flatten()
            .filter_map(move |it| self.version(subject, it.1))
    }

    pub(crate) fn ids_with_guid(&self, guid: Hash) -> impl Iterator<Item = i32> + use<'_> {
        self.by_guid
            .range((guid, i32::MIN)..=(guid, i32::MAX))
            .map(|it| it.1)
    }

    pub(crate) fn ids_with_fingerprint(&self, words: u64) -> impl Iterator<Item = i32> + use<'_> {
        self.by_fingerprint
            .range((words, i32::MIN)..=(words, i32::MAX))
            .map(|it| it.1)
    }

    /// The ids of the schemas that refer to this version.
    pub(crate) fn referrers(
        &self,
        subject: &str,
        number: i32,
    ) -> impl Iterator<Item = i32> + use<'_> {
        let bound = |id| Referrer {
            subject: subject.to_owned(),
            version: number,
            id,
        };
        self.referrers
            .range(bound(i32::MIN)..=bound(i32::MAX))
            .map(|it| it.id)
    }

    pub(crate) fn config(&self, subject: Option<&str>) -> Option<&Object> {
        self.configs.get(&subject.map(str::to_owned))
    }

    pub(crate) fn mode(&self, subject: Option<&str>) -> Option<&str> {
        self.modes
            .get(&subject.map(str::to_owned))
            .map(String::as_str)
    }
}
