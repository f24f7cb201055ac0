//! One suite of locks, crashes and workspaces, for each backend, with isopod and OpenTofu in turn.

use std::process::{Command, Stdio};

use isopod_testkit::{Limited, ProcessGuard, eventually};
use regex::Regex;

use super::servers::{self, Server};
use crate::fixture::{Output, Project, Tool};

/// `held` waits, with the lock and after `a` is created, until the file `go` exists.
const CONFIGURATION: &str = r#"
variable "n" { default = 1 }
variable "hold" { default = 0 }
variable "padding" { default = 0 }
resource "terraform_data" "a" { count = var.n }
resource "terraform_data" "held" {
  count      = var.hold
  depends_on = [terraform_data.a]
  provisioner "local-exec" {
    command = "touch holding; until [ -e go ] || ! kill -0 $PPID; do sleep 0.1; done"
  }
}
output "padding" {
  value     = format("%${var.padding + 1}s", "é'\\")
  sensitive = true
}
"#;
const LOCKED: &str = "Error acquiring the state lock";

/// A working directory of one tool, on a backend that it shares with others.
struct Client<'a> {
    project: Project,
    server: &'a Server,
}

impl<'a> Client<'a> {
    fn new(tool: &Tool, server: &'a Server) -> Self {
        let project = Project::new(tool);
        project.write("main.tf", CONFIGURATION);
        project.write("backend.tf", format!("terraform {{\n{}\n}}\n", server.settings));
        let client = Self { project, server };
        client.ok("init");
        client
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = self.project.command(arguments);
        command.env("TF_CLI_ARGS", "-no-color").envs(self.server.variables.iter().cloned());
        command
    }

    fn run(&self, arguments: &str) -> Output {
        Project::output(self.command(arguments))
    }

    #[track_caller]
    fn ok(&self, arguments: &str) -> String {
        let output = self.run(arguments);
        assert_eq!(output.code, 0, "{arguments}:\n{}{}", output.stdout, output.stderr);
        output.stdout
    }

    #[track_caller]
    fn fails(&self, arguments: &str, expected: &str) -> String {
        let Output { code, stderr, .. } = self.run(arguments);
        assert!(code == 1 && stderr.replace('\n', " ").contains(expected), "{arguments}: {stderr}");
        stderr
    }

    /// Starts an apply of `n` instances, and returns once it waits with the lock.
    fn hold(&self, n: usize) -> ProcessGuard {
        for name in ["holding", "go"] {
            std::fs::remove_file(self.project.path(name)).ok();
        }
        let mut command = self.command(&format!("apply -auto-approve -var n={n} -var hold=1"));
        let log = std::fs::File::create(self.project.path("errors")).unwrap();
        let mut apply = ProcessGuard::spawn(command.stdout(Stdio::null()).stderr(log)).unwrap();
        eventually("the provisioner", || {
            assert!(apply.child().try_wait().unwrap().is_none(), "{}", self.project.read("errors"));
            self.project.path("holding").exists()
        });
        apply
    }

    /// Lets a waiting apply finish, and returns its errors if it fails.
    fn resume(&self, mut apply: ProcessGuard) -> Result<(), String> {
        self.project.write("go", "");
        let status = Limited::HANG.wait(&mut apply).unwrap();
        status.success().then_some(()).ok_or_else(|| self.project.read("errors").replace('\n', " "))
    }

    fn count(&self) -> usize {
        self.ok("state list").matches("terraform_data.a[").count()
    }
}

fn kill(mut apply: ProcessGuard) {
    apply.child().kill().unwrap();
    apply.child().wait().unwrap();
}

fn suite(server: Option<Server>) {
    let Some(server) = server else { return };
    let Some(tofu) = servers::tofu() else { return };
    let other = if server.is_known_to_opentofu { tofu } else { Tool::Isopod };
    let mut ours = Client::new(&Tool::Isopod, &server);
    let mut theirs = Client::new(&other, &server);

    states_pass_both_ways(&ours, &theirs);
    for [holder, waiter] in [[&ours, &theirs], [&theirs, &ours]] {
        let apply = holder.hold(1);
        waiter.fails("plan", LOCKED);
        holder.resume(apply).unwrap();
        waiter.ok("apply -auto-approve");
    }
    crashes_lose_nothing(&ours, &theirs);

    // Each tool accepts the other's record of the backend.
    std::mem::swap(&mut ours.project.tool, &mut theirs.project.tool);
    assert_eq!([ours.count(), theirs.count()], [1, 1]);
    std::mem::swap(&mut ours.project.tool, &mut theirs.project.tool);

    if server.has_workspaces {
        workspaces_are_shared(&ours, &theirs);
    }
}

fn states_pass_both_ways(ours: &Client<'_>, theirs: &Client<'_>) {
    // The second size takes several chunks in Consul.
    for padding in [700_000, 0] {
        for (n, [writer, reader]) in [(2, [ours, theirs]), (1, [theirs, ours])] {
            let variables = format!("-var n={n} -var padding={padding}");
            writer.ok(&format!("apply -auto-approve {variables}"));
            reader.ok(&format!("plan -detailed-exitcode {variables}"));
        }
    }
}

fn crashes_lose_nothing(ours: &Client<'_>, theirs: &Client<'_>) {
    let release = |client: &Client<'_>| {
        if ours.server.lock_outlives_process {
            let error = client.fails("plan", LOCKED);
            let id = Regex::new(r"ID: +(\S+)").unwrap().captures(&error).unwrap()[1].to_owned();
            ours.fails("force-unlock -force 12345", "Failed to unlock state");
            client.ok(&format!("force-unlock -force {id}"));
        }
        ours.ok("plan -lock-timeout=3m");
    };

    kill(ours.hold(3));
    release(theirs);
    assert_eq!(theirs.count(), 3);
    ours.ok("apply -auto-approve");

    kill(theirs.hold(1));
    release(ours);
    ours.fails("force-unlock -force 12345", "is not locked");
    theirs.ok("apply -auto-approve");
}

fn workspaces_are_shared(ours: &Client<'_>, theirs: &Client<'_>) {
    for (name, [creator, user]) in [("one", [ours, theirs]), ("t.w-o", [theirs, ours])] {
        creator.ok(&format!("workspace new {name}"));
        creator.ok("apply -auto-approve -var n=4");
        user.ok(&format!("workspace select {name}"));
        assert_eq!(user.count(), 4);
    }

    ours.ok("workspace select default");
    assert_eq!(ours.ok("workspace list"), "* default\n  one\n  t.w-o\n\n");
    ours.ok("workspace delete -force one");
    assert_eq!(theirs.ok("workspace list"), "  default\n* t.w-o\n\n");
    assert_eq!(ours.count(), 1);
}

#[test]
fn local() {
    suite(servers::local());
}

#[test]
fn http() {
    suite(servers::http());
}

#[test]
fn s3_with_a_lock_file() {
    suite(servers::s3("use_lockfile = true", false));
}

#[test]
fn s3_with_dynamodb_and_kms() {
    suite(servers::s3("dynamodb_table = \"locks\"", true));
}

#[test]
fn gcs() {
    suite(servers::gcs_mock());
}

#[test]
fn gcs_states_pass_through_an_emulator() {
    let Some((server, tofu)) = servers::gcs_emulator().zip(servers::tofu()) else { return };
    let [ours, theirs] = [Tool::Isopod, tofu].map(|tool| Client::new(&tool, &server));
    states_pass_both_ways(&ours, &theirs);
    workspaces_are_shared(&ours, &theirs);
}

#[test]
fn azurerm() {
    suite(servers::azurite());
}

#[test]
fn consul() {
    suite(servers::consul(""));
}

#[test]
fn pg() {
    suite(servers::postgres());
}

#[test]
fn kubernetes() {
    suite(servers::kubernetes());
}

#[test]
fn etcdv3() {
    suite(servers::etcd());
}

#[test]
fn consul_states_may_be_compressed() {
    let Some((server, tofu)) = servers::consul("gzip = true").zip(servers::tofu()) else { return };
    states_pass_both_ways(&Client::new(&Tool::Isopod, &server), &Client::new(&tofu, &server));
}

/// Takes the lock away from a running apply: once without, and once with another run in between.
fn a_lost_lock_overwrites_nothing(server: &Server, break_lock: impl Fn(&Client<'_>)) {
    let first = Client::new(&Tool::Isopod, server);
    let second = Client::new(&Tool::Isopod, server);
    first.ok("apply -auto-approve");

    let apply = first.hold(2);
    break_lock(&second);
    first.resume(apply).unwrap();
    assert_eq!(second.count(), 2);
    second.ok("apply -auto-approve -lock-timeout=3m");

    // The first run may have taken its lock again by now.
    let apply = first.hold(3);
    break_lock(&second);
    second.ok("apply -auto-approve -lock=false -var n=5");
    let error = first.resume(apply).unwrap_err();
    assert!(error.contains("another run has changed") && error.contains("are safe"), "{error}");
    assert_eq!(second.count(), 5);
}

#[test]
fn a_broken_postgres_connection_overwrites_nothing() {
    let Some(server) = servers::postgres() else { return };
    a_lost_lock_overwrites_nothing(&server, |_| {
        server.psql(
            "SELECT pg_terminate_backend(pid, 180000) FROM pg_locks WHERE locktype = 'advisory'",
        );
    });
}

#[test]
fn an_ended_consul_session_overwrites_nothing() {
    let Some(server) = servers::consul("") else { return };
    a_lost_lock_overwrites_nothing(&server, |client| {
        let error = client.fails("plan", LOCKED);
        let id = Regex::new(r"ID: +(\S+)").unwrap().captures(&error).unwrap()[1].to_owned();
        client.ok(&format!("force-unlock -force {id}"));
    });
}

#[test]
fn postgres_checks_passwords_and_certificates() {
    let Some(server) = servers::postgres() else { return };
    let ca = server.path("ca.pem").display().to_string();
    let socket = server.path("").display().to_string();
    let project = Project::with("terraform {\nbackend \"pg\" {}\n}\n");
    project.write(".pgpass", "other:*:*:*:no\n127.0.0.1:5432:*:by_md5:p@ss w\\:rd\n");

    let login = "host=127.0.0.1 dbname=postgres password='p@ss w:rd'";
    for (connection, expected) in [
        (format!("{login} user=by_scram sslmode=disable"), ""),
        (format!("{login} user=by_password"), ""),
        ("postgresql://by_md5@127.0.0.1/postgres".into(), ""),
        (format!("host={socket} user=postgres"), ""),
        (format!("postgres://postgres@/postgres?host={socket}&port="), ""),
        (format!("{login} user=by_scram password=wrong"), "password authentication failed"),
        (format!("{login} user=by_scram sslmode=verify-full sslrootcert={ca}"), ""),
        (format!("{login} user=by_scram host=127.0.0.2 sslmode=verify-ca sslrootcert={ca}"), ""),
        (format!("{login} host=127.0.0.2 sslmode=verify-full sslrootcert={ca}"), "not valid for"),
        (format!("{login} user=by_scram sslmode=verify-ca"), "UnknownIssuer"),
        (format!("{login} user=by_scram search_path='a, b' options='-c work_mem=8MB'"), ""),
        (format!("{login} user=by_scram default_transaction_read_only=on"), "read-only"),
        (format!("{login} user=by_scram nonsense=1"), "unrecognized configuration parameter"),
    ] {
        let mut command = project.command("init -no-color");
        command.env("PG_CONN_STR", &connection).env("PGUSER", "nobody");
        let Output { code, stderr, .. } = Project::output(command);
        assert_eq!(code, i32::from(!expected.is_empty()), "{connection}: {stderr}");
        assert!(stderr.replace('\n', " ").contains(expected), "{connection}: {stderr}");
    }
}

#[test]
fn azurite_accepts_a_sas_and_keeps_snapshots() {
    let Some(mut server) = servers::azurite() else { return };
    let sas = servers::account_sas();
    server.variables.retain(|(name, _)| *name != "ARM_ACCESS_KEY");
    server
        .variables
        .extend([("ARM_SAS_TOKEN", format!("?{sas}")), ("ARM_SNAPSHOT", "true".into())]);
    let client = Client::new(&Tool::Isopod, &server);
    client.ok("apply -auto-approve");
    client.ok("apply -auto-approve -var n=2");
    let listing = server.azure("GET", "states?restype=container&comp=list&include=snapshots");
    assert!(listing.matches("<Snapshot>").count() >= 2, "{listing}");

    client.fails("init -reconfigure -backend-config=container_name=typo", "has no container typo");
}
