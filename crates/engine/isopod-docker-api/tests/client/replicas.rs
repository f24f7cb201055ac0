//! A compose service stays at the address that its neighbours have resolved once.

use crate::daemon::Daemon;
use crate::round_trips::post;
use isopod_testkit::NetworkSandbox;

/// Starts a container of the first replica of `app`, which serves `page`.
fn start(daemon: &Daemon, name: &str, page: &str) {
    let script = format!("echo {page} >/tmp/index.html; exec httpd -f -h /tmp");
    let mut args = vec!["run", "-d", "--name", name, "--network", "shop"];
    for label in [
        "com.docker.compose.project=shop",
        "com.docker.compose.service=app",
        "com.docker.compose.container-number=1",
    ] {
        args.extend(["--label", label]);
    }
    if !name.ends_with(".standby") {
        args.extend(["--network-alias", "app"]);
    }

    daemon.ok(&[&args[..], &["bb", "sh", "-c", &script]].concat());
    daemon.ok(&["exec", name, "sh", "-c", "until wget -qO- 127.0.0.1; do sleep 0.05; done"]);
}

#[test]
fn a_replica_keeps_its_address() {
    const FIRST: &str = "10.64.0.2";

    let Ok(network) = NetworkSandbox::new() else { return crate::daemon::skip("needs root") };
    let Some(mut daemon) = Daemon::start_in(&network).filter(|it| !it.is_peer()) else { return };
    let neighbour = |daemon: &Daemon, name| {
        daemon.ok(&["run", "-d", "--name", name, "--network", "shop", "bb", "sleep", "1000"])
    };
    let page = |daemon: &Daemon, client| daemon.ok(&["exec", client, "wget", "-qO-", FIRST]);
    let resolved =
        |daemon: &Daemon| daemon.docker(&["exec", "front", "nslookup", "-type=a", "app"]).stdout;
    daemon.ok(&["network", "create", "--subnet", "10.64.0.0/24", "shop"]);
    start(&daemon, "app-1", "one");

    // Stop-first: nobody else gets the address meanwhile.
    daemon.ok(&["rm", "-f", "app-1"]);
    neighbour(&daemon, "front");
    start(&daemon, "app-1", "two");
    assert_eq!(page(&daemon, "front"), "two");

    // Start-first: the successor has another address.
    start(&daemon, "app-1.standby", "three");
    assert_eq!(page(&daemon, "front"), "two");
    let request = r#"{"From": "app-1", "Aliases": {"shop": ["app"]}}"#;
    post(&daemon, "/containers/app-1.standby/take-over", "application/json", request);
    assert_eq!(page(&daemon, "front"), "three");
    daemon.ok(&["rm", "-f", "app-1.standby"]);

    daemon.crash(&network);
    neighbour(&daemon, "late");
    assert_eq!([page(&daemon, "front"), page(&daemon, "late")], ["three", "three"]);
    assert!(resolved(&daemon).contains(FIRST));

    // The next successor leaves the redirect behind.
    daemon.ok(&["rm", "-f", "app-1"]);
    start(&daemon, "app-1", "four");
    assert_eq!([page(&daemon, "front"), page(&daemon, "late")], ["four", "four"]);

    post(&daemon, "/containers/app-1/drain", "application/json", r#"{"DrainSeconds": 1}"#);
    assert!(!resolved(&daemon).contains(FIRST));
}
