//! `isopod explain` for containers, compose services, URLs and the whole machine.

use std::ffi::OsString;
use std::io::Write;

use anyhow::{Context, Result, bail, ensure};
use isopod_cli_extension::engine::TLS_FLAGS;
use isopod_client::Client;
use isopod_client::api::apps::Application;
use isopod_command::output::{print_json, sanitize, stderr, stdout};
use isopod_command::{Dialect, Flag, Operands, Parsed, Syntax, text};
use isopod_compose::jobs::Job;
use isopod_diagnosis::{Cause, Report};
use isopod_engine_diagnosis::{PROJECT_LABEL, Subject, examine};
use serde_json::Value;

use crate::cluster_application::ClusterApplication;
use crate::connection::Connection;
use crate::{
    Action, FLAGS, applications, block_on, cluster, engine, missing, outlook, sites, url,
    wants_json,
};

const CLUSTER_FLAGS: &[Flag] = &[
    text("context", ' ', "Context of the kubeconfig, for a URL"),
    text("kubeconfig", ' ', "Path of the kubeconfig, for a URL"),
    text("namespace", 'n', "Namespace of a Service's bare name in a URL"),
];

pub(crate) static COMMAND: Action = Action {
    names: &["explain"],
    usage: "[OPTIONS] [NAME...]\ncontainer/NAME...\ncompose/PROJECT[/SERVICE]...\nURL",
    summary: "Say why a container or a compose service is unhealthy",
    details: "NAME is a container, a compose service or a project. Without one, everything is \
        examined. A URL is followed hop by hop, and requested once. The exit code is 0 whether or \
        not a problem is found.",
    examples: &[
        ("explain web", "Find out why a container or service does not stay up"),
        ("explain http://localhost:8080/", "Find the hop at which a request fails"),
    ],
    flags: &[FLAGS, TLS_FLAGS, CLUSTER_FLAGS],
    operands: Operands::AtLeast(0),
    run: |_, flags| block_on(run(&flags)).map(|()| 0),
    ..Action::DEFAULT
};

/// Returns whether the words after `explain` mean containers, a URL or the whole machine, and not
/// Kubernetes objects alone.
pub fn names_containers(words: &[OsString]) -> bool {
    let syntax = Syntax::new(Dialect::Pflag);
    let parsed = isopod_command::parse(
        syntax,
        &[FLAGS, TLS_FLAGS, CLUSTER_FLAGS],
        &crate::words(words),
        true,
    );
    let is_help = |word: &OsString| word == "--help" || word == "-h";
    let Some(flags) = parsed.ok().filter(|_| !words.iter().any(is_help)) else { return false };

    // This machine's cluster is not the one that is meant beside another machine's engine.
    let is_remote = !flags.given("kubeconfig")
        && !flags.given("context")
        && Connection::from_flags(&flags).is_ok_and(|it| it.is_named_remote());
    if is_remote || flags.operands.iter().any(|operand| is_url(operand)) {
        return true;
    }

    match flags.operands.first().map(|first| Subject::parse(first)) {
        _ if names_cluster(&flags) => false,
        Some(Subject::Name(name)) if name.contains('/') => false,
        // A bare word may also be a Kubernetes kind, as in `explain pods`.
        Some(subject @ Subject::Name(_)) if !flags.given("host") && cluster::has_kubeconfig() => {
            is_on_engine(&flags, &subject)
                || ClusterApplication::find(&flags, &flags.operands[0]).is_some()
        }
        _ => true,
    }
}

/// Returns whether the engine has a subject. One that was named and does not answer counts too.
fn is_on_engine(flags: &Parsed, subject: &Subject) -> bool {
    // The engine's command reports flags that are wrong.
    let Ok(connection) = Connection::from_flags(flags) else { return true };

    let list = async { Ok(connection.client()?.get::<Vec<Value>>(engine::CONTAINERS).await?) };
    match block_on(list) {
        Ok(all) => !subject.select(&all).is_empty() || missing::find(subject, &all).is_some(),
        Err(_) => connection.is_named,
    }
}

fn is_url(operand: &str) -> bool {
    operand.contains("://")
}

fn names_cluster(flags: &Parsed) -> bool {
    cluster::CONNECTION_FLAGS.iter().any(|name| flags.given(name))
}

async fn run(flags: &Parsed) -> Result<()> {
    let is_json = wants_json(flags)?;
    let connection = Connection::from_flags(flags)?;
    if let Some(operand) = flags.operands.iter().find(|operand| is_url(operand)) {
        ensure!(flags.operands.len() == 1, "a URL must be the only operand");
        let (name, report) = url::trace(flags, &connection, operand).await?;
        return if is_json { Ok(print_json(&report)?) } else { print(&name, &report) };
    }
    check_no_cluster_is_meant(flags, &connection)?;

    let mut reports = Vec::new();
    if flags.operands.is_empty() {
        reports = everything(flags, &connection).await?;
        for line in reports.iter().flat_map(|(_, report)| report.warnings(is_json)) {
            writeln!(stderr(), "{}", sanitize(&line))?;
        }
    }
    for operand in &flags.operands {
        let report = match named(&connection, operand).await {
            Ok(report) => connection.address(report),
            Err(error) => {
                let application = ClusterApplication::find(flags, operand).ok_or(error)?;
                application.explain(flags, &connection).await?
            }
        };
        reports.push((operand.as_str(), report));
    }

    if is_json {
        let problems = reports.iter().flat_map(|(_, report)| &report.problems);
        return Ok(print_json(&Vec::from_iter(problems))?);
    }
    for (name, report) in &reports {
        print(name, report)?;
        // Beside the problems of all applications, the changes of each would only distract.
        if !flags.operands.is_empty()
            && !report.problems.is_empty()
            && let Ok(client) = connection.client()
        {
            print_last_changes(client, &Subject::parse(name)).await?;
        }
    }
    Ok(())
}

/// Fails if flags or operands name Kubernetes objects, which this command does not examine.
fn check_no_cluster_is_meant(flags: &Parsed, connection: &Connection) -> Result<()> {
    let is_object =
        |operand: &String| matches!(Subject::parse(operand), Subject::Name(it) if it.contains('/'));
    ensure!(
        !connection.is_named_remote()
            || !flags.given("namespace") && !flags.operands.iter().any(is_object),
        "an engine was named, and not a cluster: run isopod explain on that machine, or give \
         --kubeconfig or --context in place of -H"
    );
    ensure!(
        !names_cluster(flags),
        "--context, --kubeconfig and --namespace apply only to a URL here"
    );
    Ok(())
}

/// Prints the last release of each application to which a subject's containers belong.
async fn print_last_changes(client: &Client, subject: &Subject) -> Result<()> {
    let all = client.get::<Vec<Value>>(engine::CONTAINERS).await?;
    let selected = subject.select(&all);

    // The report has noted records that cannot be read.
    let records = client.apps().list_readable().await.unwrap_or_default().records;
    for application in records.iter().filter(|it| applications::is_deployed(it, &all)) {
        let has_member = selected.iter().any(|it| it["Labels"][PROJECT_LABEL] == application.name);
        if let Some(line) = applications::last_change(application).filter(|_| has_member) {
            writeln!(stdout(), "{}", sanitize(&line))?;
        }
    }
    Ok(())
}

async fn named(connection: &Connection, operand: &str) -> Result<Report> {
    let client = connection.client()?;
    let subject = Subject::parse(operand);
    if let Some(report) = examine_all_sides(client, &subject).await? {
        return Ok(report);
    }
    let all = client.get::<Vec<Value>>(engine::CONTAINERS).await?;
    let (project, service) = missing::find(&subject, &all)
        .with_context(|| format!("no container, service or project matches {operand}"))?;
    missing::explain(client, &project, service).await
}

/// Examines a subject's containers, requests their domains, and reads their applications' records.
async fn examine_all_sides(client: &Client, subject: &Subject) -> Result<Option<Report>> {
    let all = client.get::<Vec<Value>>(engine::CONTAINERS).await?;
    let selected = subject.select(&all);

    let mut report = examine(client, subject).await?;
    if let Some(report) = &mut report {
        sites::explain(client, &selected, report).await?;
    }

    // A record that cannot be read must not hide what the containers show.
    let mut skip = |why: String| report.iter_mut().for_each(|report| report.skip(&why));
    let listing = client.apps().list_readable().await.unwrap_or_else(|error| {
        skip(format!("the records of applications: {}", isopod_base::chain(&error)));
        Default::default()
    });
    let jobs = crate::jobs::on_engine(client, &all).await.unwrap_or_else(|error| {
        skip(format!("the runs of jobs: {error:#}"));
        Vec::new()
    });
    for (name, reason) in &listing.unreadable {
        skip(format!("the record of {name}: {reason}"));
    }

    // A limited socket need not answer, and has no backups to show.
    let info = client.get::<Value>("/info").await.unwrap_or_default();
    let failed_backup = outlook::failed_backup(client, &info);

    for application in listing.records.iter().filter(|it| applications::is_deployed(it, &all)) {
        let is_whole = match subject {
            Subject::All => true,
            Subject::Compose(project, None) | Subject::Name(project) => {
                *project == application.name
            }
            Subject::Compose(..) | Subject::Container(_) => false,
        };
        if is_whole {
            let report = report.get_or_insert_default();
            add_application(report, application, &all, &jobs, failed_backup.as_ref());
        }
    }
    Ok(report)
}

/// Adds the problems of an application as a whole: of its releases, its jobs and its backup.
fn add_application(
    report: &mut Report,
    application: &Application,
    all: &[Value],
    jobs: &[Job],
    failed_backup: Option<&String>,
) {
    let name = &application.name;
    report.check("releases");
    for flaw in applications::flaws(application, all) {
        report.add(flaw.cause.of(format!("compose/{name}")));
    }

    for job in jobs.iter().filter(|job| job.project == *name) {
        let Some(problem) = &job.problem else { continue };
        let advice = format!("`isopod jobs runs -p {name} {}` lists its runs.", job.service);
        report.add(Cause::new(problem, advice).of(format!("compose/{name}/{}", job.service)));
    }

    if let Some(failure) = failed_backup {
        let advice = "Correct the cause, and run the backup again. Keep the earlier backups.";
        report.add(Cause::new(failure, advice).of("backup"));
    }
}

/// Examines the engine and the cluster, whichever of them is there. Those with problems come first.
async fn everything(
    flags: &Parsed,
    connection: &Connection,
) -> Result<Vec<(&'static str, Report)>> {
    let mut reports = Vec::new();
    if let Ok(client) = connection.client() {
        let mut report = examine_all_sides(client, &Subject::All).await?;
        if let Some(report) = report.as_mut().filter(|_| connection.is_named_remote()) {
            report.skip("that machine's cluster; run `isopod explain` there");
        }
        reports.extend(report.map(|report| ("containers", connection.address(report))));
    }
    // An engine that is named may be on another machine, and the cluster is not meant then.
    match if connection.is_named { Ok(None) } else { cluster::diagnose(flags, &[]) } {
        Ok(report) => reports.extend(report.map(|report| ("cluster", report))),
        Err(error) if reports.is_empty() => {
            bail!("the engine is not running, and the cluster cannot be examined: {error}")
        }
        Err(error) => {
            writeln!(
                stderr(),
                "Warning: the cluster was not examined: {}",
                sanitize(&error.to_string())
            )?;
        }
    }
    if reports.is_empty() {
        connection.client()?;
    }
    reports.sort_by_key(|(_, report)| report.problems.is_empty());
    Ok(reports)
}

fn print(name: &str, report: &Report) -> Result<()> {
    let lines = report.lines(name, true);
    Ok(lines.iter().try_for_each(|line| writeln!(stdout(), "{}", sanitize(line)))?)
}
