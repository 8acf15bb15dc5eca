//! Stores the claims of declared resources (see `metadata/claims.rs`).
//!
//! Brokers send them as an IncrementalAlterConfigs. From any other principal, that request fails as
//! it does for each unknown topic: a claim would let its sender have any ACL deleted.

use barnabas_metadata::claims;
use barnabas_metadata::record::Record;
use barnabas_security::audit::Requester;
use barnabas_security::principal::Principal;

use super::configs::{ResultsByResource, config_record};
use super::decision::{ControllerResult, Decision};
use super::requests::{ConfigOp, IncrementalAlterConfigs};

/// Whether a request comes from the declared resources, and changes nothing but claims.
pub(super) fn is_change_of_claims(
    requester: &Requester,
    request: &IncrementalAlterConfigs,
) -> bool {
    let [(resource, changes)] = &request.resources[..] else {
        return false;
    };
    requester.principal() == Principal::DECLARED.to_string()
        && *resource == claims::resource()
        && changes.iter().all(|it| claims::is_claim(&it.name))
}

pub(super) fn change_claims(
    request: &IncrementalAlterConfigs,
) -> ControllerResult<ResultsByResource> {
    let resource = claims::resource();
    let changes = request.resources.iter().flat_map(|(_, changes)| changes);
    let records = changes.map(|change| {
        let value = (change.op != ConfigOp::Delete).then(String::new);
        Record::from(config_record(&resource, &change.name, value))
    });
    let records = records.collect();
    let decision = Decision::new(records, vec![(resource, Ok(()))])?;
    Ok(decision.without_records_if(request.validate_only))
}
