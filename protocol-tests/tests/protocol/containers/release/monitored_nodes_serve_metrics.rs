//! The nodes of the profile `monitoring` of `compose.yaml`, and the targets of its Prometheus.

use protocol_tests::installation::tests_dir;
use protocol_tests::tools::read_yaml;
use protocol_tests::wait::wait_until;

use crate::containers::project::Project;

#[test]
fn the_targets_of_prometheus_are_the_nodes_of_one_cluster() {
    let Some(mut project) = Project::new() else {
        return;
    };
    let read = |file| read_yaml(&tests_dir().join(file));
    let compose = read("../compose.yaml");
    for name in compose["services"]["prometheus"]["depends_on"]
        .as_array()
        .unwrap()
    {
        let name = name.as_str().unwrap();
        let variables = compose["services"][name]["environment"]
            .as_object()
            .unwrap();
        let variables = variables.iter();
        let options = variables.map(|(key, it)| format!("--env={key}={}", it.as_str().unwrap()));
        project.start_with(name, None, options.collect(), &[]);
    }
    let config = read("../docker/prometheus/prometheus.yml");
    let targets = config["scrape_configs"][0]["static_configs"][0]["targets"].as_array();
    assert_eq!(targets.unwrap().len(), 3);
    for target in targets.unwrap() {
        let url = format!("http://{}/metrics", target.as_str().unwrap());
        wait_until("the target has three brokers", || {
            let scrape = project.containers[0].exec(&["wget", "-qO-", "-Y", "off", &url]);
            scrape.text().contains("_activebrokercount 3\n")
        });
    }
}
