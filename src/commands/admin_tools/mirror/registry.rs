//! The requests of the mirror to one schema registry. Those that read keep to what the registries of
//! Confluent, Redpanda, Karapace and Apicurio have in common.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Map, Value, json};

use barnabas_os::clock;
use barnabas_tool_support::registry_client::RegistryClient;
use barnabas_tool_support::session::ClientProperties;

/// The schemas in one response.
const PAGE_SCHEMAS: usize = 200;
const TOO_MANY_REQUESTS: u16 = 429;
/// These outlast a limit for each minute.
const THROTTLED_PAUSE: Duration = Duration::from_secs(1);
const THROTTLED_ATTEMPTS_MAX: u32 = 70;

pub(super) struct Registry {
    /// "the source's registry" or "the target's registry".
    name: &'static str,
    client: RegistryClient,
}

/// One version of a subject.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) subject: String,
    pub(super) version: i64,
}

/// What is at a [`Place`]. The text is not kept, so that a large registry takes little memory.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    pub(super) id: i64,
    pub(super) content_hash: u64,
    pub(super) is_deleted: bool,
}

pub(super) type Listing = BTreeMap<Place, Entry>;

pub(super) struct Failure {
    /// The HTTP status; `None` without a response.
    pub(super) status: Option<u16>,
    pub(super) message: String,
}

impl Registry {
    pub(super) fn new(
        name: &'static str,
        urls: &str,
        properties: &ClientProperties,
    ) -> Result<Self, String> {
        let client = RegistryClient::new(urls, &properties.values());
        let client = client.map_err(|why| format!("{name}: {why}"))?;
        Ok(Self { name, client })
    }

    /// The id of the cluster that stores the schemas, if the registry tells it.
    pub(super) async fn cluster_id(&self) -> Result<Option<String>, Failure> {
        let metadata = self.find("/v1/metadata/id").await?.unwrap_or_default();
        let id = metadata["scope"]["clusters"]["kafka-cluster"].as_str();
        Ok(id.map(str::to_owned))
    }

    /// All versions, with the soft-deleted ones. `earlier` saves requests to some registries.
    pub(super) async fn list(&self, earlier: &Listing) -> Result<Listing, Failure> {
        match self.list_in_pages().await {
            // Redpanda has no list of all schemas, and a page of large ones can exceed our limit.
            Err(why) if why.status.is_none() || !why.is_outage() => {
                self.list_by_subject(earlier).await
            }
            listed => listed,
        }
    }

    /// Not all registries mark the deleted versions, so the live ones are listed separately.
    async fn list_in_pages(&self) -> Result<Listing, Failure> {
        let mut all = self.pages(true).await?;
        let live = self.pages(false).await?;
        // Karapace takes `deleted` the other way round. Otherwise this is a version that was
        // registered just now, which costs one slow listing.
        if live.keys().any(|it| !all.contains_key(it)) {
            return Err(self.malformed("fewer schemas with the deleted ones than without"));
        }
        for (place, entry) in &mut all {
            entry.is_deleted = !live.contains_key(place);
        }
        Ok(all)
    }

    async fn pages(&self, with_deleted: bool) -> Result<Listing, Failure> {
        let mut listing = Listing::new();
        let mut offset = 0;
        loop {
            let path =
                format!("/schemas?deleted={with_deleted}&offset={offset}&limit={PAGE_SCHEMAS}");
            let page = self.get_list(&path).await?;
            let known = listing.len();
            for item in &page {
                let (place, entry) = self.parse_version(item)?;
                listing.insert(place, entry);
            }
            // A registry may return shorter pages than it was asked for, or ignore the offset.
            if listing.len() == known {
                return Ok(listing);
            }
            offset += page.len();
        }
    }

    async fn list_by_subject(&self, earlier: &Listing) -> Result<Listing, Failure> {
        let mut listing = Listing::new();
        let subjects = self.get_list("/subjects?deleted=true").await?;
        for subject in subjects.iter().filter_map(Value::as_str) {
            let all = self.version_numbers(subject, true).await?;
            let live = self.version_numbers(subject, false).await?;
            // Versions change only if their subject is deleted for good and used again. So those
            // below an unchanged one are not read again.
            let mut is_unchanged = false;
            for &version in all.iter().rev() {
                let subject = subject.to_owned();
                let place = Place { subject, version };
                let known = earlier.get(&place).copied();
                let mut entry = match known.filter(|_| is_unchanged) {
                    Some(entry) => entry,
                    None => self.parse_version(&self.version(&place).await?)?.1,
                };
                is_unchanged = known.is_some_and(|it| it.id == entry.id);
                entry.is_deleted = !live.contains(&version);
                listing.insert(place, entry);
            }
        }
        Ok(listing)
    }

    async fn version_numbers(
        &self,
        subject: &str,
        with_deleted: bool,
    ) -> Result<BTreeSet<i64>, Failure> {
        let path = format!(
            "/subjects/{}/versions?deleted={with_deleted}",
            encode(subject)
        );
        let numbers = self.find(&path).await?.unwrap_or_default();
        let numbers = numbers.as_array().into_iter().flatten();
        Ok(numbers.filter_map(Value::as_i64).collect())
    }

    fn parse_version(&self, item: &Value) -> Result<(Place, Entry), Failure> {
        let fields = (
            item["subject"].as_str(),
            item["version"].as_i64(),
            item["id"].as_i64(),
        );
        let (Some(subject), Some(version), Some(id)) = fields else {
            return Err(self.malformed("a schema without a subject, a version or an id"));
        };
        let mut hasher = DefaultHasher::new();
        content_of(item).to_string().hash(&mut hasher);
        let entry = Entry {
            id,
            content_hash: hasher.finish(),
            is_deleted: false,
        };
        let subject = subject.to_owned();
        Ok((Place { subject, version }, entry))
    }

    /// The schema at a place, also if it is soft-deleted.
    pub(super) async fn version(&self, place: &Place) -> Result<Value, Failure> {
        let path = format!("{}?deleted=true", place.path());
        self.call("GET", &path, None).await
    }

    pub(super) async fn is_live(&self, place: &Place) -> Result<bool, Failure> {
        Ok(self.find(&place.path()).await?.is_some())
    }

    /// The highest id that the registry has given out or reserved, given one that it has. If it does
    /// not say, the result shows at least whether the next id exists.
    pub(super) async fn highest_id(&self, known: i64) -> Result<i64, Failure> {
        let path = format!("/schemas/ids/{known}?fetchMaxId=true");
        let found = self.find(&path).await?;
        if let Some(id) = found.and_then(|it| it["maxId"].as_i64()) {
            return Ok(id);
        }
        let next = known.saturating_add(1);
        match self.find(&format!("/schemas/ids/{next}")).await {
            Ok(found) => Ok(found.map_or(known, |_| next)),
            Err(why) if why.is_outage() => Err(why),
            // The mirror may not read that schema.
            Err(_) => Ok(known),
        }
    }

    /// The compatibility level that is set for a subject, or the global one.
    pub(super) async fn level(&self, subject: Option<&str>) -> Result<Option<String>, Failure> {
        let path = config_path(subject);
        let level = self.level_at(&path).await?;
        // Apicurio answers NONE for a subject without a level of its own.
        if subject.is_some() && level.as_deref() == Some("NONE") {
            let in_force = self
                .level_at(&format!("{path}?defaultToGlobal=true"))
                .await?;
            return Ok(level.filter(|own| in_force.is_none_or(|it| it == *own)));
        }
        Ok(level)
    }

    async fn level_at(&self, path: &str) -> Result<Option<String>, Failure> {
        let config = self.find(path).await?.unwrap_or_default();
        Ok(config["compatibilityLevel"].as_str().map(str::to_owned))
    }

    pub(super) async fn set_level(
        &self,
        subject: Option<&str>,
        level: Option<&str>,
    ) -> Result<(), Failure> {
        let body = level.map(|it| json!({ "compatibility": it }));
        let method = if body.is_some() { "PUT" } else { "DELETE" };
        self.call(method, &config_path(subject), body).await?;
        Ok(())
    }

    /// Registers `schema`, a result of [`Self::version`], with its id at this place.
    pub(super) async fn import(&self, place: &Place, schema: &Value) -> Result<(), Failure> {
        self.register(place, schema, "import=true").await
    }

    /// Fails as [`Self::import`] would, and changes nothing.
    pub(super) async fn try_import(&self, place: &Place, schema: &Value) -> Result<(), Failure> {
        self.register(place, schema, "import=true&dryRun=true")
            .await
    }

    async fn register(&self, place: &Place, schema: &Value, query: &str) -> Result<(), Failure> {
        let mut body = content_of(schema);
        body["id"] = schema["id"].clone();
        body["version"] = place.version.into();
        let path = format!("/subjects/{}/versions?{query}", encode(&place.subject));
        self.call("POST", &path, Some(body)).await.map(drop)
    }

    pub(super) async fn delete(&self, place: &Place, is_permanent: bool) -> Result<(), Failure> {
        let path = format!("{}?permanent={is_permanent}", place.path());
        self.call("DELETE", &path, None).await.map(drop)
    }

    /// Makes the registry give out only ids above this one.
    pub(super) async fn reserve_ids(&self, id: i32) -> Result<(), Failure> {
        let body = json!({ "id": id });
        let reserved = self.call("PUT", "/schemas/highest-id", Some(body)).await;
        reserved.map(drop)
    }

    async fn get_list(&self, path: &str) -> Result<Vec<Value>, Failure> {
        let Value::Array(items) = self.call("GET", path, None).await? else {
            return Err(self.malformed("no list; check its URL"));
        };
        Ok(items)
    }

    /// Like a GET, with `None` for what does not exist.
    async fn find(&self, path: &str) -> Result<Option<Value>, Failure> {
        match self.call("GET", path, None).await {
            Err(why) if why.status == Some(404) => Ok(None),
            found => found.map(Some),
        }
    }

    async fn call(
        &self,
        method: &'static str,
        path: &str,
        body: Option<Value>,
    ) -> Result<Value, Failure> {
        let name = self.name;
        let body = body.map(|it| it.to_string()).unwrap_or_default();
        let (status, text) = self.send(method, path, body).await.map_err(|why| {
            let hint = if why.contains("UnknownIssuer") {
                "; set schema.registry.ssl.truststore.location in the properties of that side"
            } else {
                ""
            };
            Failure {
                status: None,
                message: format!("{name}: {why}{hint}"),
            }
        })?;
        let json = serde_json::from_str::<Value>(&text);
        if status == 200 {
            return json.map_err(|_| self.malformed("no JSON; check its URL"));
        }
        let json = json.unwrap_or_default();
        let reason = format!("{:.300}", json["message"].as_str().unwrap_or(&text));
        let hint = match status {
            401 => "; set basic.auth.user.info=USER:PASSWORD in the properties of that side",
            _ => "",
        };
        Err(Failure {
            status: Some(status),
            message: format!("{name} responds to {method} {path} with {status}: {reason:?}{hint}"),
        })
    }

    /// Waits out the limit that hosted registries have on the rate of requests.
    async fn send(
        &self,
        method: &'static str,
        path: &str,
        body: String,
    ) -> Result<(u16, String), String> {
        for _ in 1..THROTTLED_ATTEMPTS_MAX {
            match self
                .client
                .call(method, path.to_owned(), body.clone())
                .await?
            {
                (TOO_MANY_REQUESTS, _) => clock::sleep(THROTTLED_PAUSE).await,
                response => return Ok(response),
            }
        }
        self.client.call(method, path.to_owned(), body).await
    }

    fn malformed(&self, what: &str) -> Failure {
        Failure {
            status: Some(200),
            message: format!("{} returns {what}", self.name),
        }
    }
}

impl Place {
    fn path(&self) -> String {
        let subject = encode(&self.subject);
        format!("/subjects/{subject}/versions/{}", self.version)
    }
}

impl std::fmt::Display for Place {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "version {} of {:?}", self.version, self.subject)
    }
}

impl Failure {
    /// Whether other requests would fail too.
    pub(super) fn is_outage(&self) -> bool {
        matches!(self.status, None | Some(401 | 408 | 429 | 500 | 502..))
    }
}

impl From<Failure> for String {
    fn from(failure: Failure) -> Self {
        failure.message
    }
}

/// The members that make up a schema, without those that registries may omit.
fn content_of(item: &Value) -> Value {
    let mut content = Map::new();
    for key in ["metadata", "references", "ruleSet", "schema", "schemaType"] {
        let value = &item[key];
        if !value.is_null() && *value != json!([]) && *value != "AVRO" {
            content.insert(key.to_owned(), value.clone());
        }
    }
    content.into()
}

fn config_path(subject: Option<&str>) -> String {
    subject.map_or_else(
        || "/config".to_owned(),
        |it| format!("/config/{}", encode(it)),
    )
}

fn encode(subject: &str) -> String {
    utf8_percent_encode(subject, NON_ALPHANUMERIC).to_string()
}
