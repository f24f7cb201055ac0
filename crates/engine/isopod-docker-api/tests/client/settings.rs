//! Settings of the daemon that show in what it does.

use crate::daemon::Daemon;
use isopod_testkit::{Limited, NetworkSandbox};
use std::fs;

/// A daemon by these settings, in a network of its own.
fn start(network: &NetworkSandbox, settings: &str) -> Option<Daemon> {
    Daemon::start_configured(network, |directory| {
        let host = format!("unix://{}", directory.join("api.sock").display());
        let text = format!("{{\"hosts\":[{host:?}],{settings}}}");
        fs::write(directory.join("daemon.json"), text).expect("writable");
    })
}

/// A network for a daemon; `None` (with a reason) without root.
fn network() -> Option<NetworkSandbox> {
    if !isopod_testkit::is_root() {
        crate::daemon::skip("needs root");
        return None;
    }
    Some(NetworkSandbox::new().expect("a network"))
}

#[test]
fn defaults_of_containers() {
    let Some(network) = network() else { return };
    let settings = r#""no-new-privileges":true,"seccomp-profile":"unconfined","default-ipc-mode":"shareable",
        "default-ulimits":{"nofile":{"Name":"nofile","Soft":100,"Hard":200}},"default-shm-size":"8m",
        "default-network-opts":{"bridge":{"com.docker.network.driver.mtu":"1280"}},
        "runtimes":{"nvidia":{"path":"/usr/bin/nvidia-container-runtime"}},"features":{"buildkit":true}"#;
    let Some(daemon) = start(&network, settings) else { return };
    let show = "grep -E 'NoNewPrivs|^Seccomp:' /proc/self/status | cut -f2; ulimit -n; df -k /dev/shm | tail -n 1 | awk '{print $2}'";
    let shown = daemon.ok(&["run", "--rm", "bb", "sh", "-c", show]);
    assert_eq!(shown.split_whitespace().collect::<Vec<_>>(), ["1", "0", "100", "8192"]);
    daemon.ok(&["network", "create", "small"]);
    let mtu = ["run", "--rm", "--network", "small", "bb", "cat", "/sys/class/net/eth0/mtu"];
    assert_eq!(daemon.ok(&mtu).trim(), "1280");
    let unknown = daemon.docker(&["run", "--rm", "--runtime", "nvidia", "bb", "true"]);
    assert!(unknown.stderr.contains("unknown or invalid runtime name: nvidia"), "{unknown:?}");
}

#[test]
fn a_changed_bridge_address_frees_the_old_subnet() {
    let Some(network) = network() else { return };
    let Some(mut daemon) = start(&network, r#""bip":"10.71.0.1/24""#) else { return };
    daemon.ok(&["run", "--rm", "bb", "true"]);

    let file = daemon.path("daemon.json");
    let settings = fs::read_to_string(&file).expect("readable");
    fs::write(file, settings.replace("10.71.", "10.72.")).expect("writable");
    daemon.crash(&network);
    daemon.ok(&["run", "--rm", "bb", "true"]);

    let addresses = daemon.ok(&["run", "--rm", "--network", "host", "bb", "ip", "-4", "address"]);
    assert!(addresses.contains("10.72.0.1/24") && !addresses.contains("10.71."), "{addresses}");
}

#[test]
fn budgets_are_kept() {
    let Some(network) = network() else { return };
    let settings = r#""disk-budget":{"images":"8MB","logs":"40KB"}"#;
    let Some(daemon) = start(&network, settings) else { return };
    // Each image is a megabyte of its own on the one that all share.
    let context = tempfile::tempdir().expect("temporary directory");
    let context = context.path().display().to_string();
    daemon.ok(&["run", "-d", "--name", "user", "bb", "sleep", "100"]);
    for name in ["one", "two", "three", "four"] {
        let file = format!("FROM bb\nRUN head -c 1000000 /dev/urandom > /{name}\n");
        fs::write(format!("{context}/Dockerfile"), file).expect("writable");
        daemon.ok(&["build", "--no-cache", "-q", "-t", name, &context]);
    }
    let has = |name: &str| daemon.docker(&["image", "inspect", name]).code == 0;
    Limited::HANG
        .until("the oldest image goes", || !has("one"))
        .unwrap_or_else(|error| panic!("{error}: {}", daemon.log()));
    assert!(has("bb"), "a container was made of it");
    assert!(has("four"), "it is the newest");

    let talk = "i=0; while [ $i -lt 3000 ]; do echo $i; i=$((i + 1)); done";
    let options =
        ["--log-driver", "json-file", "--log-opt", "max-size=20k", "--log-opt", "max-file=9"];
    let talker = [&["run", "--name", "talker"], &options[..], &["bb", "sh", "-c", talk]].concat();
    daemon.ok(&talker);
    let files = || {
        let path = daemon.ok(&["inspect", "-f", "{{.LogPath}}", "talker"]);
        let directory = std::path::Path::new(path.trim()).parent().expect("a file's").to_owned();
        let entries = fs::read_dir(directory).expect("there").flatten();
        entries.filter(|entry| entry.file_name().to_string_lossy().contains("-json.log")).count()
    };
    Limited::HANG
        .until("old logs go", || files() <= 3)
        .unwrap_or_else(|error| panic!("{error}: {} files", files()));
    let last = daemon.ok(&["logs", "--tail", "1", "talker"]);
    assert_eq!(last.trim(), "2999", "the newest lines stay");
}

#[test]
fn default_log_options_fill_in_for_the_default_driver() {
    let Some(network) = network() else { return };
    let Some(daemon) = start(&network, r#""log-opts":{"max-size":"1m","tag":"a"}"#) else { return };
    for (option, expected) in [
        ("--log-opt=tag=b", "map[max-size:1m tag:b]"),
        ("--log-driver=json-file", "map[max-size:1m tag:a]"),
        ("--log-driver=local", "map[]"),
    ] {
        let id = daemon.ok(&["create", option, "bb"]);
        assert_eq!(
            daemon.ok(&["inspect", "-f", "{{.HostConfig.LogConfig.Config}}", &id]),
            expected
        );
    }
}

#[test]
fn the_engine_logs_json_on_request() {
    let Some(network) = network() else { return };
    let Some(daemon) = start(&network, r#""log-format":"json""#) else { return };
    assert!(daemon.log().contains(r#""msg":"starting up""#), "{}", daemon.log());
}
