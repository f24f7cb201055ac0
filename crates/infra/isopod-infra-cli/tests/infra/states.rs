//! Journals, saved plans, signals and encryption: the results of an apply reach the right state.
//!
//! A provisioner's `$PPID` is isopod, so `kill -KILL $PPID` simulates a crash during an apply.
//! In the names of tests, "released" means written by the first release of isopod.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::process::Stdio;
use std::sync::{Arc, Mutex, MutexGuard};

use isopod_infra_values::json;
use isopod_testkit::{Limited, ProcessGuard, is_root, skip};
use rustix::process::Signal;

use crate::fixture::{Project, serve};

const COUNTED: &str =
    "variable \"n\" { default = 1 }\nresource \"terraform_data\" \"a\" { count = var.n }\n";
/// The output of `state list` after an apply of [`COUNTED`] with `n=1`, and below with `n=2`.
const ONE: &str = "terraform_data.a[0]\n";
const TWO: &str = "terraform_data.a[0]\nterraform_data.a[1]\n";
/// The code that the fixture reports for a process that a signal has killed.
const KILLED: i32 = -1;
const KEYS: &str = r#"
key_provider "pbkdf2" "k" {
  passphrase = "correct horse battery staple"
  iterations = 200000
}
method "aes_gcm" "m" { keys = key_provider.pbkdf2.k }
method "unencrypted" "plain" {}
"#;

/// The data and the injected faults of a [`Server`].
#[derive(Default)]
struct States {
    states: HashMap<String, Vec<u8>>,
    refuses_writes: bool,
    /// The statuses of the next writes.
    failures: Vec<u16>,
}

/// A server for the `http` backend with one state for each path.
struct Server {
    url: String,
    shared: Arc<Mutex<States>>,
}

impl Server {
    fn new() -> Self {
        let shared = Arc::new(Mutex::new(States::default()));
        let server = shared.clone();
        let url = serve(move |method, path, body| {
            let mut server = server.lock().unwrap();
            match method {
                "GET" => (200, server.states.get(path).cloned().unwrap_or_default()),
                _ if server.refuses_writes => (403, Vec::new()),
                _ if !server.failures.is_empty() => (server.failures.remove(0), Vec::new()),
                _ => {
                    server.states.insert(path.into(), body);
                    (200, Vec::new())
                }
            }
        });
        Self { url, shared }
    }

    fn lock(&self) -> MutexGuard<'_, States> {
        self.shared.lock().unwrap()
    }

    fn state(&self, path: &str) -> String {
        String::from_utf8(self.lock().states.get(path).cloned().unwrap_or_default()).unwrap()
    }

    /// Makes the state at `path` the project's backend.
    fn select(&self, project: &Project, path: &str) {
        project.write("backend.tf", "terraform {\nbackend \"http\" {}\n}\n");
        project.ok(&format!("init -reconfigure -backend-config=address={}{path}", self.url));
    }
}

/// Returns a file that the first release wrote.
fn released(name: &str) -> Vec<u8> {
    std::fs::read(format!("{}/tests/data/released/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

fn encryption(settings: &str) -> String {
    format!("terraform {{\nencryption {{\n{settings}\n}}\n}}\n")
}

#[test]
fn a_journal_waits_for_its_own_backend() {
    let server = Server::new();
    let project = Project::with(COUNTED);
    server.select(&project, "/production");
    project.ok("apply -auto-approve");

    server.select(&project, "/staging");
    server.lock().refuses_writes = true;
    project.fails("apply -auto-approve -var n=2", "The results are safe");
    server.lock().refuses_writes = false;

    server.select(&project, "/production");
    assert!(project.ok("plan -detailed-exitcode").contains("belongs to another backend"));
    server.select(&project, "/empty");
    assert!(project.ok("plan").contains("1 to add, 0 to change, 0 to destroy"));

    server.select(&project, "/staging");
    assert!(!project.ok("plan -detailed-exitcode -var n=2").contains("another backend"));
    assert_eq!(server.state("/staging").matches("index_key").count(), 2);
}

#[test]
fn a_state_of_another_lineage_takes_nothing_from_a_journal() {
    let other = Project::with(COUNTED);
    other.ok("apply -auto-approve");
    let project = Project::with(
        "resource \"terraform_data\" \"b\" {\nprovisioner \"local-exec\" { command = \"kill -KILL $PPID\" }\n}\n",
    );
    assert_eq!(project.run("apply -auto-approve").code, KILLED);

    project.write("terraform.tfstate", other.read("terraform.tfstate"));
    project.write("main.tf", COUNTED);
    assert!(project.ok("plan -detailed-exitcode").contains("- terraform_data.b"));
    assert!(project.read(".terraform.tfstate.journal-conflicts").contains("\"b\""));
}

#[test]
fn an_edit_without_the_lock_is_not_undone_by_the_journal() {
    let project = Project::with(
        "resource \"terraform_data\" \"b\" {\nprovisioner \"local-exec\" { command = \"kill -KILL $PPID\" }\n}\n",
    );
    project.run("apply -auto-approve");
    project.ok("state rm -lock=false terraform_data.b");
    assert_eq!(project.ok("state list"), "");
}

#[test]
fn a_released_journal_is_saved_to_its_own_state_only() {
    for switches_first in [false, true] {
        let server = Server::new();
        server.lock().states.insert("/a".into(), released("remote.tfstate"));
        let record = String::from_utf8(released("backend-record.json")).unwrap();
        let project = Project::with(COUNTED);
        project.write("backend.tf", "terraform {\nbackend \"http\" {}\n}\n");
        project.write(
            ".terraform/terraform.tfstate",
            record.replace("http://127.0.0.1:8080", &server.url),
        );
        project.write(".terraform/.default.journal", released("remote.journal"));

        if switches_first {
            // A copy has the same lineage, so only the record of the backend tells them apart.
            server.lock().states.insert("/copy".into(), released("remote.tfstate"));
            server.select(&project, "/copy");
            project.ok("plan -detailed-exitcode");
            server.select(&project, "/a");
        }
        project.ok("plan -detailed-exitcode -var n=2");
        assert_eq!(server.state("/a").matches("index_key").count(), 2);
        assert!(!project.path(".terraform/.default.journal").exists());
    }

    let server = Server::new();
    let project = Project::with(COUNTED);
    server.select(&project, "/unrelated");
    project.write(".terraform/.default.journal", released("remote.journal"));
    assert!(project.ok("plan").contains("1 to add, 0 to change, 0 to destroy"));
    assert!(project.path(".terraform/.default.journal").exists());
}

#[test]
fn a_released_plan_still_applies() {
    let project = Project::with(COUNTED);
    project.write("saved", released("first.plan"));
    project.ok("apply saved");
    assert_eq!(project.ok("state list"), TWO);
}

#[test]
fn a_saved_plan_applies_only_to_its_own_state_and_variables() {
    let server = Server::new();
    let project = Project::with(COUNTED);
    project.write("two.tfvars", "n = 2\n");
    project.write("three.tfvars", "n = 3\n");
    project.ok("plan -state=other.tfstate -out=saved");
    project.fails("apply saved", "for another backend");

    server.select(&project, "/production");
    project.ok("plan -var-file=two.tfvars -out=saved");
    server.select(&project, "/staging");
    project.fails("apply saved", "for another backend");

    // Other options of the same backend do not matter.
    project.ok(&format!(
        "init -reconfigure -backend-config=address={}/production -backend-config=retry_max=1",
        server.url
    ));
    project.fails("apply -var-file=three.tfvars saved", "Mismatch between input and plan");
    project.ok("apply -var-file=two.tfvars saved");
    assert_eq!(server.state("/staging"), "");
}

#[test]
fn a_saved_plan_is_not_applied_with_other_variables() {
    let project =
        Project::with("variable \"n\" {}\nresource \"terraform_data\" \"a\" { input = var.n }\n");
    let succeeds_with = |value: &str, arguments: &str| {
        let mut command = project.command(arguments);
        command.env("TF_VAR_n", value);
        Project::output(command).code == 0
    };

    assert!(succeeds_with("1", "plan -out=saved"));
    assert!(!succeeds_with("2", "apply saved"));
    assert!(succeeds_with("2", "show saved"));
    project.write("a.auto.tfvars", "n = \"2\"\n");
    project.fails("apply saved", "Mismatch between input and plan");
    project.write("a.auto.tfvars", "");
    assert!(succeeds_with("1", "apply saved"));

    // A file's value is no mismatch if `-var` overrode it when the plan was saved.
    project.write("a.auto.tfvars", "n = \"2\"\n");
    project.ok("plan -var n=3 -out=saved");
    project.ok("apply saved");
}

#[test]
fn a_variable_that_is_not_utf8_does_not_fall_back_to_its_default() {
    let project = Project::with(COUNTED);
    let plan_with = |name: &str| {
        let mut command = project.command("plan");
        command.env(name, OsStr::from_bytes(b"\xff"));
        Project::output(command)
    };

    let output = plan_with("TF_VAR_n");
    assert!(output.code == 1 && output.stderr.contains("UTF-8"), "{}", output.stderr);
    assert_eq!(plan_with("TF_VAR_undeclared").code, 0);
}

/// A plan is narrowed by `-target` or `-exclude`. Earlier releases read only version 1 of the plan
/// file, and would apply every change in it.
#[test]
fn a_narrowed_plan_is_saved_in_a_version_that_earlier_releases_refuse() {
    let project = Project::with("resource \"terraform_data\" \"a\" { count = 2 }\n");
    let header = |version: u8| format!("isopod infra plan {version}\n").into_bytes();
    let save = |flags: &str, version: u8| {
        project.ok(&format!("plan -out=saved{flags}"));
        let saved = std::fs::read(project.path("saved")).unwrap();
        saved.strip_prefix(&*header(version)).expect("the header has this version").to_vec()
    };
    save("", 1);
    save(" -exclude=terraform_data.a[1]", 2);

    // Earlier releases saved narrowed plans as version 1.
    let body = save(" -target=terraform_data.a[0]", 2);
    project.write("older", [header(1), body.clone()].concat());
    project.write("newer", [header(4), body].concat());
    project.fails("apply newer", "saved by a newer release");
    assert!(project.ok("apply older").contains("1 added"));

    save(" -target=terraform_data.a[1]", 2);
    assert!(project.ok("apply saved").contains("1 added"));
}

#[test]
fn the_history_of_one_backend_is_not_offered_for_another() {
    let project = Project::with(&format!("{COUNTED}terraform {{\nbackend \"local\" {{}}\n}}\n"));
    project.ok("init -backend-config=path=a.tfstate");
    project.ok("apply -auto-approve");
    project.ok("init -reconfigure -backend-config=path=b.tfstate");
    assert_eq!(project.ok("state history -json"), "[]\n");
    project.ok("init -reconfigure -backend-config=path=a.tfstate");
    assert_ne!(project.ok("state history -json"), "[]\n");
}

#[test]
fn a_signal_stops_provisioners_and_saves_the_remote_state() {
    for command in
        ["touch started; exec sleep 600", "exec >/dev/null 2>&1; touch started; exec sleep 600"]
    {
        let server = Server::new();
        let project = Project::with(&format!(
            "resource \"terraform_data\" \"a\" {{\nprovisioner \"local-exec\" {{ command = \"{command}\" }}\n}}\n"
        ));
        server.select(&project, "/a");
        let mut command = project.command("apply -auto-approve");
        let mut apply =
            ProcessGuard::spawn(command.stdout(Stdio::null()).stderr(Stdio::null())).unwrap();
        Limited::seconds(300)
            .until("the provisioner", || project.path("started").exists())
            .unwrap();

        apply.signal(Signal::TERM).unwrap();
        assert_eq!(Limited::seconds(300).wait(&mut apply).unwrap().code(), Some(1));
        assert!(server.state("/a").contains("\"tainted\""));
    }
}

#[test]
fn writes_are_retried_after_rate_limits_and_server_errors() {
    let server = Server::new();
    let project = Project::with(&format!(
        "{COUNTED}terraform {{\nbackend \"http\" {{\naddress = \"{}/a\"\nretry_wait_min = 0\n}}\n}}\n",
        server.url
    ));
    project.ok("init");
    server.lock().failures = vec![429, 503];
    project.ok("apply -auto-approve");
    assert!(server.state("/a").contains("index_key"));
}

#[test]
fn state_file_flags_count_only_for_the_local_backend() {
    let project = Project::with(COUNTED);
    project.ok("apply -auto-approve -state=in.tfstate");
    project.ok("apply -auto-approve -var n=2 -state=in.tfstate -state-out=out.tfstate");
    assert_eq!(project.ok("state list -state=in.tfstate"), ONE);
    assert_eq!(project.ok("state list -state=out.tfstate"), TWO);

    Server::new().select(&project, "/a");
    project.ok("apply -auto-approve");
    let output = project.run("plan -detailed-exitcode -state=missing.tfstate");
    assert!(output.code == 0 && output.stderr.contains("apply only to the local backend"));
    project.ok("state rm -state=out.tfstate terraform_data.a[1]");
    assert_eq!(project.read("out.tfstate").matches("index_key").count(), 1);
}

#[test]
fn a_state_file_may_be_a_link_or_a_mount_point() {
    let project = Project::with(COUNTED);
    std::os::unix::fs::symlink("real.tfstate", project.path("link.tfstate")).unwrap();
    project.ok("apply -auto-approve -lock=false -state=link.tfstate");
    assert_eq!(project.ok("state list -state=real.tfstate"), ONE);

    if !is_root() {
        return skip("mounted state", "needs root");
    }
    for name in ["outside", "outside.backup", "terraform.tfstate", "terraform.tfstate.backup"] {
        project.write(name, "");
    }
    let script = "mount --bind outside terraform.tfstate && mount --bind outside.backup terraform.tfstate.backup && \
                  \"$0\" infra apply -auto-approve -var n=2 && \"$0\" infra apply -auto-approve -lock=false";
    let mut command = std::process::Command::new("unshare");
    command
        .args(["--mount", "sh", "-c", script])
        .arg(isopod_testkit::isopod())
        .current_dir(project.path("."));
    let output = Project::output(command);
    assert_eq!(output.code, 0, "{}", output.stderr);
    assert_eq!(project.ok("state list -state=outside"), ONE);
    assert_eq!(project.ok("state list -state=outside.backup"), TWO);
}

#[test]
fn any_change_of_the_backend_block_needs_init() {
    let block = |arguments: &str| {
        format!("{COUNTED}terraform {{\nbackend \"local\" {{\n{arguments}\n}}\n}}\n")
    };
    let project = Project::with(&block("path = \"a\""));
    project.ok("init -backend-config=workspace_dir=w");
    for arguments in ["", "path = \"b\"", "path = \"a\"\nnope = 1"] {
        project.write("main.tf", block(arguments));
        project.fails("plan", "Backend initialization required");
    }
    project.write("main.tf", block("path = \"a\""));
    project.ok("init");
    assert!(project.read(".terraform/terraform.tfstate").contains("\"w\""));

    project.write("main.tf", COUNTED);
    project.write(".terraform/terraform.tfstate", "{\"backend\":");
    project.fails("plan", "Failed to read the record of the backend");
}

/// The hashes are those that OpenTofu 1.11.5 recorded for these blocks.
#[test]
fn backend_blocks_hash_as_in_opentofu() {
    for (backend, arguments, expected) in [
        ("local", "{}", 666_019_178),
        ("local", r#"{"path": "a\"é"}"#, 471_164_492),
        (
            "http",
            r#"{"address": "http://127.0.0.1:8080/a", "retry_max": "3", "headers": {"b": "2", "a": "1"},
                "skip_cert_verification": true}"#,
            2_958_539_963,
        ),
        (
            "s3",
            r#"{"bucket": "b", "key": "k", "region": "us-east-1", "endpoints": {"s3": "http://127.0.0.1:8080"},
                "shared_config_files": ["z", "a"]}"#,
            507_204_380,
        ),
    ] {
        let arguments = json::decode_untyped(arguments).unwrap();
        assert_eq!(
            isopod_infra_backend::schema::hash(backend, arguments.attributes().unwrap()),
            expected,
            "{backend}"
        );
    }
}

#[test]
fn encryption_fails_closed() {
    for (settings, from_environment, expected) in [
        ("state { enforced = true }", "", "has no method"),
        (
            "state {\nenforced = true\nfallback { method = method.aes_gcm.m }\n}",
            "",
            "has no method",
        ),
        (
            "state { enforced = true }",
            "state { method = method.unencrypted.plain }",
            "is forbidden",
        ),
        (
            "state { enforced = true }",
            "state {\nenforced = false\nmethod = method.unencrypted.plain\n}",
            "is forbidden",
        ),
        (
            "state {\nenforced = true\nmethod = method.aes_gcm.m\nfallback { method = method.unencrypted.plain }\n}",
            "",
            "is forbidden",
        ),
        ("state { method = method.aes_gcm.typo }", "", "must refer to a method block"),
    ] {
        let project =
            Project::with(&format!("{COUNTED}{}", encryption(&format!("{KEYS}{settings}"))));
        let mut command = project.command("apply -auto-approve");
        command.env("TF_ENCRYPTION", from_environment);
        let output = Project::output(command);
        assert!(
            output.code == 1 && output.stderr.contains(expected),
            "{settings}: {}",
            output.stderr
        );
        assert_eq!(project.read("terraform.tfstate"), "");
    }
}

#[test]
fn encryption_settings_are_merged_and_apply_to_earlier_plans() {
    let project = Project::with(COUNTED);
    project.ok("plan -out=plain");
    project
        .write("encryption.tf", encryption(&format!("{KEYS}plan {{ method = method.aes_gcm.m }}")));
    project.fails("apply plain", "The file is not encrypted");
    project.fails("show plain", "The file is not encrypted");

    // The variable supplies the method, and overrides one argument of the key provider.
    project.write("encryption.tf", encryption(&format!("{KEYS}state {{ enforced = true }}")));
    let mut command = project.command("apply plain");
    command.env(
        "TF_ENCRYPTION",
        "key_provider \"pbkdf2\" \"k\" { key_length = 16 }\nstate { method = method.aes_gcm.m }",
    );
    let output = Project::output(command);
    assert_eq!(output.code, 0, "{}", output.stderr);
    assert!(project.read("terraform.tfstate").contains("encrypted_data"));
}

#[test]
fn keys_come_from_openbao_and_through_chains() {
    const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
    let url = serve(|_, path, body| match path {
        "/v1/transit/datakey/plaintext/main" => (
            200,
            format!(r#"{{"data": {{"plaintext": "{KEY}", "ciphertext": "vault:v1:x"}}}}"#).into(),
        ),
        "/v1/transit/decrypt/main" if body == br#"{"ciphertext":"vault:v1:x"}"# => {
            (200, format!(r#"{{"data": {{"plaintext": "{KEY}"}}}}"#).into())
        }
        _ => (404, Vec::new()),
    });
    let settings = format!(
        "key_provider \"openbao\" \"a\" {{\naddress = \"{url}\"\nkey_name = \"main\"\n}}\n\
         key_provider \"pbkdf2\" \"b\" {{\nchain = key_provider.openbao.a\niterations = 200000\n}}\n\
         method \"aes_gcm\" \"m\" {{ keys = key_provider.pbkdf2.b }}\nstate {{ method = method.aes_gcm.m }}"
    );
    let project = Project::with(&format!("{COUNTED}{}", encryption(&settings)));
    project.ok("apply -auto-approve");
    assert!(project.read("terraform.tfstate").contains("key_provider.openbao.a"));
    assert_eq!(project.ok("state list"), ONE);
}

#[test]
fn an_override_file_cannot_drop_the_encryption_of_the_state() {
    let project = Project::with(&format!(
        "{COUNTED}{}",
        encryption(&format!("{KEYS}state {{ method = method.aes_gcm.m }}"))
    ));
    project.write(
        "override.tf",
        encryption("method \"unencrypted\" \"u\" {}\nplan { method = method.unencrypted.u }"),
    );
    project.ok("apply -auto-approve");
    assert!(project.read("terraform.tfstate").contains("encrypted_data"));
}

#[test]
fn an_interrupted_provisioner_taints_whatever_on_failure_says() {
    let project = Project::with(
        r#"resource "terraform_data" "a" {
          provisioner "local-exec" {
            command    = "kill -TERM $PPID; exec sleep 200"
            on_failure = continue
          }
        }"#,
    );
    project.fails("apply -auto-approve", "interrupt");
    assert!(project.read("terraform.tfstate").contains("tainted"));
}

#[test]
fn state_out_gets_the_journaled_results_of_its_source() {
    let project = Project::with(
        r#"resource "terraform_data" "a" {}
        resource "terraform_data" "b" {
          input = terraform_data.a.id
          provisioner "local-exec" { command = "test -e once || { touch once; kill -9 $PPID; }" }
        }"#,
    );
    assert_eq!(project.run("apply -auto-approve").code, KILLED);
    assert!(project.ok("apply -auto-approve -state-out=other").contains("1 added"));
}
