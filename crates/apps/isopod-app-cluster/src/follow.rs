//! `isopod kube-project`: the cluster's half of the compose commands.
//!
//! The engine's command line reads the compose files and runs these commands, which know a project
//! only by its name. Without `--cluster` they use only a cluster of which the machine is a node.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::os::fd::AsRawFd;

use anyhow::{Context, Result, bail};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_client::api::apps::{Application, VariableUpdate};
use isopod_command::output::stdout;
use isopod_command::{Flag, Operands, Parsed, boolean, list, text, typed};
use isopod_compose::{LoadOptions, Project};
use isopod_compose_executor::{ClusterListing, Labeled};
use isopod_docker_types::ContainerSummary;
use isopod_kube_client::{Client, Config, Object, Query, Resource};
use isopod_kube_workload::object_name;
use rustix::fs::{MemfdFlags, memfd_create};
use serde::Serialize;
use serde_json::{Value, json};

use super::compose::{self, History, history, release, rollout, variables, warn};
use super::engine::Engine as NodeEngine;
use super::moving::machines;
use super::server::{self, Connection, Policy};
use super::{FLAGS, block_on, lifecycle, logs, one_off, pods, tunnel};
use crate::Action;

const PROJECT: &[Flag] = &[
    text("project-name", ' ', "Name of the project"),
    list("service", ' ', "Name of a service that it may have (repeatable)"),
];
const INDEX: Flag = typed("index", ' ', "int", "Replica number of the pod");
const DRY_RUN: Flag = boolean("dry-run", ' ', "Print what would change");
const WAIT: Flag = boolean("wait", ' ', "Ignored: the command always waits");
const WAIT_TIMEOUT: Flag = typed("wait-timeout", ' ', "int", "Seconds to wait");

macro_rules! command {
    ($name:literal, $flags:expr, $run:expr) => {
        &Action {
            names: &[$name],
            flags: &[FLAGS, PROJECT, &$flags],
            operands: Operands::AtLeast(0),
            run: |(), flags| block_on($run(&flags)),
            ..Action::DEFAULT
        }
    };
}

/// The commands of `isopod kube-project`.
pub static COMMANDS: &[&Action] = &[
    command!("change-variables", [], change_variables),
    command!("dial", [], async |_| tunnel::serve().await),
    command!(
        "exec",
        [INDEX, boolean("stdin", ' ', "Input"), boolean("tty", ' ', "Terminal")],
        exec
    ),
    command!("jobs", [], super::jobs::print),
    command!("kubectl", [], kubectl),
    command!(
        "list",
        [boolean("must-answer", ' ', "Fail if the cluster does not answer")],
        print_listing
    ),
    command!(
        "logs",
        [
            INDEX,
            boolean("follow", ' ', "Follow the output"),
            boolean("history", ' ', "First show the lines of removed pods"),
            boolean("no-log-prefix", ' ', "Do not prefix the lines"),
            text("since", ' ', "Unix time of the first line"),
            text("tail", ' ', "Number of last lines"),
            boolean("timestamps", ' ', "Show timestamps"),
        ],
        logs::print
    ),
    command!("move-agent", [], machines::serve_client),
    command!("move-target", [], machines::serve_source),
    command!("move-worker", [], machines::run_worker),
    command!("records", [], print_records),
    command!("remove", [DRY_RUN], remove),
    command!("restart", [DRY_RUN], lifecycle::restart),
    command!("resume", [], resume),
    command!(
        "rollback",
        [
            boolean("cancel", ' ', "Make the release that is under way fail"),
            DRY_RUN,
            typed("release", ' ', "int", "Number of the release"),
            WAIT,
            WAIT_TIMEOUT,
        ],
        roll_back
    ),
    command!(
        "run",
        [
            text("entrypoint", ' ', "Entrypoint"),
            list("env", ' ', "NAME=VALUE"),
            boolean("stdin", ' ', "Input"),
            boolean("tty", ' ', "Terminal"),
            text("user", ' ', "User"),
            text("workdir", ' ', "Working directory"),
        ],
        one_off::run
    ),
    command!("run-job", [boolean("detach", ' ', "Do not wait")], super::jobs::run),
    command!("scale", [], lifecycle::scale),
    command!("start", [DRY_RUN, WAIT, WAIT_TIMEOUT], lifecycle::start),
    command!("stop", [DRY_RUN], lifecycle::stop),
    command!("variables", [], print_variables),
];

/// A project on a cluster.
pub(super) struct Deployed {
    pub(super) connection: Connection,
    pub(super) query: Query,
    pub(super) name: String,
    /// The names of services, by the names of their objects.
    services: BTreeMap<String, String>,
    /// The record, or the reason why it cannot be read.
    record: Result<Application, String>,
}

/// The output of `list`.
#[derive(Serialize)]
struct Answer {
    #[serde(flatten)]
    listing: ClusterListing,
    /// The ID of each started pod's container, by the pod's name.
    container_ids: BTreeMap<String, String>,
    is_moving: bool,
    record: Result<Application, String>,
}

impl Deployed {
    pub(super) async fn connect(flags: &Parsed) -> Result<Self> {
        Ok(Self::new(flags, server::connect(flags, policy(flags)).await?).await)
    }

    async fn new(flags: &Parsed, connection: Connection) -> Self {
        let name = flags.text("project-name");
        let query = compose::query(flags, &name);

        // Without the records, a service is shown by the name of its objects.
        let history = History::read(&connection.client, &query).await;
        let known = history.iter().flat_map(History::services).chain(flags.list("service"));
        let services = known.map(|it| (object_name(it), it.clone())).collect();
        let record = history.map(|it| it.application).map_err(|error| format!("{error:#}"));
        Self { connection, query, name, services, record }
    }

    /// Returns the pods as containers, sorted by service and age.
    pub(super) async fn containers(&self) -> Result<Vec<ContainerSummary>> {
        let client = &self.connection.client;
        let all = client.list(&Resource::PODS, &self.query).await?;
        let services = client.list(&Resource::SERVICES, &self.query).await?;
        Ok(pods::describe(&self.name, all, &services, &self.services))
    }

    async fn listing(&self) -> Result<Answer> {
        let client = &self.connection.client;
        let has = async |resource: Resource| {
            client.list(&resource, &self.query).await.map(|found| !found.is_empty())
        };
        let all = client.list(&Resource::PODS, &self.query).await?;
        let services = client.list(&Resource::SERVICES, &self.query).await?;
        let container_id = |pod: &Value| {
            let (_, id) =
                pod["status"]["containerStatuses"][0]["containerID"].text().split_once("://")?;
            Some((pod.name().to_owned(), id.to_owned()))
        };
        let container_ids = all.iter().filter_map(container_id).collect();
        let mut listing = ClusterListing {
            containers: pods::describe(&self.name, all, &services, &self.services),
            has_volumes: has(Resource::PERSISTENT_VOLUME_CLAIMS).await?,
            ..ClusterListing::default()
        };

        // An interrupted `down` may have left any kind of object.
        listing.has_services = !listing.containers.is_empty()
            || !compose::objects(client, &self.query).await?.is_empty();
        if !listing.has_services {
            let everywhere = Query { namespace: String::new(), ..self.query.clone() };
            let others = client.list(&Resource::PODS, &everywhere).await.unwrap_or_default();
            let namespaces = BTreeSet::from_iter(others.iter().map(|it| it.namespace().to_owned()));
            listing.other_namespaces.extend(namespaces);
        }

        let is_moving = super::moving::is_under_way(client, &self.name).await?;
        Ok(Answer { listing, container_ids, is_moving, record: self.record.clone() })
    }
}

fn policy(flags: &Parsed) -> Policy {
    if flags.on("cluster") { Policy::Running } else { Policy::OwnOnly }
}

/// Prints the listing, or `null` if there is no cluster to ask.
async fn print_listing(flags: &Parsed) -> Result<()> {
    let ask = async {
        match server::find(flags, policy(flags)).await? {
            Some(connection) => Deployed::new(flags, connection).await.listing().await.map(Some),
            None => Ok(None),
        }
    };
    let listing = match ask.await {
        Err(error) if flags.on("must-answer") && !flags.on("cluster") => bail!(
            "the project may run on the cluster, and the cluster cannot be asked: {error:#}; \
             start it, or add --cluster=false"
        ),
        // The command is then for the engine, which works without the cluster.
        Err(error) if !flags.on("cluster") => {
            warn(format!("the project may also be on the cluster: {error:#}"));
            None
        }
        answer => answer?,
    };
    Ok(writeln!(stdout(), "{}", json!(listing))?)
}

async fn remove(flags: &Parsed) -> Result<()> {
    let Deployed { connection, query, name, .. } = Deployed::connect(flags).await?;
    let project = Project::empty(&LoadOptions { name: Some(name), ..LoadOptions::default() });
    compose::remove(&connection.client, flags, &project, false, &query, &flags.operands).await
}

async fn roll_back(flags: &Parsed) -> Result<()> {
    let Deployed { connection, query, name, .. } = Deployed::connect(flags).await?;
    let client = &connection.client;
    if flags.on("cancel") {
        return release::cancel(client, &name, &query).await;
    }

    let request = release::Request::Rollback(release::Rollback {
        number: flags.int("release").map(i64::unsigned_abs),
        services: &flags.operands,
        is_dry_run: flags.on("dry-run"),
    });
    release::submit(client, &name, &query, &request, &rollout::Options::from_flags(flags)).await?;
    if !flags.on("dry-run") {
        // The release has started only the services that it has.
        lifecycle::start_stopped(flags).await?;
        warn("data is not rolled back: volumes and databases are as the later release left them");
    }
    Ok(())
}

/// Prints the records of all applications, for `isopod status`.
async fn print_records(flags: &Parsed) -> Result<()> {
    let client = Client::new(&server::load_config(flags)?, super::MANAGER)?;
    Ok(writeln!(stdout(), "{}", json!(history::all_records(&client).await?))?)
}

/// Prints the project's variables, with their values, for `env ls`.
async fn print_variables(flags: &Parsed) -> Result<()> {
    let Deployed { connection, query, name, .. } = Deployed::connect(flags).await?;
    let store = variables::Store::new(&connection.client, &name, &query.namespace);
    let document = store.synchronize(variables::Peer::find(flags, &connection)?.as_ref()).await?;
    Ok(writeln!(stdout(), "{}", json!(document.variables))?)
}

/// Makes the change of variables that standard input has as JSON.
async fn change_variables(flags: &Parsed) -> Result<()> {
    // The parser's message may quote a value.
    let update: VariableUpdate = serde_json::from_reader(std::io::stdin().lock())
        .map_err(|_| anyhow::anyhow!("standard input is no change of variables"))?;
    let Deployed { connection, query, name, .. } = Deployed::connect(flags).await?;
    let client = &connection.client;
    let engine = NodeEngine::from_flags(flags)?;

    // Variables may come before the first deployment.
    rollout::create_missing(client, &compose::namespace_object(&query.namespace, &name)).await?;
    let peer = variables::Peer::find(flags, &connection)?;
    let store = variables::Store::new(client, &name, &query.namespace);
    store.synchronize(peer.as_ref()).await?;

    let change =
        release::VariableChange { update: &update, connection: &connection, engine: &engine };
    let request = release::Request::Variables(change);
    release::submit(client, &name, &query, &request, &rollout::Options::from_flags(flags)).await?;
    store.synchronize(peer.filter(variables::Peer::is_node).as_ref()).await.map(drop)
}

/// Drives the release whose request the operand names. Only a server runs it.
async fn resume(flags: &Parsed) -> Result<()> {
    let request_id = flags.operands.first().context("expected the ID of a request")?;
    let name = flags.text("project-name");
    let client = Client::new(&server::load_config(flags)?, super::MANAGER)?;
    release::resume(&client, &name, &compose::query(flags, &name), request_id).await
}

async fn exec(flags: &Parsed) -> Result<()> {
    let (service, command) = flags.operands.split_first().context("expected a service")?;
    let deployed = Deployed::connect(flags).await?;
    let index = flags.int("index").filter(|index| *index > 0);

    let mut running = deployed.containers().await?;
    running.retain(|pod| pod.service() == service && pod.state == "running");
    running.retain(|pod| index.is_none_or(|index| i64::from(pod.number()) == index));
    let pod = running.first().with_context(|| match index {
        Some(index) => format!("service {service:?} is not running container #{index}"),
        None => format!("service {service:?} is not running"),
    })?;

    let mut words = vec!["exec".to_owned(), format!("--namespace={}", deployed.query.namespace)];
    words.extend(["stdin", "tty"].iter().filter(|it| flags.on(it)).map(|it| format!("--{it}")));
    words.extend(["--quiet", pod.name(), "--"].map(str::to_owned));
    words.extend(command.iter().cloned());
    run_kubectl(&deployed.connection.config, &words).await
}

/// `isopod --host ssh://HOST kubectl ...`
async fn kubectl(flags: &Parsed) -> Result<()> {
    let connection = server::connect(flags, Policy::Running).await?;
    run_kubectl(&connection.config, &flags.operands).await
}

/// Runs `isopod kubectl` while this process keeps the tunnel open. Its failure is a [`crate::Exit`].
pub(super) async fn run_kubectl(config: &Config, words: &[String]) -> Result<()> {
    // The key never reaches the disk.
    let mut file = std::fs::File::from(memfd_create("kubeconfig", MemfdFlags::CLOEXEC)?);
    file.write_all(kubeconfig(config).as_bytes())?;
    let path = format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd());

    let mut command = tokio::process::Command::new("/proc/self/exe");
    command.arg0("isopod").arg("kubectl").args(words).env("KUBECONFIG", path);
    match command.status().await.context("cannot run kubectl")?.code() {
        Some(0) => Ok(()),
        code => Err(crate::Exit(code.unwrap_or(1)).into()),
    }
}

fn kubeconfig(config: &Config) -> String {
    let (chain, key) = config.identity.clone().unwrap_or_default();
    let cluster = json!({
        "server": config.server,
        "certificate-authority-data": STANDARD.encode(config.ca.as_deref().unwrap_or_default()),
        "insecure-skip-tls-verify": config.is_insecure,
        "tls-server-name": config.tls_server_name,
    });
    let user = json!({
        "client-certificate-data": STANDARD.encode(chain),
        "client-key-data": STANDARD.encode(key),
        "token": config.token,
        "tokenFile": config.token_file,
    });
    let context = json!({"cluster": "default", "user": "default", "namespace": config.namespace});

    json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "default",
        "clusters": [{"name": "default", "cluster": cluster}],
        "contexts": [{"name": "default", "context": context}],
        "users": [{"name": "default", "user": user}],
    })
    .to_string()
}
