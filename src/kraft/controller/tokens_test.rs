//! Tests of delegation tokens. They live for at most 7 s and must be renewed after 2 s; expired
//! ones are removed every minute.

use std::time::Duration;

use barnabas_metadata::record::{DelegationTokenRecord, Record};
use barnabas_protocol::error::ErrorCode::{
    self, DelegationTokenAuthDisabled, DelegationTokenExpired, DelegationTokenNotFound,
    DelegationTokenOwnerMismatch, InvalidPrincipalType, InvalidRequest, UnsupportedVersion,
};
use barnabas_security::principal::Principal;
use barnabas_security::token::hmac;

use super::requests::{AgeTokens, CreateToken, CreatedToken, ExpireToken, RenewToken};
use super::sessions::Deadline;
use super::testkit::{
    TestCluster, cluster_at_metadata_version, cluster_with_settings, new_cluster, secs,
};

fn user(name: &str) -> Principal {
    Principal::user(name.to_owned())
}

fn creation(max_lifetime_ms: i64) -> CreateToken {
    CreateToken {
        owner: user("owner"),
        requester: user("requester"),
        renewers: vec![user("renewer")],
        max_lifetime_ms,
    }
}

impl TestCluster {
    fn create_token(&mut self, max_lifetime_ms: i64) -> CreatedToken {
        self.send(creation(max_lifetime_ms)).unwrap().unwrap()
    }

    /// Returns the new expiry time in milliseconds after the token was issued.
    fn renew(&mut self, token: &CreatedToken, by: &str, period_ms: i64) -> Result<i64, ErrorCode> {
        let expiry_ms = self.send(RenewToken {
            principal: user(by),
            hmac: token.hmac.clone(),
            period_ms,
        });
        expiry_ms
            .map(|it| it - token.issue_ms)
            .map_err(|it| it.code)
    }

    /// Returns the new expiry time in milliseconds after the token was issued.
    fn expire(&mut self, token: &CreatedToken, by: &str, period_ms: i64) -> Result<i64, ErrorCode> {
        let expiry_ms = self.send(ExpireToken {
            principal: user(by),
            hmac: token.hmac.clone(),
            period_ms,
        });
        expiry_ms
            .map(|it| it - token.issue_ms)
            .map_err(|it| it.code)
    }

    fn token_count(&self) -> usize {
        self.story.machine.image().tokens.sorted().len()
    }

    fn has_token_timer(&self) -> bool {
        let timers = &self.story.machine.state.sessions.timers;
        timers.is_set(&Deadline::TokenExpiry)
    }
}

#[test]
fn a_token_is_stored_without_its_hmac() {
    let mut cluster = new_cluster();
    cluster.story.take_records();
    let token = cluster.create_token(-1);
    let record = DelegationTokenRecord {
        owner: "User:owner".to_owned(),
        requester: "User:requester".to_owned(),
        renewers: vec!["User:renewer".to_owned()],
        issue_timestamp: 1_700_000_000_000,
        max_timestamp: 1_700_000_007_000,
        expiration_timestamp: 1_700_000_002_000,
        token_id: token.token_id.clone(),
    };
    assert_eq!(cluster.story.take_records(), [Record::from(record)]);
    assert_eq!(*token.hmac, hmac("the secret", &token.token_id)[..]);
    assert!(format!("{token:?}").contains("hmac: [hidden]"));
    assert_ne!(cluster.create_token(-1).token_id, token.token_id);
    cluster.check_reload();
}

#[test]
fn a_lifetime_can_be_shorter_than_the_options_but_not_longer() {
    let mut cluster = new_cluster();
    for (requested, expiry, max) in [
        (i64::MIN, 2_000, 7_000),
        (0, 2_000, 7_000),
        (1, 1, 1),
        (3_000, 2_000, 3_000),
        (i64::MAX, 2_000, 7_000),
    ] {
        let it = cluster.create_token(requested);
        let lifetimes = (it.expiry_ms - it.issue_ms, it.max_ms - it.issue_ms);
        assert_eq!(lifetimes, (expiry, max), "{requested}");
    }
}

#[test]
fn a_token_is_renewed_up_to_its_maximum_lifetime() {
    let mut cluster = new_cluster();
    let token = cluster.create_token(-1);
    cluster.story.sleeps(secs(2));
    assert_eq!(cluster.renew(&token, "owner", 500), Ok(2_500));
    assert_eq!(cluster.renew(&token, "owner", 0), Ok(4_000));
    cluster.story.sleeps(secs(2));
    assert_eq!(cluster.renew(&token, "renewer", i64::MAX), Ok(6_000));
    cluster.story.sleeps(secs(2));
    assert_eq!(cluster.renew(&token, "renewer", -1), Ok(7_000));
    cluster.story.sleeps(Duration::from_millis(1_001));
    let late = cluster.renew(&token, "owner", -1);
    assert_eq!(late, Err(DelegationTokenExpired));
    cluster.check_reload();
}

#[test]
fn a_token_is_expired_after_a_period_or_removed_at_once() {
    let mut cluster = new_cluster();
    let token = cluster.create_token(-1);
    assert_eq!(cluster.expire(&token, "owner", 5_000), Ok(5_000));
    assert_eq!(cluster.expire(&token, "owner", i64::MAX), Ok(7_000));
    assert_eq!(cluster.expire(&token, "renewer", 0), Ok(0));
    cluster.story.sleeps(secs(1));
    let late = cluster.expire(&token, "owner", 5_000);
    assert_eq!(late, Err(DelegationTokenExpired));
    assert_eq!(cluster.expire(&token, "owner", -1), Ok(1_000));
    let again = cluster.expire(&token, "owner", -1);
    assert_eq!(again, Err(DelegationTokenNotFound));
    let hmacs = cluster.story.machine.state.token_hmacs.as_ref().unwrap();
    assert_eq!(hmacs.find(&token.hmac), None);
    cluster.check_reload();
}

#[test]
fn only_the_owner_and_the_renewers_change_a_token() {
    let mut cluster = new_cluster();
    let token = cluster.create_token(-1);
    let mismatch = Err(DelegationTokenOwnerMismatch);
    for name in ["requester", "stranger"] {
        assert_eq!(cluster.renew(&token, name, -1), mismatch);
        assert_eq!(cluster.expire(&token, name, -1), mismatch);
    }
    // Kafka checks the expiry first for a renewal, and last otherwise.
    cluster.story.sleeps(secs(3));
    let late = cluster.renew(&token, "stranger", 1);
    assert_eq!(late, Err(DelegationTokenExpired));
    assert_eq!(cluster.expire(&token, "stranger", 1), mismatch);
}

#[test]
fn endless_lifetimes_do_not_overflow() {
    let mut cluster = cluster_with_settings(|it| {
        it.tokens.max_lifetime_ms = i64::MAX;
        it.tokens.expiry_time_ms = i64::MAX;
        it.tokens.expiry_check_interval = Duration::MAX;
    });
    let token = cluster.create_token(i64::MAX);
    assert_eq!((token.expiry_ms, token.max_ms), (i64::MAX, i64::MAX));
    let endless = Ok(i64::MAX - token.issue_ms);
    assert_eq!(cluster.renew(&token, "owner", -1), endless);
    assert_eq!(cluster.expire(&token, "owner", i64::MAX), endless);
}

#[test]
fn tokens_need_a_secret_and_metadata_version_14() {
    let token = cluster_at_metadata_version(14).create_token(-1);
    let without_secret = cluster_with_settings(|it| it.tokens.secret = None);
    for (mut cluster, code) in [
        (without_secret, DelegationTokenAuthDisabled),
        (cluster_at_metadata_version(13), UnsupportedVersion),
    ] {
        assert_eq!(cluster.send(creation(-1)), Ok(Err(code)));
        assert_eq!(cluster.renew(&token, "owner", -1), Err(code));
        assert_eq!(cluster.expire(&token, "owner", -1), Err(code));
        assert!(!cluster.has_token_timer());
    }
}

#[test]
fn renewers_are_users_and_all_principals_fit_into_a_record() {
    let mut cluster = new_cluster();
    let mut create = |owner, renewers| {
        let request = CreateToken {
            owner,
            renewers,
            ..creation(-1)
        };
        cluster.send(request).unwrap().map(drop)
    };
    let group: Principal = "Group:staff".parse().unwrap();
    assert_eq!(create(group.clone(), vec![]), Ok(()));
    assert_eq!(create(user("a"), vec![group]), Err(InvalidPrincipalType));
    let [longest, too_long] = [32_762, 32_763].map(|length| user(&"x".repeat(length)));
    assert_eq!(create(longest.clone(), vec![longest.clone()]), Ok(()));
    assert_eq!(create(too_long.clone(), vec![]), Err(InvalidRequest));
    assert_eq!(create(user("a"), vec![too_long]), Err(InvalidRequest));
    assert_eq!(create(user("a"), vec![longest; 33]), Err(InvalidRequest));
    assert_eq!(cluster.token_count(), 2);
}

#[test]
fn one_requester_gets_a_quarter_of_the_memory_of_tokens() {
    let mut cluster = new_cluster();
    let mut create = |requester| {
        let request = CreateToken {
            requester: user(requester),
            renewers: vec![user("a"); 150_000],
            ..creation(-1)
        };
        cluster.send(request).unwrap().is_ok()
    };
    assert_eq!(
        ["a", "a", "b", "c", "d", "e"].map(&mut create),
        [true, false, true, true, true, false]
    );
}

#[test]
fn expired_tokens_are_removed_by_a_timer_that_runs_only_while_there_are_tokens() {
    let mut cluster = new_cluster();
    assert!(!cluster.has_token_timer());
    cluster.create_token(-1);
    cluster.story.sleeps(secs(59));
    // A later token does not postpone the removal.
    let later = cluster.create_token(-1);
    cluster.story.sleeps(secs(1));
    assert_eq!(cluster.token_count(), 1);
    assert_eq!(cluster.renew(&later, "owner", -1), Ok(3_000));
    cluster.story.sleeps(secs(60));
    assert_eq!(cluster.token_count(), 0);
    assert!(!cluster.has_token_timer());
    cluster.check_reload();
}

#[test]
fn many_expired_tokens_are_removed_in_one_interval() {
    let mut cluster = new_cluster();
    for _ in 0..2_001 {
        cluster.create_token(-1);
    }
    cluster.story.sleeps(secs(60));
    assert_eq!(cluster.token_count(), 0);
    assert!(!cluster.has_token_timer());
}

#[test]
fn the_next_controller_renews_and_removes_the_tokens_of_earlier_ones() {
    let mut cluster = new_cluster();
    let token = cluster.create_token(-1);
    cluster.story.reloads();
    assert_eq!(cluster.renew(&token, "owner", 1), Ok(1));
    cluster.story.sleeps(secs(60));
    assert_eq!(cluster.token_count(), 0);
    cluster.story.reloads();
    assert!(!cluster.has_token_timer());
}

#[test]
fn a_jump_of_the_clock_shortens_the_life_of_a_token() {
    let mut cluster = new_cluster();
    let token = cluster.create_token(-1);
    cluster.send(AgeTokens { by_ms: 1_999 }).unwrap();
    assert_eq!(cluster.expire(&token, "owner", i64::MAX), Ok(5_001));
    assert_eq!(cluster.renew(&token, "owner", -1), Ok(2_000));
    cluster.send(AgeTokens { by_ms: 2_000 }).unwrap();
    assert_eq!(cluster.token_count(), 0);
    cluster.check_reload();
}
