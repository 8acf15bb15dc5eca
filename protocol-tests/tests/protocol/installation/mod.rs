//! The packages, the release, the example for Kubernetes, and the version of a build.

use std::path::PathBuf;

use protocol_tests::installation::tests_dir;

/// A path in the repository.
fn source(path: &str) -> PathBuf {
    tests_dir().join("..").join(path)
}

mod second {
    mod a_tag_gives_a_release;
    mod kubernetes_example_forms_a_cluster;
    mod packages_have_binaries_and_licences;
    mod packages_keep_the_data;
    mod packages_serve_tests;
    mod packaging_directory;
    mod the_dockerfile_builds;
    mod version_names_the_commit;
}
