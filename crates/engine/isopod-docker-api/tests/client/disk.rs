//! The disk of the data root: a full one, and releases that would fill it.

use crate::daemon::{Daemon, outcome, skip};
use isopod_testkit::{Limited, NetworkSandbox};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A small file system for a daemon's data root.
struct Disk(tempfile::TempDir);

impl Disk {
    fn mount() -> Self {
        let directory = tempfile::tempdir().expect("temporary directory");
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", "size=80m,nr_inodes=2000", "tmpfs"]).arg(directory.path());
        assert!(mount.status().expect("mount runs").success());
        fs::create_dir(directory.path().join("data")).expect("writable");
        Self(directory)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Takes all blocks and all inodes that are free, for files in a directory.
    fn fill(&self, directory: &str) {
        let directory = self.path(directory);
        fs::create_dir_all(&directory).expect("writable");
        let mut large = File::create(directory.join("large")).expect("writable");
        io::copy(&mut io::repeat(1).take(100 << 20), &mut large).expect_err("it is too large");
        let is_refused = |number: u32| File::create(directory.join(number.to_string())).is_err();
        assert!((0..2000).any(is_refused));
    }

    /// Counts the files of the disk reserve. A test may have removed their directory.
    fn reserved_parts(&self) -> usize {
        fs::read_dir(self.path("data/build/reserve")).map_or(0, Iterator::count)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(self.0.path()).status();
    }
}

/// Runs a test with a daemon whose data root is on a small disk.
fn on_small_disk(test: impl FnOnce(&Disk, &NetworkSandbox, &mut Daemon)) {
    if !isopod_testkit::is_root() {
        return skip("needs root");
    }
    let disk = Disk::mount();
    let network = NetworkSandbox::new().expect("a network");
    let link = |directory: &Path| {
        std::os::unix::fs::symlink(disk.path("data"), directory.join("data")).expect("writable");
    };

    let daemon = Daemon::start_configured(&network, link).filter(|daemon| !daemon.is_peer());
    if let Some(mut daemon) = daemon {
        test(&disk, &network, &mut daemon);
    }
}

#[track_caller]
fn until(daemon: &Daemon, what: &str, condition: impl FnMut() -> bool) {
    if let Err(error) = Limited::HANG.until(what, condition) {
        panic!("{error}\n{}", daemon.log());
    }
}

#[test]
fn the_reserve_lets_removals_work_on_a_full_disk_and_comes_back() {
    on_small_disk(|disk, network, daemon| {
        let whole = disk.reserved_parts();
        daemon.ok(&["run", "-d", "--name", "hog", "-v", "cache:/c", "bb", "sleep", "600"]);
        daemon.ok(&["tag", "bb", "other"]);

        // After an unfinished write, the journal needs a new generation before its next commit.
        daemon.kill();
        let log = disk.path("data/journal/log-0000000000000001");
        let log = File::options().write(true).open(log).expect("the journal's log");
        log.write_all_at(b"torn", 1_000_000).expect("writable");
        disk.fill("data/volumes/cache/_data");
        daemon.restart_in(network);

        // Something else takes what the start has freed.
        disk.fill("other");
        daemon.ok(&["system", "df"]);
        daemon.ok(&["rm", "-f", "hog"]);
        daemon.ok(&["rmi", "other"]);
        assert!(disk.reserved_parts() < whole);

        fs::remove_dir_all(disk.path("other")).expect("removable");
        daemon.ok(&["volume", "prune", "--force", "--filter", "all=true"]);
        until(daemon, "a whole reserve", || disk.reserved_parts() == whole);
    });
}

#[test]
fn without_a_reserve_the_engine_starts_and_containers_return_with_the_space() {
    on_small_disk(|disk, network, daemon| {
        let inspect = |daemon: &Daemon, format: &str| daemon.ok(&["inspect", "-f", format, "web"]);
        daemon.ok(&["volume", "create", "cache"]);
        daemon.ok(&["run", "-d", "--name", "web", "--restart", "always", "bb", "sleep", "600"]);
        daemon.ok(&["kill", "web"]);
        let hosts = inspect(daemon, "{{.HostsPath}}");

        // The container's next start has to write this file.
        daemon.kill();
        fs::remove_file(hosts).expect("removable");
        let _ = fs::remove_dir_all(disk.path("data/build/reserve"));
        disk.fill("data/volumes/cache/_data");
        daemon.restart_in(network);
        until(daemon, "a failed start", || {
            inspect(daemon, "{{.State.Error}}").contains("No space")
        });

        daemon.ok(&["volume", "rm", "cache"]);
        until(daemon, "the restart", || inspect(daemon, "{{.State.Status}}") == "running");
        until(daemon, "a new reserve", || disk.reserved_parts() > 0);
        assert_eq!(daemon.ok(&["run", "--rm", "bb", "echo", "works"]), "works");
    });
}

#[test]
fn expired_releases_take_their_images_and_their_build_cache_along() {
    let Some(daemon) = Daemon::start().filter(|daemon| !daemon.is_peer()) else { return };
    let project = daemon.path("shop");
    let write = |name: &str, text: &str| fs::write(project.join(name), text).expect("writable");
    fs::create_dir(&project).expect("writable");
    write(
        "compose.yaml",
        "services: {web: {build: ., command: sleep 600, network_mode: none, stop_signal: KILL,
            healthcheck: {test: 'true', interval: 50ms}}}",
    );
    write(
        "Dockerfile",
        "FROM bb AS builder\nCOPY shared /\nCOPY source version /\n\
         FROM bb\nCOPY --from=builder /version /\n",
    );
    write("shared", "shared-by-all-builds");

    let isopod = isopod_testkit::isopod().display().to_string();
    let release = |number: u32| {
        write("source", &format!("source-of-release-{number}"));
        write("version", &number.to_string());
        let mut up = daemon.command_of(&isopod, &["up", "--build", "--wait"]);
        let up = outcome(Limited::HANG.output(up.current_dir(&project)).expect("it ends"));
        assert_eq!(up.code, 0, "{up:?}");
        daemon.ok(&["inspect", "-f", "{{.Image}}", "shop-web-1"])
    };
    let has_image = |id: &str| daemon.docker(&["image", "inspect", id]).code == 0;
    let has_file_with = |text: &str| {
        let mut grep = Command::new("grep");
        grep.args(["-rqs", text]).arg(daemon.path("data/images/snapshots"));
        grep.status().expect("grep runs").success()
    };

    let tagged = release(1);
    daemon.ok(&["tag", &tagged, "mine"]);
    let used = release(2);
    // With the labels of its image, `up` would take it for one of the service's containers.
    let container =
        daemon.ok(&["create", "--label=com.docker.compose.project=other", &used, "true"]);
    let committed = daemon.ok(&["commit", &container]);
    let expired = release(3);
    assert!(has_file_with("source-of-release-3"));
    let kept = Vec::from_iter((4..=8).map(release));

    until(&daemon, "the end of the image", || !has_image(&expired));
    until(&daemon, "the end of its cache", || !has_file_with("source-of-release-3"));
    for id in kept.iter().chain([&tagged, &used, &committed]) {
        assert!(has_image(id), "{id}");
    }
    assert!(has_file_with("source-of-release-4") && has_file_with("shared-by-all-builds"));
}
