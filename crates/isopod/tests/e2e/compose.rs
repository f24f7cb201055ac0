//! The examples, brought up by `isopod up` and by Debian's docker-compose 1.29, and looked at.

use std::path::{Path, PathBuf};

use isopod_testkit::{Limited, peer, skip};

use super::machine::Machine;

/// A program that brings a project up.
#[derive(Clone, Copy)]
struct Tool<'a> {
    program: &'a Path,
    up: &'a [&'a str],
    down: &'a [&'a str],
}

fn example(name: &str) -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples");
    root.join(name).canonicalize().expect("the example is there")
}

/// Looks at what is there, by the engine's command line.
type Look = fn(&Machine, &dyn Fn(&str) -> String);

fn retried(machine: &Machine, container: &str, command: &str, expected: &str) {
    let mut last = String::new();
    Limited::HANG
        .until(command, || {
            let arguments = ["exec", container, "sh", "-c", command];
            let output = machine.run(&super::isopod(), &arguments, &machine.path(""));
            last = String::from_utf8_lossy(&output.stdout).trim().to_owned();
            last == expected
        })
        .unwrap_or_else(|_| panic!("{container}: {command}: {last:?}, expected {expected:?}"));
}

const EXAMPLES: &[(&str, Look)] = &[
    ("static-site", |machine, name| {
        let web = name("web");
        retried(machine, &web, "wget -q -O - http://127.0.0.1:8000/", "<h1>It works</h1>");
        let fetched = machine
            .network
            .command("busybox")
            .args(["wget", "-q", "-O", "-", "http://127.0.0.1:18080/"])
            .output();
        let fetched = fetched.expect("wget runs");
        assert_eq!(String::from_utf8_lossy(&fetched.stdout).trim(), "<h1>It works</h1>");
        let format = "{{.HostConfig.ReadonlyRootfs}} {{.HostConfig.CapDrop}}";
        assert_eq!(machine.isopod(&["inspect", "-f", format, &web]).trim(), "true [ALL]");
    }),
    ("database", |machine, name| {
        retried(machine, &name("client"), "cat /tmp/answer", "correct horse");
        retried(machine, &name("store"), "cat /run/secrets/password", "correct horse");
    }),
    ("jobs", |machine, name| {
        let serve = name("serve");
        retried(machine, &serve, "cat /shared/greeting", "hello from a job");
        retried(machine, &serve, "ulimit -n; ulimit -Hn", "512\n1024");
        let format = "{{.HostConfig.Memory}} {{.HostConfig.NanoCpus}} {{.HostConfig.PidsLimit}}";
        let limits = machine.isopod(&["inspect", "-f", format, &serve]);
        assert_eq!(limits.trim(), "67108864 500000000 32");
    }),
    ("replicas", |machine, name| {
        retried(machine, &name("front"), "wget -q -O - http://service:9000/name | wc -l", "1");
        let all = machine.isopod(&["ps", "-q", "--filter", "label=tier=back"]);
        assert_eq!(all.lines().count(), 2);
    }),
    ("override", |machine, name| {
        let app = name("app");
        retried(machine, &app, "echo $LEVEL $NAME; hostname", "override nobody\napp");
        let format = "{{index .Config.Labels \"from\"}} {{index .Config.Labels \"also\"}}";
        let labels = machine.isopod(&["inspect", "-f", format, &app]);
        assert_eq!(labels.trim(), "compose.yaml compose.override.yaml");
    }),
];

fn all_examples(machine: &Machine, tool: Tool<'_>) {
    for (name, look) in EXAMPLES {
        let directory = example(name);
        machine.ok(tool.program, tool.up, &directory);
        let container = |service: &str| {
            let filter = format!("label=com.docker.compose.service={service}");
            let found = machine.isopod(&["ps", "-q", "--filter", &filter]);
            found
                .lines()
                .next()
                .unwrap_or_else(|| panic!("{name}: no container of {service}"))
                .to_owned()
        };
        look(machine, &container);
        machine.ok(tool.program, tool.down, &directory);
        assert_eq!(machine.isopod(&["ps", "-aq"]), "", "{name}: something is left");
        let networks = machine.isopod(&["network", "ls", "-q", "--filter", "type=custom"]);
        assert_eq!(networks, "", "{name}: a network is left");
    }
}

#[test]
fn examples_by_isopod_up() {
    let Some(machine) = Machine::new() else {
        return skip("examples_by_isopod_up", "needs root and busybox");
    };
    let program = super::isopod();
    let tool = Tool { program: &program, up: &["up", "-d", "--wait"], down: &["down", "-v"] };
    all_examples(&machine, tool);
    // A second time there is nothing to do, except to run the job again.
    for (name, _) in EXAMPLES {
        let directory = example(name);
        machine.ok(&program, &["up", "-d", "--wait"], &directory);
        let plan = machine.ok(&program, &["up", "--dry-run"], &directory);
        let is_idle = plan.ends_with("nothing to change\n");
        assert_eq!(is_idle, *name != "jobs", "{name}: {plan}");
        assert!(!plan.contains("create"), "{name}: {plan}");
        machine.ok(&program, &["down", "-v"], &directory);
    }
}

#[test]
fn examples_by_docker_compose() {
    let Some(compose) = peer("docker-compose") else {
        return skip("examples_by_docker_compose", "docker-compose is not installed");
    };
    let Some(machine) = Machine::new() else {
        return skip("examples_by_docker_compose", "needs root and busybox");
    };
    let tool = Tool { program: &compose, up: &["up", "-d"], down: &["down", "-v"] };
    all_examples(&machine, tool);
}

const HOOKS: &str = r#"
services:
  app:
    image: demo
    command: ["sh", "-c", "echo $(hostname) > /shared/name; exec sleep 1000"]
    hostname: inside
    stop_grace_period: 1s
    volumes: ["shared:/shared", "more:/more"]
    secrets: [token]
    networks: { default: { interface_name: inner0 } }
    post_start:
      - command: ["sh", "-c", "echo $$MODE $(cat /run/secrets/token) > /shared/started; ls /sys/class/net > /shared/interfaces"]
        environment: { MODE: quick }
    pre_stop:
      - command: ["sh", "-c", "echo stopping >> /shared/stopped"]
  failing:
    profiles: [failing]
    image: demo
    command: ["sleep", "1000"]
    post_start:
      - command: ["sh", "-c", "echo no such luck >&2; exit 3"]
secrets:
  token: { environment: TOKEN }
volumes:
  shared:
  more:
"#;

/// Commands after a start and before a stop, a shell's dollars, a secret of `.env`.
#[test]
fn commands_around_the_life_of_containers() {
    let Some(machine) = Machine::new() else {
        return skip("commands_around_the_life_of_containers", "needs root and busybox");
    };
    let program = super::isopod();
    let here = machine.path("hooks");
    std::fs::create_dir(&here).expect("a directory");
    std::fs::write(here.join("compose.yaml"), HOOKS).expect("written");
    std::fs::write(here.join(".env"), "TOKEN=secret\n").expect("written");
    let read = |file: &str| {
        let path = format!("/shared/{file}");
        let arguments = ["run", "--rm", "-v", "hooks_shared:/shared", "demo", "cat", &path];
        machine.ok(&program, &arguments, &here)
    };
    machine.ok(&program, &["up", "-d"], &here);
    assert_eq!(read("started"), "quick secret\n");
    // `up` waits for the hook, but not for the container's own command.
    retried(&machine, "hooks-app-1", "cat /shared/name", "inside");
    assert_eq!(read("name"), "inside\n");
    assert_eq!(read("interfaces"), "inner0\nlo\n");
    let volumes = machine.ok(&program, &["compose", "volumes", "-q", "app"], &here);
    assert_eq!(volumes, "hooks_more\nhooks_shared\n");
    machine.ok(&program, &["compose", "scale", "app=2"], &here);
    let running = machine.ok(&program, &["compose", "ps", "--format", "json"], &here);
    assert_eq!(running.matches(r#""Service":"app","State":"running""#).count(), 2, "{running}");
    machine.ok(&program, &["compose", "scale", "app=1"], &here);
    machine.ok(&program, &["compose", "restart"], &here);
    machine.ok(&program, &["compose", "stop"], &here);
    assert_eq!(read("stopped"), "stopping\n".repeat(3));
    // There is nothing left to stop.
    machine.ok(&program, &["down"], &here);
    assert_eq!(read("stopped"), "stopping\n".repeat(3));
    let failed = machine.run(&program, &["up", "-d", "failing"], &here);
    let words = String::from_utf8_lossy(&failed.stderr).into_owned();
    assert!(!failed.status.success(), "{words}");
    assert!(words.contains("failing hook exited with status 3: no such luck"), "{words}");
    machine.ok(&program, &["down", "-v", "--profile", "failing"], &here);
}

/// The functions that the scripts of `compose/lifecycle.txt` use.
const PRELUDE: &str = r#"
set -e
isopod() { "$PROGRAM" "$@"; }
c() { isopod compose "$@" 2>>"$LOG"; }
up() { c up -d "$@" >/dev/null; }
file() {
    echo 'x-box: &box {image: demo, pull_policy: never, init: true, command: sleep 300}' >compose.yaml
    echo "$1" >>compose.yaml
}
states() { isopod ps -a --format '{{.Names}}:{{.State}}' | sort | xargs -r; }
mounts() {
    isopod inspect -f '{{range .Mounts}}{{if eq .Type "volume"}}{{.Name}}:{{.Destination}} {{end}}{{end}}' "$1" |
        sed -E 's/[0-9a-f]{64}/anonymous/g' | xargs
}
LOG=$PWD/log
"#;

const CLEAN_UP: &str = r#"
"$PROGRAM" ps -aq | xargs -r "$PROGRAM" rm -fv
"$PROGRAM" volume ls -q | xargs -r "$PROGRAM" volume rm
"$PROGRAM" network prune -f
"#;

#[test]
fn lifecycle() {
    let Some(machine) = Machine::new() else {
        return skip("lifecycle", "needs root and busybox");
    };
    let bash = |script: &str, directory: &Path| {
        let mut command = machine.command(Path::new("bash"), &["-c", script], directory);
        Limited::seconds(180)
            .output(command.env("PROGRAM", super::isopod()))
            .expect("the script ends")
    };
    let mut failures = Vec::new();
    for (index, case) in include_str!("compose/lifecycle.txt").split("\n== ").enumerate().skip(1) {
        let (name, rest) = case.split_once('\n').expect("a name");
        let (script, expected) = rest.split_once("\n--\n").expect("a script and its output");
        let directory = machine.path(&format!("{index}/shop"));
        std::fs::create_dir_all(&directory).expect("a directory");
        let output = bash(&format!("{PRELUDE}{script}"), &directory);
        let found = String::from_utf8_lossy(&output.stdout);
        if found != expected || !output.status.success() {
            let log = std::fs::read_to_string(directory.join("log")).unwrap_or_default();
            let errors = String::from_utf8_lossy(&output.stderr);
            failures.push(format!(
                "== {name}: {}\n{found}-- expected:\n{expected}-- log:\n{log}{errors}",
                output.status
            ));
        }
        bash(CLEAN_UP, &directory);
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
