//! Copies the schemas of a registry with their ids and version numbers.
//!
//! The target's registry stays writable, so a promotion has nothing to switch. Instead, it gives out
//! its own ids only far above those of the source. That also protects the ids which a lost source has
//! given out last, and which copied records may contain although their schemas never arrived.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::registry::{Entry, Failure, Listing, Place, Registry};
use super::scope::{Scope, fail_on};
use barnabas_base::logging::{info, warn};
use barnabas_base::units::counted;
use barnabas_os::clock;

const LOGGER: &str = "barnabas::mirror";

/// At least so many ids lie between the source's highest one and the target's own.
const ID_GAP: u32 = 100_000;
/// Without a new id, the registries are compared once in this many intervals.
const INTERVALS_PER_COMPARISON: u32 = 15;
/// The pause between two is also at least this many times as long as the source's listing takes.
const PAUSE_FACTOR: u32 = 10;
/// Each level takes a request, so a comparison covers only so many known subjects, in turn.
const LEVELS_PER_COMPARISON: usize = 100;

pub(super) struct SchemaCopier {
    source: Registry,
    target: Registry,
    at_source: Listing,
    at_target: Listing,
    /// The source's highest id before the last comparison.
    highest_id: Option<i64>,
    next_comparison: Instant,
    listing_time: Duration,
    /// When the level of each subject was last compared.
    compared_levels: BTreeMap<String, Instant>,
    /// The hashes at source and target of schemas that are the same, but printed differently.
    equal_contents: BTreeSet<(u64, u64)>,
}

impl SchemaCopier {
    /// Fails for a wrong address or right, and if an id stands for two schemas.
    pub(super) async fn connect(source: Registry, target: Registry) -> Result<Self, String> {
        let mut copier = Self {
            source,
            target,
            at_source: Listing::new(),
            at_target: Listing::new(),
            highest_id: None,
            next_comparison: clock::now(),
            listing_time: Duration::ZERO,
            compared_levels: BTreeMap::new(),
            equal_contents: BTreeSet::new(),
        };
        copier.list().await?;
        copier.check_rights().await?;
        fail_on(copier.id_conflicts().await?)?;
        Ok(copier)
    }

    /// Tests the right to import, and that to register one schema, with requests that change nothing.
    async fn check_rights(&self) -> Result<(), String> {
        let reserved = self.target.reserve_ids(0).await;
        reserved.map_err(|why| match why.status {
            Some(404 | 405) => "--registry must be the registry of Barnabas 0.7.0 or later".into(),
            _ => why.message,
        })?;
        let Some(place) = self.at_source.keys().next() else {
            return Ok(());
        };
        let schema = self.source.version(place).await?;
        match self.target.try_import(place, &schema).await {
            Err(why) if why.status == Some(403) => Err(why.message),
            _ => Ok(()),
        }
    }

    /// Asks the source only for its highest id, unless that has changed or a comparison is due.
    pub(super) async fn copy_changes(
        &mut self,
        scope: &Scope,
        interval: Duration,
    ) -> Result<(), String> {
        let highest_id = self.ask_for_highest_id().await?;
        let is_due = clock::now() >= self.next_comparison;
        if !is_due && highest_id.is_some() && highest_id == self.highest_id {
            return Ok(());
        }
        let levels = if is_due { LEVELS_PER_COMPARISON } else { 0 };
        let problems = self.compare(scope, levels).await?;
        self.highest_id = highest_id;
        if is_due {
            let pause = interval * INTERVALS_PER_COMPARISON;
            self.next_comparison = clock::now() + pause.max(self.listing_time * PAUSE_FACTOR);
        }
        fail_on(problems)
    }

    pub(super) async fn copy_all(&mut self, scope: &Scope) -> Result<(), String> {
        fail_on(self.compare(scope, usize::MAX).await?)
    }

    /// A remark if the target lacked versions at the last listing.
    pub(super) fn remark(&self, scope: &Scope) -> Option<String> {
        let mut missing = Vec::from_iter(&self.at_source);
        missing.retain(|(place, entry)| {
            let own = self.at_target.get(place);
            own.is_none_or(|it| it.id != entry.id) && !is_of_topic(&place.subject, &scope.promoted)
        });
        let (first, _) = missing.first()?;
        Some(format!(
            "the target lacks {} of schemas, such as {first}. With --execute, they are copied first",
            counted(missing.len(), "version")
        ))
    }

    /// Copies what differs, and returns what cannot be copied. `levels` is the number of known
    /// subjects whose levels are compared again.
    async fn compare(&mut self, scope: &Scope, levels: usize) -> Result<Vec<String>, Failure> {
        self.list().await?;
        let mut problems = self.id_conflicts().await?;
        if !problems.is_empty() {
            return Ok(problems);
        }
        self.reserve_ids().await?;
        let mut wanted = Vec::from_iter(self.at_source.iter());
        wanted.retain(|it| !is_of_topic(&it.0.subject, &scope.promoted));
        // A schema is younger than those to which it refers.
        wanted.sort_by_key(|it| it.1.id);
        let import = async |place: &Place, entry: Entry| self.import(place, entry, scope).await;
        problems.extend(in_any_order(wanted.clone(), import).await?);
        wanted.retain(|it| it.1.is_deleted);
        wanted.reverse();
        let delete = async |place: &Place, entry: Entry| self.delete(place, entry).await;
        problems.extend(in_any_order(wanted, delete).await?);
        problems.extend(self.copy_levels(scope, levels).await?);
        Ok(problems)
    }

    async fn list(&mut self) -> Result<(), Failure> {
        // The target is first, so that its outage causes no work at the source.
        self.at_target = self.target.list(&self.at_target).await?;
        let started = clock::now();
        self.at_source = self.source.list(&self.at_source).await?;
        self.listing_time = clock::now() - started;
        let listed = self.at_source.len();
        self.at_source.retain(|it, _| !it.subject.starts_with(":."));
        if self.at_source.len() < listed {
            warn!("subjects in contexts are not copied, since Barnabas has no contexts");
        }
        Ok(())
    }

    /// `None` for a source without schemas.
    async fn ask_for_highest_id(&self) -> Result<Option<i64>, Failure> {
        match self.at_source.values().map(|it| it.id).max() {
            Some(known) => self.source.highest_id(known).await.map(Some),
            None => Ok(None),
        }
    }

    /// On the way back, the highest id of the source includes those that it has reserved itself.
    async fn reserve_ids(&self) -> Result<(), Failure> {
        let highest = self.ask_for_highest_id().await?.unwrap_or(0);
        let limit = u32::try_from(highest).ok().and_then(|it| {
            let limit = it.checked_add(ID_GAP)?.checked_next_multiple_of(ID_GAP)?;
            i32::try_from(limit).ok()
        });
        match limit {
            Some(limit) => self.target.reserve_ids(limit).await,
            None => {
                warn!("the source's ids are too high to keep the target's own ids apart from them");
                Ok(())
            }
        }
    }

    /// One sentence for each id under which the target has another schema.
    async fn id_conflicts(&mut self) -> Result<Vec<String>, Failure> {
        let own = BTreeMap::from_iter(self.at_target.iter().map(|it| (it.1.id, it)));
        let mut conflicts = BTreeMap::new();
        for (place, entry) in &self.at_source {
            let Some(&(own_place, own)) = own.get(&entry.id) else {
                continue;
            };
            let hashes = (entry.content_hash, own.content_hash);
            if hashes.0 == hashes.1 || self.equal_contents.contains(&hashes) {
                continue;
            }
            // Only the target's parser can show whether two texts are the same schema.
            let schema = self.source.version(place).await?;
            match self.target.try_import(own_place, &schema).await {
                Ok(()) => drop(self.equal_contents.insert(hashes)),
                Err(why) if why.status == Some(422) => {
                    let id = entry.id;
                    let conflict = format!(
                        "the id {id} stands for {place} at the source, but for another schema at \
                         the target, {own_place}. Copied records would be read with the wrong \
                         schema. Delete the target's permanently, or use an empty registry"
                    );
                    conflicts.insert(id, conflict);
                }
                Err(why) => return Err(why),
            }
        }
        Ok(conflicts.into_values().collect())
    }

    async fn import(&self, place: &Place, entry: Entry, scope: &Scope) -> Result<(), Failure> {
        match self.at_target.get(place) {
            Some(own) if own.id != entry.id => self.set_aside(place, *own, scope).await?,
            Some(own) if entry.is_deleted || !own.is_deleted => return Ok(()),
            Some(_) | None => {}
        }
        let schema = self.source.version(place).await?;
        self.target.import(place, &schema).await?;
        info!("copied {place}, with the id {}", entry.id);
        Ok(())
    }

    /// Moves a version that only the target has to another subject, where its id still resolves. It
    /// has never reached the second site, or the source has deleted it for good and used its number
    /// again. A subject that only shares its name with one of the source is refused instead.
    async fn set_aside(&self, place: &Place, own: Entry, scope: &Scope) -> Result<(), Failure> {
        let first = Place {
            subject: place.subject.clone(),
            version: 0,
        };
        let mut earlier = self.at_source.range(first..place.clone());
        let has_common_past =
            earlier.any(|(at, it)| self.at_target.get(at).is_some_and(|own| own.id == it.id));
        if !has_common_past && !is_of_topic(&place.subject, &scope.copied) {
            let message =
                "the target has a subject of its own with this name; delete it permanently";
            return Err(Failure {
                status: Some(409),
                message: message.to_owned(),
            });
        }
        let aside = Place {
            subject: format!("{}.{}-stray", place.subject, own.id),
            version: place.version,
        };
        let schema = self.target.version(place).await?;
        // Another mirror, or an earlier attempt, may have replaced the version since the listing.
        if schema["id"] != own.id {
            return Ok(());
        }
        self.target.import(&aside, &schema).await?;
        if self.target.is_live(place).await? {
            self.target.delete(place, false).await?;
        }
        self.target.delete(place, true).await?;
        warn!(
            "the source has another schema as {place}, so the target's, with the id {}, is now {aside}",
            own.id
        );
        Ok(())
    }

    async fn delete(&self, place: &Place, entry: Entry) -> Result<(), Failure> {
        let listed = self.at_target.get(place);
        if listed.is_some_and(|it| it.id == entry.id && it.is_deleted) {
            return Ok(());
        }
        // The pages of a listing can shift and omit a live version, and its import may have failed.
        if self.source.is_live(place).await?
            || !self.target.is_live(place).await?
            || self.target.version(place).await?["id"] != entry.id
        {
            return Ok(());
        }
        self.target.delete(place, false).await?;
        info!("deleted {place}");
        Ok(())
    }

    /// Compares the global level, that of each new subject, and the `count` oldest others.
    async fn copy_levels(&mut self, scope: &Scope, count: usize) -> Result<Vec<String>, Failure> {
        let mut subjects = BTreeSet::from_iter(self.at_source.keys().map(|it| &it.subject));
        subjects.retain(|it| !is_of_topic(it, &scope.promoted));
        self.compared_levels.retain(|it, _| subjects.contains(it));
        let new = subjects.len() - self.compared_levels.len();
        let mut subjects = Vec::from_iter(subjects);
        subjects.sort_by_key(|it| self.compared_levels.get(*it));
        subjects.truncate(new.saturating_add(count));

        let mut problems = Vec::new();
        for subject in [None].into_iter().chain(subjects.into_iter().map(Some)) {
            match self.copy_level(subject.map(String::as_str)).await {
                Err(why) if why.is_outage() => return Err(why),
                copied => problems.extend(copied.err().map(String::from)),
            }
            let compared = subject.map(|it| (it.clone(), clock::now()));
            self.compared_levels.extend(compared);
        }
        Ok(problems)
    }

    async fn copy_level(&self, subject: Option<&str>) -> Result<(), Failure> {
        let level = self.source.level(subject).await?;
        let is_unknown = subject.is_none() && level.is_none();
        if !is_unknown && self.target.level(subject).await? != level {
            self.target.set_level(subject, level.as_deref()).await?;
        }
        Ok(())
    }
}

/// Applies `step` to each version, and repeats the refused ones as long as others succeed, since
/// references dictate an order that the ids need not show. Returns the remaining refusals.
async fn in_any_order(
    mut versions: Vec<(&Place, &Entry)>,
    step: impl AsyncFn(&Place, Entry) -> Result<(), Failure>,
) -> Result<Vec<String>, Failure> {
    loop {
        let mut refused = Vec::new();
        let mut problems = Vec::new();
        for &(place, entry) in &versions {
            match step(place, *entry).await {
                Ok(()) => {}
                Err(why) if why.is_outage() => return Err(why),
                Err(why) => {
                    refused.push((place, entry));
                    problems.push(format!("{place}: {}", why.message));
                }
            }
        }
        if refused.len() == versions.len() {
            return Ok(problems);
        }
        versions = refused;
    }
}

/// Whether a subject has the schemas of the keys or values of one of these topics.
fn is_of_topic(subject: &str, topics: &BTreeSet<String>) -> bool {
    let topic = subject.strip_suffix("-value");
    let topic = topic.or_else(|| subject.strip_suffix("-key"));
    topic.is_some_and(|it| topics.contains(it))
}
