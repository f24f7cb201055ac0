//! `run`: creates a pod, and may stay attached to it until it ends.

use std::io::Write;

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::Bytes;
use http::Method;
use isopod_command::output::stdout;
use isopod_command::{Operands, Parsed, boolean, list, text};
use isopod_kube_client::{Object, Resource};
use serde_json::{Value, json};

use crate::create::{self, DryRun, IMAGE, OUTCOME};
use crate::exec::{INTERACTION, attach};
use crate::session::{CONNECTION, Session, Target};
use crate::{Action, Silent, change, generators, logs, notice, say};

pub(crate) static RUN: Action = Action {
    names: &["run"],
    usage: "NAME --image IMAGE [-- ARGUMENT...]",
    summary: "Create a pod",
    examples: &[("run probe --rm -it --image busybox -- sh", "Open a shell in a temporary pod")],
    flags: &[
        CONNECTION,
        OUTCOME,
        IMAGE,
        INTERACTION,
        &[
            list("annotations", ' ', "Annotation: KEY=VALUE"),
            boolean("attach", ' ', "Wait for the pod and attach to it (default: with --stdin)"),
            boolean("command", ' ', "Use the arguments as the command, in place of the entrypoint"),
            list("env", ' ', "Environment variable: NAME=VALUE"),
            text("image-pull-policy", ' ', "Pull policy: Always, IfNotPresent or Never"),
            text("labels", 'l', "Labels: KEY=VALUE,..."),
            boolean("leave-stdin-open", ' ', "Keep the container's input open after detaching"),
            text("overrides", ' ', "JSON merge patch for the pod"),
            text("pod-running-timeout", ' ', "Longest wait for the pod to start").default("1m"),
            text("port", ' ', "Port of the container"),
            boolean("privileged", ' ', "Run the container in privileged mode"),
            text("restart", ' ', "Restart policy: Always, OnFailure or Never").default("Always"),
            boolean("rm", ' ', "Delete the pod after detaching"),
        ],
    ],
    operands: Operands::AtLeast(1),
    run: |(), flags| run(flags),
    ..Action::DEFAULT
};

/// Reasons for which a container waits that will not pass by themselves.
const HOPELESS: [&str; 2] = ["InvalidImageName", "ErrImageNeverPull"];

/// Returns whether `--attach`, or `--stdin` by default, asks to attach.
pub(crate) fn attaches(flags: &Parsed) -> bool {
    flags.on("attach") || flags.on("stdin") && !flags.off("attach")
}

fn run(flags: Parsed) -> Result<()> {
    ensure!(
        flags.on("stdin") || !flags.on("tty"),
        "-i/--stdin is required for containers with -t/--tty=true"
    );
    if !attaches(&flags) {
        ensure!(!flags.on("rm"), "--rm should only be used for attached containers");
        return create::generate(flags, generators::pod);
    }
    ensure!(
        DryRun::of(&flags)? == DryRun::None,
        "--dry-run=[server|client] can't be used with attached containers options (--attach, --stdin, or --tty)"
    );

    let pod = generators::pod(&flags)?;
    crate::run(flags, async |session| {
        let (target, pod) = create::send(&session, pod).await?;
        let container = pod["spec"]["containers"][0]["name"].text();
        let attended = async {
            attach_when_started(&session, &target, container).await?;
            exit_code(&session, &target, &pod).await
        };
        if !session.flags.on("rm") {
            return attended.await;
        }

        let result = tokio::select! {
            result = attended => result,
            _ = tokio::signal::ctrl_c() => Err(Silent(130).into()),
        };
        session.client.send(Method::DELETE, &target.path(), &json!({})).await?;
        if !session.flags.on("quiet") {
            say(change::deletion_line(&target, "deleted"))?;
        }
        change::wait_until_gone(&session, &target, &pod).await?;
        result
    })
}

fn container_status<'a>(pod: &'a Value, container: &str) -> &'a Value {
    let lists = ["containerStatuses", "ephemeralContainerStatuses"];
    let mut statuses = lists.iter().flat_map(|list| pod["status"][list].items());
    statuses.find(|status| status["name"] == container).unwrap_or(&Value::Null)
}

/// Waits for a new container, prints what it has written, and attaches if it still runs.
pub(crate) async fn attach_when_started(
    session: &Session,
    pod: &Target,
    container: &str,
) -> Result<()> {
    let limit = session.flags.get("pod-running-timeout").unwrap_or("1m");
    let limit =
        isopod_base::units::parse_duration(limit).context("invalid --pod-running-timeout")?;
    let mut latest = Value::Null;
    let started = session.wait(pod, |object| {
        ensure!(!object.is_null(), "{pod} was deleted");
        latest = object.clone();
        let status = container_status(object, container);
        let waiting = &status["state"]["waiting"];
        if HOPELESS.contains(&waiting["reason"].text()) {
            bail!("{pod} cannot start: {}", waiting["message"].text());
        }
        let has_started =
            !status.is_null() && waiting.is_null() || status["restartCount"].int() > 0;
        Ok(has_started || object["status"]["phase"] == "Failed")
    });
    tokio::time::timeout(limit, started).await.map_err(|_| {
        anyhow!("timed out waiting for {pod} to start; `isopod explain {pod}` says why")
    })??;

    let printed = print_log(session, &logs::path(&latest, container), 0).await?;
    if container_status(&latest, container)["state"]["running"].is_null() {
        return Ok(());
    }
    if let Err(error) = attach(session, &latest, container).await {
        // The container has most likely ended meanwhile.
        if !session.flags.on("quiet") {
            notice(format!("warning: couldn't attach to {pod}, falling back to its log: {error}"));
        }
        print_log(session, &(logs::path(&latest, container) + "&follow=true"), printed).await?;
    }
    Ok(())
}

/// Prints a log without its first bytes, and returns its length.
async fn print_log(session: &Session, path: &str, skipped: usize) -> Result<usize> {
    let mut body = session.client.open(Method::GET, path, Bytes::new()).await?;
    let mut length = 0;
    while let Some(chunk) = body.chunk().await? {
        stdout().write_all(chunk.get(skipped.saturating_sub(length)..).unwrap_or_default())?;
        stdout().flush()?;
        length += chunk.len();
    }
    Ok(length)
}

/// Waits for the end of a pod that is not restarted, and fails with its container's exit code.
async fn exit_code(session: &Session, target: &Target, pod: &Value) -> Result<()> {
    if pod["spec"]["restartPolicy"] == "Always" || session.flags.on("leave-stdin-open") {
        return Ok(());
    }
    let is_over = |pod: &Value| {
        ensure!(!pod.is_null(), "{target} was deleted");
        Ok(matches!(pod["status"]["phase"].text(), "Succeeded" | "Failed"))
    };
    session.wait(target, is_over).await?;

    let pod = session.client.get(&Resource::PODS, &target.key).await?;
    if pod["status"]["phase"] == "Succeeded" {
        return Ok(());
    }
    let end = &pod["status"]["containerStatuses"][0]["state"]["terminated"];
    notice(format!("pod {} terminated ({})", target.key, end["reason"].text()));
    Err(Silent(i32::try_from(end["exitCode"].int()).unwrap_or(1).max(1)).into())
}
