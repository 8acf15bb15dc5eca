//! What `scripts/package` puts into the packages, for one platform and for several.

use std::env::consts::ARCH;

use protocol_tests::skip_unless_barnabas;

use super::packaging_directory::{PackagingDirectory, VERSION};

#[test]
fn without_dpkg_only_the_debian_package_is_left_out() {
    skip_unless_barnabas!();
    let directory = PackagingDirectory::with_small_binaries();
    // The jar would take some seconds.
    let output = directory.try_shell(
        r#"mkdir bin
           ln -s /usr/bin/* bin
           ln -sf "$TOOLS/python/bin/python" bin/python3
           rm -f bin/dpkg* bin/mvn
           PATH=$PWD/bin "$SOURCE/scripts/package" --binary native --output out"#,
    );
    let output = output.expect_success();
    let expected = "the deb package is left out, because it needs the package dpkg";
    assert!(output.stderr.contains(expected), "{}", output.stderr);
    directory.shell("ls out/*.whl out/*-npm.tgz out/*.tar.gz");
}

#[test]
fn one_jar_one_npm_package_and_one_wheel_have_all_binaries() {
    skip_unless_barnabas!();
    let directory = PackagingDirectory::with_small_binaries();
    directory.shell(&format!(
        r#""$SOURCE/scripts/package" --binary native --binary other-linux --binary mac --only npm,jar,wheel --output .
           tar -xf barnabas-{VERSION}-npm.tgz
           jar -xf barnabas-junit-{VERSION}.jar
           python3 -m zipfile -e barnabas-*-any.whl wheel
           test -x package/bin/darwin-arm64/barnabas
           for bin in package/bin barnabas/junit/bin wheel/barnabas/bin; do
             cmp native $bin/linux-{ARCH}/barnabas
             cmp mac $bin/darwin-arm64/barnabas
             ls $bin/linux-{{x86_64,aarch64}}/barnabas
           done"#
    ));
}

#[test]
fn a_mac_gets_a_wheel_and_a_tarball_of_its_own() {
    skip_unless_barnabas!();
    let directory = PackagingDirectory::with_small_binaries();
    let binaries = directory.shell(
        r#""$SOURCE/scripts/package" --binary native --binary mac --only tarball,wheel --output . >&2
           tar -xf barnabas-$VERSION-darwin-arm64.tar.gz
           cmp mac barnabas-$VERSION-darwin-arm64/barnabas
           python3 -m zipfile -e barnabas-*-py3-none-macosx_11_0_arm64.whl wheel
           ls wheel/barnabas/bin"#,
    );
    assert_eq!(binaries, "darwin-arm64\n");
}

#[test]
fn a_wrong_binary_is_refused() {
    skip_unless_barnabas!();
    let directory = PackagingDirectory::with_small_binaries();
    for (options, reason) in [
        ("--binary native --binary native", "two binaries are for"),
        ("--binary native --binary main.c", "is no binary for Linux"),
        ("--binary missing", "--binary needs a file"),
    ] {
        let script = format!(r#""$SOURCE/scripts/package" {options} --only npm --output ."#);
        let output = directory.try_shell(&script);
        assert!(!output.status.success());
        assert!(output.stderr.contains(reason), "{}", output.stderr);
    }
}

#[test]
fn every_package_and_the_image_have_the_licences() {
    skip_unless_barnabas!();
    let directory = PackagingDirectory::with_small_binaries();
    let metadata = directory.shell(
        r#""$SOURCE/scripts/package" --binary native --only deb,tarball,wheel,npm,jar --output . >&2
           dpkg-deb --extract ./*.deb deb
           tar -xf ./*.tar.gz
           tar -xf ./*.tgz
           jar -xf ./*.jar
           python3 -m zipfile -e ./*.whl wheel
           "$SOURCE/docker/make-rootfs" "$BINARY" image
           for place in {deb,image}/usr/share/doc/barnabas barnabas-*/ package META-INF wheel/*.dist-info/licenses; do
             cmp "$SOURCE/LICENSE" $place/LICENSE
             cmp "$SOURCE/packaging/NOTICES.txt" $place/NOTICES.txt
           done
           ls image/usr/share/{doc/{bash-static,busybox-static,ca-certificates}/copyright,common-licenses/GPL-{2,3}}
           cat wheel/*.dist-info/{METADATA,entry_points.txt} package/package.json META-INF/maven/*/*/pom.xml"#,
    );
    for expected in [
        "\nLicense-Expression: Apache-2.0\n",
        "\nLicense-File: NOTICES.txt\n",
        "\n[console_scripts]\nbarnabas = ",
        r#""license": "Apache-2.0""#,
        "<licenses>",
    ] {
        assert!(metadata.contains(expected), "{expected}\n{metadata}");
    }
}

#[test]
fn the_notices_match_the_linked_libraries() {
    skip_unless_barnabas!();
    let notices = PackagingDirectory::new()
        .shell(r#""$SOURCE/scripts/notices" --check && cat "$SOURCE/packaging/NOTICES.txt""#);
    for expected in [
        "c_src/mimalloc/",
        "zstd/LICENSE",
        "Rust's standard library",
        "JavaScript preact",
        "GNU LESSER GENERAL PUBLIC LICENSE",
    ] {
        assert!(notices.contains(expected), "{expected}");
    }
}
