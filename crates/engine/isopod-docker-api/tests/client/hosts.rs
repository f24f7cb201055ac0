//! A container's surroundings: the SSH connection to its engine, CDI devices, Docker's DNS rules,
//! and the files that `watch` keeps in step.

use crate::daemon::{Daemon, outcome};
use isopod_testkit::NetworkSandbox;
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};

/// Runs the remote command here, as sshd would, against the test's engine.
const SSH: &str = r#"#!/bin/sh
while [ "$1" != -- ]; do shift; done
[ "$2" = server.test ] || { echo "ssh: unknown host $2" >&2; exit 255; }
shift 2
DOCKER_HOST=$ENGINE exec sh -c "$*"
"#;

/// Runs a script in the scratch directory, with `isopod` and the stand-in for `ssh` on `PATH`.
#[track_caller]
fn script(daemon: &Daemon, text: &str) -> String {
    let programs = daemon.path("bin");
    if !programs.try_exists().expect("readable") {
        fs::create_dir(&programs).expect("writable");
        symlink(isopod_testkit::isopod(), programs.join("isopod")).expect("writable");
        fs::write(programs.join("ssh"), SSH).expect("writable");
        let executable = fs::Permissions::from_mode(0o755);
        fs::set_permissions(programs.join("ssh"), executable).expect("ours");
    }
    let text = format!("PATH={}:$PATH; export ENGINE=$DOCKER_HOST; {text}", programs.display());
    let mut command = daemon.command_of("sh", &["-ec", &text]);
    let ran = outcome(command.current_dir(daemon.scratch()).output().expect("the shell runs"));
    assert_eq!(ran.code, 0, "{}{}", ran.stdout, ran.stderr);
    ran.stdout.trim().to_owned()
}

fn network() -> Option<NetworkSandbox> {
    if !isopod_testkit::is_root() {
        crate::daemon::skip("needs root");
        return None;
    }
    Some(NetworkSandbox::new().expect("a network namespace"))
}

#[test]
fn commands_reach_an_engine_over_ssh() {
    let Some(daemon) = Daemon::start().filter(|daemon| !daemon.is_peer()) else { return };
    let run = "echo hello | isopod -H ssh://me@server.test:22 run -i --name job --network none bb \
        sh -c 'tr a-z A-Z; exit 7' || echo $?";
    assert_eq!(script(&daemon, run), "HELLO\n7", "output follows the end of the input");

    let explain = "DOCKER_HOST=unix:///absent isopod -H ssh://server.test explain job";
    assert!(script(&daemon, explain).contains("code 7"));

    // These run on the server.
    let status = script(&daemon, "isopod status -H ssh://server.test");
    assert!(status.starts_with("On ssh://server.test:\nengine "), "{status}");
    assert!(!status.contains("Not checked") && status.contains("\ndisk "), "{status}");

    let json = script(&daemon, "isopod status -H ssh://server.test -o json");
    let labelled = json.matches(r#""machine": "ssh://server.test""#).count();
    assert!(labelled > 0 && labelled == json.matches(r#""part":"#).count(), "{json}");
    let down = "isopod status -H ssh://other.test --require backup >/dev/null || echo $?";
    assert_eq!(script(&daemon, down), "3");

    // A URL with a socket names only an engine.
    let engine = "isopod -H ssh://server.test${ENGINE#unix://}";
    let everything = script(&daemon, &format!("{engine} explain 2>&1"));
    assert!(everything.contains("checked: that machine's cluster"), "{everything}");
    let status = script(&daemon, &format!("{engine} status"));
    assert!(status.contains("Not checked: its cluster") && !status.contains("devbox"), "{status}");
    let local = script(&daemon, &format!("! {engine} status --require backup 2>&1"));
    assert!(local.contains("run isopod status on that machine"), "{local}");

    let unknown = script(&daemon, "! isopod -H ssh://other.test ps 2>&1");
    assert!(unknown.contains("unknown host other.test"), "{unknown}");

    let docker =
        "mkdir server; ln -s $(command -v isopod) server/docker; client=$(command -v docker)
        PATH=$PWD/server:$PATH $client -H ssh://server.test ps -a --format '{{.Names}}'";
    assert_eq!(script(&daemon, docker), "job");
}

#[test]
fn cdi_devices_reach_containers() {
    let Some(network) = network() else { return };
    let daemon = Daemon::start_configured(&network, |directory| {
        let root = directory.display();
        fs::create_dir(directory.join("cdi")).expect("writable");
        fs::write(directory.join("library"), "library\n").expect("writable");
        let specification = format!(
            "cdiVersion: 0.6.0
kind: nvidia.com/gpu
containerEdits:
  mounts: [{{hostPath: {root}/library, containerPath: /usr/lib/gpu, options: [ro, bind]}}]
  hooks: [{{hookName: createContainer, path: /bin/touch, args: [touch, {root}/hooked]}}]
devices:
  - name: all
    containerEdits: {{env: [GPU=yes], deviceNodes: [{{path: /dev/gpu, hostPath: /dev/zero}}]}}
"
        );
        fs::write(directory.join("cdi/gpu.yaml"), specification).expect("writable");
        let settings = serde_json::json!({
            "hosts": [format!("unix://{root}/api.sock")],
            "cdi-spec-dirs": [format!("{root}/cdi")],
        });
        fs::write(directory.join("daemon.json"), settings.to_string()).expect("writable");
    });
    let Some(daemon) = daemon.filter(|daemon| !daemon.is_peer()) else { return };

    let probe = "sh -c 'echo $GPU $(cat /usr/lib/gpu) $(head -c 3 /dev/gpu | wc -c)'";
    for run in ["docker run --gpus all", "isopod run --device nvidia.com/gpu=all"] {
        let line = format!("{run} --rm --network none bb {probe}");
        assert_eq!(script(&daemon, &line), "yes library 3", "{run}");
    }
    assert!(daemon.path("hooked").exists());

    for field in [
        "devices: [nvidia.com/gpu=all]",
        "gpus: all",
        "deploy: {resources: {reservations: {devices: [{capabilities: [gpu]}]}}}",
    ] {
        let file = format!("services: {{a: {{image: bb, network_mode: none, {field}}}}}");
        fs::write(daemon.scratch().join("compose.yaml"), file).expect("writable");
        let line = format!("isopod compose run --rm a {probe}");
        assert_eq!(script(&daemon, &line), "yes library 3", "{field}");
    }

    let (_, said) =
        daemon.fails(&["run", "--rm", "--network", "none", "--gpus", "1", "bb", "true"]);
    assert!(said.contains("nvidia.com/gpu=0: no specification"), "{said}");
}

#[test]
fn a_nested_node_can_rewrite_the_dns_rules() {
    let Some(network) = network() else { return };
    let daemon = Daemon::start_in(&network);
    let Some(mut daemon) = daemon.filter(|daemon| !daemon.is_peer()) else { return };
    let rewrite = r#"docker network create --subnet 10.77.0.0/24 nodes
        docker run -d --name node --privileged --network nodes --init bb sleep 600
        inside="nsenter --net --target $(docker inspect -f '{{.State.Pid}}' node)"
        $inside iptables-nft-save -t nat >rules
        sed 's/-d 127.0.0.11/-d 10.77.0.1/; s/--to-source :53/--to-source 10.77.0.1:53/' rules |
            $inside iptables-nft-restore
        cat rules"#;
    let rules = script(&daemon, rewrite);
    assert!(rules.contains("-A OUTPUT -d 127.0.0.11/32 -j DOCKER_OUTPUT"), "{rules}");

    let look_up = "for server in 10.77.0.1 127.0.0.11; do
        docker exec node nslookup -timeout=60 -type=a node $server | grep -c '^Name:'; done";
    assert_eq!(script(&daemon, look_up), "1\n1");
    daemon.crash(&network);
    assert_eq!(script(&daemon, look_up), "1\n1", "with the next engine");
}

#[test]
fn watch_syncs_modes_links_and_empty_directories() {
    let Some(daemon) = Daemon::start().filter(|daemon| !daemon.is_peer()) else { return };
    let file = "services: {a: {image: bb, network_mode: none, init: true, command: sleep 600,
        develop: {watch: [{action: sync, path: src, target: /app, initial_sync: true}]}}}";
    fs::write(daemon.scratch().join("other.yaml"), file).expect("writable");
    let changes = r#"mkdir -p src/old; touch src/run src/old/file log; chmod 644 src/run
        isopod watch -f other.yaml -p shop >log 2>&1 & trap "kill $!" EXIT
        inside() { until docker exec shop-a-1 sh -c "$1" 2>/dev/null; do sleep 0.2; done; }
        until grep -q Watching log; do sleep 0.1; done
        chmod 750 src/run; ln -s nowhere src/link; mkdir src/empty; rm -r src/old; touch src/last
        inside 'test -e /app/last'; touch src/later; inside 'test -e /app/later'
        inside 'cd /app; echo * $(stat -c %a run) $(readlink link)'"#;
    assert_eq!(script(&daemon, changes), "empty last later link run 750 nowhere");
}
