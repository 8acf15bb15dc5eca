//! The findings for the options of a node.

use super::options::NodeOptions;
use super::report::Report;
use barnabas_config::broker_keys::BROKER_KEYS;
use barnabas_config::key::Flag;
use barnabas_config::properties::{last_values, parse_pairs};
use barnabas_config::value::ConfigType;
use barnabas_config::{BrokerConfig, OptionValues};

const SASL: &str = "listeners=SASL_PLAINTEXT://a:1\ninter.broker.listener.name=SASL_PLAINTEXT\n\
                    sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.inter.broker.protocol=PLAIN\n";

fn check(text: &str) -> Report {
    let mut report = Report::default();
    let mut options = NodeOptions {
        node: "broker 1".to_owned(),
        values: last_values(&parse_pairs(text)),
        ..NodeOptions::default()
    };
    let parse = |values: &OptionValues| {
        BrokerConfig::from_properties(&Vec::from_iter(values.clone())).map(|(config, _)| config)
    };
    options.check_providers(&mut report);
    if options.check_each(&mut report)
        && let Some(config) = options.check_together(parse, &mut report)
    {
        options.check_quorum(&config, &mut report);
        options.check_store(&config, &mut report);
        options.check_listeners(&config, &mut report);
    }
    report
}

/// Asserts that the report has exactly one finding for each of these beginnings of a line.
#[track_caller]
fn assert_findings(options: &str, expected: &[&str]) {
    let text = check(options).to_string();
    let count = text.matches("\n  To do: ").count();
    let is_found = |start: &&str| text.lines().any(|line| line.starts_with(start));
    assert!(
        count == expected.len() && expected.iter().all(is_found),
        "{text}"
    );
}

#[test]
fn built_in_classes_and_unused_mechanisms_are_no_findings() {
    assert_findings(SASL, &[]);
    assert_findings("sasl.enabled.mechanisms=GSSAPI,NTLM", &[]);
    assert_findings(
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector\n\
         config.providers=f\nsuper.users=User:a\nleader.replication.throttled.rate=5\n\
         config.providers.f.class=org.apache.kafka.common.config.provider.FileConfigProvider",
        &[],
    );
}

#[test]
fn one_run_names_every_plug_in() {
    let options = "authorizer.class.name=a.Opa\nallow.everyone.if.no.acl.found=true\n\
                   principal.builder.class=a.Names\ngroup.consumer.assignors=range,a.Own\n\
                   group.share.assignors=a.Shares\nconfig.providers=v\n\
                   config.providers.v.class=a.Vault\nmetric.reporters=a.Reporter\n\
                   listener.name.sasl_plaintext.plain.sasl.server.callback.handler.class=a.Ldap\n\
                   replica.selector.class=a.Near\nsasl.enabled.mechanisms=PLAIN,GSSAPI,NTLM";
    assert_findings(
        &format!("{SASL}{options}"),
        &[
            "BLOCKER: authorizer.class.name names the Java class a.Opa,",
            "BLOCKER: principal.builder.class names the Java class a.Names,",
            "BLOCKER: group.consumer.assignors names the Java class a.Own,",
            "BLOCKER: group.share.assignors names the Java class a.Shares,",
            "BLOCKER: config.providers.v.class names the Java class a.Vault,",
            "BLOCKER: listener.name.sasl_plaintext.plain.sasl.server.callback.handler.class names",
            "BLOCKER: listener SASL_PLAINTEXT: Kerberos",
            "BLOCKER: listener SASL_PLAINTEXT: the SASL mechanism NTLM",
            "WARNING: without effect, because there is no Java virtual machine: \
             metric.reporters=a.Reporter",
            "WARNING: replica.selector.class=a.Near",
        ],
    );
}

#[test]
fn every_option_for_a_class_refuses_a_plug_in() {
    let classes = BROKER_KEYS.iter().filter(|it| it.kind == ConfigType::Class);
    for key in classes.filter(|it| !it.flags.contains(&Flag::Descriptions)) {
        for prefix in ["", "listener.name.plaintext."] {
            let name = format!("{prefix}{}", key.name);
            let expected = format!("BLOCKER: {name} names the Java class a.B,");
            assert_findings(&format!("{name}=a.B"), &[&expected]);
        }
    }
}

#[test]
fn kerberos_is_found_as_a_default_and_towards_the_controllers() {
    let by_default = "listeners=SASL_SSL://a:1\ninter.broker.listener.name=SASL_SSL";
    assert_findings(by_default, &["BLOCKER: listener SASL_SSL: Kerberos"]);
    assert_findings(
        "process.roles=broker\ncontroller.quorum.voters=2@b:2\ncontroller.listener.names=C\n\
         listener.security.protocol.map=C:SASL_SSL,PLAINTEXT:PLAINTEXT",
        &["BLOCKER: listener C: Kerberos"],
    );
}

#[test]
fn a_login_module_of_a_plug_in_is_named_without_its_secrets() {
    let entry = "listener.name.sasl_plaintext.plain.sasl.jaas.config=a.Module required key=\"s3\";";
    let text = check(&format!("{SASL}{entry}")).to_string();
    assert!(
        text.contains("login module a.Module") && !text.contains("s3"),
        "{text}"
    );
}

#[test]
fn ignored_options_do_not_prevent_a_takeover() {
    let options = "num.io.threads=16\nbackground.threads=4\nremote.log.storage.system.enable=true\n\
                   log.retention.hour=1\nsasl.oauthbearer.assertion.private.key.passphrase=s3";
    assert_findings(
        options,
        &[
            "NOTE: without effect, because the implementation does not need it: \
             background.threads, num.io.threads",
            "WARNING: remote.log.storage.system.enable is not applied without",
            "WARNING: without effect, because this release does not request tokens",
            "WARNING: log.retention.hour (did you mean log.retention.hours?) is ignored",
        ],
    );
    let report = check(options);
    assert!(
        report.exit_code() == 0 && !report.to_string().contains("s3"),
        "{report}"
    );
}

#[test]
fn a_store_replaces_the_plug_in_of_tiered_storage() {
    let url = "remote.log.storage.url=s3://bucket/prefix";
    assert_findings(&format!("{url}\nlog.local.retention.ms=5"), &[]);
    assert_findings(
        &format!("{url}\nremote.log.storage.manager.class.name=a.Store"),
        &["WARNING: without effect, because remote.log.storage.url replaces the plug-ins"],
    );
    assert_findings(
        "remote.log.storage.url=bucket",
        &["BLOCKER: remote.log.storage.url is invalid"],
    );
}

#[test]
fn invalid_values_and_contradictions_are_blockers() {
    assert_findings(
        "num.partitions=many\nnode.id=-4",
        &["BLOCKER: Invalid value many", "BLOCKER: Invalid value -4"],
    );
    assert_findings(
        "node.id=1\nbroker.id=2",
        &["BLOCKER: You must set `node.id`"],
    );
}

#[test]
fn a_quorum_of_an_even_size_is_replaced_together() {
    let two = "listeners=PLAINTEXT://a:1,C://a:2\ncontroller.listener.names=C\n\
               controller.quorum.voters=1@a:2,2@b:2";
    assert_findings(two, &["WARNING: the options name 2 controllers"]);
    assert_findings(&format!("{two},3@c:2"), &[]);
}
