//! `isopod explain` for the cluster.

use std::sync::OnceLock;

use anyhow::{Result, bail};
use futures_util::future::LocalBoxFuture;
use isopod_command::output::{print_json, sanitize, wants_json};
use isopod_command::{Operands, text};
use isopod_diagnosis::Report;
use isopod_http::Url;
use isopod_kube_client::{Client, Resource};
use isopod_kube_diagnosis::Coverage;
use isopod_kube_inspect::Survey;

use crate::session::{CONNECTION, Session};
use crate::{Action, notice, say};

/// The flags that an advised command repeats. Credentials are never printed.
const REPEATED_FLAGS: [&str; 5] = ["kubeconfig", "context", "cluster", "user", "server"];

/// Removes the stored variables of applications from a report. This area does not know them.
pub type Conceal = for<'a> fn(&'a Client, &'a mut Report) -> LocalBoxFuture<'a, ()>;

pub(crate) static CONCEAL: OnceLock<Conceal> = OnceLock::new();

pub(crate) static EXPLAIN: Action = Action {
    names: &["explain"],
    usage: "[NAME...]\ncontainer/NAME...\ncompose/PROJECT[/SERVICE]...\nKIND/NAME...\nURL",
    summary: "Say why a container, a compose service or a Kubernetes object is unhealthy",
    details: "NAME is a container, a compose service or a project of the engine. KIND/NAME is an \
        object of the cluster. A URL is followed hop by hop, and requested once. Without an \
        operand, the engine and the cluster are examined, or with -n one namespace. With --at TIME \
        it says what changed before an application's bad period. The exit code is 0 whether or not \
        a problem is found.",
    examples: &[
        ("explain", "Find every problem on the engine and in the cluster"),
        ("explain web", "Find out why a container or service does not stay up"),
        ("explain shop --at 03:10", "Find out what happened last night"),
        ("explain deployment/web", "Find out why a rollout does not finish"),
        ("explain https://shop.example.org/", "Find the hop at which a request fails"),
    ],
    flags: &[CONNECTION, &[text("output", 'o', "Format: json")]],
    operands: Operands::AtLeast(0),
    run: |(), flags| crate::run(flags, explain),
    ..Action::DEFAULT
};

pub(crate) static REPORT: Action = Action {
    names: &["kube-report"],
    summary: "Print the cluster's problems as JSON",
    flags: &[CONNECTION],
    run: |(), flags| crate::run(flags, report),
    ..Action::DEFAULT
};

async fn report(session: Session) -> Result<()> {
    let namespace = session.flags.get("namespace");
    let mut report = survey(&session).everything(namespace, Coverage::Everything).await?;
    conceal(&session, &mut report).await;
    Ok(print_json(&report)?)
}

async fn conceal(session: &Session, report: &mut Report) {
    let conceal = CONCEAL.get().expect("each entry point sets it");
    conceal(session.client.connection(), report).await;
}

async fn explain(session: Session) -> Result<()> {
    let is_json = wants_json(&session.flags)?;
    let namespace = session.flags.get("namespace");
    let mut reports = match &session.flags.operands[..] {
        [] => {
            let subject =
                namespace.map_or("cluster".to_owned(), |name| format!("namespace/{name}"));
            if let Some(name) = namespace {
                check_namespace(&session, name).await?;
            }
            let report = survey(&session).everything(namespace, Coverage::Everything).await?;
            report.warnings(is_json).for_each(|line| notice(sanitize(&line)));
            vec![(subject, report)]
        }
        // Only a build without the engine gets a URL here.
        [url] if url.contains("://") => {
            vec![(url.clone(), survey(&session).trace(&Url::parse(url)?, &[]).await?)]
        }
        [name]
            if !name.contains(['/', ','])
                && name != "all"
                && session.discovery.resolve(name).is_none() =>
        {
            bail!(
                "no container, service, project or resource type matches {name:?}; \
                 name an object of the cluster with its kind, such as deployment/{name}"
            )
        }
        _ => named(&session).await?,
    };
    for (_, report) in &mut reports {
        conceal(&session, report).await;
    }

    if is_json {
        let problems = reports.iter().flat_map(|(_, report)| &report.problems);
        return Ok(print_json(&Vec::from_iter(problems))?);
    }
    if reports.is_empty() {
        notice(format!("No resources found in {} namespace.", session.namespace));
    }
    let shows_namespaces = session.flags.operands.is_empty() && namespace.is_none();
    let mut lines = reports.iter().flat_map(|(name, report)| report.lines(name, shows_namespaces));
    lines.try_for_each(|line| say(sanitize(&line)))
}

/// Refuses a mistyped namespace, which would otherwise have no problems.
async fn check_namespace(session: &Session, name: &str) -> Result<()> {
    let target = session.target(&Resource::NAMESPACES, name);
    match session.client.get(&target.resource, &target.key).await {
        Err(error) if error.is_not_found() => Err(error.into()),
        _ => Ok(()),
    }
}

async fn named(session: &Session) -> Result<Vec<(String, Report)>> {
    let (targets, objects): (Vec<_>, Vec<_>) = session.objects().await?.into_iter().unzip();
    let (reports, unlisted) = survey(session).objects(&objects).await?;
    for what in &unlisted {
        notice(format!("Warning: the answer may be incomplete: {}", sanitize(what)));
    }
    Ok(targets.iter().map(ToString::to_string).zip(reports).collect())
}

fn survey(session: &Session) -> Survey {
    let flags = &session.flags;
    let given = REPEATED_FLAGS.into_iter().filter_map(|name| Some((name, flags.get(name)?)));
    Survey::new(session.client.clone(), &session.namespace, given)
}
