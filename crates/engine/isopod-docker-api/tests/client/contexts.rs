//! A build gets only the files that its steps read, and of those only the changed ones.

use crate::daemon::{Daemon, Outcome, outcome};
use std::fs;
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::path::PathBuf;

/// A directory, and a client that builds it without root's right to read everything.
struct Project {
    daemon: Daemon,
    directory: PathBuf,
    client: Vec<String>,
}

impl Project {
    fn new(client: &[&str]) -> Option<Self> {
        let daemon = Daemon::start().filter(|daemon| !daemon.is_peer())?;
        let directory = daemon.scratch().join("project");
        Some(Self {
            daemon,
            directory,
            client: client.iter().map(|&word| word.to_owned()).collect(),
        })
    }

    fn write(&self, path: &str, content: &str) -> PathBuf {
        let path = self.directory.join(path);
        fs::create_dir_all(path.parent().expect("below the directory")).expect("writable");
        fs::write(&path, content).expect("writable");
        path
    }

    fn build(&self, flags: &[&str]) -> Outcome {
        let mut command =
            self.daemon.command_of("setpriv", &["--bounding-set=-dac_override,-dac_read_search"]);
        command.args(&self.client).args(["-t", "app", "--progress", "plain"]).args(flags).arg(".");
        outcome(command.current_dir(&self.directory).output().expect("the client runs"))
    }

    /// Builds, and returns whether a megabyte or more was sent, and what a script in the image prints.
    fn result(&self, flags: &[&str], script: &str) -> (bool, String) {
        let built = self.build(flags);
        assert_eq!(built.code, 0, "{}", built.stderr);

        let mut transfers =
            built.stderr.lines().filter(|line| line.contains("transferring context"));
        let is_large = transfers.any(|line| line.contains("MB"));
        (is_large, self.daemon.ok(&["run", "--rm", "--network", "none", "app", "sh", "-c", script]))
    }

    fn check_unused_files(&self) {
        self.write("unused", &"x".repeat(3 << 20));
        for name in ["releases/2/main", "a.conf", "!odd", "mounted/file", "by-trigger"] {
            self.write(name, &format!("{name} "));
        }
        symlink("/releases", self.directory.join("all")).expect("writable");
        symlink("all/../all/2", self.directory.join("current")).expect("writable");
        self.write(
            "Dockerfile",
            "FROM bb AS skipped
             COPY data /data
             FROM bb AS base
             ONBUILD COPY by-trigger /out/
             FROM base
             ARG NAME=main FIRST=*.conf SECOND=!odd
             COPY current/$NAME $FIRST $SECOND /out/
             RUN --mount=source=mounted,target=/m cp /m/file /out/",
        );
        let expected = "!odd a.conf by-trigger mounted/file releases/2/main ";
        assert_eq!(self.result(&[], "cat /out/*"), (false, expected.to_owned()));

        // For a wildcard buildx enters every directory, with any engine.
        let secret = self.write("data/table", "rows");
        let data = secret.parent().expect("a directory");
        chown(data, Some(999), None).expect("root may");
        fs::set_permissions(data, fs::Permissions::from_mode(0o700)).expect("root may");
        let literal = ["--build-arg", "FIRST=a.conf", "--build-arg", "SECOND=by-trigger"];
        assert_eq!(self.result(&literal, "ls /out | xargs").1, "a.conf by-trigger file main");

        let refused = self.build(&["--target", "skipped"]);
        assert!(
            refused.code != 0 && refused.stderr.contains("ermission denied"),
            "{}",
            refused.stderr
        );
        fs::remove_dir_all(&self.directory).expect("root may");
    }

    fn check_changes(&self) {
        const SHOW: &str = "cd /src; cat text; find . | sort | xargs; stat -c '%s %a' large";

        let large = self.write("src/large", &"x".repeat(3 << 20));
        fs::set_permissions(&large, fs::Permissions::from_mode(0o644)).expect("ours");
        self.write("src/gone/file", "");
        self.write("Dockerfile", "FROM bb\nCOPY src /src");
        let pinned = |content| {
            let file = fs::File::open(self.write("src/text", content)).expect("readable");
            file.set_modified(std::time::UNIX_EPOCH).expect("ours");
        };
        pinned("one\n");
        // A file that has only just been written is sent again.
        self.daemon.ok(&["run", "--rm", "--network", "none", "bb", "sleep", "0.1"]);
        assert_eq!(
            self.result(&[], SHOW),
            (true, "one\n. ./gone ./gone/file ./large ./text\n3145728 644".to_owned())
        );

        // The size and the time stay.
        pinned("two\n");
        fs::remove_dir_all(self.directory.join("src/gone")).expect("ours");
        self.write("src/new", "");
        assert_eq!(
            self.result(&[], SHOW),
            (false, "two\n. ./large ./new ./text\n3145728 644".to_owned())
        );

        fs::set_permissions(&large, fs::Permissions::from_mode(0o600)).expect("ours");
        assert!(self.result(&[], SHOW).1.ends_with("3145728 600"));

        self.daemon.ok(&["builder", "prune", "--all", "--force"]);
        self.daemon.await_empty("data/build/scratch");
        assert!(self.result(&[], "true").0);
    }

    fn check_named_contexts(&self) {
        self.write("lib/kept", "");
        self.write("lib/dropped", "");
        self.write("lib/.dockerignore", "dropped\n.dockerignore");
        self.write("Dockerfile", "FROM bb\nCOPY --from=org/lib . /out/");
        assert_eq!(self.result(&["--build-context", "org/lib=lib"], "ls -A /out").1, "kept");
    }

    fn check_all(&self) {
        self.check_unused_files();
        self.check_changes();
        self.check_named_contexts();
    }
}

#[test]
fn own_client_sends_what_is_needed() {
    let program = isopod_testkit::isopod();
    let Some(project) = Project::new(&[program.to_str().expect("text"), "build"]) else { return };
    project.check_all();
}

/// This needs buildx, installed as `docker-buildx` or named by `ISOPOD_TEST_BUILDX`.
mod peers {
    #[test]
    fn buildx_sends_what_is_needed() {
        let named = std::env::var_os("ISOPOD_TEST_BUILDX").map(std::path::PathBuf::from);
        let Some(plugin) = named.or_else(|| isopod_testkit::peer("docker-buildx")) else {
            return crate::daemon::skip("docker-buildx is not installed");
        };
        let Some(project) = super::Project::new(&[plugin.to_str().expect("text"), "build"]) else {
            return;
        };
        project.check_all();
    }
}
