//! Tokens and users in mixed clusters, after a restart and after their expiry.

use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::*;
use protocol_tests::BrokerKind::{self, ApacheKafka, Barnabas};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::wire::str_bytes;

use super::nodes::{ANONYMOUS, HOUR_MS, Nodes, SECRET, creation, description, expiry, renewal};

const DELEGATION_TOKEN_AUTH_DISABLED: i16 = 61;
const DELEGATION_TOKEN_NOT_FOUND: i16 = 62;

/// Each broker derives the HMACs that it describes itself, from the records of the controller.
fn share_tokens_and_users(nodes: &Nodes) {
    for (first, second) in [(1, 2), (2, 1)] {
        let token = nodes.call(first, "ann", 3, &creation(Some("User:bob"), &["User:eve"]));
        let described = wait_for_tokens(nodes, &[token.expiry_timestamp_ms]);
        assert_eq!(described.tokens[0].hmac, token.hmac);
        assert_eq!(&*described.tokens[0].token_requester_principal_name, "ann");
        let renewed = nodes.call(second, "eve", 2, &renewal(&token.hmac, HOUR_MS));
        wait_for_tokens(nodes, &[renewed.expiry_timestamp_ms]);
        nodes.call(second, "bob", 2, &expiry(&token.hmac, -1));
        wait_for_tokens(nodes, &[]);

        let iterations = 5000 + first;
        assert_eq!(set_user(nodes, first, iterations), 0);
        nodes
            .cluster
            .wait_until("the other broker has the user", || {
                let all = DescribeUserScramCredentialsRequest::default();
                let users = nodes.call(second, ANONYMOUS, 0, &all).results;
                let mut credentials = users.iter().flat_map(|user| &user.credential_infos);
                credentials.any(|it| it.iterations == iterations)
            });
    }
}

/// Waits until all brokers describe the same tokens, with these expiry times.
fn wait_for_tokens(nodes: &Nodes, expiry_ms: &[i64]) -> DescribeDelegationTokenResponse {
    nodes.cluster.wait_for("all brokers have the tokens", || {
        let describe = |id| nodes.call(id, "ann", 3, &description(None));
        let first = describe(1);
        assert_eq!(first.error_code, 0);
        let times: Vec<_> = first.tokens.iter().map(|it| it.expiry_timestamp).collect();
        let mut others = nodes.cluster.ids().into_iter().skip(1);
        (times == expiry_ms && others.all(|id| describe(id) == first)).then_some(first)
    })
}

fn set_user(nodes: &Nodes, id: i32, iterations: i32) -> i16 {
    let credential = ScramCredentialUpsertion::default()
        .with_name(str_bytes("joe"))
        .with_mechanism(2)
        .with_iterations(iterations)
        .with_salt("salt".into())
        .with_salted_password("the salted password".into());
    let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![credential]);
    nodes.call(id, "ann", 0, &request).results[0].error_code
}

#[test]
fn tokens_outlast_a_restart_until_they_expire() {
    let options = [
        SECRET,
        ("delegation.token.expiry.check.interval.ms", "50"),
        ("delegation.token.expiry.time.ms", "36000000"),
        ("delegation.token.max.lifetime.ms", "72000000"),
    ];
    let mut nodes = Nodes::start(&[BrokerKind::from_env()], &options);
    let token = nodes.call(1, "ann", 3, &creation(None, &[]));
    let times = [token.expiry_timestamp_ms, token.max_timestamp_ms];
    let lifetimes = times.map(|time| time - token.issue_timestamp_ms);
    assert_eq!(lifetimes, [10 * HOUR_MS, 20 * HOUR_MS]);
    let brief = nodes.call(1, "ann", 3, &creation(None, &[]).with_max_lifetime_ms(1));
    assert_eq!(brief.error_code, 0);
    wait_for_tokens(&nodes, &[token.expiry_timestamp_ms]);

    nodes.cluster.stop(1);
    nodes.cluster.restart(1);
    let late = nodes.call(1, "ann", 2, &renewal(&brief.hmac, -1));
    assert_eq!(late.error_code, DELEGATION_TOKEN_NOT_FOUND);
    let expired = nodes.call(1, "ann", 2, &expiry(&token.hmac, 1));
    assert_eq!(expired.error_code, 0);
    wait_for_tokens(&nodes, &[]);
}

#[test]
fn without_a_secret_tokens_are_disabled() {
    let nodes = Nodes::start(&[BrokerKind::from_env()], &[(SECRET.0, "")]);
    let created = nodes.call(1, "ann", 3, &creation(None, &[]));
    assert_eq!(&*created.principal_name, "ann");
    let renewed = nodes.call(1, "ann", 2, &renewal(&"x".into(), 1));
    let expired = nodes.call(1, "ann", 2, &expiry(&"x".into(), 1));
    let described = nodes.call(1, "ann", 3, &description(None));
    assert_eq!(
        [
            (created.error_code, created.expiry_timestamp_ms),
            (renewed.error_code, renewed.expiry_timestamp_ms),
            (expired.error_code, expired.expiry_timestamp_ms),
        ],
        [(DELEGATION_TOKEN_AUTH_DISABLED, 0); 3]
    );
    assert_eq!(described.error_code, DELEGATION_TOKEN_AUTH_DISABLED);
}

#[test]
fn the_log_has_refusals_but_no_secret_even_at_its_finest_level() {
    skip_unless_barnabas!();
    let mut nodes = Nodes::start(&[Barnabas], &[SECRET]);
    nodes.cluster.stop(1);
    nodes.cluster.node_mut(1).set_env("BARNABAS_LOG", "trace");
    nodes.cluster.restart(1);
    assert_eq!(set_user(&nodes, 1, 4096), 0);
    let token = nodes.call(1, "ann", 3, &creation(None, &[]));
    nodes.call(1, "eve", 2, &renewal(&token.hmac, -1));
    nodes.call(1, ANONYMOUS, 2, &renewal(&token.hmac, -1));
    let node = nodes.cluster.node(1);
    for (user, cause) in [("eve", "nor a renewer"), (ANONYMOUS, "not authenticated")] {
        let principal = format!("User:{user}");
        nodes.cluster.wait_until("the refusal is logged", || {
            let is_refusal = |line: &str| line.contains(&principal) && line.contains(cause);
            node.output().lines().any(is_refusal)
        });
    }
    let hmac = token.hmac.slice(..8);
    let as_text = format!("{hmac:?}");
    let as_numbers = format!("{:?}", hmac.to_vec());
    let shown = [
        &as_text[2..as_text.len() - 1],
        &as_numbers[1..as_numbers.len() - 1],
    ];
    for secret in ["rdfish", "salted password", shown[0], shown[1]] {
        assert!(!node.output().contains(secret), "{secret}");
    }
}

mod release {
    use super::*;

    #[test]
    fn a_broker_of_kafka_shares_the_tokens_and_users_of_our_controller() {
        skip_unless_barnabas!();
        share_tokens_and_users(&Nodes::start(&[Barnabas, ApacheKafka], &[SECRET]));
    }

    #[test]
    fn our_broker_shares_the_tokens_and_users_of_a_controller_of_kafka() {
        skip_unless_barnabas!();
        share_tokens_and_users(&Nodes::start(&[ApacheKafka, Barnabas], &[SECRET]));
    }
}
