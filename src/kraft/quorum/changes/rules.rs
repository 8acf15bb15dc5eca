//! Decides which changes of the voters are allowed (AddVoterHandler, RemoveVoterHandler).

use std::collections::BTreeMap;
use std::fmt;

use crate::storage::members::{LISTENERS_MAX, Member, Members, TEXT_BYTES_MAX, are_within_limits};
use barnabas_base::{NodeId, Uuid};
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::records::control::VoterEndpoint;

/// A controller with one particular metadata directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoterKey {
    pub id: NodeId,
    pub directory: Uuid,
}

/// A change that an operator requests.
#[derive(Clone, Debug)]
pub enum VoterChange {
    Add(VoterKey, Vec<VoterEndpoint>),
    Remove(VoterKey),
}

/// Why a controller cannot count towards a majority now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Absence {
    #[error("{0}")]
    Unreachable(String),
    #[error("it has not yet copied the metadata log")]
    Lagging,
    #[error("it runs an earlier release")]
    EarlierRelease,
}

impl VoterChange {
    pub fn voter(&self) -> VoterKey {
        match self {
            Self::Add(voter, _) | Self::Remove(voter) => *voter,
        }
    }

    /// Checks the request without regard to the current voters. `listener` is the name of the
    /// listener on which voters reach each other.
    pub(super) fn validate(&self, listener: &str) -> Result<(), Refusal> {
        let invalid = |message: String| Err(Refusal::new(ErrorCode::InvalidRequest, message));
        let VoterKey { id, directory } = self.voter();
        match self {
            Self::Add(..) if directory == Uuid::ZERO || id.0 < 0 => {
                invalid("Add voter request didn't include a valid voter".into())
            }
            Self::Remove(_) if directory == Uuid::ZERO => {
                invalid("Remove voter request didn't include a valid voter".into())
            }
            Self::Add(_, endpoints) if !are_within_limits(endpoints) => invalid(format!(
                "A voter has at most {LISTENERS_MAX} listeners, whose names and hosts have at most \
                 {TEXT_BYTES_MAX} bytes."
            )),
            Self::Add(_, endpoints) if endpoints.iter().all(|it| it.name != listener) => {
                let given = endpoints.iter();
                let given =
                    given.map(|it| format!("ListenerName({})={}:{}", it.name, it.host, it.port));
                invalid(format!(
                    "Add voter request didn't include the endpoint (Endpoints(endpoints={{{}}})) \
                     for the default listener ListenerName({listener})",
                    given.collect::<Vec<_>>().join(", ")
                ))
            }
            Self::Add(..) | Self::Remove(_) => Ok(()),
        }
    }

    /// Returns the voters after this change.
    pub(super) fn apply(&self, voters: &Members, kraft_version: i16) -> Result<Members, Refusal> {
        if kraft_version == 0 {
            let verb = match self {
                Self::Add(..) => "adding",
                Self::Remove(_) => "removing",
            };
            let message = format!(
                "Cluster doesn't support {verb} voter because the kraft.version feature is 0"
            );
            return Err(Refusal::new(ErrorCode::UnsupportedVersion, message));
        }
        let mut next = by_id(voters);
        let voter = self.voter();
        let known = voters.get_node(&voter.id.0).map(|it| it.directory);
        match self {
            Self::Add(..) if known.is_some() => {
                let message = format!(
                    "The voter id for {voter} is already part of the set of voters {}.",
                    keys(voters)
                );
                return Err(Refusal::new(ErrorCode::DuplicateVoter, message));
            }
            Self::Add(_, endpoints) => {
                next.insert(voter.id.0, Member::new(voter.directory, endpoints.clone()))
            }
            Self::Remove(_) if known != Some(voter.directory) || next.len() == 1 => {
                let message = format!(
                    "Cannot remove voter {voter} from the set of voters {}",
                    keys(voters)
                );
                return Err(Refusal::new(ErrorCode::VoterNotFound, message));
            }
            Self::Remove(_) => next.remove(&voter.id.0),
        };
        Ok(next.into())
    }

    /// Refuses a change after which the quorum could not commit. Kafka executes such a removal, and
    /// then has no leader until the absent voters return.
    pub(super) fn check_presence(
        &self,
        next: &Members,
        absent: &[(NodeId, Absence)],
    ) -> Result<(), Refusal> {
        let voter = self.voter();
        let (code, message) = match absent.iter().find(|(id, _)| *id == voter.id) {
            Some((_, Absence::Lagging)) => (
                ErrorCode::RequestTimedOut,
                format!("Aborted add voter operation for {voter} since it is lagging behind"),
            ),
            Some((_, why)) => (
                ErrorCode::RequestTimedOut,
                format!("New voter {voter} is not ready to receive requests: {why}"),
            ),
            None => match reason_against(next, absent) {
                Some(reason) => (ErrorCode::InvalidRequest, reason),
                None => return Ok(()),
            },
        };
        Err(Refusal::new(code, message))
    }
}

/// Why the change to the voters `next` is refused while the `absent` ones cannot take part.
fn reason_against(next: &Members, absent: &[(NodeId, Absence)]) -> Option<String> {
    if let Some((id, _)) = absent.iter().find(|(_, it)| *it == Absence::EarlierRelease) {
        return Some(format!(
            "The voters cannot change while controller {id} runs an earlier release. Upgrade it first."
        ));
    }
    let ids: Vec<i32> = next.voter_ids().collect();
    let present = ids.len() - absent.len();
    let majority = ids.len() / 2 + 1;
    let reasons = absent
        .iter()
        .map(|(id, why)| format!("controller {id}: {why}"));
    (present < majority).then(|| {
        format!(
            "The quorum would lose its majority: the voters {ids:?} need {majority} of them, but \
             only {present} can take part ({}). Start or remove the absent voters first.",
            reasons.collect::<Vec<_>>().join("; ")
        )
    })
}

/// The refusal of a change while another one is under way.
pub(super) fn change_in_progress() -> Refusal {
    let message = "Request timed out waiting for leader to handle previous voter change request";
    Refusal::new(ErrorCode::RequestTimedOut, message)
}

pub(super) fn by_id(voters: &Members) -> BTreeMap<i32, Member> {
    voters.nodes().map(|(id, it)| (*id, it.clone())).collect()
}

/// The ids and directories of the voters, as Kafka's error messages list them.
fn keys(voters: &Members) -> String {
    let keys = voters.nodes().map(|(id, member)| {
        let id = NodeId(*id);
        let directory = member.directory;
        VoterKey { id, directory }.to_string()
    });
    format!("[{}]", keys.collect::<Vec<_>>().join(", "))
}

impl fmt::Display for VoterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "ReplicaKey(id={}, directoryId={})",
            self.id, self.directory
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(id: u8) -> VoterKey {
        VoterKey {
            id: NodeId(id.into()),
            directory: Uuid([id; 16]),
        }
    }

    fn voters(ids: &[u8]) -> Members {
        let member = |id: &u8| (i32::from(*id), Member::new(key(*id).directory, Vec::new()));
        ids.iter().map(member).collect::<BTreeMap<_, _>>().into()
    }

    fn add(id: u8) -> VoterChange {
        VoterChange::Add(key(id), Vec::new())
    }

    fn down(id: i32) -> (NodeId, Absence) {
        (NodeId(id), Absence::Unreachable("refused".into()))
    }

    fn code<T: fmt::Debug>(result: Result<T, Refusal>) -> ErrorCode {
        result.unwrap_err().code
    }

    #[test]
    fn a_change_adds_or_removes_one_voter() {
        assert_eq!(add(2).apply(&voters(&[1]), 1), Ok(voters(&[1, 2])));
        let removal = VoterChange::Remove(key(1));
        assert_eq!(removal.apply(&voters(&[1, 2]), 1), Ok(voters(&[2])));
        let refused = removal.apply(&voters(&[1, 2]), 0);
        assert_eq!(code(refused), ErrorCode::UnsupportedVersion);
    }

    #[test]
    fn a_replaced_disk_needs_the_removal_of_the_former_one() {
        let new_disk = VoterKey {
            directory: Uuid::ONE,
            ..key(2)
        };
        let addition = VoterChange::Add(new_disk, Vec::new()).apply(&voters(&[1, 2]), 1);
        assert_eq!(code(addition), ErrorCode::DuplicateVoter);
        let removal = VoterChange::Remove(new_disk).apply(&voters(&[1, 2]), 1);
        assert_eq!(code(removal), ErrorCode::VoterNotFound);
    }

    #[test]
    fn the_last_voter_stays() {
        let removal = VoterChange::Remove(key(1)).apply(&voters(&[1]), 1);
        assert_eq!(code(removal), ErrorCode::VoterNotFound);
    }

    #[test]
    fn a_change_must_leave_a_majority_that_can_take_part() {
        let removal = VoterChange::Remove(key(9));
        let refusal = removal.check_presence(&voters(&[1, 3]), &[down(3)]);
        let refusal = refusal.unwrap_err();
        assert!(
            refusal
                .message_or_default()
                .contains("controller 3: refused")
        );
        assert_eq!(
            removal.check_presence(&voters(&[1, 2, 3]), &[down(3)]),
            Ok(())
        );
        let four = voters(&[1, 2, 3, 4]);
        assert_eq!(add(4).check_presence(&four, &[down(3)]), Ok(()));
        let refused = add(4).check_presence(&four, &[down(2), down(3)]);
        assert_eq!(code(refused), ErrorCode::InvalidRequest);
    }

    #[test]
    fn a_new_voter_must_be_ready_and_no_voter_of_an_earlier_release() {
        let four = voters(&[1, 2, 3, 4]);
        for absent in [down(4), (NodeId(4), Absence::Lagging)] {
            let refused = add(4).check_presence(&four, &[absent]);
            assert_eq!(code(refused), ErrorCode::RequestTimedOut);
        }
        let refused = add(4).check_presence(&four, &[(NodeId(2), Absence::EarlierRelease)]);
        assert_eq!(code(refused), ErrorCode::InvalidRequest);
    }
}
