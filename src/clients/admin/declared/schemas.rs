//! Gives a schema registry the declared schemas, through its REST API. No version is ever removed.

use std::collections::HashMap;
use std::pin::Pin;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::mistakes::printable;
use super::resources::{Resources, Subject};
use barnabas_schemas::json::Json;
use barnabas_schemas::level::Level;

/// The future of an HTTP call: the status and the body of the response, or why there is none.
type Called<'a> = Pin<Box<dyn Future<Output = Result<(u16, String), String>> + Send + 'a>>;

/// Sends HTTP requests to a schema registry.
pub trait RegistryApi: Sync {
    /// Returns the status and the body, or why there is no response.
    fn call(&self, method: &'static str, target: String, body: String) -> Called<'_>;
}

#[derive(Debug, Default)]
pub struct Outcome {
    /// One line for each change that was made, or that a dry run would make.
    pub changes: Vec<String>,
    pub refusals: Vec<String>,
    /// Why the rest was not tried.
    pub unavailable: Option<String>,
}

impl Outcome {
    pub fn into_result(self) -> Result<(), Vec<String>> {
        let errors = Vec::from_iter(self.refusals.into_iter().chain(self.unavailable));
        errors.is_empty().then_some(()).ok_or(errors)
    }
}

enum Failure {
    /// The registry has rejected this subject. The other subjects are still tried.
    Refused(String),
    /// The registry cannot be used, so the remaining subjects are not tried.
    Unavailable(String),
}

/// Registers the declared schemas that the registry lacks, and sets their compatibility levels. A
/// dry run only reports what it would change.
pub async fn apply(api: &dyn RegistryApi, resources: &Resources, is_dry_run: bool) -> Outcome {
    let mut run = Run {
        api,
        is_dry_run,
        versions: HashMap::new(),
        outcome: Outcome::default(),
    };
    for subject in &resources.schemas {
        run.versions.insert(&subject.name, None);
        let describe = |why| {
            printable(&format!(
                "{}: subject {}: {why}",
                resources.place(subject.line),
                subject.name
            ))
        };
        match run.subject(subject).await {
            Ok(()) => {}
            Err(Failure::Refused(why)) => run.outcome.refusals.push(describe(why)),
            Err(Failure::Unavailable(why)) => {
                run.outcome.unavailable = Some(describe(why));
                break;
            }
        }
    }
    run.outcome
}

/// The state of one call of `apply`.
struct Run<'a> {
    api: &'a dyn RegistryApi,
    is_dry_run: bool,
    /// The version of the last schema of each declared subject, if the registry has it.
    versions: HashMap<&'a str, Option<i32>>,
    outcome: Outcome,
}

impl<'a> Run<'a> {
    /// Calls the registry, and returns the JSON of its response. Returns `None` if the registry
    /// reports that the subject or schema does not exist.
    async fn call(
        &self,
        method: &'static str,
        target: String,
        body: &Json,
    ) -> Result<Option<Json>, Failure> {
        let body = body
            .as_object()
            .map_or_else(String::new, |_| body.to_string());
        let (status, text) = self
            .api
            .call(method, target, body)
            .await
            .map_err(Failure::Unavailable)?;
        let not_a_registry = |_| {
            Failure::Unavailable(format!(
                "the response with the status {status} is not that of a schema registry"
            ))
        };
        let json = Json::parse(&text).map_err(not_a_registry)?;
        let message = format!("{:.600}", json.text_at("message").unwrap_or(&text));
        match (status, json.get("error_code").and_then(Json::as_number)) {
            (200, _) => Ok(Some(json)),
            (404, Some(40400..)) => Ok(None),
            (401 | 404 | 500.., _) => Err(Failure::Unavailable(message)),
            _ => Err(Failure::Refused(message)),
        }
    }

    /// Brings one subject up to date: first its compatibility level, then each missing version in
    /// order.
    async fn subject(&mut self, subject: &'a Subject) -> Result<(), Failure> {
        let path = utf8_percent_encode(&subject.name, NON_ALPHANUMERIC).to_string();
        let changes_before = self.outcome.changes.len();
        if let Some(level) = subject.level {
            self.set_level(&subject.name, &path, level).await?;
        }
        let references = self.references(subject)?;
        let mut version = None;
        for (source, text) in &subject.versions {
            let change = format!("register {source} under subject {}", subject.name);
            let Some(references) = references.clone() else {
                self.outcome.changes.push(change);
                continue;
            };
            let body = [
                ("schema", text.as_str().into()),
                ("schemaType", subject.format.name().into()),
                ("references", references),
            ];
            let body = Json::object(body);
            let mut found = self
                .call("POST", format!("/subjects/{path}?exact=true"), &body)
                .await?;
            if found.is_none() && !self.is_dry_run {
                self.call("POST", format!("/subjects/{path}/versions"), &body)
                    .await?;
                self.outcome.changes.push(change);
                found = self
                    .call("POST", format!("/subjects/{path}?exact=true"), &body)
                    .await?;
            } else if found.is_none() {
                let is_first_change = self.outcome.changes.len() == changes_before;
                self.test(&path, &body, is_first_change).await?;
                self.outcome.changes.push(change);
            }
            version = found.and_then(|it| it.get("version")?.as_number());
        }
        self.versions.insert(&subject.name, version);
        Ok(())
    }

    /// Asks the registry, in a dry run, whether it would accept a schema. An incompatibility counts
    /// only for the first change of a subject, because the registry compares with its present
    /// state, which lacks the earlier changes of the dry run.
    async fn test(&self, path: &str, body: &Json, is_first_change: bool) -> Result<(), Failure> {
        let target = format!("/compatibility/subjects/{path}/versions?verbose={is_first_change}");
        let verdict = self.call("POST", target, body).await?.unwrap_or_default();
        if !is_first_change || verdict.get("is_compatible") != Some(&Json::Bool(false)) {
            return Ok(());
        }
        let messages = verdict.get("messages").and_then(Json::as_array);
        let first = messages
            .and_then(|it| it.first()?.as_str())
            .unwrap_or_default();
        Err(Failure::Refused(format!(
            "the schema is invalid or incompatible: {first:.600}"
        )))
    }

    /// The references of a subject with their versions, as the registry expects them. Returns
    /// `None` in a dry run that has not registered a referenced schema.
    fn references(&self, subject: &Subject) -> Result<Option<Json>, Failure> {
        let mut references = Vec::new();
        for (name, target) in &subject.references {
            // A subject that is not in the file is referenced with the version -1, which means the
            // latest.
            let version = match self
                .versions
                .get(target.as_str())
                .copied()
                .unwrap_or(Some(-1))
            {
                Some(version) => version,
                None if self.is_dry_run => return Ok(None),
                None => {
                    return Err(Failure::Refused(format!(
                        "its reference {target} is not registered"
                    )));
                }
            };
            references.push(Json::object([
                ("name", name.as_str().into()),
                ("subject", target.as_str().into()),
                ("version", version.into()),
            ]));
        }
        Ok(Some(Json::Array(references)))
    }

    async fn set_level(&mut self, name: &str, path: &str, level: Level) -> Result<(), Failure> {
        let config = self
            .call("GET", format!("/config/{path}"), &Json::Null)
            .await?;
        if config.is_some_and(|it| it.text_at("compatibilityLevel") == Some(level.name())) {
            return Ok(());
        }
        if !self.is_dry_run {
            let body = Json::object([("compatibility", level.name().into())]);
            self.call("PUT", format!("/config/{path}"), &body).await?;
        }
        self.outcome.changes.push(format!(
            "set the compatibility of subject {name} to {}",
            level.name()
        ));
        Ok(())
    }
}
