//! The commands on real engines: a round trip, refusals, gaps, and a backup that is killed.

mod completeness;
mod databases;
mod histories;
mod instants;
mod restores;
mod retention;

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use isopod_testkit::{
    Limited, NetworkSandbox, ProcessGuard, TempDir, busybox_rootfs, eventually, is_root, isopod,
    skip, temp_dir,
};
use rustix::process::Signal;

const REPOSITORY: &str = "repository";
const COMPOSE_FILE: &str = "
name: shop
services:
  db:
    image: demo
    command: [sleep, '100000']
    stop_signal: SIGKILL
    volumes: [data:/data, /anonymous, ./config:/config]
    labels: {isopod.io/backup-command: cat /data/rows}
    configs: [inline]
configs:
  inline: {content: copied}
volumes:
  data:
";

/// A repository and a project's directory, which machines share.
struct World {
    directory: TempDir,
}

/// An engine in a network of its own.
struct Machine<'a> {
    world: &'a World,
    name: String,
    /// The folder that its backups and restores use.
    repository: String,
    network: NetworkSandbox,
}

impl World {
    fn new(test: &str) -> Option<Self> {
        let world = Self { directory: temp_dir("backup").expect("a directory") };
        if !is_root() || busybox_rootfs(&world.path("rootfs")).expect("a root").is_err() {
            skip(test, "it needs root and busybox");
            return None;
        }

        // The key of this empty repository is cheap to derive, unlike that of a new one.
        let repository = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/repository");
        let script = "cp -r \"$0\" repository && tar -C rootfs -cf rootfs.tar . && : >empty.yaml";
        let status = Command::new("sh")
            .args(["-c", script, repository])
            .current_dir(&world.directory)
            .status();
        assert!(status.expect("sh runs").success());
        Some(world)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Writes a file, with its directories.
    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("the directories");
        fs::write(path, content).expect("the file");
    }

    fn link(&self, name: &str, target: &str) {
        std::os::unix::fs::symlink(target, self.path(name)).expect("the link");
    }

    fn remove(&self, directories: &[&str]) {
        for name in directories {
            fs::remove_dir_all(self.path(name)).expect("the directory");
        }
    }

    /// Returns the repository's files below a directory, the smallest first.
    fn repository_files(&self, directory: &str) -> Vec<PathBuf> {
        // Listing a file fails and gives no entries. Only `data` has subdirectories.
        let entries =
            |path: PathBuf| fs::read_dir(path).into_iter().flatten().flatten().map(|it| it.path());
        let top = entries(self.path(REPOSITORY).join(directory));
        let mut files = Vec::from_iter(top.flat_map(|it| entries(it.clone()).chain([it])));
        files.retain(|it| it.is_file() && it.file_name().is_some_and(|name| name.len() == 64));
        files.sort_by_key(|file| file.metadata().map(|it| it.len()).ok());
        files
    }

    /// Returns a machine that has the image `demo`.
    fn machine_with_image(&self, name: &str) -> Machine<'_> {
        let machine = self.machine(name);
        machine.ok("import rootfs.tar demo", "");
        machine
    }

    fn machine(&self, name: &str) -> Machine<'_> {
        Machine {
            world: self,
            name: name.to_owned(),
            repository: REPOSITORY.to_owned(),
            network: NetworkSandbox::new().expect("a network"),
        }
    }
}

impl Machine<'_> {
    /// Returns `isopod` with the words of `line`, and then `last` unless it is empty.
    fn command(&self, line: &str, last: &str) -> Command {
        let own = |suffix| self.world.path(&format!("{}-{suffix}", self.name));
        let mut command = self.network.command(isopod());
        command
            .args(line.split(' ').chain(Some(last).filter(|last| !last.is_empty())))
            .current_dir(&self.world.directory)
            .env("HOME", self.world.directory.path())
            .env_remove("XDG_DATA_HOME")
            .env("ISOPOD_DATA_ROOT", own("data"))
            .env("ISOPOD_EXEC_ROOT", own("exec"))
            .env("ISOPOD_HOST", format!("unix://{}", own("socket").display()))
            .stdin(Stdio::null());
        let needs_repository =
            (line.starts_with("backup") && line != "backup resume") || line.starts_with("restore");
        if needs_repository {
            command.args(["--config", "empty.yaml", "--repo", &self.repository]);
            command.env("RESTIC_PASSWORD", "test").env_remove("RESTIC_PASSWORD_FILE");
        }
        command
    }

    fn output(&self, line: &str, last: &str) -> Output {
        Limited::HANG.output(&mut self.command(line, last)).expect("it runs")
    }

    #[track_caller]
    fn ok(&self, line: &str, last: &str) -> String {
        let output = self.output(line, last);
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    #[track_caller]
    fn fails(&self, line: &str, expected: &[&str]) {
        let output = self.output(line, "");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{line}: {errors}");
        assert!(expected.iter().all(|text| errors.contains(text)), "{line}: {errors}");
    }

    /// Returns the directory of a volume, which it creates.
    fn volume(&self, name: &str) -> PathBuf {
        self.ok("volume create", name);
        self.ok("volume inspect -f {{.Mountpoint}}", name).trim().into()
    }

    fn backups(&self) -> Vec<serde_json::Value> {
        serde_json::from_str(&self.ok("backup list --format json", "")).expect("JSON")
    }

    fn status(&self) -> serde_json::Value {
        let path = self.world.path(&format!("{}-data/backup/status.json", self.name));
        serde_json::from_slice(&fs::read(path).expect("a status file")).expect("JSON")
    }
}

impl Drop for Machine<'_> {
    fn drop(&mut self) {
        for id in String::from_utf8_lossy(&self.output("ps -aq", "").stdout).lines() {
            self.output("rm -fv", id);
        }
        self.output("network prune -f", "");
        self.output("system shutdown", "");
    }
}

/// Returns a service that sleeps, with further keys in YAML's flow style.
fn service(keys: &str) -> String {
    format!(
        "{{image: demo, network_mode: none, stop_signal: SIGKILL, command: [sleep, '100000'], {keys}}}"
    )
}

fn flip_bit(file: &std::path::Path, offset: usize) {
    let mut content = fs::read(file).expect("read");
    let position = offset % content.len();
    content[position] ^= 1;
    fs::remove_file(file).and_then(|()| fs::write(file, content)).expect("write");
}

#[test]
fn the_repositorys_flags_may_precede_the_command() {
    for (line, expected) in [
        ("", "create"),
        ("--help", "--help"),
        ("list -r a", "list -r a"),
        ("-r list", "create -r list"),
        ("-r a --password-file=b check --read-data", "check -r a --password-file=b --read-data"),
        ("-r a --exclude list", "create -r a --exclude list"),
        ("-r", "create -r"),
    ] {
        let words: Vec<_> = line.split_whitespace().map(str::to_owned).collect();
        assert_eq!(crate::command_first(&words).join(" "), expected);
    }
}

#[test]
fn a_project_comes_back_on_another_machine() -> std::io::Result<()> {
    let Some(world) = World::new("backup round trip") else { return Ok(()) };
    fs::create_dir_all(world.path("shop/config"))?;
    fs::write(world.path("shop/compose.yaml"), COMPOSE_FILE)?;
    std::os::unix::fs::chown(world.path("shop"), Some(9), None)?;
    let write = "echo 1 >/data/rows; echo 2 >/anonymous/a; echo 3 >/config/c; chown 7:8 /data";
    let read = "cat /data/rows /anonymous/a /config/c; stat -c %u:%g /data";

    let old = world.machine("old");
    old.ok("import rootfs.tar demo", "");
    old.ok("up --detach shop", "");
    old.ok("exec shop-db-1 sh -c", write);
    old.ok("backup", "");
    assert!(old.status()["lastSuccess"]["id"].is_string());
    assert_eq!(old.ok("backup dump shop-db-1", ""), "1\n");
    assert_eq!(old.ok("backup dump shop/db", ""), "1\n");
    drop(old);
    fs::remove_dir_all(world.path("shop"))?;

    // The lock of a restore is the first thing on a new machine, and must not open up the data root.
    let new = world.machine("new");
    new.ok("backup resume", "");
    assert_eq!(fs::metadata(world.path("new-data"))?.mode() & 0o007, 0);

    assert!(new.ok("restore --dry-run", "").contains("restore  volume/shop_data"));
    assert_eq!(new.ok("volume ls -q", ""), "");
    new.ok("restore latest", "");
    assert_eq!(new.ok("exec shop-db-1 sh -c", read), "1\n2\n3\n7:8\n");
    assert_eq!(new.ok("exec shop-db-1 cat /inline", ""), "copied");
    assert_eq!(fs::metadata(world.path("shop"))?.uid(), 9);
    assert_eq!(fs::read_to_string(world.path("shop/compose.yaml"))?, COMPOSE_FILE);

    // Compose finds nothing to change.
    let id = new.ok("ps -q", "");
    new.ok("up --detach shop", "");
    assert_eq!(new.ok("ps -q", ""), id);

    new.ok("exec shop-db-1 sh -c", "echo 4 >/data/rows; echo 5 >/anonymous/a");
    new.fails("restore --volume shop_data", &["nothing was changed", "--yes"]);
    assert_eq!(new.ok("exec shop-db-1 sh -c", read), "4\n5\n3\n7:8\n");
    new.ok("restore --volume shop_data --yes", "");
    assert_eq!(new.ok("exec shop-db-1 sh -c", read), "1\n5\n3\n7:8\n");
    Ok(())
}

#[test]
fn what_cannot_be_saved_is_named_and_fails_the_backup() {
    let Some(world) = World::new("backup gaps") else { return };
    let machine = world.machine("a");
    machine.ok("import rootfs.tar demo", "");
    machine.ok("volume create -o type=nfs -o device=:/export share", "");
    machine.ok(
        "run -d --name db --network none -l isopod.io/backup-command=false demo sleep 100000",
        "",
    );

    machine.fails("backup --exclude image/*", &["incomplete", "volume/share", "dump/db: "]);
    assert!(machine.status()["lastSuccess"].is_null());
    assert!(machine.status()["lastFailure"]["message"].to_string().contains("volume/share"));
    machine.fails("restore", &["the newest backup is incomplete"]);

    let line = "backup --keep-last 1 --exclude image/* --exclude volume/share --exclude dump/db";
    machine.ok(line, "");
    assert!(machine.ok(line, "").contains("Deleted backup"));
    assert!(machine.status()["lastFailure"].is_null());
    assert_eq!(
        machine.ok("backup list", "").lines().count(),
        3,
        "one of each kind, and the header"
    );
}

#[test]
fn a_killed_backup_leaves_no_container_paused() {
    let Some(world) = World::new("backup killed") else { return };
    let machine = world.machine("a");
    machine.ok("import rootfs.tar demo", "");
    machine.ok("run -d --name db --network none -v data:/data demo sleep 100000", "");
    let is_paused = || machine.ok("inspect -f {{.State.Paused}} db", "") == "true\n";

    // `sleep` stands in for the backup: it holds the guard's standard input.
    let socket = format!("unix://{}", world.path("a-socket").display());
    let journal = world.path("a-data/backup/paused.json");
    fs::create_dir_all(world.path("a-data/backup")).expect("the state directory");
    let pause = || {
        let mut backup =
            ProcessGuard::spawn(Command::new("sleep").arg("100000").stdout(Stdio::piped()))
                .expect("sleep");
        let mut guard = Command::new(isopod());
        guard
            .args(["backup", crate::pause::GUARD_COMMAND, &socket])
            .arg(&journal)
            .args(["100000000", "db"]);
        guard.stdin(backup.child().stdout.take().expect("a pipe")).stdout(Stdio::null());
        let guard = ProcessGuard::spawn(&mut guard).expect("the guard");
        eventually("the container is paused", is_paused);
        (backup, guard)
    };

    let (backup, mut guard) = pause();
    backup.signal(Signal::KILL).expect("kill");
    assert!(Limited::HANG.wait(&mut guard).expect("the guard ends").success());
    assert!(!is_paused());

    let (_backup, mut guard) = pause();
    guard.signal(Signal::KILL).expect("kill");
    Limited::HANG.wait(&mut guard).expect("the guard ends");
    assert!(is_paused());
    machine.ok("backup resume", "");
    assert!(!is_paused());
}
