//! `cluster-info dump`: the nodes, workloads and logs that help to diagnose a cluster.

use std::io::Write;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http::Method;
use isopod_command::output::stdout;
use isopod_command::{boolean, list, text};
use isopod_kube_client::{Object, Query, Resource};
use serde_json::{Value, json};

use crate::generators::words;
use crate::session::{CONNECTION, Session};
use crate::{Action, get, logs, say};

pub(crate) static DUMP: Action = Action {
    names: &["cluster-info dump"],
    summary: "Print the nodes, and the workloads and logs of namespaces",
    flags: &[
        CONNECTION,
        &[
            boolean("all-namespaces", 'A', "Cover all namespaces"),
            list("namespaces", ' ', "Namespaces (default: kube-system and the current one)"),
            text("output", 'o', "Format: json or yaml").default("json"),
            text("output-directory", ' ', "Write files there instead"),
        ],
    ],
    run: |(), flags| crate::run(flags, dump),
    ..Action::DEFAULT
};

/// The names of the files of a namespace, with their objects.
const PARTS: [(&str, Resource); 6] = [
    ("events", Resource::EVENTS),
    ("replication-controllers", Resource::REPLICATION_CONTROLLERS),
    ("services", Resource::SERVICES),
    ("daemonsets", Resource::DAEMON_SETS),
    ("deployments", Resource::DEPLOYMENTS),
    ("replicasets", Resource::REPLICA_SETS),
];

async fn dump(session: Session) -> Result<()> {
    let flags = &session.flags;
    let mut namespaces = Vec::from_iter(words(flags, "namespaces").into_iter().map(str::to_owned));
    if flags.on("all-namespaces") {
        let all = session.client.list(&Resource::NAMESPACES, &Query::default()).await?;
        namespaces = all.iter().map(|namespace| namespace.name().to_owned()).collect();
    } else if namespaces.is_empty() {
        namespaces = vec!["kube-system".to_owned(), session.namespace.clone()];
        namespaces.dedup();
    }

    dump_list(&session, "", "nodes", &Resource::NODES).await?;
    for namespace in &namespaces {
        for (name, resource) in &PARTS {
            dump_list(&session, namespace, name, resource).await?;
        }
        for pod in dump_list(&session, namespace, "pods", &Resource::PODS).await? {
            dump_logs(&session, &pod).await?;
        }
    }
    directory(&session).map_or(Ok(()), |path| say(format!("Cluster info dumped to {path}")))
}

fn directory(session: &Session) -> Option<&str> {
    session.flags.get("output-directory").filter(|path| !["", "-"].contains(path))
}

/// Opens a file below the directory, or without one standard output.
fn open(session: &Session, names: [&str; 3]) -> Result<Box<dyn Write>> {
    let Some(directory) = directory(session) else { return Ok(Box::new(stdout())) };
    let mut path = Path::new(directory).to_owned();
    for name in names.into_iter().filter(|name| !name.is_empty()) {
        ensure!(name != ".." && !name.contains('/'), "{name:?} cannot be the name of a file");
        std::fs::create_dir_all(&path)
            .with_context(|| format!("cannot create {}", path.display()))?;
        path.push(name);
    }
    let file = std::fs::File::create(&path);
    Ok(Box::new(file.with_context(|| format!("cannot create {}", path.display()))?))
}

async fn dump_list(
    session: &Session,
    namespace: &str,
    name: &str,
    resource: &Resource,
) -> Result<Vec<Value>> {
    let format = session.flags.get("output").unwrap_or("json");
    ensure!(["json", "yaml"].contains(&format), "invalid output {format:?}: expected json or yaml");

    let items = session.client.list(resource, &Query::in_namespace(namespace)).await?;
    let list = json!({"apiVersion": resource.api_version, "kind": format!("{}List", resource.kind), "items": items});
    let mut out = open(session, [namespace, "", &format!("{name}.{format}")])?;
    writeln!(out, "{}", get::encode(&list, format)?)?;
    Ok(items)
}

async fn dump_logs(session: &Session, pod: &Value) -> Result<()> {
    let mut out = open(session, [pod.namespace(), pod.name(), "logs.txt"])?;
    for container in ["initContainers", "containers"].iter().flat_map(|it| pod["spec"][it].items())
    {
        let name = container["name"].text();
        writeln!(out, "==== START logs for container {name} of pod {} ====", pod.key())?;
        match session.client.open(Method::GET, &logs::path(pod, name), Bytes::new()).await {
            Ok(mut body) => {
                while let Some(chunk) = body.chunk().await? {
                    out.write_all(&chunk)?;
                }
            }
            // A container that has not started is often the reason for the dump.
            Err(error) => writeln!(out, "Request log error: {error}")?,
        }
        writeln!(out, "==== END logs for container {name} of pod {} ====", pod.key())?;
    }
    Ok(())
}
