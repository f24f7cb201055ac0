//! A scratch directory with a root, a repository and shell functions for both.

use std::process::Command;

/// `apk` manages `root`; `package NAME VERSION PATHS [OPTION]...` adds a signed package whose files
/// hold its name and version to `repo`, and indexes that.
const PRELUDE: &str = r#"
exec 2>&1
apk() { "$APK" --root "$PWD/root" --force-no-chroot --root-tmpfs=no "$@"; }
package() {
    name=$1 version=$2 paths=$3
    shift 3
    rm -rf files; mkdir files
    for path in $paths; do mkdir -p "files/${path%/*}"; echo "$name $version" >"files/$path"; done
    apk mkpkg -I "name:$name" -I "version:$version" -F files --sign-key key -o "repo/$name-$version.apk" "$@"
    reindex
}
reindex() { apk mkndx -q --sign-key key -o repo/index.adb repo/*.apk; }
if [ ! -d root ]; then
    mkdir -p repo root/etc/apk/keys
    openssl genrsa -out key 2048 2>/dev/null
    openssl rsa -in key -pubout -out root/etc/apk/keys/key.pub 2>/dev/null
    apk add -q --initdb
    echo "$PWD/repo/index.adb" >root/etc/apk/repositories
fi
"#;

pub(crate) struct Fixture(pub(crate) tempfile::TempDir);

impl Fixture {
    pub(crate) fn new() -> Self {
        Self(tempfile::tempdir().expect("temporary directory"))
    }

    /// Runs a script and returns its output, with `.` for the scratch directory.
    pub(crate) fn run(&self, script: &str) -> String {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("{PRELUDE}{script}")]).current_dir(self.0.path());
        let output = shell
            .env("APK", env!("CARGO_BIN_EXE_apk"))
            .env("SOURCE_DATE_EPOCH", "0")
            .env("no_proxy", "*")
            .output();
        String::from_utf8_lossy(&output.expect("sh runs").stdout)
            .replace(&self.0.path().display().to_string(), ".")
    }

    /// Compares the output with `expected`, whose lines are indented by eight spaces.
    #[track_caller]
    pub(crate) fn check(&self, script: &str, expected: &str) {
        assert_eq!(self.run(script).trim(), expected.replace("\n        ", "\n").trim());
    }
}
