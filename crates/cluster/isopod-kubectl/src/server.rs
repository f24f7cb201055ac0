//! Questions about the server: `version`, `api-resources` and `auth can-i`.

use anyhow::{Context, Result};
use http::Method;
use isopod_command::{Operands, boolean, text};
use isopod_kube_client::Object;
use serde_json::{Value, json};

use crate::session::{CONNECTION, Session};
use crate::{Action, Denied, get, say};

pub(crate) static COMMANDS: &[&Action] = &[&VERSION, &API_RESOURCES, &CAN_I];

static VERSION: Action = Action {
    names: &["version"],
    summary: "Print the versions of this program and of the server",
    flags: &[CONNECTION, &[boolean("client", ' ', "Do not ask the server")]],
    run: |(), flags| {
        say(concat!("Client Version: isopod ", env!("CARGO_PKG_VERSION")))?;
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
    flags: &[CONNECTION],
    run: |(), flags| crate::run(flags, api_resources),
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

async fn api_resources(session: Session) -> Result<()> {
    let mut all = Vec::from_iter(session.discovery.resources.iter().filter(|it| it.is_preferred));
    all.sort_by_key(|it| (it.resource.group(), &it.resource.plural));
    let mut lines = vec!["NAME\tSHORTNAMES\tAPIVERSION\tNAMESPACED\tKIND".to_owned()];
    lines.extend(all.iter().map(|found| {
        let (it, short) = (&found.resource, found.short_names.join(","));
        format!("{}\t{short}\t{}\t{}\t{}", it.plural, it.api_version, it.namespaced, it.kind)
    }));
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
    if is_allowed { Ok(()) } else { Err(Denied.into()) }
}
