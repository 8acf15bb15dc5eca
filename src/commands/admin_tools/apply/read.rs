//! Reads the current state of the declared resources from a running cluster. A kind of resource
//! that is not declared needs no request, and so no permission.

use barnabas_admin::acls::AclFilter;
use barnabas_admin::configs::{Keys, Resource, ResourceType, own_values};
use barnabas_admin::declared::resources::Resources;
use barnabas_admin::declared::state::{ClusterState, ExistingTopic};
use barnabas_admin::{Admin, Outcome, separate};
use barnabas_base::text::printable;
use barnabas_client::ClientError;
use barnabas_config::OptionValues;
use barnabas_protocol::error::{ErrorCode, Refusal};

pub(super) async fn read_state(
    admin: &mut Admin,
    resources: &Resources,
) -> Result<ClusterState, String> {
    let mut state = ClusterState::default();
    if !resources.topics.is_empty() {
        read_topics(admin, resources, &mut state).await?;
    }
    let names = Vec::from_iter(resources.groups.iter().map(|it| it.name.clone()));
    let options = read_options(admin, (ResourceType::Group, "group"), &names).await?;
    state.groups.extend(names.into_iter().zip(options));
    if !resources.users.is_empty() {
        read_credentials(admin, &mut state).await?;
        read_acls(admin, resources, &mut state).await?;
    }
    if !resources.quotas.is_empty() {
        let quotas = answer(admin.describe_quotas(&[]).await)?;
        for it in quotas.map_err(unreadable("the quotas"))? {
            state.quotas.insert(it.entity, it.values);
        }
    }
    Ok(state)
}

async fn read_topics(
    admin: &mut Admin,
    resources: &Resources,
    state: &mut ClusterState,
) -> Result<(), String> {
    let names = Vec::from_iter(resources.topics.iter().map(|it| it.name.as_str()));
    let described = admin.metadata(Some(&names)).await;
    let mut topics = described.map_err(|error| error.to_string())?.topics;
    topics.retain(|topic| topic.error != Some(ErrorCode::UnknownTopicOrPartition));
    if let Some((name, code)) = topics.iter().find_map(|it| Some((&it.name, it.error?))) {
        return Err(unreadable(&format!("the topic {name}"))(code.into()));
    }
    let names = Vec::from_iter(topics.iter().map(|it| it.name.clone()));
    let options = read_options(admin, (ResourceType::Topic, "topic"), &names).await?;
    for (topic, options) in topics.into_iter().zip(options) {
        let first = topic.partitions.iter().min_by_key(|it| it.index);
        let existing = ExistingTopic {
            partitions: topic.partitions.len(),
            replicas: first.map_or(0, |it| it.replicas.len()),
            options,
        };
        state.topics.insert(topic.name, existing);
    }
    Ok(())
}

/// The options that are set on each of these resources itself, without inherited values. `noun`
/// names the kind of resource in errors.
async fn read_options(
    admin: &mut Admin,
    (kind, noun): (ResourceType, &str),
    names: &[String],
) -> Result<Vec<OptionValues>, String> {
    let resources = Vec::from_iter(names.iter().map(|name| Resource::new(kind, name)));
    let described = admin.describe_configs(&resources, Keys::All).await;
    let described = described.map_err(|error| error.to_string())?;
    let options = resources.iter().zip(described).map(|(resource, entries)| {
        let subject = format!("the options of the {noun} {}", resource.name);
        Ok(own_values(resource, entries.map_err(unreadable(&subject))?))
    });
    options.collect()
}

/// Records which SCRAM mechanisms each user has. The cluster does not reveal the credentials.
async fn read_credentials(admin: &mut Admin, state: &mut ClusterState) -> Result<(), String> {
    let users = answer(admin.describe_users(&[]).await)?;
    for user in users.map_err(unreadable("the users"))? {
        for mechanism in user.credentials.iter().filter_map(|it| it.mechanism) {
            let key = (user.name.clone(), mechanism as i8);
            state.credentials.insert(key, None);
        }
    }
    Ok(())
}

/// Reads all ACLs. A cluster without an authorizer is an error only if the file declares ACLs.
async fn read_acls(
    admin: &mut Admin,
    resources: &Resources,
    state: &mut ClusterState,
) -> Result<(), String> {
    match answer(admin.describe_acls(AclFilter::ALL).await)? {
        Err(refusal) if refusal.code == ErrorCode::SecurityDisabled => {
            let lines = resources.users.iter().flat_map(|user| user.acls.values());
            if let Some(place) = lines.min().map(|line| resources.place(*line)) {
                return Err(format!(
                    "{place}: ACLs need an authorizer, and the cluster has none"
                ));
            }
        }
        acls => state.acls.extend(acls.map_err(unreadable("the ACLs"))?),
    }
    Ok(())
}

/// Separates the two kinds of errors: the outer one means that the cluster has not responded, and
/// the inner one that it has refused the request.
fn answer<T>(called: Result<T, ClientError>) -> Result<Outcome<T>, String> {
    separate(called).map_err(|error| error.to_string())
}

/// Returns a function that turns a refusal to read `subject` into an error message.
fn unreadable(subject: &str) -> impl Fn(Refusal) -> String {
    move |refusal| printable(&format!("{subject} cannot be read: {refusal}"))
}
