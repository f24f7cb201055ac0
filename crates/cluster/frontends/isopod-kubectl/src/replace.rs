//! `replace`, and the `--raw` forms of the verbs.

use std::io::Read;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use http::Method;
use isopod_command::{Flag, boolean, text};
use isopod_kube_client::Object;
use serde_json::{Value, json};

use crate::apply::{LAST_APPLIED, record_configuration};
use crate::create::{DryRun, OUTCOME, report};
use crate::printer::Printer;
use crate::session::{CONNECTION, Session};
use crate::{Action, Failures, change, manifests, say};

pub(crate) const RAW: &[Flag] = &[text("raw", ' ', "Path to send the file to as it is")];

pub(crate) static REPLACE: Action = Action {
    names: &["replace"],
    usage: "-f FILE",
    summary: "Replace objects by their manifests",
    flags: &[
        CONNECTION,
        OUTCOME,
        RAW,
        manifests::FILES,
        &[boolean("force", ' ', "Delete each object and create it again")],
    ],
    run: |(), flags| crate::run(flags, replace_all),
    ..Action::DEFAULT
};

/// Sends the one file of `-f` to the path of `--raw`, and prints the answer.
pub(crate) async fn send_raw(session: &Session, method: Method) -> Result<()> {
    let flags = &session.flags;
    let others = ["dry-run", "output", "kustomize", "recursive", "selector", "force"];
    if let Some(flag) = others.iter().find(|flag| flags.given(flag)) {
        bail!("--raw and --{flag} are mutually exclusive");
    }
    ensure!(flags.operands.is_empty(), "arguments may not be passed when --raw is specified");

    let mut body = Vec::new();
    match flags.list("filename") {
        [] if method == Method::DELETE => {}
        [name] if name == "-" => drop(std::io::stdin().read_to_end(&mut body)?),
        [name] => body = std::fs::read(name).with_context(|| format!("cannot read {name}"))?,
        _ => bail!("--raw can only use a single local file or stdin"),
    }
    session.print_response(method, &flags.text("raw"), Bytes::from(body)).await
}

async fn replace_all(session: Session) -> Result<()> {
    if session.flags.given("raw") {
        return send_raw(&session, Method::PUT).await;
    }
    let dry_run = DryRun::of(&session.flags)?;
    ensure!(
        !session.flags.on("force") || dry_run == DryRun::None,
        "--dry-run can not be used when --force is set"
    );
    Printer::from_flags(&session.flags)?;
    let manifests = session.manifests()?;
    ensure!(!manifests.is_empty(), "no objects passed to replace");

    let mut failures = Failures::default();
    for manifest in manifests {
        failures.note(replace(&session, manifest, dry_run).await);
    }
    failures.finish()
}

async fn replace(session: &Session, mut manifest: Value, dry_run: DryRun) -> Result<()> {
    let target = session.target_of(&manifest)?;
    if manifest.annotation(LAST_APPLIED).is_some() {
        record_configuration(&mut manifest)?;
    }
    let query = dry_run.query("replace");

    let object = if session.flags.on("force") {
        if let Some(live) = session.client.find(&target.resource, &target.key).await? {
            let options = json!({"propagationPolicy": "Background"});
            session.client.send(Method::DELETE, &target.path(), &options).await?;
            if !session.flags.given("output") {
                say(change::deletion_line(&target, "deleted"))?;
            }
            change::wait_until_gone(session, &target, &live).await?;
        }
        manifest["metadata"]["resourceVersion"] = Value::Null;
        let path = target.resource.collection_path(&target.key.namespace) + &query;
        session.client.send(Method::POST, &path, &manifest).await?
    } else {
        // Custom resources and some built-in kinds refuse an update without a version.
        if manifest["metadata"]["resourceVersion"].text().is_empty() {
            let live = session.client.get(&target.resource, &target.key).await?;
            manifest["metadata"]["resourceVersion"] = live["metadata"]["resourceVersion"].clone();
        }
        match dry_run {
            DryRun::Client => manifest,
            _ => session.client.send(Method::PUT, &(target.path() + &query), &manifest).await?,
        }
    };
    report(&session.flags, target, object, "replaced")
}
