//! The private APIs for mirrored topics. A broker that lacks them closes the connection.

use bytes::Bytes;

use super::client::Admin;
use super::outcome::{Outcome, check};
use super::transport::Transport;
use barnabas_client::{Callable, ClientError, Target};
use barnabas_protocol::codec::Field;
use barnabas_protocol::mirror::{
    self, Append, ELEMENTS_MAX, GroupOffsets, LinkChange, MirroredTopic, Position, Report, Verdict,
};
use barnabas_protocol::private_apis::{
    AlterMirrorsRequest, DescribeMirrorsRequest, MirrorOffsetsRequest, MirrorRecordsRequest,
    PrivateResponse, ReportMirrorsRequest,
};

/// A change writes up to two records for each partition and one more, and the controller writes at
/// most 10,000 for a request with several topics.
const CHANGED_PARTITIONS_MAX: usize = 3000;

impl<T: Transport> Admin<T> {
    /// The topics that are or were mirrored, with the reports that one broker has for them.
    pub async fn describe_mirrors(
        &mut self,
        broker: Target,
    ) -> Result<Vec<MirroredTopic>, ClientError> {
        self.call_privately(broker, &DescribeMirrorsRequest::default())
            .await
    }

    /// Changes links. Each change comes with the number of partitions of its topic.
    pub async fn alter_mirrors(
        &mut self,
        changes: &[(LinkChange, usize)],
    ) -> Result<Vec<Outcome>, ClientError> {
        let mut verdicts = Vec::new();
        for part in parts(changes, CHANGED_PARTITIONS_MAX, |it| it.1) {
            let items = Vec::from_iter(part.iter().map(|it| it.0.clone()));
            let request = AlterMirrorsRequest(mirror::encode(&items).into());
            verdicts.extend(self.call_privately(Target::Any, &request).await?);
        }
        outcomes(&verdicts, changes.len())
    }

    /// Sends appends with their batches to the leader of their partitions.
    pub async fn mirror_records_at(
        &mut self,
        leader: Target,
        appends: Vec<(Append, Bytes)>,
    ) -> Result<Vec<Outcome<Position>>, ClientError> {
        let count = appends.len();
        let requests = parts(&appends, ELEMENTS_MAX, |_| 1);
        let requests = Vec::from_iter(requests.into_iter().map(records_request));
        // The batches keep the whole response of their source in memory.
        drop(appends);
        let mut positions: Vec<Position> = Vec::new();
        for request in requests {
            positions.extend(self.call_privately(leader, &request).await?);
        }
        check_count(positions.len(), count)?;
        let positions = positions.into_iter();
        Ok(positions
            .map(|it| it.verdict.result().map(|()| it))
            .collect())
    }

    /// Sends the offsets of groups to their coordinator.
    pub async fn mirror_offsets_at(
        &mut self,
        coordinator: Target,
        groups: &[GroupOffsets],
    ) -> Result<Vec<Outcome>, ClientError> {
        let mut verdicts = Vec::new();
        for part in parts(groups, ELEMENTS_MAX, |it| 1 + it.partitions.len()) {
            let request = MirrorOffsetsRequest(mirror::encode(&part.to_vec()).into());
            verdicts.extend(self.call_privately(coordinator, &request).await?);
        }
        outcomes(&verdicts, groups.len())
    }

    pub async fn report_mirrors_at(
        &mut self,
        broker: Target,
        reports: &[Report],
    ) -> Result<Vec<Outcome>, ClientError> {
        let mut verdicts = Vec::new();
        for part in parts(reports, ELEMENTS_MAX, Report::elements) {
            let request = ReportMirrorsRequest(mirror::encode(&part.to_vec()).into());
            verdicts.extend(self.call_privately(broker, &request).await?);
        }
        outcomes(&verdicts, reports.len())
    }

    async fn call_privately<R: Callable<Response = PrivateResponse>, Item: Field>(
        &mut self,
        target: Target,
        request: &R,
    ) -> Result<Vec<Item>, ClientError> {
        let response = self.call(target, request, |it| it.error_code).await?;
        if response.error_code != 0 {
            let reason = String::from_utf8_lossy(&response.content);
            check(response.error_code, Some(&reason))?;
        }
        mirror::decode(&response.content).map_err(|why| malformed(why.to_string()))
    }
}

fn records_request(appends: &[(Append, Bytes)]) -> MirrorRecordsRequest {
    let items = appends.iter().map(|(append, batches)| Append {
        batch_bytes: batches.len().try_into().unwrap_or(i32::MAX),
        ..append.clone()
    });
    let mut body = mirror::encode(&Vec::from_iter(items));
    body.reserve_exact(appends.iter().map(|it| it.1.len()).sum());
    for (_, batches) in appends {
        body.extend_from_slice(batches);
    }
    MirrorRecordsRequest(body.into())
}

/// Divides a list into parts whose weights add up to at most `max`. A heavier item is a part of its
/// own.
fn parts<T>(mut items: &[T], max: usize, weight: impl Fn(&T) -> usize) -> Vec<&[T]> {
    let mut parts = Vec::new();
    while !items.is_empty() {
        let mut sum = 0;
        let fits = |it: &&T| {
            sum += weight(it);
            sum <= max
        };
        let (part, rest) = items.split_at(items.iter().take_while(fits).count().max(1));
        parts.push(part);
        items = rest;
    }
    parts
}

fn outcomes(verdicts: &[Verdict], count: usize) -> Result<Vec<Outcome>, ClientError> {
    check_count(verdicts.len(), count)?;
    Ok(verdicts.iter().map(Verdict::result).collect())
}

fn check_count(results: usize, items: usize) -> Result<(), ClientError> {
    if results == items {
        Ok(())
    } else {
        Err(malformed(format!(
            "it has {results} results for {items} items"
        )))
    }
}

fn malformed(reason: String) -> ClientError {
    let address = "a broker".to_owned();
    ClientError::Malformed { address, reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_divided_by_weight_and_loses_nothing() {
        let divided = parts(&[2, 3, 9, 1, 4, 1], 5, |it| *it);
        assert_eq!(divided, [&[2, 3][..], &[9], &[1, 4], &[1]]);
    }
}
