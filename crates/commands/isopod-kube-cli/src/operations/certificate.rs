//! `isopod cluster certificate rotate-ca` and `status`.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use http::Method;
use isopod_certificates::Description;
use isopod_command::output::{print_json, wants_json};
use isopod_command::{Group, Parsed, boolean, list, typed};
use isopod_kube_client::{Client, Config};
use isopod_kube_join::ca::{Rotation, Stage};
use isopod_kube_operations::routes::PREFIX;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde_json::Value;
use tokio::time::Instant;

use super::{CONNECTION_FLAGS, OUTPUT_FLAGS, block_on, config, connect, say, snapshot};
use crate::ca_rotation::{CaStatus, ROUTE, Step};
use crate::pki::describe;
use crate::{Action, process};

const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A wait is explained once it has lasted this long.
const QUIET_TIME: Duration = Duration::from_secs(5);
const SHOWN_MAX: usize = 20;

const NEXT_STEPS: &[&str] = &[
    "Both CAs are trusted, and all certificates still work. To go on:",
    "  1. Replace each copy of the kubeconfig with DATA-DIR/kubeconfig from a server.",
    "  2. Request again the certificates that came from CertificateSigningRequests.",
    "  3. Restart the pods that call the API.",
    "  4. Run: isopod cluster certificate rotate-ca --finish",
];

const AFTERWARDS: &[&str] = &[
    "The old CA is no longer trusted, and its key is deleted.",
    "New machines need a new copy of server/token or server/agent-token. Other tokens are revoked.",
    "Not rotated: the peer CA, the front proxy's CA, the service account key and the secrets of those \
     two tokens. Whoever has one of these, a server's files, or a snapshot with its token keeps access.",
];

pub(crate) const GROUP: Group =
    Group { name: "certificate", summary: "Show and rotate the cluster's CA" };

pub(super) static STATUS: Action = Action {
    names: &["certificate status"],
    summary: "Show the CA, and how far its rotation has come",
    flags: &[CONNECTION_FLAGS, OUTPUT_FLAGS],
    run: |(), flags| block_on(status(&flags)),
    ..Action::DEFAULT
};

pub(super) static ROTATE_CA: Action = Action {
    names: &["certificate rotate-ca"],
    summary: "Replace the cluster's CA while it runs",
    details: "The first run adds a new CA, and breaks no certificate. Then copy the new kubeconfig and restart the pods that call the API. A run with --finish retires the old CA. After an interruption, run the same command again. The peer CA, the front proxy's CA and the service account key stay as they are.",
    examples: &[
        ("certificate rotate-ca", "Add a new CA"),
        ("certificate rotate-ca --finish", "Stop trusting the old one"),
    ],
    flags: &[
        CONNECTION_FLAGS,
        &[
            boolean("finish", ' ', "Retire the old CA"),
            boolean("force", ' ', "With --finish, go on although some pods have not restarted"),
            list("skip", ' ', "Node not to wait for, which may have to join again"),
            typed("timeout", ' ', "duration", "Limit for all machines to confirm a stage")
                .default("2m"),
        ],
    ],
    run: |(), flags| block_on(rotate(&flags)),
    ..Action::DEFAULT
};

async fn status(flags: &Parsed) -> Result<()> {
    let is_json = wants_json(flags)?;
    let status = send(&connect(flags)?, None).await?;
    if is_json {
        return Ok(print_json(&status)?);
    }

    let stage = status.rotation.as_ref().map_or("none".into(), |it| stage_name(it.stage));
    say(&format!("Rotation: {stage}"))?;
    let cas = match &status.rotation {
        Some(it) if it.stage < Stage::Finished => vec![("Old CA", &it.old), ("New CA", &it.new)],
        _ => vec![("CA", &status.ca)],
    };
    for (label, pem) in cas {
        let ca = describe(pem.as_bytes())?;
        say(&format!("{label}: {}, valid until {}", ca.subject, ca.not_after.rfc3339()))?;
    }
    for problem in &status.pending {
        say(&format!("Pending: {problem}"))?;
    }
    status.old_pods.iter().try_for_each(|pod| say(&format!("Not restarted: pod {pod}")))
}

async fn rotate(flags: &Parsed) -> Result<()> {
    ensure!(flags.on("finish") || !flags.on("force"), "--force needs --finish");
    let config = config(flags)?;
    let timeout = match flags.given("timeout") {
        true => Duration::from_nanos(flags.duration_ns("timeout").max(0).unsigned_abs()),
        false => TIMEOUT,
    };
    let driver = Driver {
        client: Client::new(&config, "isopod-cluster")?,
        skip: process::split(flags, "skip"),
        force: flags.on("force"),
        timeout,
    };
    match flags.on("finish") {
        true => driver.finish(&config).await,
        false => driver.begin().await,
    }
}

struct Driver {
    client: Client,
    skip: Vec<String>,
    force: bool,
    timeout: Duration,
}

impl Driver {
    async fn begin(&self) -> Result<()> {
        let status = self.step(None).await?;
        ensure!(
            !matches!(status.stage, Stage::Servers | Stage::Retire),
            "the old CA is being retired; to go on, add --finish"
        );
        if status.stage == Stage::Finished {
            ensure!(status.pending.is_empty(), "cannot rotate the CA:{}", pending(&status));
            let saved = snapshot::save(&self.client, "before-ca-rotation").await?;
            say(&format!("Saved the snapshot {}.", saved.name))?;
        }

        self.reach(Stage::Clients, status.stage).await?;
        NEXT_STEPS.iter().try_for_each(|line| say(line))
    }

    async fn finish(&self, config: &Config) -> Result<()> {
        let status = self.step(None).await?;
        let rotation = status.rotation.as_ref().filter(|it| it.stage >= Stage::Clients);
        let rotation =
            rotation.context("the new CA is not in place; first run this without --finish")?;
        check_survives(config, rotation)?;

        self.reach(Stage::Finished, status.stage).await?;
        let saved = snapshot::save(&self.client, "after-ca-rotation").await;
        let saved = saved.context("the old CA is retired, but no snapshot has the new one yet")?;
        say(&format!("Saved the snapshot {}. Earlier ones bring the old CA back.", saved.name))?;
        AFTERWARDS.iter().try_for_each(|line| say(line))
    }

    /// Takes steps from a stage until every machine has confirmed `goal`.
    async fn reach(&self, goal: Stage, mut stage: Stage) -> Result<()> {
        let paused = "the rotation has paused, and goes on when you run this again";
        let (mut since, mut has_explained) = (Instant::now(), false);
        loop {
            let status =
                self.step(Some(stage).filter(|stage| *stage != goal)).await.context(paused)?;
            // Every machine confirmed the end before it was recorded.
            if status.stage == goal && (status.pending.is_empty() || goal == Stage::Finished) {
                return Ok(());
            }
            if status.stage != stage {
                let is_expected = match goal {
                    Stage::Finished => status.stage > stage,
                    _ => status.stage <= goal,
                };
                ensure!(
                    is_expected,
                    "another command has changed the rotation; see `certificate status`"
                );
                (stage, since, has_explained) = (status.stage, Instant::now(), false);
                continue;
            }

            if goal == Stage::Finished && !status.old_pods.is_empty() && !self.force {
                bail!(
                    "these pods started before the new CA reached them:{}\n\
                     One that has read the CA only once would lose the API. Restart them, or pass --force",
                    lines(&status.old_pods)
                );
            }
            ensure!(since.elapsed() < self.timeout, "{paused}:{}", pending(&status));
            if since.elapsed() > QUIET_TIME && !std::mem::replace(&mut has_explained, true) {
                let first = status.pending.first().map_or("", String::as_str);
                say(&format!("Waiting in the stage {}: {first}", stage_name(stage)))?;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn step(&self, from: Option<Stage>) -> Result<CaStatus> {
        let step = Step { from, skip: self.skip.clone(), force: self.force };
        send(&self.client, Some(&step)).await
    }
}

/// Refuses to retire the CA on which this command's own kubeconfig depends.
fn check_survives(config: &Config, rotation: &Rotation) -> Result<()> {
    let (old, new) = (describe(rotation.old.as_bytes())?, describe(rotation.new.as_bytes())?);
    let trusts = |ca: &Description| {
        let bundle = CertificateDer::pem_slice_iter(config.ca.as_deref().unwrap_or_default());
        bundle.flatten().any(|der| isopod_base::Digest::sha256(&der) == ca.fingerprint)
    };
    let own = config.identity.as_ref().map(|(chain, _)| describe(chain)).transpose()?;
    let has_old_certificate = own.is_some_and(|own| own.issuer == old.subject);
    let has_old_bundle = trusts(&old) && !trusts(&new);
    ensure!(
        !has_old_certificate && !has_old_bundle,
        "this kubeconfig depends on the old CA, and would stop working; replace it with \
         DATA-DIR/kubeconfig from a server first"
    );
    Ok(())
}

fn pending(status: &CaStatus) -> String {
    let has_nodes = status.pending.iter().any(|problem| problem.starts_with("node "));
    let advice = "\nStart or upgrade such a node, delete it with kubectl, or pass --skip NAME";
    lines(&status.pending) + if has_nodes { advice } else { "" }
}

/// Returns the first items of a list, each on an indented line of its own.
fn lines(items: &[String]) -> String {
    let mut text = String::new();
    for item in items.iter().take(SHOWN_MAX) {
        text += &format!("\n  {}", isopod_command::output::sanitize(item));
    }
    if items.len() > SHOWN_MAX {
        text +=
            &format!("\n  and {} more, which `certificate status` lists", items.len() - SHOWN_MAX);
    }
    text
}

fn stage_name(stage: Stage) -> String {
    format!("{stage:?}").to_lowercase()
}

/// Asks for a step, or only for the status.
async fn send(client: &Client, step: Option<&Step>) -> Result<CaStatus> {
    let (method, path, body) = match step {
        Some(step) => (Method::POST, "/step", serde_json::to_value(step)?),
        None => (Method::GET, "", Value::Null),
    };
    match client.send(method, &format!("{PREFIX}{ROUTE}{path}"), &body).await {
        Err(error) if error.is_not_found() => {
            bail!("{} is not an isopod server, or its version is too old", client.server())
        }
        answer => Ok(serde_json::from_value(answer?)?),
    }
}
