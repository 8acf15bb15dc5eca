//! A directory in which a test runs the scripts for packages and releases.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::Duration;

use protocol_tests::broker::binary;
use protocol_tests::installation::tools_dir;
use protocol_tests::process::{Output, run};
use tempfile::TempDir;

use crate::installation::source;

pub(super) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Commands after which `$BINARY` has a build id. Only `scripts/static-binary` asks the linker for one,
/// and not every GCC adds it by default.
pub(super) const ADD_BUILD_ID: &str = r#"
    if ! readelf --notes "$BINARY" | grep 'Build ID' >/dev/null; then
      printf '\4\0\0\0\10\0\0\0\3\0\0\0GNU\0barnabas' >note
      objcopy --add-section .note.gnu.build-id=note "$BINARY" with-build-id
      BINARY=with-build-id
    fi
"#;

pub(super) struct PackagingDirectory(TempDir);

impl PackagingDirectory {
    pub(super) fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    /// Has the files `native`, `other-linux` and `mac`, which take no time to compress. The first
    /// prints a version, and the others only have the header of their platform.
    pub(super) fn with_small_binaries() -> Self {
        let directory = Self::new();
        let other_machine = if cfg!(target_arch = "x86_64") {
            183
        } else {
            62
        };
        directory.shell(&format!(
            r#"echo 'int puts(const char *); int main() {{ puts("barnabas {VERSION} (a)"); }}' >main.c
               cc -Wl,--build-id -o native main.c
               cp native other-linux
               printf '\x{other_machine:x}' | dd of=other-linux bs=1 seek=18 conv=notrunc
               printf '\xcf\xfa\xed\xfe\x0c\x00\x00\x01' >mac"#
        ));
        directory
    }

    /// Writes a script into the directory `bin`, which is first in the PATH.
    pub(super) fn replace_program(&self, name: &str, commands: &str) {
        let bin = self.0.path().join("bin");
        fs::create_dir_all(&bin).unwrap();
        fs::write(bin.join(name), format!("#!/bin/bash\n{commands}\n")).unwrap();
        fs::set_permissions(bin.join(name), fs::Permissions::from_mode(0o755)).unwrap();
    }

    pub(super) fn try_shell(&self, commands: &str) -> Output {
        let mut shell = Command::new("bash");
        let script = format!("PATH=$PWD/bin:$PATH\n{commands}");
        shell.args(["-e", "-o", "pipefail", "-c", &script]);
        shell.current_dir(&self.0).env("VERSION", VERSION);
        shell.env("BINARY", binary().canonicalize().unwrap());
        shell.env("SOURCE", source("")).env("TOOLS", tools_dir());
        run(commands, &mut shell, b"", Duration::from_secs(600))
    }

    #[track_caller]
    pub(super) fn shell(&self, commands: &str) -> String {
        self.try_shell(commands).expect_success().text()
    }
}
