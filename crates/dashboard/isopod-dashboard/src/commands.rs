//! The isopod commands that the page may run, each as a child process.
//!
//! Running the CLI spares the dashboard a second implementation of `explain`, `undo`, the store's
//! logins and plan files. The page chooses a command, its operands and the listed flags, and never
//! a file or an address.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use http::StatusCode;
use serde::Deserialize;
use tokio::process::Command;

use crate::options::Options;
use crate::process::{RunMode, execute};
use crate::reply::Failure;
use crate::server::Dashboard;

/// The service that a command works on, which decides the settings that it gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Subject {
    Machine,
    /// A backup or a restore, which may take long.
    Backup,
    /// A question about the backup repository.
    BackupQuery,
    Cluster,
    Store,
    Plan,
}

impl Subject {
    fn run_mode(self) -> RunMode {
        match self {
            Self::Backup => RunMode::Detached,
            Self::Machine | Self::BackupQuery | Self::Cluster | Self::Store | Self::Plan => {
                RunMode::Attached
            }
        }
    }
}

/// Each command's words, its subject, and the flags that the page may set.
///
/// The first entry that fits wins: `explain` is for the cluster only if it has `--namespace`.
const ALLOWED: &[(&str, Subject, &[&str])] = &[
    ("explain", Subject::Machine, &["output"]),
    ("host status", Subject::Machine, &["output"]),
    ("status", Subject::Machine, &["output"]),
    ("backup list", Subject::BackupQuery, &["format"]),
    ("backup create", Subject::Backup, &[]),
    ("restore", Subject::Backup, &["dry-run", "yes", "project", "volume", "namespace", "claim"]),
    ("kube-report", Subject::Cluster, &[]),
    ("kubectl get", Subject::Cluster, &["output", "namespace"]),
    ("kubectl replace -f -", Subject::Cluster, &["namespace", "dry-run"]),
    ("explain", Subject::Cluster, &["output", "namespace"]),
    ("cluster history", Subject::Cluster, &["output", "namespace", "limit"]),
    ("cluster undo", Subject::Cluster, &["namespace", "revision"]),
    ("cluster status", Subject::Cluster, &["output"]),
    ("kubectl rollout undo", Subject::Cluster, &["namespace"]),
    ("offers roles", Subject::Cluster, &["output"]),
    ("offers frameworks", Subject::Cluster, &["output"]),
    ("kv member list", Subject::Store, &["write-out", "command-timeout"]),
    ("kv endpoint status", Subject::Store, &["write-out", "cluster"]),
    ("kv get", Subject::Store, &["write-out", "prefix", "keys-only", "limit", "rev"]),
    ("kv del", Subject::Store, &["write-out"]),
    ("kv undo", Subject::Store, &[]),
    ("infra show -json", Subject::Plan, &[]),
    ("infra graph", Subject::Plan, &[]),
];

/// The page's request to run a command.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Invocation {
    command: String,
    #[serde(default)]
    flags: BTreeMap<String, String>,
    #[serde(default)]
    operands: Vec<String>,
    /// The standard input.
    #[serde(default)]
    input: String,
}

impl Invocation {
    /// Returns the first entry of [`ALLOWED`] that permits this invocation.
    fn subject(&self) -> Result<Subject, Failure> {
        let permits = |(command, subject, flags): &&(&str, Subject, &[&str])| {
            *command == self.command
                && self.has_only_flags(flags)
                && self.has_operands_for(*subject)
        };
        ALLOWED.iter().find(permits).map(|entry| entry.1).ok_or_else(|| {
            let message = format!("the dashboard does not run {:?} in this form", self.command);
            Failure::new(StatusCode::FORBIDDEN, message)
        })
    }

    /// Returns whether all flags are in `allowed`, and `--output` is JSON or YAML. Other formats,
    /// such as `go-template-file`, would name a file.
    fn has_only_flags(&self, allowed: &[&str]) -> bool {
        self.flags.keys().all(|flag| allowed.contains(&flag.as_str()))
            && self.flags.get("output").is_none_or(|it| ["json", "yaml"].contains(&it.as_str()))
    }

    /// Returns whether no operand could name a file or an address.
    fn has_operands_for(&self, subject: Subject) -> bool {
        let has_url = self.operands.iter().any(|it| it.contains("://"));
        match subject {
            // The operands are keys.
            Subject::Store => true,
            Subject::Plan => self.operands.is_empty(),
            Subject::Machine | Subject::Backup | Subject::BackupQuery | Subject::Cluster => {
                !has_url
            }
        }
    }

    /// Refuses to restore a part of a cluster if `--kubeconfig` or `--context` chose the page's
    /// cluster. A restore writes claims to this machine's disk, so it always works on this
    /// machine's cluster, which may be a different one.
    fn check_restore(&self, options: &Options) -> Result<(), Failure> {
        let has = |flag: &str| self.flags.contains_key(flag);
        let is_engine_only =
            (has("project") || has("volume")) && !has("namespace") && !has("claim");
        let names_cluster = options.kubeconfig.is_some() || options.context.is_some();
        if self.command == "restore" && names_cluster && !is_engine_only {
            return Err(Failure::refused(
                "a restore changes this machine's own cluster: run isopod restore, or start the \
                 dashboard without --kubeconfig and --context",
            ));
        }
        Ok(())
    }

    fn arguments(&self, subject: Subject, options: &Options) -> Vec<String> {
        let mut words: Vec<String> = self.command.split(' ').map(str::to_owned).collect();
        words.extend(self.flags.iter().map(|(flag, value)| format!("--{flag}={value}")));
        match (subject, &options.context, &options.plan) {
            (Subject::Cluster, Some(context), _) => words.push(format!("--context={context}")),
            (Subject::Plan, _, Some(plan)) => words.push(format!("-plan={}", plan.display())),
            _ => {}
        }
        if !self.operands.is_empty() {
            words.push("--".to_owned());
            words.extend_from_slice(&self.operands);
        }
        words
    }
}

/// Returns this binary as a command that works on the dashboard's services.
pub(crate) fn isopod(dashboard: &Dashboard) -> Command {
    let options = &dashboard.options;
    // This path still works after an upgrade has replaced the file.
    let mut command = Command::new("/proc/self/exe");
    command.arg0("isopod");
    // With DOCKER_HOST set, the command uses the dashboard's engine and never starts another.
    command.env_remove("ISOPOD_HOST").env("DOCKER_HOST", dashboard.engine.0.endpoint.to_string());
    command.envs(options.kubeconfig_path().map(|path| ("KUBECONFIG", path)));
    command.envs(options.endpoints.iter().map(|list| ("ETCDCTL_ENDPOINTS", list)));
    command
}

/// Runs a command and returns its standard output. Its standard error is a failure's message.
pub(crate) async fn run(
    dashboard: Arc<Dashboard>,
    invocation: Invocation,
) -> Result<Bytes, Failure> {
    let subject = invocation.subject()?;
    match subject.run_mode() {
        RunMode::Attached => run_allowed(&dashboard, &invocation, subject).await,
        RunMode::Detached => {
            let jobs = dashboard.jobs.clone();
            jobs.run(async move { run_allowed(&dashboard, &invocation, subject).await }).await
        }
    }
}

async fn run_allowed(
    dashboard: &Dashboard,
    invocation: &Invocation,
    subject: Subject,
) -> Result<Bytes, Failure> {
    let options = &dashboard.options;
    let mut command = isopod(dashboard);
    command.args(invocation.arguments(subject, options));
    match subject {
        Subject::Cluster => dashboard.cluster.check_unchanged().await?,
        Subject::Plan => {
            let directory = options.plan.as_deref().and_then(Path::parent);
            command.current_dir(directory.ok_or_else(|| Failure::bad_request("no --plan given"))?);
        }
        Subject::Backup => invocation.check_restore(options)?,
        // The page polls, so ssh must not ask on the terminal for an SFTP repository's login.
        Subject::BackupQuery => {
            command.env("SSH_ASKPASS_REQUIRE", "force");
        }
        Subject::Machine | Subject::Store => {}
    }

    // A detached command takes no slot, so that it cannot hold up the page's polling. `acquire` fails
    // only on a closed semaphore, and this one is never closed.
    let _slot = match subject.run_mode() {
        RunMode::Attached => dashboard.command_slots.acquire().await.ok(),
        RunMode::Detached => None,
    };
    let name = format!("isopod {}", invocation.command);
    let output = execute(&name, &mut command, &invocation.input, subject.run_mode()).await?;
    // A status command exits with an error for an unhealthy cluster, and still prints its report.
    let has_report = invocation.command.ends_with("status") && !output.stdout.is_empty();
    if output.status.success() || has_report {
        return Ok(output.stdout.into());
    }
    let message = String::from_utf8_lossy(&output.stderr);
    Err(Failure::new(StatusCode::UNPROCESSABLE_ENTITY, message.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_chooses_no_other_command_flag_or_file() {
        let options = Options {
            context: Some("lab".into()),
            plan: Some("/a/b.plan".into()),
            ..Options::default()
        };
        for (request, expected) in [
            (
                r#"{"command": "explain", "flags": {"namespace": "a b"}, "operands": ["pod/x"]}"#,
                Some("explain|--namespace=a b|--context=lab|--|pod/x"),
            ),
            (
                r#"{"command": "explain", "operands": ["container/x"]}"#,
                Some("explain|--|container/x"),
            ),
            (r#"{"command": "kv del", "operands": ["--prefix"]}"#, Some("kv|del|--|--prefix")),
            (r#"{"command": "infra graph"}"#, Some("infra|graph|-plan=/a/b.plan")),
            (r#"{"command": "infra show -json", "operands": ["other.plan"]}"#, None),
            (r#"{"command": "explain", "flags": {"kubeconfig": "/x"}}"#, None),
            (r#"{"command": "kv get", "flags": {"endpoints": "x"}}"#, None),
            (r#"{"command": "kv del --prefix"}"#, None),
            (r#"{"command": "infra apply"}"#, None),
            (r#"{"command": "explain", "operands": ["http://127.0.0.1:1"]}"#, None),
            (r#"{"command": "rollback", "flags": {"project-name": "a"}}"#, None),
            (r#"{"command": "cluster status"}"#, Some("cluster|status|--context=lab")),
            (r#"{"command": "cluster volumes promote", "operands": ["a/a", "b"]}"#, None),
        ] {
            let invocation: Invocation = serde_json::from_str(request).expect("a request");
            let words = invocation.subject().map(|subject| invocation.arguments(subject, &options));
            assert_eq!(words.ok().map(|words| words.join("|")).as_deref(), expected, "{request}");
        }
    }

    #[test]
    fn a_named_cluster_is_not_mistaken_for_the_local_one() {
        let named = Options { context: Some("lab".into()), ..Options::default() };
        for (request, is_allowed) in [
            (r#"{"command": "restore", "flags": {"volume": "db"}}"#, true),
            (r#"{"command": "restore", "flags": {"namespace": "shop"}}"#, false),
            (r#"{"command": "restore", "flags": {"volume": "db", "claim": "a/b"}}"#, false),
            (r#"{"command": "restore"}"#, false),
            (r#"{"command": "backup create"}"#, true),
        ] {
            let invocation: Invocation = serde_json::from_str(request).expect("a request");
            assert_eq!(invocation.check_restore(&named).is_ok(), is_allowed, "{request}");
            assert!(invocation.check_restore(&Options::default()).is_ok(), "{request}");
        }
    }

    #[test]
    fn listing_backups_is_not_a_job() {
        for (request, expected) in [
            (r#"{"command": "backup list"}"#, RunMode::Attached),
            (r#"{"command": "backup create"}"#, RunMode::Detached),
            (r#"{"command": "restore"}"#, RunMode::Detached),
        ] {
            let invocation: Invocation = serde_json::from_str(request).expect("a request");
            assert_eq!(invocation.subject().expect("allowed").run_mode(), expected, "{request}");
        }
    }
}
