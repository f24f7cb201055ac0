//! The reports that come from the Engine API: the engine, its containers, and swarm.

use anyhow::{Result, anyhow};
use isopod_client::api::apps::is_fork;
use isopod_client::{Client, Endpoint};
use isopod_command::Parsed;
use isopod_yaml::lenient::{items, text};
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::containers::Evidence;
use crate::parts::TIMEOUT;
use crate::status::{Depth, Fault, Report, State, count};

pub(crate) async fn reports(flags: &Parsed, depth: Depth) -> Vec<Report> {
    examine(flags, depth).await.unwrap_or_else(|error| {
        vec![Report::new("engine", State::Unknown, isopod_base::chain(error.as_ref()).to_string())]
    })
}

/// Gives the engine [`TIMEOUT`] for some of its answers.
pub(crate) async fn in_time<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let result = tokio::time::timeout(TIMEOUT, work).await;
    result.map_err(|_| anyhow!("no answer within {} s", TIMEOUT.as_secs()))?
}

async fn examine(flags: &Parsed, depth: Depth) -> Result<Vec<Report>> {
    let connection = Connection::from_flags(flags)?;
    let Ok(client) = connection.client() else {
        return Ok(vec![Report::stopped("engine"), Report::stopped("swarm")]);
    };
    let program = &connection.program;

    let ask = async {
        let info: Value = client.get("/info").await?;
        let swarm = swarm(client, &info["Swarm"], program).await;
        Ok((info, swarm))
    };
    let (info, swarm) = in_time(ask).await?;
    if depth == Depth::WithoutContainers {
        return Ok(vec![engine(client, &info, Vec::new()), swarm]);
    }

    let all = in_time(async { Ok(isopod_engine_diagnosis::list_all(client).await?) }).await?;
    // A fork is cut off, so its services may well fail, and nobody is to be woken for that.
    let mut evidence = Evidence::gather(client, all, &|project| !is_fork(project), None).await;
    evidence.failed_backup = crate::outlook::failed_backup(client, &info);
    let engine = engine(client, &info, evidence.proxy_faults().collect());

    let mut projects = evidence.projects(program);
    if let Some(report) = &mut projects {
        report.notes.splice(..0, crate::checkpoints::missed(client, &info));
    }

    let reports = [Some(engine), evidence.containers(program), projects, Some(swarm)];
    Ok(reports.into_iter().flatten().collect())
}

fn engine(client: &Client, info: &Value, faults: Vec<Fault>) -> Report {
    let place = client.endpoint.to_string();
    let images = info["Images"].as_u64().unwrap_or(0) as usize;
    let summary =
        format!("{} at {place}, {}", text(&info["ServerVersion"]), count(images, "image"));
    let details = json!({"version": info["ServerVersion"], "host": place, "images": images});

    let mut report = Report::running("engine", summary, faults, details);
    if matches!(client.endpoint, Endpoint::Unix(_)) {
        report.directories.extend(info["DockerRootDir"].as_str().map(Into::into));
    }
    report
}

/// Reports this node's swarm. `info` is the field `Swarm` of `/info`.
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
    let faults = items(&services).iter().filter_map(shortfall).collect();

    let nodes = info["Nodes"].as_u64().unwrap_or(0) as usize;
    let total = items(&services).len();
    let summary = format!("manager, {}, {}", count(nodes, "node"), count(total, "service"));
    let details =
        json!({"role": "manager", "nodes": nodes, "managers": info["Managers"], "services": total});
    Report::running("swarm", summary, faults, details)
}
