//! Describes and changes the options of brokers.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value, json};

use super::topic_changes::done;
use crate::brokers::Role;
use crate::context::Context;
use crate::failure::{Answer, Failure};
use barnabas_admin::configs::{ConfigChange, Keys, Resource, ResourceType};
use barnabas_admin::{Attempts, Mode};
use barnabas_base::NodeId;
use barnabas_config::describe::ConfigSource;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Broker {
    id: i32,
}

/// The configuration resource of the broker `id`. Fails unless that broker is unfenced.
fn running(ctx: &Context, id: i32) -> Result<Resource, Failure> {
    if !ctx.image().is_alive(NodeId(id)) {
        return Err(Failure::unavailable(format_args!(
            "Broker {id} does not run."
        )));
    }
    Ok(Resource::new(ResourceType::Broker, id.to_string()))
}

pub(super) async fn describe(ctx: &Context, Broker { id }: Broker) -> Answer {
    let described = ctx
        .reader()
        .await?
        .describe_configs(&[running(ctx, id)?], Keys::All)
        .await?
        .pop();
    let options = described.transpose()?.into_iter().flatten().map(|it| {
        let (source, is_own) = match it.source {
            Some(ConfigSource::DynamicBroker) => ("this broker", true),
            Some(ConfigSource::DynamicDefaultBroker) => ("all brokers", true),
            Some(ConfigSource::StaticBroker) => ("startup", false),
            Some(_) | None => ("default", false),
        };
        json!({
            "name": it.name, "value": it.value, "source": source, "own": is_own,
            "sensitive": it.is_sensitive, "readOnly": it.is_read_only,
        })
    });
    Ok(json!({"options": Value::from_iter(options)}))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewOptions {
    /// The id of a broker, or `None` for the options that apply to all brokers.
    id: Option<i32>,
    values: BTreeMap<String, Option<String>>,
}

pub(super) async fn set(ctx: &Context, new: NewOptions) -> Answer {
    // A controller would store the values without the checks of a broker.
    if matches!(ctx.shared.brokers.role, Role::Controller(_)) {
        return Err(Failure::invalid(
            "Use the console of a broker to change the options of brokers.",
        ));
    }
    let resource = new
        .id
        .map_or_else(|| Ok(Resource::all_brokers()), |id| running(ctx, id))?;
    let changes = [ConfigChange {
        resource,
        values: Vec::from_iter(new.values),
    }];
    done(
        ctx.writer(Attempts::Single)
            .await?
            .alter_configs(&changes, Mode::Execute)
            .await?,
    )
}
