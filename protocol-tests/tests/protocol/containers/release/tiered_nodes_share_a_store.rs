//! The nodes of the profile `tiered` of `compose.yaml`, and their shared volume.

use protocol_tests::installation::tests_dir;
use protocol_tests::tools::read_yaml;
use protocol_tests::wait::wait_until;

use crate::containers::project::Project;

#[test]
fn all_replicas_delete_the_record_that_one_has_uploaded() {
    let Some(mut project) = Project::new() else {
        return;
    };
    let compose = read_yaml(&tests_dir().join("../compose.yaml"));
    let services = compose["services"].as_object().unwrap().iter();
    for (name, service) in services.filter(|it| it.1["profiles"][0] == "tiered") {
        let variables = service["environment"].as_object().unwrap().iter();
        let variables = variables.map(|(key, it)| format!("--env={key}={}", it.as_str().unwrap()));
        let mut options = Vec::from_iter(variables);
        for mount in service["volumes"].as_array().unwrap() {
            let (volume, path) = mount.as_str().unwrap().split_once(':').unwrap();
            assert!(compose["volumes"].get(volume).is_some(), "{volume}");
            options.push(format!("--volume={}:{path}", project.volume(volume)));
        }
        project.start_with(name, None, options, &[]);
    }
    assert_eq!(project.containers.len(), 3);
    let shell = |node: usize, line: &str| {
        let script = format!("export BARNABAS_BOOTSTRAP_SERVER=tiered-1:19092; {line}");
        project.containers[node].exec(&["sh", "-c", &script])
    };
    let create = "barnabas topics --create --if-not-exists --topic t \
                  --config remote.storage.enable=true --config local.retention.ms=1";
    wait_until("three brokers take the topic", || {
        shell(0, create).status.success()
    });
    shell(0, "echo hello | barnabas console-producer --topic t").expect_success();
    for node in 0..3 {
        let is_remote = "ls /var/lib/barnabas/data/t-0/*-00000000000000000001.tiered";
        wait_until("the record has left the disk", || {
            shell(node, is_remote).status.success()
        });
    }
    let read = shell(0, "barnabas console-consumer --topic t --until-end");
    assert_eq!(read.expect_success().text(), "hello\n");
}
