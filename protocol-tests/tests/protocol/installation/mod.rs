//! The packages, the example for Kubernetes, and the version of a build.

use std::path::PathBuf;

use protocol_tests::installation::tests_dir;

/// A path in the repository.
fn source(path: &str) -> PathBuf {
    tests_dir().join("..").join(path)
}

mod second {
    mod kubernetes_example_forms_a_cluster;
    mod packages_keep_the_data;
    mod packages_serve_tests;
    mod version_names_the_commit;
}
