//! Volumes.

use crate::daemon::Daemon;

#[test]
fn data_outlives_containers() {
    let Some(daemon) = Daemon::start() else { return };
    assert_eq!(daemon.ok(&["volume", "create", "--label", "a=b", "store"]), "store");
    daemon.ok(&["run", "--rm", "-v", "store:/s", "bb", "sh", "-c", "echo kept > /s/file"]);
    assert_eq!(daemon.ok(&["run", "--rm", "-v", "store:/s", "bb", "cat", "/s/file"]), "kept");
    assert_eq!(daemon.ok(&["volume", "ls", "-q"]), "store");
    let format = "{{.Name}} {{.Driver}} {{.Scope}} {{.Labels.a}}";
    assert_eq!(daemon.ok(&["volume", "inspect", "-f", format, "store"]), "store local local b");
    daemon.ok(&["create", "--name", "box", "-v", "store:/s", "bb"]);
    let (_, message) = daemon.fails(&["volume", "rm", "store"]);
    assert!(message.contains("volume is in use"), "{message}");
    daemon.ok(&["rm", "box"]);
    assert_eq!(daemon.ok(&["volume", "rm", "store"]), "store");
    let (_, message) = daemon.fails(&["volume", "inspect", "store"]);
    assert!(message.to_lowercase().contains("no such volume"), "{message}");
}

#[test]
fn new_volumes_take_the_images_files() {
    let Some(daemon) = Daemon::start() else { return };
    assert_eq!(
        daemon.ok(&["run", "--rm", "-v", "fresh:/data", "bb", "cat", "/data/given"]),
        "of the image"
    );
    let mount = "type=volume,src=bare,dst=/data,volume-nocopy";
    assert_eq!(daemon.ok(&["run", "--rm", "--mount", mount, "bb", "ls", "/data"]), "");
}

#[test]
fn anonymous_ones_go_with_their_container() {
    let Some(daemon) = Daemon::start() else { return };
    daemon.ok(&["run", "--rm", "-v", "/data", "bb", "true"]);
    assert_eq!(daemon.ok(&["volume", "ls", "-q"]), "");
    daemon.ok(&["run", "--name", "box", "-v", "/data", "bb", "true"]);
    let volume = daemon.ok(&["volume", "ls", "-q"]);
    assert_eq!(volume.len(), 64);
    assert_eq!(
        daemon.ok(&[
            "inspect",
            "-f",
            "{{range .Mounts}}{{.Type}} {{.Name}} {{.Destination}} {{.RW}}{{end}}",
            "box"
        ]),
        format!("volume {volume} /data true")
    );
    daemon.ok(&["rm", "-v", "box"]);
    assert_eq!(daemon.ok(&["volume", "ls", "-q"]), "");
}

#[test]
fn volumes_from_another_container() {
    let Some(daemon) = Daemon::start() else { return };
    daemon.ok(&["run", "--name", "aa", "-v", "shared:/s", "bb", "sh", "-c", "echo x > /s/f"]);
    assert_eq!(daemon.ok(&["run", "--rm", "--volumes-from", "aa:ro", "bb", "cat", "/s/f"]), "x");
    let (code, _) =
        daemon.fails(&["run", "--rm", "--volumes-from", "aa:ro", "bb", "touch", "/s/g"]);
    assert_eq!(code, 1);
}

#[test]
fn pruning() {
    let Some(daemon) = Daemon::start() else { return };
    daemon.ok(&["volume", "create", "named"]);
    daemon.ok(&["volume", "create"]);
    let pruned = daemon.ok(&["volume", "prune", "-f"]);
    assert!(pruned.contains("Total reclaimed space"), "{pruned}");
    if daemon.is_peer() || daemon.client_version() < (1, 42) {
        // Before API 1.42 named volumes went too, and there was no switch for that.
        return;
    }
    assert_eq!(daemon.ok(&["volume", "ls", "-q"]), "named");
    assert!(daemon.ok(&["volume", "prune", "-af"]).contains("named"));
    assert_eq!(daemon.ok(&["volume", "ls", "-q"]), "");
}

#[test]
fn a_copy_keeps_acls_and_other_extended_attributes() {
    let Some(daemon) = Daemon::start().filter(|daemon| !daemon.is_peer()) else { return };
    daemon.ok(&["run", "--rm", "-v", "first:/v", "bb", "sh", "-c", "mkdir /v/d && touch /v/d/f"]);

    // Version 2, and the entries of the owner, of the user 7, of the group, of the mask and of others.
    let mut acl = 2_u32.to_le_bytes().to_vec();
    for (tag, rights, id) in
        [(1_u16, 6_u16, !0_u32), (2, 6, 7), (4, 0, !0), (16, 6, !0), (32, 0, !0)]
    {
        acl.extend([&tag.to_le_bytes()[..], &rights.to_le_bytes(), &id.to_le_bytes()].concat());
    }
    let attributes = [
        (".", "user.origin", &b"scanner"[..]),
        ("d", "system.posix_acl_default", &acl),
        ("d/f", "system.posix_acl_access", &acl),
    ];
    for (path, key, value) in attributes {
        let path = daemon.path("data/volumes/first/_data").join(path);
        rustix::fs::setxattr(path, key, value, rustix::fs::XattrFlags::empty()).expect("it is set");
    }

    daemon.ok(&["volume", "create", "-o", "from=first", "copy"]);
    for (path, key, expected) in attributes {
        let mut value = [0; 64];
        let path = daemon.path("data/volumes/copy/_data").join(path);
        let length = rustix::fs::getxattr(path, key, &mut value[..]).expect(key);
        assert_eq!(&value[..length], expected, "{key}");
    }
}

/// Kills the engine before a copy has its record, and after.
#[test]
fn a_copy_that_a_crash_cuts_is_whole_or_gone() {
    let Some(mut daemon) = Daemon::start().filter(|daemon| !daemon.is_peer()) else { return };
    daemon.ok(&["run", "--rm", "-v", "first:/v", "bb", "sh", "-c", "echo kept >/v/f"]);
    daemon.ok(&["volume", "create", "-o", "from=first", "recorded"]);
    let writer =
        daemon.ok(&["run", "-d", "--network", "none", "-v", "first:/v", "bb", "sleep", "1000"]);
    daemon.kill();
    let runtime = daemon.path("run/runtime").display().to_string();
    let program = isopod_testkit::isopod().display().to_string();
    let paused = daemon
        .command_of(&program, &["runtime", "--root", &runtime, "pause", writer.trim()])
        .status();
    assert!(paused.expect("it runs").success());
    let volumes = daemon.path("data/volumes");
    std::fs::rename(volumes.join("recorded"), volumes.join(".new/recorded")).expect("moved");
    std::fs::create_dir_all(volumes.join(".new/cut/_data/half")).expect("made");
    daemon.restart();
    let look =
        ["run", "--rm", "-v", "recorded:/a", "-v", "cut:/b", "bb", "sh", "-c", "cat /a/f; ls /b"];
    assert_eq!(daemon.ok(&look).trim(), "kept");
    assert!(!volumes.join(".new/cut").exists());
    daemon.ok(&["exec", writer.trim(), "true"]);
}

/// Each engine of these tests has a mount namespace of its own, as a hardened service has.
#[test]
fn a_sized_volume_is_one_file_system_for_the_containers_of_two_engines() {
    let Some(mut daemon) = Daemon::start().filter(|daemon| !daemon.is_peer()) else { return };
    daemon.ok(&["volume", "create", "-o", "size=8m", "both"]);
    let first =
        daemon.ok(&["run", "-d", "--network", "none", "-v", "both:/v", "bb", "sleep", "1000"]);
    daemon.ok(&["exec", &first, "touch", "/v/first"]);
    daemon.kill();
    daemon.restart();
    daemon.ok(&["run", "--rm", "-v", "both:/v", "bb", "touch", "/v/second"]);
    assert_eq!(daemon.ok(&["exec", &first, "ls", "/v"]), "first\nsecond");
}

#[test]
fn sized_containers_outlive_the_engine_and_a_lost_disk_harms_no_other() {
    let Some(mut daemon) = Daemon::start().filter(|daemon| !daemon.is_peer()) else { return };
    let disks = ["running", "stopped", "lost"].map(|name| {
        let sized = "--storage-opt=size=8m";
        daemon.ok(&["run", "-d", "--net=none", sized, "--name", name, "bb", "sleep", "1000"]);
        daemon.ok(&["exec", name, "touch", "/before"]);
        let upper = daemon.ok(&["inspect", "-f", "{{.GraphDriver.Data.UpperDir}}", name]);
        std::path::PathBuf::from(upper.replace("/disk/fs", "/disk.img"))
    });
    daemon.ok(&["kill", "stopped", "lost"]);
    daemon.kill();
    std::fs::remove_file(&disks[2]).expect("it has a disk");
    daemon.restart();
    daemon.ok(&["exec", "running", "touch", "/after"]);
    assert!(daemon.ok(&["diff", "running"]).contains("A /after"));
    daemon.ok(&["start", "stopped"]);
    daemon.ok(&["exec", "stopped", "ls", "/before"]);
    for command in ["start", "commit", "diff"] {
        let (_, message) = daemon.fails(&[command, "lost"]);
        assert!(message.contains("/disk"), "{command}: {message}");
    }
    daemon.ok(&["system", "df"]);
    daemon.ok(&["rm", "-f", "running", "stopped", "lost"]);
    assert!(disks.iter().all(|disk| !disk.with_file_name("disk").exists()));
}
