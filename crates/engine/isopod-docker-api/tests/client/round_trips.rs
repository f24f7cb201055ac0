//! Documents that tools write in their own way, and expect to take effect or to come back.

use crate::daemon::{Daemon, fed};
use isopod_base::Digest;
use serde_json::{Value, json};
use std::fs;
use std::io::{Read, Write};

pub(crate) fn post(daemon: &Daemon, path: &str, content_type: &str, body: &str) {
    let answer = daemon.raw(&format!(
        "POST {path} HTTP/1.1\r\nHost: engine\r\nConnection: close\r\nContent-Type: {content_type}\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    ));
    assert!(answer.starts_with("HTTP/1.1 20"), "{answer}");
}

fn inspect(daemon: &Daemon, name: &str, field: &str) -> Value {
    let text = daemon.ok(&["inspect", "-f", &format!("{{{{json {field}}}}}"), name]);
    serde_json::from_str(&text).expect("JSON")
}

#[test]
fn mounts_come_back_as_they_were_sent() {
    let Some(daemon) = Daemon::start() else { return };
    let mounts = json!([
        {"Type": "bind", "Source": "/etc", "Target": "/a", "Consistency": "cached", "BindOptions": {}},
        {"Type": "volume", "Source": "vol", "Target": "/b", "VolumeOptions": {"DriverConfig": {}}},
        {"Type": "tmpfs", "Target": "/c", "TmpfsOptions": {}},
        {"Type": "volume", "Target": "/d"},
    ]);
    let request = json!({"Image": "bb", "HostConfig": {"Mounts": mounts}});
    post(&daemon, "/containers/create?name=app", "application/json", &request.to_string());

    assert_eq!(inspect(&daemon, "app", ".HostConfig.Mounts"), mounts);
}

#[test]
fn a_created_container_has_what_docker_gives_it() {
    let Some(daemon) = Daemon::start().filter(|daemon| !daemon.is_peer()) else { return };
    daemon.ok(&[
        "create",
        "--name",
        "app",
        "--network",
        "none",
        "-h",
        "own",
        "-v",
        "/v",
        "-v",
        "/:/host:ro",
        "bb",
        "true",
    ]);

    assert!(daemon.ok(&["cp", "app:/etc/hostname", "-"]).contains("own\n"));
    assert_eq!(
        daemon
            .ok(&["volume", "ls", "-q", "-f", "label=com.docker.volume.anonymous"])
            .lines()
            .count(),
        1
    );
    let propagations =
        daemon.ok(&["inspect", "-f", "{{range .Mounts}}{{.Propagation}}{{end}}", "app"]);
    assert_eq!(propagations, "rslave");
    daemon.ok(&["start", "-a", "app"]);

    post(&daemon, "/containers/app/rename", "application/x-www-form-urlencoded", "name=renamed");
    assert_eq!(inspect(&daemon, "renamed", ".Name"), "/renamed");
}

/// Returns an archive of an image on top of `bb`, written as buildpack tools write it.
fn builder_archive(daemon: &Daemon, omitted: &str) -> Vec<u8> {
    let mut layer = Vec::new();
    isopod_tar::Writer::new(&mut layer).file("large", 0, &vec![b'x'; 8 << 20]).expect("plain");
    layer.extend([0; 1024]);

    let base = inspect(daemon, "bb", ".RootFS.Layers");
    let config = json!({
        "Config": {"user": "user", "ENV": ["PATH=/bin"], "cmd": ["id", "-u"]},
        "Os": "linux",
        "Architecture": inspect(daemon, "bb", ".Architecture"),
        "RootFS": {"diff_ids": [base[0], Digest::sha256(&layer).to_string()]},
    });
    let manifest =
        json!([{"config": "c.json", "layers": [omitted, "l.tar"], "repoTags": ["builder:1"]}]);

    let mut archive = Vec::new();
    for (name, content) in [
        ("blank_0", Vec::new()),
        ("l.tar", layer),
        ("c.json", config.to_string().into()),
        ("manifest.json", manifest.to_string().into()),
    ] {
        isopod_tar::Writer::new(&mut archive).file(name, 0, &content).expect("plain");
    }
    archive.extend([0; 1024]);
    archive
}

#[test]
fn an_archive_of_a_buildpack_tool_is_loaded_before_the_status_line() {
    let Some(daemon) = Daemon::start().filter(|daemon| !daemon.is_peer()) else { return };
    for omitted in ["", "blank_0"] {
        let archive = builder_archive(&daemon, omitted);
        let mut stream = daemon.connect();
        let length = archive.len();
        write!(
            stream,
            "POST /images/load HTTP/1.1\r\nHost: engine\r\nContent-Length: {length}\r\n\r\n"
        )
        .expect("sent");
        stream.write_all(&archive).expect("sent");
        stream.read_exact(&mut [0; 12]).expect("a status line");
        drop(stream);

        let run =
            |image| daemon.ok(&["run", "--rm", "--network", "none", "--pull", "never", image]);
        assert_eq!(run("builder:1"), "1000");

        // An image on top of it inherits those keys.
        let mut build = daemon.command(&["build", "-t", "app", "-"]);
        build.env("DOCKER_BUILDKIT", "0");
        assert_eq!(fed(build, b"FROM builder:1\nCMD [\"id\", \"-un\"]").code, 0);
        assert_eq!(run("app"), "user");

        // The omitted layer is the real one, so the image is whole without `bb`.
        let saved = daemon.docker(&["save", "builder:1"]).stdout;
        assert!(saved.contains("bin/busybox"));
        daemon.ok(&["rmi", "app", "builder:1"]);
    }
}

#[test]
fn an_applications_images_and_volumes_are_not_pruned() {
    let Some(daemon) = Daemon::start().filter(|daemon| !daemon.is_peer()) else { return };
    let directory = daemon.path("data/apps/shop");
    fs::create_dir_all(&directory).expect("writable");
    let prune = |holds: Value| {
        fs::write(directory.join("holds.json"), holds.to_string()).expect("writable");
        daemon.ok(&["image", "prune", "--all", "--force"]);
        post(
            &daemon,
            "/volumes/prune",
            "application/x-www-form-urlencoded",
            r#"filters={"all":["true"]}"#,
        );
        (daemon.ok(&["images", "--format", "{{.Repository}}"]), daemon.ok(&["volume", "ls", "-q"]))
    };
    for volume in ["held", "other"] {
        daemon.ok(&["volume", "create", volume]);
    }

    assert_eq!(prune(json!({"version": 2})), ("bb".into(), "held\nother".into()));
    let holds =
        json!({"version": 1, "images": [inspect(&daemon, "bb", ".Id")], "volumes": ["held"]});
    assert_eq!(prune(holds), ("bb".into(), "held".into()));
    assert_eq!(prune(json!({"version": 1})), (String::new(), String::new()));
}
