//! The workflow for a tag and its scripts. Local programs take the place of GitHub and its registry.

use std::fs;

use protocol_tests::skip_unless_barnabas;

use super::packaging_directory::{ADD_BUILD_ID, PackagingDirectory, VERSION};
use crate::installation::source;

/// Returns the lines of a job of the workflow for tags.
fn job(name: &str) -> String {
    let workflow = fs::read_to_string(source(".github/workflows/packages.yml")).unwrap();
    let (_, rest) = workflow.split_once(&format!("\n  {name}:\n")).expect(name);
    let lines = rest.lines().take_while(|it| it.starts_with("    "));
    lines.map(|it| format!("{it}\n")).collect()
}

#[test]
fn the_release_waits_for_the_tests_and_for_a_mac() {
    skip_unless_barnabas!();
    assert!(job("tag").contains("scripts/release check"));
    assert!(job("tests").contains("uses: ./.github/workflows/tests.yml"));
    for (name, needs) in [
        ("tests", "tag"),
        ("build", "tag"),
        ("collect", "build"),
        ("try", "collect"),
    ] {
        assert!(job(name).contains(&format!("needs: {needs}\n")), "{name}");
        assert!(!job(name).contains(": write"), "{name}");
    }
    assert!(job("release").contains("needs: [tests, try]\n"));
    for (name, script) in [("build", "smoke-test"), ("try", "try-packages")] {
        assert!(job(name).contains("macos-"), "{name}");
        assert!(job(name).contains(&format!("scripts/{script}")), "{name}");
    }
}

#[test]
fn a_tag_must_be_the_version() {
    skip_unless_barnabas!();
    let directory = PackagingDirectory::new();
    let check = |tag: &str| directory.try_shell(&format!("$SOURCE/scripts/release check {tag}"));
    check(VERSION).expect_success();
    check(&format!("v{VERSION}")).expect_success();
    let refused = check(&format!("v{VERSION}1"));
    assert!(!refused.status.success());
    assert!(refused.stderr.contains("the version in Cargo.toml"));
}

/// Publishes a version beside the releases with these tags, and returns the calls of docker and gh.
fn publish(version: &str, existing: &str) -> String {
    let directory = PackagingDirectory::new();
    directory.replace_program("docker", r#"echo "docker $*" >>calls"#);
    directory.replace_program(
        "gh",
        &format!(
            r#"echo "gh $*" >>calls
               case $* in
                 'release list'*) printf '%s\n' {existing} ;;
                 'release view'*) [[ ' {existing} ' == *" $3 "* ]] && echo 'What is new' ;;
                 api*/git/ref/*) false ;;
               esac"#
        ),
    );
    directory.shell(&format!(
        r#"mkdir -p scripts out/{{v{version},maven/invalid/barnabas/barnabas-junit/{version}}}
           cp "$SOURCE/scripts/release" scripts
           printf '[workspace.package]\nversion = "{version}"\n' >Cargo.toml
           git init -q
           git -c user.name=Ann -c user.email=ann@example.org commit -q --allow-empty -m release
           (cd out/v* && touch barnabas-{version}-image-{{x86_64,aarch64}}.tar.gz && sha256sum barnabas* >SHA256SUMS)
           export GITHUB_SERVER_URL=https://git.invalid GITHUB_REPOSITORY=Team/barnabas GITHUB_ACTOR=ann
           CONTAINER_REGISTRY=registry.invalid GH_TOKEN=none scripts/release publish v{version} out
           cat calls"#
    ))
}

#[test]
fn only_the_newest_release_becomes_the_latest() {
    skip_unless_barnabas!();
    let existing = "v1.9.0 v2.0.0-rc.1 maven/invalid/barnabas/barnabas-junit/1.9.0";
    for (version, is_latest) in [("1.10.0", true), ("1.8.1", false), ("2.0.0-rc.2", false)] {
        let calls = publish(version, existing);
        let image = "--tag registry.invalid/team/barnabas";
        assert!(calls.contains(&format!("{image}:{version} ")), "{calls}");
        let has_latest = calls.contains(&format!("{image}:latest "));
        assert_eq!(has_latest, is_latest, "{calls}");
        assert_eq!(calls.contains("--latest=true"), is_latest, "{calls}");
        let is_prerelease = calls.contains("--prerelease=true");
        assert_eq!(is_prerelease, version.contains('-'), "{calls}");
    }
}

#[test]
fn a_release_adds_the_tags_for_go_and_maven_and_keeps_existing_notes() {
    skip_unless_barnabas!();
    let calls = publish("1.2.0", "v1.2.0");
    for expected in [
        "ref=refs/tags/packaging/go/v1.2.0 ",
        "gh release create maven/invalid/barnabas/barnabas-junit/1.2.0 ",
        "gh release upload v1.2.0 --clobber ",
        "--notes What is new\n\n## Installing\n",
        "https://git.invalid/Team/barnabas/releases/download/v1.2.0/barnabas-1.2.0-npm.tgz\n",
    ] {
        assert!(calls.contains(expected), "{expected}\n{calls}");
    }
    // GitHub may refuse a tag, and nothing must be published then.
    let (before_image, _) = calls.split_once("docker ").unwrap();
    assert_eq!(before_image.matches("ref=refs/tags/").count(), 2, "{calls}");
}

#[test]
fn npm_installs_from_the_url_in_the_notes() {
    skip_unless_barnabas!();
    PackagingDirectory::new().shell(
        r#"strip -o barnabas "$BINARY"
           "$SOURCE/scripts/package" --binary barnabas --only npm --output releases/v$VERSION
           "$SOURCE/scripts/try-packages" v$VERSION releases npm"#,
    );
}

mod release {
    use super::*;

    /// Gradle is not among the test tools, so only the workflow tries it.
    #[test]
    fn pip_maven_and_go_install_the_collected_files_by_the_notes() {
        skip_unless_barnabas!();
        let commands = r#"
               linux=stages/linux-$(uname -m)
               mkdir -p stages/darwin-arm64 $linux/system-sources
               mv mac stages/darwin-arm64/barnabas
               "$SOURCE/scripts/split-symbols" "$BINARY" $linux
               touch $linux/{barnabas-$VERSION-image-$(uname -m).tar.gz,system-sources/glibc}
               chmod -x stages/*/barnabas
               "$SOURCE/scripts/release" collect v$VERSION stages releases
               (cd releases/v$VERSION && sha256sum --check SHA256SUMS)
               "$SOURCE/scripts/try-packages" v$VERSION releases pip maven go"#;
        PackagingDirectory::with_small_binaries().shell(&format!("{ADD_BUILD_ID}{commands}"));
    }
}
