//! `doctor`: checks whether this host can run containers, and says what to change.
//!
//! The checks only read, and work when no engine can start.

mod cluster;
mod host;
mod rootless;
mod volumes;

use std::io::Write;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result};
use isopod_client::Endpoint;
use isopod_command::output::{print_json, wants_json};
use isopod_network::Severity;
use serde::{Deserialize, Serialize};

use crate::args::{Parsed, text};
use crate::commands::Command;
use crate::output::stdout;
use crate::session::Session;

pub(crate) static DOCTOR: Command = Command {
    names: &["system doctor", "doctor"],
    summary: "Check this host for problems and show how to fix them",
    details: "Checks the kernel, cgroups, overlayfs, AppArmor, subordinate ids, systemd, the \
              firewall and DNS\nfor the calling user, and on a node the paths to other nodes.\nExits with 1 if a check reports an error, \
              else with 0.",
    examples: &[("doctor", "Check this host"), ("doctor -o json", "Print the results as JSON")],
    flags: &[&[text("output", 'o', "Output format: json or table")]],
    run: |session, flags| Box::pin(doctor(session, flags)),
    ..Command::DEFAULT
};

/// The timeout for a running engine's response.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(30);

/// The result of one check.
#[derive(Debug, Serialize)]
struct Finding {
    check: &'static str,
    status: Severity,
    message: String,
    /// The remedy; `None` if all is well.
    advice: Option<String>,
}

impl Finding {
    fn ok(check: &'static str, message: impl Into<String>) -> Self {
        Self { check, status: Severity::Ok, message: message.into(), advice: None }
    }

    fn warning(check: &'static str, message: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { status: Severity::Warning, advice: Some(advice.into()), ..Self::ok(check, message) }
    }

    fn error(check: &'static str, message: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { status: Severity::Error, ..Self::warning(check, message, advice) }
    }
}

/// The part of `GET /info` that the checks use.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct EngineInfo {
    engine_pid: i32,
    driver: String,
    docker_root_dir: String,
    cgroup_driver: String,
}

async fn doctor(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let as_json = wants_json(&flags)?;
    let is_root = rustix::process::geteuid().is_root();
    let (engine_finding, engine) = engine(&session).await;
    let mut findings = vec![
        host::kernel(),
        host::cgroups(is_root, engine.as_ref()),
        host::overlay(is_root, engine.as_ref()),
        host::apparmor(is_root),
        host::systemd(is_root),
    ];
    findings.extend(rootless::check(is_root));
    findings.extend(isopod_network::diagnose().into_iter().map(|found| Finding {
        check: found.check,
        status: found.severity,
        message: found.message,
        advice: found.advice,
    }));
    findings.push(engine_finding);
    if engine.is_some() {
        findings.extend(sites(&session).await);
    }
    findings.extend(volumes::check(engine.as_ref().map(|info| info.docker_root_dir.as_str())));
    findings.extend(cluster::check());

    let ok = findings.iter().all(|finding| finding.status != Severity::Error);
    if as_json {
        print_json(&serde_json::json!({ "ok": ok, "checks": findings }))?;
    } else {
        stdout().write_all(render(&findings).as_bytes()).context("write to standard output")?;
    }
    Ok(i32::from(!ok))
}

/// Asks the local engine about itself, if its socket listens.
async fn engine(session: &Session) -> (Finding, Option<EngineInfo>) {
    const CHECK: &str = "engine";
    let endpoint = &session.client.endpoint;
    let Endpoint::Unix(path) = endpoint else {
        return (Finding::ok(CHECK, format!("{endpoint} is remote and was not checked")), None);
    };
    let asked = async {
        match tokio::net::UnixStream::connect(path).await {
            Err(error) if isopod_client::nobody_listens(&error) => return Ok(None),
            connected => drop(connected?),
        }
        let info = tokio::time::timeout(ENGINE_TIMEOUT, session.client.get("/info")).await??;
        anyhow::Ok(Some::<EngineInfo>(info))
    };
    match asked.await {
        Ok(None) => (Finding::ok(CHECK, format!("not running at {endpoint}")), None),
        Ok(Some(info)) if info.engine_pid > 0 => {
            (Finding::ok(CHECK, format!("running at {endpoint}")), Some(info))
        }
        Ok(Some(_)) => {
            let message = format!("commands go to another engine than isopod, at {endpoint}");
            (Finding::warning(CHECK, message, "unset DOCKER_HOST to use isopod's own"), None)
        }
        Err(error) => {
            let message = format!("no answer from {endpoint}: {error:#}");
            let advice = "check the socket's permissions, and read `journalctl -u isopod` (with --user in rootless mode)";
            (Finding::error(CHECK, message, advice), None)
        }
    }
}

/// Asks the engine's proxy whether the firewall lets its visitors in.
async fn sites(session: &Session) -> Option<Finding> {
    const CHECK: &str = "sites";
    let asked = async {
        let firewall = session.client.proxy().firewall();
        anyhow::Ok(tokio::time::timeout(ENGINE_TIMEOUT, firewall).await??)
    };
    match asked.await {
        Ok(closed) => closed.map(|it| Finding::error(CHECK, it.message(), it.advice())),
        Err(error) => {
            let message = format!("their ports were not checked: {error:#}");
            Some(Finding::warning(CHECK, message, "see `isopod proxy ls`"))
        }
    }
}

fn render(findings: &[Finding]) -> String {
    let width = findings.iter().map(|finding| finding.check.len()).max().unwrap_or(0);
    let mut text = String::new();
    for Finding { check, status, message, advice } in findings {
        let status = match status {
            Severity::Ok => "ok",
            Severity::Warning => "warning",
            Severity::Error => "error",
        };
        text += &format!("{status:7}  {check:width$}  {message}\n");
        if let Some(advice) = advice {
            text += &format!("{:7}  {:width$}  fix: {advice}\n", "", "");
        }
    }
    text
}
