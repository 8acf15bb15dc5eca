//! `docker/Dockerfile`, without a registry and without its long compilation.

mod release {
    use protocol_tests::containers::{Container, docker, image_under_test};
    use protocol_tests::installation::tools_dir;
    use protocol_tests::{skip, skip_unless_barnabas};

    use super::super::packaging_directory::PackagingDirectory;

    /// Images that are removed when this is dropped.
    struct Images([String; 2]);

    impl Drop for Images {
        fn drop(&mut self) {
            for name in self.0.iter().rev() {
                docker(&["rmi", "--force", name]);
            }
        }
    }

    /// The build image is a minimal Debian, whose `cargo` copies the binary under test. The real cargo
    /// then loads the workspace from the context, which must also have each file that the code includes.
    #[test]
    fn the_dockerfile_leads_from_its_context_to_a_container() {
        skip_unless_barnabas!();
        if image_under_test().is_none() {
            return;
        }
        if !tools_dir().join("debian.done").exists() {
            return skip("scripts/install-test-tools could not create a Debian root");
        }
        let name = |part| format!("barnabas-dockerfile-{part}:{}", std::process::id());
        let images = Images(["base", "result"].map(name));
        let [base, result] = &images.0;
        let directory = PackagingDirectory::new();
        directory.shell(&format!(
        r#"mkdir -p base/usr/local/bin
           strip -o base/built "$BINARY"
           cd base/usr/local/bin
           printf '#!/bin/sh\necho host: here\n' >rustc
           printf '#!/bin/sh\ninstall -D /built target/here/dist/barnabas\n' >cargo
           printf '#!/bin/sh\n' >strip
           chmod +x ./*
           cd -
           tar -c -C "$TOOLS/debian" . -C "$PWD/base" ./built ./usr/local/bin/{{rustc,cargo,strip}} |
             docker import - {base}
           options=(--network host --force-rm --build-arg BUILD_IMAGE={base} --file "$SOURCE/docker/Dockerfile")
           # Only BuildKit reads this file, and the engine may lack it.
           mkdir context
           sed -n 's/^!//p' "$SOURCE/docker/Dockerfile.dockerignore" | tar -c -C "$SOURCE" -T - | tar -x -C context
           docker build "${{options[@]}}" --tag {result} context

           cd context
           cargo tree --locked --offline --package barnabas >/dev/null
           grep -rHoP --include='*.rs' --exclude='*_test.rs' 'include_(str|bytes)!\(\s*"\K[^"]+' src |
             while IFS=: read -r file included; do ls "${{file%/*}}/$included"; done"#
    ));
        let container = Container::start(&[result]);
        container.wait_until_started();
        container
            .exec(&["/etc/kafka/docker/health"])
            .expect_success();
        let notices = "/usr/share/doc/barnabas/NOTICES.txt";
        container.exec(&["test", "-s", notices]).expect_success();
    }
}
