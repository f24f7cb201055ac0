//! `create` and `expose`: the commands, and how their objects are sent or printed.

use anyhow::{Context, Result, bail};
use http::Method;
use isopod_command::{Flag, Operands, Parsed, boolean, list, text};
use isopod_kube_client::{Key, Object, Resource};
use serde_json::{Value, json};

use crate::connection::CONNECTION_WITHOUT_USER;
use crate::printer::Printer;
use crate::session::{CONNECTION, Session, Target};
use crate::{Action, Failures, generators, manifests, replace, say};

pub(crate) const OUTCOME: &[Flag] = &[
    text("dry-run", ' ', "Store nothing: client only prints, server also checks"),
    text("output", 'o', "Print the object: name, json, yaml or jsonpath=TEMPLATE"),
];
const SOURCES: &[Flag] = &[
    list("from-env-file", ' ', "File of KEY=VALUE lines"),
    list("from-file", ' ', "File or directory: [KEY=]PATH"),
    list("from-literal", ' ', "Entry: KEY=VALUE"),
];
const SUBJECTS: &[Flag] = &[
    text("clusterrole", ' ', "ClusterRole to grant"),
    list("group", ' ', "Group that gets the role"),
    list("serviceaccount", ' ', "Service account that gets the role: NAMESPACE:NAME"),
    list("user", ' ', "User that gets the role"),
];
pub(crate) const IMAGE: &[Flag] = &[text("image", ' ', "Image of the container")];

pub(crate) static COMMANDS: &[&Action] = &[
    &CREATE,
    &NAMESPACE,
    &SERVICE_ACCOUNT,
    &CONFIG_MAP,
    &SECRET,
    &DEPLOYMENT,
    &JOB,
    &CRON_JOB,
    &ROLE_BINDING,
    &CLUSTER_ROLE_BINDING,
    &TOKEN,
    &EXPOSE,
];

static CREATE: Action = Action {
    names: &["create"],
    usage: "-f FILE\nTYPE NAME [OPTIONS]",
    summary: "Create objects from manifests or from flags",
    details: "TYPE is clusterrole, clusterrolebinding, configmap, cronjob, deployment, ingress, job, \
        namespace, poddisruptionbudget, priorityclass, quota, role, rolebinding, secret, service, \
        serviceaccount or token. Each has its own --help.",
    flags: &[
        CONNECTION,
        OUTCOME,
        replace::RAW,
        manifests::FILES,
        &[boolean("save-config", ' ', "Record each manifest for a later apply")],
    ],
    run: |(), flags| crate::run(flags, from_files),
    ..Action::DEFAULT
};

/// Also the model of the other commands that take one name.
pub(crate) const NAMESPACE: Action = Action {
    names: &["create namespace", "create ns"],
    usage: "NAME",
    summary: "Create a namespace",
    flags: &[CONNECTION, OUTCOME],
    operands: Operands::Exactly(1),
    run: |(), flags| {
        generate(flags, |flags| Ok(generators::named("v1", "Namespace", &flags.operands[0])))
    },
    ..Action::DEFAULT
};

static SERVICE_ACCOUNT: Action = Action {
    names: &["create serviceaccount", "create sa"],
    summary: "Create a service account",
    run: |(), flags| {
        generate(flags, |flags| Ok(generators::named("v1", "ServiceAccount", &flags.operands[0])))
    },
    ..NAMESPACE
};

static CONFIG_MAP: Action = Action {
    names: &["create configmap", "create cm"],
    summary: "Create a ConfigMap from files and literals",
    flags: &[CONNECTION, OUTCOME, SOURCES],
    run: |(), flags| generate(flags, generators::config_map),
    ..NAMESPACE
};

static SECRET: Action = Action {
    names: &["create secret"],
    usage: "generic|tls|docker-registry NAME",
    summary: "Create a Secret",
    examples: &[("create secret generic db --from-file password=./password.txt", "Store a file")],
    flags: &[
        CONNECTION,
        OUTCOME,
        SOURCES,
        &[
            text("cert", ' ', "For tls, the certificate's file"),
            text("docker-email", ' ', "For docker-registry, the user's email address"),
            text("docker-password", ' ', "For docker-registry, the password"),
            text("docker-server", ' ', "For docker-registry, the registry (default: Docker Hub)"),
            text("docker-username", ' ', "For docker-registry, the user"),
            text("key", ' ', "For tls, the private key's file"),
            text("type", ' ', "For generic, the Secret's type"),
        ],
    ],
    operands: Operands::Exactly(2),
    run: |(), flags| generate(flags, generators::secret),
    ..Action::DEFAULT
};

static DEPLOYMENT: Action = Action {
    names: &["create deployment", "create deploy"],
    usage: "NAME --image IMAGE [-- COMMAND...]",
    summary: "Create a Deployment",
    flags: &[
        CONNECTION,
        OUTCOME,
        IMAGE,
        &[
            text("port", ' ', "Port of the container"),
            text("replicas", 'r', "Number of pods").default("1"),
        ],
    ],
    operands: Operands::AtLeast(1),
    run: |(), flags| generate(flags, generators::deployment),
    ..Action::DEFAULT
};

static JOB: Action = Action {
    names: &["create job"],
    usage: "NAME --image IMAGE [-- COMMAND...]\nNAME --from cronjob/NAME",
    summary: "Create a Job",
    flags: &[CONNECTION, OUTCOME, IMAGE, &[text("from", ' ', "CronJob to run now: cronjob/NAME")]],
    run: |(), flags| match flags.given("from") {
        true => crate::run(flags, from_cron_job),
        false => generate(flags, generators::job),
    },
    ..DEPLOYMENT
};

static CRON_JOB: Action = Action {
    names: &["create cronjob", "create cj"],
    usage: "NAME --image IMAGE --schedule SCHEDULE [-- COMMAND...]",
    summary: "Create a CronJob",
    flags: &[
        CONNECTION,
        OUTCOME,
        IMAGE,
        &[
            text("restart", ' ', "Restart policy: OnFailure or Never").default("OnFailure"),
            text("schedule", ' ', "Schedule in cron's format"),
        ],
    ],
    run: |(), flags| generate(flags, generators::cron_job),
    ..DEPLOYMENT
};

static ROLE_BINDING: Action = Action {
    names: &["create rolebinding"],
    summary: "Grant a role in a namespace",
    flags: &[CONNECTION_WITHOUT_USER, OUTCOME, SUBJECTS, &[text("role", ' ', "Role to grant")]],
    run: |(), flags| generate(flags, |flags| generators::binding("RoleBinding", flags)),
    ..NAMESPACE
};

static CLUSTER_ROLE_BINDING: Action = Action {
    names: &["create clusterrolebinding"],
    summary: "Grant a ClusterRole in the whole cluster",
    flags: &[CONNECTION_WITHOUT_USER, OUTCOME, SUBJECTS],
    run: |(), flags| generate(flags, |flags| generators::binding("ClusterRoleBinding", flags)),
    ..NAMESPACE
};

static TOKEN: Action = Action {
    names: &["create token"],
    usage: "SERVICE-ACCOUNT",
    summary: "Print a new token of a service account",
    flags: &[
        CONNECTION,
        &[
            list("audience", ' ', "Audience of the token"),
            text("duration", ' ', "Lifetime, such as 24h"),
        ],
    ],
    run: |(), flags| crate::run(flags, token),
    ..NAMESPACE
};

static EXPOSE: Action = Action {
    names: &["expose"],
    usage: "TYPE/NAME [--port PORT]",
    summary: "Create a Service for a workload or a pod",
    flags: &[
        CONNECTION,
        OUTCOME,
        manifests::FILES,
        &[
            text("name", ' ', "Name of the Service (default: the workload's)"),
            text("port", ' ', "Port of the Service (default: the containers' ports)"),
            text("protocol", ' ', "Protocol: TCP, UDP or SCTP"),
            text("target-port", ' ', "Port of the pods (default: the same)"),
            text("type", ' ', "Type: ClusterIP, NodePort or LoadBalancer"),
        ],
    ],
    operands: Operands::AtMost(2),
    run: |(), flags| crate::run(flags, expose),
    ..Action::DEFAULT
};

/// The value of `--dry-run`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum DryRun {
    None,
    Client,
    Server,
}

impl DryRun {
    pub(crate) fn of(flags: &Parsed) -> Result<Self> {
        Ok(match flags.get("dry-run") {
            None | Some("none") => Self::None,
            Some("client") => Self::Client,
            Some("server") => Self::Server,
            Some(other) => bail!(
                "invalid dry-run value ({other}). Must be \"none\", \"server\", or \"client\""
            ),
        })
    }

    /// Returns the query of a write by one of kubectl's verbs.
    pub(crate) fn query(self, verb: &str) -> String {
        self.query_as(&format!("kubectl-{verb}"))
    }

    /// Returns the query of a write by a field manager.
    pub(crate) fn query_as(self, manager: &str) -> String {
        let dry_run = if self == Self::None { "" } else { "&dryRun=All" };
        format!("?fieldManager={}&fieldValidation=Strict{dry_run}", isopod_http::encode(manager))
    }

    /// Returns the end of the line that reports an outcome.
    pub(crate) fn note(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Client => " (dry run)",
            Self::Server => " (server dry run)",
        }
    }
}

/// Prints the object as `-o` says, or else its name and the outcome.
pub(crate) fn report(flags: &Parsed, target: Target, object: Value, outcome: &str) -> Result<()> {
    let note = DryRun::of(flags)?.note();
    match Printer::from_flags(flags)? {
        Some(printer) => printer.print(vec![(target, object)], true),
        None => say(format!("{target} {outcome}{note}")),
    }
}

/// Creates the object that flags describe. A client's dry run needs no cluster.
pub(crate) fn generate(flags: Parsed, generator: fn(&Parsed) -> Result<Value>) -> Result<()> {
    let mut object = generator(&flags)?;
    if DryRun::of(&flags)? != DryRun::Client {
        // A binding's `--user` names a subject.
        let user = flags.get("user").filter(|_| object["roleRef"].is_null()).map(str::to_owned);
        let command = async |session| create(&session, object, "created").await;
        return crate::run_as(user.as_deref(), flags, command);
    }
    let resource = Resource::of_kind(object["apiVersion"].text(), object["kind"].text())
        .context("unknown kind")?;
    if let Some(namespace) = flags.get("namespace").filter(|_| resource.namespaced) {
        object["metadata"]["namespace"] = namespace.into();
    }
    report(&flags, Target { resource, key: object.key() }, object, "created")
}

pub(crate) async fn create(session: &Session, object: Value, outcome: &str) -> Result<()> {
    Printer::from_flags(&session.flags)?;
    let (target, object) = send(session, object).await?;
    report(&session.flags, target, object, outcome)
}

/// Creates an object, as far as `--dry-run` allows, and returns the server's version of it.
pub(crate) async fn send(session: &Session, mut object: Value) -> Result<(Target, Value)> {
    let dry_run = DryRun::of(&session.flags)?;
    let mut target = session.place_of(&object)?;
    if session.flags.on("save-config") {
        crate::apply::record_configuration(&mut object)?;
    }
    if dry_run != DryRun::Client {
        let path =
            target.resource.collection_path(&target.key.namespace) + &dry_run.query("create");
        object = session.client.send(Method::POST, &path, &without_version(object)).await?;
        target.key = object.key();
    }
    Ok((target, object))
}

/// Removes the `resourceVersion` of an exported object, with which the server refuses to create it.
pub(crate) fn without_version(mut object: Value) -> Value {
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.remove("resourceVersion");
    }
    object
}

async fn from_files(mut session: Session) -> Result<()> {
    if session.flags.given("raw") {
        return replace::send_raw(&session, Method::POST).await;
    }
    let (manifests, mut failures) = (session.manifests()?, Failures::default());
    if manifests.is_empty() {
        bail!(
            "no objects passed to create; give -f FILE, or a type such as `create namespace NAME`"
        );
    }
    for manifest in manifests {
        session.discover_kind(&manifest).await?;
        failures.note(create(&session, manifest, "created").await);
    }
    failures.finish()
}

async fn from_cron_job(session: Session) -> Result<()> {
    let source = session.flags.text("from");
    let name = source
        .strip_prefix("cronjob/")
        .or(source.strip_prefix("cj/"))
        .context("--from must be cronjob/NAME")?;
    let cron_job =
        session.client.get(&Resource::CRON_JOBS, &Key::new(&session.namespace, name)).await?;
    let mut job = cron_job["spec"]["jobTemplate"].clone();
    (job["apiVersion"], job["kind"]) = ("batch/v1".into(), "Job".into());
    let metadata = &mut job["metadata"];
    metadata["name"] = session.flags.operands[0].as_str().into();
    metadata["annotations"]["cronjob.kubernetes.io/instantiate"] = "manual".into();
    metadata["ownerReferences"] = json!([{"apiVersion": "batch/v1", "kind": "CronJob", "name": name, "uid": cron_job.uid(), "controller": true}]);
    create(&session, job, "created").await
}

async fn token(session: Session) -> Result<()> {
    let lifetime =
        session.flags.get("duration").map(isopod_base::units::parse_duration).transpose()?;
    let spec = json!({"audiences": session.flags.list("audience"), "expirationSeconds": lifetime.map(|it| it.as_secs())});
    let request =
        json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec});
    let path =
        session.target(&Resource::SERVICE_ACCOUNTS, &session.flags.operands[0]).path() + "/token";
    say(session.client.send(Method::POST, &path, &request).await?["status"]["token"].text())
}

async fn expose(session: Session) -> Result<()> {
    session.require_names()?;
    for (_, object) in session.objects().await? {
        create(&session, generators::service(&session.flags, &object)?, "exposed").await?;
    }
    Ok(())
}
