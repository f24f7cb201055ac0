//! `create`, `run` and `expose`: the commands, and how their objects are sent or printed.

use anyhow::{Context, Result, bail};
use http::Method;
use isopod_command::{Flag, Operands, Parsed, boolean, list, text};
use isopod_kube_client::{Discovery, Key, Object, Resource};
use serde_json::{Value, json};

use crate::printer::Printer;
use crate::session::{CONNECTION, Session, Target};
use crate::{Action, Failures, generators, manifests, say};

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
const IMAGE: &[Flag] = &[text("image", ' ', "Image of the container")];

pub(crate) static COMMANDS: &[&Action] = &[
    &CREATE,
    &NAMESPACE,
    &SERVICE_ACCOUNT,
    &CONFIG_MAP,
    &SECRET,
    &DEPLOYMENT,
    &JOB,
    &ROLE_BINDING,
    &CLUSTER_ROLE_BINDING,
    &TOKEN,
    &RUN,
    &EXPOSE,
];

static CREATE: Action = Action {
    names: &["create"],
    usage: "-f FILE\nTYPE NAME [OPTIONS]",
    summary: "Create objects from manifests or from flags",
    details: "TYPE is namespace, serviceaccount, configmap, secret, deployment, job, rolebinding, \
        clusterrolebinding or token. Each has its own --help.",
    flags: &[CONNECTION, OUTCOME, manifests::FILES],
    run: |(), flags| crate::run(flags, from_files),
    ..Action::DEFAULT
};

static NAMESPACE: Action = Action {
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

static ROLE_BINDING: Action = Action {
    names: &["create rolebinding"],
    summary: "Grant a role in a namespace",
    flags: &[CONNECTION, OUTCOME, SUBJECTS, &[text("role", ' ', "Role to grant")]],
    run: |(), flags| generate(flags, |flags| generators::binding("RoleBinding", flags)),
    ..NAMESPACE
};

static CLUSTER_ROLE_BINDING: Action = Action {
    names: &["create clusterrolebinding"],
    summary: "Grant a ClusterRole in the whole cluster",
    flags: &[CONNECTION, OUTCOME, SUBJECTS],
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

static RUN: Action = Action {
    names: &["run"],
    usage: "NAME --image IMAGE [-- ARGUMENT...]",
    summary: "Create a pod",
    flags: &[
        CONNECTION,
        OUTCOME,
        IMAGE,
        &[
            boolean("command", ' ', "Use the arguments as the command, in place of the entrypoint"),
            list("env", ' ', "Environment variable: NAME=VALUE"),
            text("labels", 'l', "Labels: KEY=VALUE,..."),
            text("port", ' ', "Port of the container"),
            text("restart", ' ', "Restart policy: Always, OnFailure or Never").default("Always"),
        ],
    ],
    run: |(), flags| generate(flags, generators::pod),
    ..DEPLOYMENT
};

static EXPOSE: Action = Action {
    names: &["expose"],
    usage: "TYPE/NAME [--port PORT]",
    summary: "Create a Service for a workload or a pod",
    flags: &[
        CONNECTION,
        OUTCOME,
        &[
            text("name", ' ', "Name of the Service (default: the workload's)"),
            text("port", ' ', "Port of the Service (default: the containers' ports)"),
            text("protocol", ' ', "Protocol: TCP, UDP or SCTP"),
            text("target-port", ' ', "Port of the pods (default: the same)"),
            text("type", ' ', "Type: ClusterIP, NodePort or LoadBalancer"),
        ],
    ],
    operands: Operands::Between(1, 2),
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

    /// Returns the query of a write.
    pub(crate) fn query(self, verb: &str) -> String {
        let dry_run = if self == Self::None { "" } else { "&dryRun=All" };
        format!("?fieldManager=kubectl-{verb}&fieldValidation=Strict{dry_run}")
    }
}

/// Prints the object as `-o` says, or else its name and the outcome.
pub(crate) fn report(flags: &Parsed, target: Target, object: Value, outcome: &str) -> Result<()> {
    let note = match DryRun::of(flags)? {
        DryRun::None => "",
        DryRun::Client => " (dry run)",
        DryRun::Server => " (server dry run)",
    };
    match Printer::from_flags(flags)? {
        Some(printer) => printer.print(vec![(target, object)], true),
        None => say(format!("{target} {outcome}{note}")),
    }
}

/// Creates the object that flags describe. A client's dry run needs no cluster.
fn generate(flags: Parsed, generator: fn(&Parsed) -> Result<Value>) -> Result<()> {
    let mut object = generator(&flags)?;
    if DryRun::of(&flags)? != DryRun::Client {
        return crate::run(flags, async |session| create(&session, object, "created").await);
    }
    let resource = Resource::of_kind(object["apiVersion"].text(), object["kind"].text())
        .context("unknown kind")?;
    if let Some(namespace) = flags.get("namespace").filter(|_| resource.namespaced) {
        object["metadata"]["namespace"] = namespace.into();
    }
    report(&flags, Target { resource, key: object.key() }, object, "created")
}

async fn create(session: &Session, mut object: Value, outcome: &str) -> Result<()> {
    let (flags, dry_run) = (&session.flags, DryRun::of(&session.flags)?);
    Printer::from_flags(flags)?;
    let mut target =
        match object["metadata"]["generateName"].as_str().filter(|_| object.name().is_empty()) {
            Some(prefix) => session
                .target_of(&json!({"apiVersion": object["apiVersion"], "kind": object["kind"],
            "metadata": {"name": prefix, "namespace": object.namespace()}}))?,
            None => session.target_of(&object)?,
        };
    if dry_run != DryRun::Client {
        let path =
            target.resource.collection_path(&target.key.namespace) + &dry_run.query("create");
        object = session.client.send(Method::POST, &path, &object).await?;
        target.key = object.key();
    }
    report(flags, target, object, outcome)
}

async fn from_files(mut session: Session) -> Result<()> {
    let (manifests, mut failures) = (session.manifests()?, Failures::default());
    if manifests.is_empty() {
        bail!(
            "no objects passed to create; give -f FILE, or a type such as `create namespace NAME`"
        );
    }
    for manifest in manifests {
        // An earlier manifest may have defined the kind.
        if session.target_of(&manifest).is_err() {
            session.discovery = Discovery::fetch(&session.client).await?;
        }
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
