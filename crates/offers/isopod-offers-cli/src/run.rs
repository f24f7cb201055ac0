//! `isopod offers run`: a framework that runs copies of one command.

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_command::{Flag, Operands, Parsed, boolean, list, text, typed};
use isopod_kube_client::Object;
use isopod_offers_allocator::Quantities;
use isopod_offers_wire::Records;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::connection::{self, Connection, Refused};
use crate::logs::{self, Output};
use crate::{Action, block_on, lists, note};

const PATH: &str = "/api/v1/scheduler";
/// The time for which tasks survive without this command, and for which it looks for a master.
const FAILOVER: Duration = Duration::from_secs(120);
const WAITING_NOTE: Duration = Duration::from_secs(10);
const INSTANCES_MAX: usize = 1_000_000;
const LIVE_STATES: [&str; 5] =
    ["TASK_STAGING", "TASK_STARTING", "TASK_RUNNING", "TASK_KILLING", "TASK_UNREACHABLE"];

const FLAGS: &[Flag] = &[
    typed("cpus", ' ', "decimal", "CPUs of each copy").default("0.1"),
    list("env", 'e', "Environment variable, as NAME=VALUE"),
    text("image", ' ', "Image to run in (default: the node's tools)"),
    typed("instances", 'n', "uint", "Number of copies").default("1"),
    typed("mem", ' ', "uint", "Memory of each copy, in MiB").default("128"),
    text("name", ' ', "Name of the framework and its tasks").default("run"),
    text("namespace", ' ', "Namespace of the pods"),
    boolean("quiet", 'q', "Do not print the output of the tasks"),
    text("role", ' ', "Role whose share the tasks use").default("*"),
    text("user", 'u', "User to run as: root, nobody, or UID[:GID]"),
];

pub(crate) static COMMAND: Action = Action {
    names: &["run"],
    usage: "[OPTIONS] COMMAND [ARG...]",
    summary: "Run copies of a command across the cluster, and print their output",
    details: "A single word is run by the shell. Each copy has its number in $TASK_INDEX, and runs at most once. The exit status is 1 if any copy fails. Ctrl-C kills them all.",
    examples: &[
        ("run -n 10 'echo $TASK_INDEX on $MESOS_AGENT_ID'", "Run ten copies"),
        (
            "run -n 100 --role batch --cpus 2 --image encoder encode --fast",
            "Use an image, and the share of a role",
        ),
    ],
    flags: &[FLAGS, connection::FLAGS],
    operands: Operands::AtLeast(1),
    operand_ends_flags: true,
    run: |(), flags| block_on(run(&flags)),
    ..Action::DEFAULT
};

/// A copy that has been launched and has not ended.
struct Instance {
    index: usize,
    has_status: bool,
    is_followed: bool,
}

struct Scheduler<'a> {
    flags: &'a Parsed,
    connection: Connection,
    /// The TaskInfo without its IDs and resources.
    template: Value,
    needed: Quantities,
    count: usize,
    framework_id: Value,
    stream: String,
    unlaunched: BTreeSet<usize>,
    launched: HashMap<String, Instance>,
    launches: usize,
    failures: usize,
    outputs: JoinSet<Result<(), isopod_kube_client::Error>>,
    /// The start of the wait for a first offer, until one is used or the wait is mentioned.
    waiting_since: Option<Instant>,
}

async fn run(flags: &Parsed) -> Result<i32> {
    let count = flags.int("instances").unwrap_or(1) as usize;
    ensure!((1..=INSTANCES_MAX).contains(&count), "--instances: expected 1 to {INSTANCES_MAX}");
    let needed = Quantities::new(
        flags.get("cpus").unwrap_or("0.1").parse()?,
        flags.int("mem").unwrap_or(128) as f64,
    );
    ensure!(needed.0[..2].iter().all(|amount| *amount > 0), "--cpus and --mem must be positive");
    let mut scheduler = Scheduler {
        flags,
        template: template(flags)?,
        connection: Connection::open(flags).await?,
        needed,
        count,
        framework_id: Value::Null,
        stream: String::new(),
        unlaunched: (0..count).collect(),
        launched: HashMap::new(),
        launches: 0,
        failures: 0,
        outputs: JoinSet::new(),
        waiting_since: Some(Instant::now()),
    };
    if let (Err(cause), false) = (&scheduler.connection.cluster, flags.on("quiet")) {
        note(format_args!("the output of the tasks is not shown: {cause}"));
    }
    let result = tokio::select! {
        result = scheduler.run() => result,
        _ = isopod_daemon::signals::stop()? => Ok(130),
    };
    if !scheduler.framework_id.is_null() {
        // The command must end even if the master cannot be reached.
        tokio::time::timeout(WAITING_NOTE, scheduler.call("TEARDOWN", Value::Null)).await.ok();
    }
    result
}

fn template(flags: &Parsed) -> Result<Value> {
    let variable = |pair: &String| {
        let (name, value) =
            pair.split_once('=').with_context(|| format!("--env: {pair:?} is not NAME=VALUE"))?;
        Ok(json!({"name": name, "value": value}))
    };
    let variables = flags.list("env").iter().map(variable).collect::<Result<Value>>()?;
    let words = &flags.operands;
    let command = json!({"shell": words.len() == 1, "value": words[0], "arguments": words, "user": flags.get("user"),
        "environment": {"variables": variables}});
    let image = |name| json!({"type": "MESOS", "mesos": {"image": {"type": "DOCKER", "docker": {"name": name}}}});
    Ok(json!({"command": command, "container": flags.get("image").map(image)}))
}

impl Scheduler<'_> {
    fn name(&self) -> &str {
        self.flags.get("name").unwrap_or("run")
    }

    async fn run(&mut self) -> Result<i32> {
        let mut last_contact = Instant::now();
        while let Err(error) = self.follow_events(&mut last_contact).await {
            let is_final =
                error.downcast_ref().is_some_and(|Refused(code, ..)| code.is_client_error());
            let is_starting =
                error.downcast_ref().is_some_and(|Refused(code, ..)| code.is_server_error());
            let has_subscribed = !self.stream.is_empty();
            if (is_final && !has_subscribed)
                || (self.framework_id.is_null() && !is_starting)
                || last_contact.elapsed() > FAILOVER
            {
                return Err(error);
            }
            self.stream.clear();
            tokio::time::sleep(Duration::from_millis(500)).await;
            self.connection.find_leader().await?;
        }
        let mut errors =
            std::mem::take(&mut self.outputs).join_all().await.into_iter().filter_map(Result::err);
        if let Some(error) = errors.next() {
            note(format_args!("some output is missing: {error}"));
        }
        if self.failures > 0 && self.count > 1 {
            note(format_args!("{} of {} tasks failed", self.failures, self.count));
        }
        Ok(i32::from(self.failures > 0))
    }

    /// Subscribes, and returns when every copy has ended or the stream breaks.
    async fn follow_events(&mut self, last_contact: &mut Instant) -> Result<()> {
        let labels = self
            .flags
            .get("namespace")
            .map(|name| json!({"labels": [{"key": "namespace", "value": name}]}));
        let info = json!({"id": self.framework_id, "user": "root", "name": self.name(), "role": self.flags.get("role"), "labels": labels,
            "failover_timeout": FAILOVER.as_secs(), "capabilities": [{"type": "PARTITION_AWARE"}]});
        let call = json!({"type": "SUBSCRIBE", "framework_id": self.framework_id, "subscribe": {"framework_info": info}});
        let (headers, mut body) = self.connection.post(PATH, None, &call).await?;
        self.stream = headers
            .get("mesos-stream-id")
            .context("the master sent no stream ID")?
            .to_str()?
            .to_owned();
        let mut records = Records::default();
        while !self.unlaunched.is_empty() || !self.launched.is_empty() {
            let Some(record) = records.pop()? else {
                records.push(&body.chunk().await?.context("the master closed the stream")?);
                continue;
            };
            let event = serde_json::from_slice(record)?;
            *last_contact = Instant::now();
            self.handle(event).await?;
        }
        Ok(())
    }

    async fn handle(&mut self, event: Value) -> Result<()> {
        if self.waiting_since.take_if(|since| since.elapsed() > WAITING_NOTE).is_some() {
            note(format_args!("waiting for an offer that fits a task; see isopod offers agents"));
        }
        match event["type"].text() {
            "SUBSCRIBED" => {
                self.framework_id = event["subscribed"]["framework_id"].clone();
                // An ACCEPT may have been lost with the previous master.
                let tasks: Vec<_> =
                    self.launched.keys().map(|id| json!({"task_id": {"value": id}})).collect();
                if !tasks.is_empty() {
                    self.call("RECONCILE", json!({"tasks": tasks})).await?;
                }
            }
            "OFFERS" => {
                for offer in event["offers"]["offers"].items() {
                    self.answer(offer).await?;
                }
            }
            "UPDATE" => self.update(&event["update"]["status"]).await?,
            "ERROR" => {
                self.framework_id = Value::Null;
                bail!("{}", event["error"]["message"].text());
            }
            _ => {}
        }
        Ok(())
    }

    /// Launches one copy for each offer, so that the copies spread and other roles get their turn.
    async fn answer(&mut self, offer: &Value) -> Result<()> {
        let resources = take(&offer["resources"], self.needed);
        let Some(index) = resources.as_ref().and_then(|_| self.unlaunched.pop_first()) else {
            if self.unlaunched.is_empty() {
                self.call("SUPPRESS", Value::Null).await?;
            }
            return self.call("DECLINE", json!({"offer_ids": [offer["id"]]})).await;
        };
        self.launches += 1;
        self.waiting_since = None;

        let id = format!("{index}.{}", self.launches);
        let mut task = self.template.clone();
        (task["name"], task["task_id"]) =
            (format!("{}-{index}", self.name()).into(), json!({"value": id}));
        task["agent_id"] = offer["agent_id"].clone();
        task["resources"] = resources.into();
        let variables = task["command"]["environment"]["variables"]
            .as_array_mut()
            .expect("the template has them");
        variables.push(json!({"name": "TASK_INDEX", "value": index.to_string()}));
        self.launched.insert(id, Instance { index, has_status: false, is_followed: false });
        let launch = json!({"type": "LAUNCH", "launch": {"task_infos": [task]}});
        self.call("ACCEPT", json!({"offer_ids": [offer["id"]], "operations": [launch], "filters": {"refuse_seconds": 0}})).await
    }

    async fn update(&mut self, status: &Value) -> Result<()> {
        let id = status["task_id"]["value"].text();
        let state = status["state"].text();
        let mut must_revive = false;
        if let Some(instance) = self.launched.get_mut(id) {
            let never_ran =
                state == "TASK_DROPPED" || (state == "TASK_UNKNOWN" && !instance.has_status);
            let index = instance.index;
            let has_output = matches!(state, "TASK_RUNNING" | "TASK_FINISHED");
            instance.has_status = true;
            if has_output && !std::mem::replace(&mut instance.is_followed, true) {
                self.follow_output(index, status);
            }
            if !LIVE_STATES.contains(&state) {
                self.launched.remove(id);
                must_revive = never_ran && self.unlaunched.insert(index);
                if !never_ran && state != "TASK_FINISHED" {
                    self.failures += 1;
                    note(format_args!("task {index}: {state}: {}", status["message"].text()));
                }
            }
        }
        if must_revive {
            self.call("REVIVE", Value::Null).await?;
        }
        if status["uuid"].is_null() {
            return Ok(());
        }
        self.call("ACKNOWLEDGE", json!({"agent_id": status["agent_id"], "task_id": status["task_id"], "uuid": status["uuid"]})).await
    }

    fn follow_output(&mut self, index: usize, status: &Value) {
        if let (Ok((client, _)), Some((pod, container)), false) =
            (&self.connection.cluster, logs::container(status), self.flags.on("quiet"))
        {
            let prefix = if self.count > 1 { format!("[{index}] ") } else { String::new() };
            self.outputs.spawn(Output::new(prefix).follow(client.clone(), pod, container));
        }
    }

    async fn call(&mut self, kind: &str, body: Value) -> Result<()> {
        let call =
            json!({"type": kind, "framework_id": self.framework_id, kind.to_lowercase(): body});
        self.connection.post(PATH, Some(&self.stream), &call).await.map(drop)
    }
}

/// Returns the needed part of an offer's Resource messages, from its reservations first.
fn take(offered: &Value, mut needed: Quantities) -> Option<Vec<Value>> {
    let mut taken = Vec::new();
    for resource in offered.items().iter().rev() {
        let part = lists::sum(&json!([resource])).min(needed);
        if let Some(amount) = part.0.iter().find(|amount| **amount > 0) {
            let mut resource = resource.clone();
            resource["scalar"]["value"] = (*amount as f64 / 1e3).into();
            taken.push(resource);
            needed -= part;
        }
    }
    needed.is_zero().then_some(taken)
}
