//! Creates, renews and expires delegation tokens, and removes expired ones
//! (DelegationTokenControlManager). The API layer has checked the connection and the permissions.
//!
//! A token is valid up to its expiry time, which its owner and its renewers can move up to its
//! maximum time. All sums of times saturate.

use barnabas_base::logging::info;
use barnabas_metadata::record::{DelegationTokenRecord, Record, RemoveDelegationTokenRecord};
use barnabas_metadata::version::MetadataVersion;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::text::STRING_BYTES_MAX;
use barnabas_security::principal::Principal;
use barnabas_security::token::HmacIndex;
use barnabas_state_machine::Now;

use super::decision::{ControllerResult, Decision};
use super::requests::{AgeTokens, CreateToken, CreatedToken, ExpireToken, RenewToken};
use super::sessions::Deadline;
use super::state::ControllerState;

const LOGGER: &str = "barnabas::controller::tokens";

/// The number of expired tokens that one batch removes (MAX_RECORDS_PER_EXPIRATION in Kafka).
const MAX_REMOVALS: usize = 1_000;

/// The size of all principals of a token. Every user may create tokens, and Apache Kafka's nodes
/// cannot store a record of more than 8 MiB.
const PRINCIPALS_BYTES_MAX: usize = 1 << 20;
/// The memory of a token and of each of its principals, apart from their names.
const TOKEN_BYTES: usize = 256;
const PRINCIPAL_BYTES: usize = 48;

impl ControllerState {
    /// Handles CreateDelegationToken.
    pub(super) fn create_token(
        &mut self,
        now: Now,
        request: &CreateToken,
    ) -> ControllerResult<Result<CreatedToken, ErrorCode>> {
        let (record, token) = match self.new_token(now, request) {
            Ok(created) => created,
            Err(code) => return Decision::new(Vec::new(), Err(code)),
        };
        self.schedule_token_expiry(now);
        Decision::new(vec![record.into()], Ok(token))
    }

    fn new_token(
        &self,
        now: Now,
        request: &CreateToken,
    ) -> Result<(DelegationTokenRecord, CreatedToken), ErrorCode> {
        let hmacs = self.hmacs_if_enabled()?;
        if !request.renewers.iter().all(Principal::is_user) {
            return Err(ErrorCode::InvalidPrincipalType);
        }
        let settings = &self.settings.tokens;
        let lifetime_ms = limit_period(request.max_lifetime_ms, settings.max_lifetime_ms);
        let record = DelegationTokenRecord {
            owner: request.owner.to_string(),
            requester: request.requester.to_string(),
            renewers: request.renewers.iter().map(Principal::to_string).collect(),
            issue_timestamp: now.wall_ms,
            max_timestamp: now.wall_ms.saturating_add(lifetime_ms),
            expiration_timestamp: now
                .wall_ms
                .saturating_add(lifetime_ms.min(settings.expiry_time_ms)),
            token_id: (self.settings.random_uuid)().to_string(),
        };
        // Type and name fit into a string each, but the record has both in one.
        let lengths = || record.principals().map(str::len);
        if lengths().any(|length| length > STRING_BYTES_MAX)
            || lengths().sum::<usize>() > PRINCIPALS_BYTES_MAX
            || !self.has_memory_for(&record)
        {
            return Err(ErrorCode::InvalidRequest);
        }
        let token = CreatedToken {
            token_id: record.token_id.clone(),
            hmac: hmacs.hmac_of(&record.token_id).into(),
            issue_ms: record.issue_timestamp,
            expiry_ms: record.expiration_timestamp,
            max_ms: record.max_timestamp,
        };
        Ok((record, token))
    }

    /// Whether a new token fits into the memory limit for tokens. The limit exists because every
    /// node keeps all tokens and every user may create them. One requester may use a quarter of it.
    fn has_memory_for(&self, new: &DelegationTokenRecord) -> bool {
        let size = |token: &DelegationTokenRecord| {
            TOKEN_BYTES
                + token
                    .principals()
                    .map(|it| PRINCIPAL_BYTES + it.len())
                    .sum::<usize>()
        };
        let mut all = size(new);
        let mut own = size(new);
        for token in self.image.tokens.values() {
            all += size(token);
            if token.requester == new.requester {
                own += size(token);
            }
        }
        all.max(4 * own) <= self.settings.tokens.memory_bytes_max
    }

    /// Handles RenewDelegationToken, and returns the new expiry time.
    pub(super) fn renew_token(&self, now: Now, request: &RenewToken) -> ControllerResult<i64> {
        let token = self.token_with_hmac(&request.hmac)?;
        check_not_expired(token, now)?;
        check_renewer(token, &request.principal)?;
        let period_ms = limit_period(request.period_ms, self.settings.tokens.expiry_time_ms);
        move_expiry(token, now.wall_ms.saturating_add(period_ms))
    }

    /// Handles ExpireDelegationToken, and returns the new expiry time. As in Kafka, that may be later
    /// than a renewal would allow.
    pub(super) fn expire_token(&self, now: Now, request: &ExpireToken) -> ControllerResult<i64> {
        let token = self.token_with_hmac(&request.hmac)?;
        check_renewer(token, &request.principal)?;
        if request.period_ms < 0 {
            return Decision::new(vec![removal(token)], now.wall_ms);
        }
        check_not_expired(token, now)?;
        move_expiry(token, now.wall_ms.saturating_add(request.period_ms))
    }

    /// Moves the timestamps of all tokens back after a test has advanced the clock, and removes the
    /// tokens that have then expired. The stored timestamps must change, because clients compare
    /// them with their own clocks.
    pub(super) fn age_tokens(&self, now: Now, request: &AgeTokens) -> ControllerResult<()> {
        let earlier = |ms: i64| ms.saturating_sub(request.by_ms);
        let records = self.image.tokens.sorted().into_iter().map(|token| {
            let aged = DelegationTokenRecord {
                issue_timestamp: earlier(token.issue_timestamp),
                max_timestamp: earlier(token.max_timestamp),
                expiration_timestamp: earlier(token.expiration_timestamp),
                ..DelegationTokenRecord::clone(token)
            };
            // Look one millisecond ahead, so that a token that expires exactly now is already gone
            // for the requests that follow the jump.
            if aged.is_expired(now.wall_ms + 1) {
                removal(token)
            } else {
                aged.into()
            }
        });
        Decision::new(records.collect(), ())
    }

    /// Removes expired tokens, a limited number at a time.
    pub(super) fn remove_expired_tokens(&mut self, now: Now) -> Vec<Record> {
        let tokens = self.image.tokens.sorted().into_iter();
        let expired = tokens.filter(|token| token.is_expired(now.wall_ms));
        let records: Vec<_> = expired.take(MAX_REMOVALS).map(|it| removal(it)).collect();
        if records.len() == MAX_REMOVALS {
            self.sessions.timers.set(Deadline::TokenExpiry, now.instant);
        } else if !self.image.tokens.is_empty() {
            self.schedule_token_expiry(now);
        }
        if !records.is_empty() {
            info!(tokens = records.len(), "removed expired delegation tokens");
        }
        records
    }

    /// Updates the index of HMACs and the timer for a record that the image has replayed.
    pub(super) fn track_tokens(&mut self, record: &Record) {
        if let Record::DelegationToken(token) = record
            && let Some(hmacs) = &mut self.token_hmacs
        {
            hmacs.insert(&token.token_id);
        }
        if let Record::RemoveDelegationToken(removal) = record {
            if let Some(hmacs) = &mut self.token_hmacs {
                hmacs.remove(&removal.token_id);
            }
            if self.image.tokens.is_empty() {
                self.sessions.timers.cancel(&Deadline::TokenExpiry);
            }
        }
    }

    /// Indexes the tokens that earlier controllers have created, and starts the timer for them.
    pub(super) fn load_tokens(&mut self, now: Now) {
        if let Some(hmacs) = &mut self.token_hmacs {
            for token in self.image.tokens.sorted() {
                hmacs.insert(&token.token_id);
            }
        }
        if !self.image.tokens.is_empty() {
            self.schedule_token_expiry(now);
        }
    }

    /// Starts the timer unless it runs. An interval beyond the range of the clock never ends.
    fn schedule_token_expiry(&mut self, now: Now) {
        let interval = self.settings.tokens.expiry_check_interval;
        if !self.sessions.timers.is_set(&Deadline::TokenExpiry)
            && let Some(at) = now.instant.checked_add(interval)
        {
            self.sessions.timers.set(Deadline::TokenExpiry, at);
        }
    }

    fn hmacs_if_enabled(&self) -> Result<&HmacIndex, ErrorCode> {
        let hmacs = self.token_hmacs.as_ref();
        let hmacs = hmacs.ok_or(ErrorCode::DelegationTokenAuthDisabled)?;
        if self.metadata_version() < MetadataVersion::DELEGATION_TOKENS {
            return Err(ErrorCode::UnsupportedVersion);
        }
        Ok(hmacs)
    }

    fn token_with_hmac(&self, hmac: &[u8]) -> Result<&DelegationTokenRecord, ErrorCode> {
        let id = self.hmacs_if_enabled()?.find(hmac);
        let token = id.and_then(|id| self.image.tokens.get(id));
        Ok(token.ok_or(ErrorCode::DelegationTokenNotFound)?)
    }
}

/// A requested period of zero or less stands for the limit.
fn limit_period(requested_ms: i64, limit_ms: i64) -> i64 {
    match requested_ms {
        1.. => requested_ms.min(limit_ms),
        _ => limit_ms,
    }
}

fn check_not_expired(token: &DelegationTokenRecord, now: Now) -> Result<(), ErrorCode> {
    if token.is_expired(now.wall_ms) {
        Err(ErrorCode::DelegationTokenExpired)
    } else {
        Ok(())
    }
}

/// A requester who has created the token for another owner may change it only as a renewer.
fn check_renewer(token: &DelegationTokenRecord, principal: &Principal) -> Result<(), ErrorCode> {
    let principal = principal.to_string();
    if token.owner == principal || token.renewers.contains(&principal) {
        Ok(())
    } else {
        Err(ErrorCode::DelegationTokenOwnerMismatch)
    }
}

/// Sets the expiry time of a token to `wanted_ms`, but not beyond its maximum time.
fn move_expiry(token: &DelegationTokenRecord, wanted_ms: i64) -> ControllerResult<i64> {
    let expiration_timestamp = wanted_ms.min(token.max_timestamp);
    let record = DelegationTokenRecord {
        expiration_timestamp,
        ..token.clone()
    };
    Decision::new(vec![record.into()], expiration_timestamp)
}

fn removal(token: &DelegationTokenRecord) -> Record {
    let token_id = token.token_id.clone();
    RemoveDelegationTokenRecord { token_id }.into()
}
