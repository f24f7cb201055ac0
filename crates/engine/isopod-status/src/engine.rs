//! The reports that come from the Engine API: the engine, containers, projects and swarm.

use std::collections::BTreeMap;

use isopod_client::{Client, Endpoint};
use isopod_command::Parsed;
use isopod_engine_diagnosis::{PROJECT_LABEL, name_of};
use isopod_yaml::lenient::{items, text};
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::parts::TIMEOUT;
use crate::status::{Fault, Report, State, count};

pub(crate) const CONTAINERS: &str = "/containers/json?all=1";

pub(crate) async fn reports(flags: &Parsed) -> Vec<Report> {
    let ask = async {
        let connection = Connection::from_flags(flags)?;
        let Ok(client) = connection.client() else {
            return Ok(vec![Report::stopped("engine"), Report::stopped("swarm")]);
        };
        let info: Value = client.get("/info").await?;
        let all: Vec<Value> = client.get(CONTAINERS).await?;

        let place = client.endpoint.to_string();
        let images = info["Images"].as_u64().unwrap_or(0) as usize;
        let summary =
            format!("{} at {place}, {}", text(&info["ServerVersion"]), count(images, "image"));
        let details = json!({"version": info["ServerVersion"], "host": place, "images": images});
        let failure = crate::proxy::failure(client).await;
        let faults = failure.map(|why| Fault::new("proxy", format!("its proxy is down: {why}")));
        let mut engine = Report::running("engine", summary, Vec::from_iter(faults), details);
        if matches!(client.endpoint, Endpoint::Unix(_)) {
            engine.directories.extend(info["DockerRootDir"].as_str().map(Into::into));
        }

        let program = &connection.program;
        let mut reports = vec![engine];
        reports.extend(containers(&all, program).into_iter().chain(projects(&all, program)));
        reports.push(swarm(client, &info["Swarm"], program).await);
        anyhow::Ok(reports)
    };
    let why = match tokio::time::timeout(TIMEOUT, ask).await {
        Ok(Ok(reports)) => return reports,
        Ok(Err(error)) => isopod_base::chain(error.as_ref()).to_string(),
        Err(_) => format!("no answer within {} s", TIMEOUT.as_secs()),
    };
    vec![Report::new("engine", State::Unknown, why)]
}

/// Returns what is wrong with a container. One that has exited counts only beside running ones.
fn trouble(container: &Value) -> Option<&'static str> {
    match text(&container["State"]) {
        "restarting" => Some("keeps restarting"),
        "dead" => Some("is dead"),
        _ => text(&container["Status"]).contains("(unhealthy)").then_some("is unhealthy"),
    }
}

/// Returns whether a container has exited in a way that `stop` does not cause.
fn has_crashed(container: &Value) -> bool {
    let code =
        text(&container["Status"]).strip_prefix("Exited (").and_then(|it| it.split_once(')'));
    code.is_some_and(|(code, _)| !["0", "130", "137", "143"].contains(&code))
}

fn is_running(container: &Value) -> bool {
    container["State"] == "running"
}

fn containers(all: &[Value], program: &str) -> Option<Report> {
    let running = all.iter().filter(|it| is_running(it)).count();
    let problem = |it: &Value| {
        let name = name_of(it);
        Some(Fault::new(name, format!("{name} {}: {program} explain {name}", trouble(it)?)))
    };
    let problems = all.iter().filter_map(problem).collect();
    let summary = format!("{running} of {} running", all.len());
    let details = json!({"running": running, "total": all.len()});
    (!all.is_empty()).then(|| Report::running("containers", summary, problems, details))
}

fn projects(all: &[Value], program: &str) -> Option<Report> {
    let mut members = BTreeMap::<&str, Vec<&Value>>::new();
    for container in all {
        if let Some(project) = container["Labels"][PROJECT_LABEL].as_str() {
            members.entry(project).or_default().push(container);
        }
    }
    let has_failed = |it: &&Value| {
        trouble(it).is_some() || !is_running(it) && !text(&it["Status"]).starts_with("Exited (0)")
    };
    let (mut problems, mut others, mut details) = (Vec::new(), Vec::new(), Vec::new());
    for (name, members) in &members {
        let running = members.iter().filter(|it| is_running(it)).count();
        let line = format!("{name}: {running} of {} running", members.len());
        // A project without a running container may have been stopped on purpose.
        let is_degraded = match running {
            0 => members.iter().any(|it| trouble(it).is_some() || has_crashed(it)),
            _ => members.iter().any(has_failed),
        };
        if is_degraded {
            problems.push(Fault::new(*name, format!("{line}: {program} explain compose/{name}")));
        } else {
            others.push(line);
        }
        details.push(json!({"name": name, "running": running, "total": members.len(), "degraded": is_degraded}));
    }
    let mut report =
        Report::running("projects", count(members.len(), "project"), problems, details.into());
    report.notes.extend(others);
    (!members.is_empty()).then_some(report)
}

async fn swarm(client: &Client, info: &Value, program: &str) -> Report {
    match text(&info["LocalNodeState"]) {
        "" | "inactive" => return Report::stopped("swarm"),
        "active" => {}
        state => {
            return Report::new(
                "swarm",
                State::Degraded,
                format!("{state} {}", text(&info["Error"])),
            );
        }
    }
    if info["ControlAvailable"] != true {
        let summary = format!("worker at {}", text(&info["NodeAddr"]));
        return Report::running("swarm", summary, Vec::new(), json!({"role": "worker"}));
    }
    let services: Value = match client.get("/services?status=true").await {
        Ok(services) => services,
        Err(error) => {
            let summary = format!("manager: {}", isopod_base::chain(&error));
            return Report::new("swarm", State::Unknown, summary);
        }
    };
    let shortfall = |service: &Value| {
        let [running, desired] =
            ["RunningTasks", "DesiredTasks"].map(|it| &service["ServiceStatus"][it]);
        let name = text(&service["Spec"]["Name"]);
        let line = format!("{name} has {running} of {desired} tasks: {program} service ps {name}");
        (running.as_u64() < desired.as_u64()).then(|| Fault::new(name, line))
    };
    let (nodes, total) = (info["Nodes"].as_u64().unwrap_or(0) as usize, items(&services).len());
    let summary = format!("manager, {}, {}", count(nodes, "node"), count(total, "service"));
    let details =
        json!({"role": "manager", "nodes": nodes, "managers": info["Managers"], "services": total});
    Report::running(
        "swarm",
        summary,
        items(&services).iter().filter_map(shortfall).collect(),
        details,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_project_is_degraded_unless_it_runs_or_was_stopped() {
        for (statuses, expected) in [
            (["Up 1 hour", "Exited (0) now"], State::Running),
            (["Up 1 hour", "Exited (143) now"], State::Degraded),
            (["Exited (137) now", "Exited (143) now"], State::Running),
            (["Exited (1) now", "Exited (0) now"], State::Degraded),
            (["Restarting (1) now", "Exited (0) now"], State::Degraded),
        ] {
            let members = statuses.map(|status| {
                let word = status.split(' ').next().unwrap_or_default().replace("Up", "running");
                json!({"State": word.to_lowercase(), "Status": status, "Labels": {PROJECT_LABEL: "a"}})
            });
            assert_eq!(projects(&members, "").map(|it| it.state), Some(expected), "{statuses:?}");
        }
    }
}
