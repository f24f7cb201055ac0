//! The data that `up --cluster` would leave behind on the engine of the cluster's machine.

use std::io::IsTerminal;
use std::path::Path;

use anyhow::{Result, ensure};
use isopod_client::Endpoint;
use isopod_client::api::apps::Place;
use isopod_client::api::optional;
use isopod_compose::{Node, Project};
use isopod_compose_executor::{Labeled, containers};
use isopod_kube_client::{Object, Query};
use isopod_kube_compose::{ANONYMOUS_VOLUME, Application, VOLUME_NAME};
use isopod_kube_workload::object_name;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::super::engine::Engine;
use super::super::moving::MOVED_TO_ENGINE;
use super::super::server::Connection;
use super::volumes::{Deployed, claims_of};
use super::{rollout, warn};
use crate::{Address, UpRequest};

/// Reads paths until an empty line, prints each that has files, and then prints `end`.
///
/// The complaint of `ls` counts as a file: a database's directory is closed to other accounts.
const FIND_FILES: &str = concat!(
    r#"while read -r path && [ -n "$path" ]; do "#,
    r#"[ -e "$path" ] && [ -n "$(ls -A "$path" 2>&1 | head -n 1)" ] && printf "%s\n" "$path"; "#,
    "done; echo end"
);
const ANSWER_MAX_BYTES: u64 = 1 << 20;

/// Names the engine's data that the services would start without, and needs consent to that.
///
/// Returns whether the cluster becomes the project's place: the engine runs no copy of it.
pub(super) async fn check(
    request: &UpRequest,
    connection: &Connection,
    project: &Project,
    application: &Application,
    deployed: &Deployed,
) -> Result<bool> {
    let name = &project.name;
    let is_stale = |claim: &&Value| claim.annotation(MOVED_TO_ENGINE).is_some();
    let stale = Vec::from_iter(deployed.claims.iter().filter(is_stale).map(Object::name));
    ensure!(
        stale.is_empty(),
        "{name} has moved to the engine, and its claims hold old data: {}\n\
         `isopod move --to cluster` brings the present data, and `isopod down --cluster --volumes` \
         deletes the old.",
        stale.join(", ")
    );

    // The engine of any other machine has a developer's copy, and another namespace is for one.
    let is_own_namespace =
        request.address.namespace.as_deref().is_none_or(|it| it == object_name(name));
    if connection.node.is_none() || !is_own_namespace {
        return Ok(false);
    }
    let engine = Engine::of(&request.address)?;
    let on_engine = match containers(&engine.client, name).await {
        Ok(found) => found,
        // An engine that answers may have the project, and its data must not be left behind unasked.
        Err(error) if engine.client.version().await.is_ok() => return Err(error.into()),
        // A node may run its pods on containerd, and have no engine.
        Err(_) => return Ok(false),
    };
    let is_running = on_engine.iter().any(|container| container.state == "running");

    let is_new = |claim: &str| deployed.claims.iter().all(|old| old.name() != claim);
    let mut left = Vec::new();
    for claim in application.claims.values().filter(|claim| is_new(claim.name())) {
        let anonymous = claim.annotation(ANONYMOUS_VOLUME).and_then(|place| {
            let (service, path) = place.split_once(':')?;
            let own = on_engine.iter().filter(|container| container.service() == service);
            let mut mounts = own.flat_map(|container| &container.mounts);
            mounts.find(|it| Path::new(&it.destination) == Path::new(path)).map(|it| &*it.name)
        });
        if let Some(volume) =
            claim.annotation(VOLUME_NAME).or(anonymous).filter(|it| !it.is_empty())
            && optional(engine.client.volumes().inspect(volume).await)?.is_some()
        {
            left.push(format!("the volume {volume}"));
        }
    }

    let mut problems = Vec::new();
    if let Some(host) = connection.host.as_ref().filter(|_| deployed.controllers.is_empty()) {
        let binds = unmounted_binds(project, application, &is_new);
        match with_files(host, &binds).await? {
            Some(paths) => left.extend(paths),
            None => {
                let paths = binds.join(", ");
                problems.push(format!("cannot tell whether {host} has data in {paths}"));
            }
        }
    }
    if is_running && deployed.controllers.is_empty() {
        problems.push(format!("{name} runs on the engine, and this starts a second copy"));
    }
    if !left.is_empty() {
        problems.push(format!("{name} starts without its data on the engine: {}", left.join(", ")));
    }
    if !problems.is_empty() {
        problems.iter().for_each(warn);
        warn("`isopod move --to cluster` moves a project with its data");
        if std::io::stdin().is_terminal() && !request.is_confirmed {
            ensure!(super::super::confirm("Go on without it?")?, "nothing was deployed");
        } else {
            let may_go_on = left.is_empty() || request.is_confirmed;
            ensure!(may_go_on, "nothing was deployed: add --yes to start without that data");
        }
    }
    Ok(!is_running)
}

/// Notes in the engine's record that the project is on the cluster, so that commands follow it.
pub(super) async fn record_place(address: &Address, project: &str, query: &Query) {
    let place = Place::Cluster { namespace: query.namespace.clone() };
    let record = async {
        Engine::of(address)?.client.apps().set_place(project, place).await?;
        anyhow::Ok(())
    };
    if let Err(error) = record.await {
        warn(format!("the engine has not recorded that {project} is on the cluster: {error:#}"));
    }
}

/// Returns the sources of the writable bind mounts that become a copy or a new claim.
fn unmounted_binds<'a>(
    project: &'a Project,
    application: &Application,
    is_new: &dyn Fn(&str) -> bool,
) -> Vec<&'a str> {
    let mut sources = Vec::new();
    for component in &application.services {
        let pod = &rollout::pod_owner(rollout::controller(component))["spec"]["template"]["spec"];
        for mount in project.services[&component.name].items("volumes") {
            let text = |field| mount.get(field).and_then(Node::as_str).unwrap_or_default();
            let source = text("source");
            let Ok(relative) = Path::new(source).strip_prefix(&project.directory) else { continue };

            let claim = object_name(&format!("./{}", relative.display()));
            let has_old_claim = claims_of(pod).any(|name| name == claim) && !is_new(&claim);
            let is_path = pod["volumes"].items().iter().any(|it| it["hostPath"]["path"] == source);
            let is_read_only = mount.get("read_only").and_then(Node::as_bool) == Some(true);
            if text("type") == "bind" && !is_read_only && !is_path && !has_old_claim {
                sources.push(source);
            }
        }
    }
    sources.sort_unstable();
    sources.dedup();
    sources
}

/// Returns the paths that have files on a server, or `None` if it has not answered in full.
async fn with_files(host: &Endpoint, paths: &[&str]) -> Result<Option<Vec<String>>> {
    if paths.is_empty() {
        return Ok(Some(Vec::new()));
    }

    let mut stream = host.run_over_ssh(FIND_FILES)?;
    stream.write_all(format!("{}\n\n", paths.join("\n")).as_bytes()).await?;
    stream.flush().await?;
    let mut answer = Vec::new();
    // The end of `ssh` may arrive as a reset.
    stream.take(ANSWER_MAX_BYTES).read_to_end(&mut answer).await.ok();
    Ok(parse_answer(&String::from_utf8_lossy(&answer), paths))
}

/// Reads the output of [`FIND_FILES`], to which a login script may have added lines.
fn parse_answer(answer: &str, paths: &[&str]) -> Option<Vec<String>> {
    let is_whole = answer.lines().any(|line| line == "end");
    is_whole
        .then(|| answer.lines().filter(|line| paths.contains(line)).map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_a_closed_directory_nor_a_failed_login_counts_as_empty() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(root.path().join("full/file")).unwrap();
        std::fs::create_dir(root.path().join("empty")).unwrap();
        let paths = ["empty", "full", "missing"];

        for (login, expected) in [
            ("echo Welcome", Some("full")),
            ("ls() { echo denied >&2; }", Some("empty full")),
            ("exit 255", None),
        ] {
            let script = format!("{login}\n{{ {FIND_FILES}; }} <<EOF\n{}\n\nEOF", paths.join("\n"));
            let mut shell = std::process::Command::new("sh");
            let output = shell.args(["-c", &script]).current_dir(&root).output().unwrap();
            let found = parse_answer(&String::from_utf8_lossy(&output.stdout), &paths);
            assert_eq!(found.map(|it| it.join(" ")).as_deref(), expected, "{login}");
        }
    }
}
