//! Questions about the server: `version`, `cluster-info`, its resources, and `auth`.

use anyhow::{Context, Result, bail};
use http::Method;
use isopod_command::{Operands, boolean, list, text};
use isopod_kube_client::{Discovered, Object, Query, Resource};
use serde_json::{Value, json};

use crate::generators::words;
use crate::printer::Printer;
use crate::session::{CONNECTION, Session};
use crate::{Action, Silent, get, say};

pub(crate) static COMMANDS: &[&Action] =
    &[&VERSION, &CLUSTER_INFO, &API_RESOURCES, &API_VERSIONS, &CAN_I, &WHO_AM_I];

static VERSION: Action = Action {
    names: &["version"],
    summary: "Print the versions of this program and of the server",
    flags: &[CONNECTION, &[boolean("client", ' ', "Do not ask the server")]],
    run: |(), flags| {
        say(format!("Client Version: isopod {}", isopod_base::version::current()))?;
        if flags.on("client") {
            return Ok(());
        }
        crate::run(flags, async |session| {
            let version = session.client.send(Method::GET, "/version", &Value::Null).await?;
            say(format!("Server Version: {}", version["gitVersion"].text()))
        })
    },
    ..Action::DEFAULT
};

static API_RESOURCES: Action = Action {
    names: &["api-resources"],
    summary: "List the server's types of objects",
    flags: &[
        CONNECTION,
        &[
            text("api-group", ' ', "Only the types of this group"),
            boolean("namespaced", ' ', "Only types with, or if false without, a namespace"),
            boolean("no-headers", ' ', "Leave out the table's header"),
            text("output", 'o', "Format: wide or name"),
            list("verbs", ' ', "Only types that have these verbs"),
        ],
    ],
    run: |(), flags| crate::run(flags, api_resources),
    ..Action::DEFAULT
};

static API_VERSIONS: Action = Action {
    names: &["api-versions"],
    summary: "List the server's groups and versions",
    flags: &[CONNECTION],
    run: |(), flags| {
        crate::run(flags, async |session| {
            let versions = session.discovery.resources.iter().map(|it| &it.resource.api_version);
            std::collections::BTreeSet::from_iter(versions).into_iter().try_for_each(say)
        })
    },
    ..Action::DEFAULT
};

static CLUSTER_INFO: Action = Action {
    names: &["cluster-info"],
    summary: "Print the addresses of the control plane and of the cluster's services",
    flags: &[CONNECTION],
    run: |(), flags| crate::run(flags, cluster_info),
    ..Action::DEFAULT
};

static WHO_AM_I: Action = Action {
    names: &["auth whoami"],
    summary: "Print the user and the groups that the server sees",
    flags: &[CONNECTION, &[text("output", 'o', "Format: json, yaml or jsonpath=TEMPLATE")]],
    run: |(), flags| crate::run(flags, who_am_i),
    ..Action::DEFAULT
};

static CAN_I: Action = Action {
    names: &["auth can-i"],
    usage: "VERB TYPE[/NAME]|/PATH",
    summary: "Check whether an action is allowed",
    flags: &[
        CONNECTION,
        &[
            boolean("all-namespaces", 'A', "Check for all namespaces"),
            text("subresource", ' ', "Subresource, such as log"),
        ],
    ],
    operands: Operands::Exactly(2),
    run: |(), flags| crate::run(flags, can_i),
    ..Action::DEFAULT
};

async fn cluster_info(session: Session) -> Result<()> {
    let namespace = session.flags.get("namespace").unwrap_or("kube-system");
    let labels = "kubernetes.io/cluster-service=true".to_owned();
    let query = Query { labels, ..Query::in_namespace(namespace) };
    let services = session.client.list(&Resource::SERVICES, &query).await?;

    let server = session.client.server();
    say(format!("Kubernetes control plane is running at {server}"))?;
    for service in services {
        let title = service.label("kubernetes.io/name").unwrap_or(service.name());
        let port = service["spec"]["ports"][0]["name"].as_str().map(|name| format!(":{name}"));
        let path = Resource::SERVICES.path(&service.key()) + &port.unwrap_or_default();
        say(format!("{title} is running at {server}{path}/proxy"))?;
    }
    Ok(())
}

async fn api_resources(session: Session) -> Result<()> {
    let flags = &session.flags;
    let is_wanted = |found: &&Discovered| {
        found.is_preferred
            && flags.get("api-group").is_none_or(|group| group == found.resource.group())
            && (!flags.given("namespaced") || flags.on("namespaced") == found.resource.namespaced)
            && words(flags, "verbs").iter().all(|verb| found.verbs.iter().any(|it| it == verb))
    };
    let mut all = Vec::from_iter(session.discovery.resources.iter().filter(is_wanted));
    all.sort_by_key(|it| (it.resource.group(), &it.resource.plural));

    let width = match flags.get("output") {
        None => 5,
        Some("wide") => 7,
        Some("name") => {
            let mut names =
                all.iter().map(|it| format!("{}.{}", it.resource.plural, it.resource.group()));
            return names.try_for_each(|name| say(name.trim_end_matches('.')));
        }
        Some(other) => bail!("--output {other} is not available; use wide or name"),
    };
    let header = ["NAME", "SHORTNAMES", "APIVERSION", "NAMESPACED", "KIND", "VERBS", "CATEGORIES"];
    let mut lines = vec![header[..width].join("\t")];
    for Discovered { resource, short_names, verbs, categories, .. } in all {
        let cells = [
            resource.plural.to_string(),
            short_names.join(","),
            resource.api_version.to_string(),
            resource.namespaced.to_string(),
            resource.kind.to_string(),
            verbs.join(","),
            categories.join(","),
        ];
        lines.push(cells[..width].join("\t"));
    }
    say(get::table(&lines[usize::from(flags.on("no-headers"))..]))
}

async fn who_am_i(session: Session) -> Result<()> {
    let request = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"});
    let target = session.place_of(&request)?;
    let path = target.resource.collection_path("");
    let review = session.client.send(Method::POST, &path, &request).await?;
    if let Some(printer) = Printer::from_flags(&session.flags)? {
        return printer.print(vec![(target, review)], true);
    }

    let user = &review["status"]["userInfo"];
    let list = |values: &Value| Vec::from_iter(values.items().iter().map(Object::text)).join(" ");
    let mut lines =
        vec!["ATTRIBUTE\tVALUE".to_owned(), format!("Username\t{}", user["username"].text())];
    lines.extend(user["uid"].as_str().map(|uid| format!("UID\t{uid}")));
    lines.push(format!("Groups\t[{}]", list(&user["groups"])));
    for (key, values) in user["extra"].as_object().into_iter().flatten() {
        lines.push(format!("Extra: {key}\t[{}]", list(values)));
    }
    say(get::table(&lines))
}

async fn can_i(session: Session) -> Result<()> {
    let (verb, object) = (&session.flags.operands[0], &session.flags.operands[1]);
    let spec = match object.split_once('/').unwrap_or((object, "")) {
        ("", _) => json!({"nonResourceAttributes": {"verb": verb, "path": object}}),
        (kind, name) => {
            let found = session
                .discovery
                .resolve(kind)
                .map(|it| (it.resource.group(), &*it.resource.plural));
            let (group, resource) = found
                .or((kind == "*").then_some(("*", "*")))
                .with_context(|| format!("the server doesn't have a resource type {kind:?}"))?;
            json!({"resourceAttributes": {"verb": verb, "group": group, "resource": resource, "name": name,
                "subresource": session.flags.text("subresource"), "namespace": session.query().namespace}})
        }
    };
    let review = json!({"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview", "spec": spec});
    let path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
    let is_allowed =
        session.client.send(Method::POST, path, &review).await?["status"]["allowed"] == true;
    say(if is_allowed { "yes" } else { "no" })?;
    if is_allowed { Ok(()) } else { Err(Silent(1).into()) }
}
