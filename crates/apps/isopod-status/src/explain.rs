//! `isopod explain` for containers, compose services, URLs and the whole machine.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io::Write;

use anyhow::{Context, Result, bail, ensure};
use isopod_cli_extension::engine::TLS_FLAGS;
use isopod_client::Client;
use isopod_client::api::apps::{Application, Listing, Lookup};
use isopod_command::output::{print_json, sanitize, stderr, stdout, wants_json};
use isopod_command::{Dialect, Flag, Operands, Parsed, Syntax, text};
use isopod_compose::jobs::Job;
use isopod_diagnosis::{Cause, Report};
use isopod_engine_diagnosis::{PROJECT_LABEL, Subject, examine, name_of};
use isopod_kube_diagnosis::Coverage;
use serde_json::Value;

use crate::cluster_access::{self, Cluster};
use crate::cluster_application::ClusterApplication;
use crate::connection::Connection;
use crate::status::Fault;
use crate::{
    Action, FLAGS, applications, block_on, comparison, containers, machine, missing, outlook,
    sites, url,
};

const AT_FLAGS: &[Flag] =
    &[text("at", ' ', "Explain an application's trouble at an age such as 6h, or a time in UTC")];
const CLUSTER_FLAGS: &[Flag] = &[
    text("context", ' ', "Context of the kubeconfig, for a URL"),
    text("kubeconfig", ' ', "Path of the kubeconfig, for a URL"),
    text(
        "namespace",
        'n',
        "Namespace of a Service's bare name in a URL, or of the application for --at",
    ),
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
        ("explain shop --at 03:10", "See what changed before last night's failures"),
        ("explain http://localhost:8080/", "Find the hop at which a request fails"),
    ],
    flags: &[FLAGS, AT_FLAGS, TLS_FLAGS, CLUSTER_FLAGS],
    operands: Operands::AtLeast(0),
    run: |(), flags| block_on(run(&flags)).map(|()| 0),
    ..Action::DEFAULT
};

/// Returns whether the words after `explain` mean containers, a URL or the whole machine, and not
/// Kubernetes objects alone.
pub fn names_containers(words: &[OsString]) -> bool {
    let syntax = Syntax::new(Dialect::Pflag);
    let parsed = isopod_command::parse(
        syntax,
        &[FLAGS, AT_FLAGS, TLS_FLAGS, CLUSTER_FLAGS],
        &crate::words(words),
        true,
    );
    let is_help = |word: &OsString| word == "--help" || word == "-h";
    let Some(flags) = parsed.ok().filter(|_| !words.iter().any(is_help)) else { return false };

    // This machine's cluster is not the one that is meant beside another machine's engine.
    let is_remote = !flags.given("kubeconfig")
        && !flags.given("context")
        && Connection::from_flags(&flags).is_ok_and(|it| it.is_named_remote());
    if is_remote || flags.given("at") || flags.operands.iter().any(|operand| is_url(operand)) {
        return true;
    }

    match flags.operands.first().map(|first| Subject::parse(first)) {
        _ if names_cluster(&flags) => false,
        Some(Subject::Name(name)) if name.contains('/') => false,
        // A bare word may also be a Kubernetes kind, as in `explain pods`.
        Some(subject @ Subject::Name(_))
            if !flags.given("host") && cluster_access::has_kubeconfig() =>
        {
            let find = async { Ok(ClusterApplication::find(&flags, &flags.operands[0]).await) };
            is_on_engine(&flags, &subject) || matches!(block_on(find), Ok(Some(_)))
        }
        _ => true,
    }
}

/// Returns whether the engine has a subject. One that was named and does not answer counts too.
fn is_on_engine(flags: &Parsed, subject: &Subject) -> bool {
    // The engine's command reports flags that are wrong.
    let Ok(connection) = Connection::from_flags(flags) else { return true };

    let look = async {
        let client = connection.client()?;
        if !subject.select(&subject.list_related(client).await?).is_empty() {
            return Ok(true);
        }
        Ok(missing::find(client, subject).await?.is_some())
    };
    block_on(look).unwrap_or(connection.is_named)
}

fn is_url(operand: &str) -> bool {
    operand.contains("://")
}

fn names_cluster(flags: &Parsed) -> bool {
    cluster_access::CONNECTION_FLAGS.iter().any(|name| flags.given(name))
}

async fn run(flags: &Parsed) -> Result<()> {
    let is_json = wants_json(flags)?;
    let connection = Connection::from_flags(flags)?;
    if flags.given("at") {
        ensure!(
            !flags.given("context") && !flags.given("kubeconfig"),
            "--at asks a server about its own cluster: use --host in place of --context and --kubeconfig"
        );
        return comparison::explain_at(connection.client()?, flags, is_json).await;
    }
    if let Some(operand) = flags.operands.iter().find(|operand| is_url(operand)) {
        ensure!(flags.operands.len() == 1, "a URL must be the only operand");
        let (name, report) = url::trace(flags, &connection, operand).await?;
        return if is_json { Ok(print_json(&report)?) } else { print(&name, &report) };
    }
    check_no_cluster_is_meant(flags, &connection)?;

    let mut reports = Vec::new();
    let mut on_cluster = BTreeMap::new();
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
                let application = ClusterApplication::find(flags, operand).await.ok_or(error)?;
                let report = application.explain(flags, &connection).await?;
                on_cluster.insert(operand.as_str(), application);
                report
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
            for namespace in on_cluster.get(name).into_iter().flat_map(|it| &it.namespaces) {
                comparison::print_present(client, name, Some(namespace)).await?;
            }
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

/// Prints the last release of each application to which a subject's containers belong, and what is new in its trouble.
async fn print_last_changes(client: &Client, subject: &Subject) -> Result<()> {
    let listed = subject.list_related(client).await?;
    let selected = subject.select(&listed);

    for project in BTreeSet::from_iter(selected.iter().filter_map(|it| project_of(it))) {
        // The report has noted a record that cannot be read.
        if let Ok(Lookup::Known(application)) = client.apps().find(project).await
            && applications::is_deployed(&application, &listed)
            && let Some(line) = applications::last_change(&application)
        {
            writeln!(stdout(), "{}", sanitize(&line))?;
            comparison::print_present(client, project, None).await?;
        }
    }
    Ok(())
}

fn project_of(container: &Value) -> Option<&str> {
    container["Labels"][PROJECT_LABEL].as_str()
}

async fn named(connection: &Connection, operand: &str) -> Result<Report> {
    let client = connection.client()?;
    let subject = Subject::parse(operand);
    if let Some(report) = examine_all_sides(client, &subject).await? {
        return Ok(report);
    }
    let (project, service) = missing::find(client, &subject)
        .await?
        .with_context(|| format!("no container, service or project matches {operand}"))?;
    missing::explain(client, &project, service).await
}

/// Examines a subject's containers, requests their domains, and reads their applications' records.
async fn examine_all_sides(client: &Client, subject: &Subject) -> Result<Option<Report>> {
    let is_all = *subject == Subject::All;
    let listed = subject.list_related(client).await?;
    let selected = subject.select(&listed);

    let mut report = examine(client, subject, &listed).await?;
    if let Some(report) = &mut report {
        sites::explain(client, &selected, is_all, report).await?;
    }
    if !is_all && subject.project().is_none() {
        return Ok(report);
    }

    // A record that cannot be read must not hide what the containers show.
    let mut skip = |why: String| report.iter_mut().for_each(|report| report.skip(&why));
    let listing = records(client, subject.project()).await.unwrap_or_else(|error| {
        skip(format!("the records of applications: {error:#}"));
        Listing::default()
    });
    let jobs =
        crate::jobs::on_engine(client, subject.project(), &listed).await.unwrap_or_else(|error| {
            skip(format!("the runs of jobs: {error:#}"));
            Vec::new()
        });

    let deployed = listing.records.iter().filter(|it| applications::is_deployed(it, &listed));
    for application in deployed {
        // For the whole machine, the part `backup` speaks for itself.
        let failed_backup = if is_all { None } else { failed_backup(client).await };
        let report = report.get_or_insert_default();
        add_application(report, application, &listed, &jobs, failed_backup.as_ref());
    }
    for (name, reason) in &listing.unreadable {
        let problem = format!("its record cannot be read, so no release can begin: {reason}");
        let cause =
            Cause::new(problem, "Repair the file, or restore the application from a backup.");
        report.get_or_insert_default().add(cause.of(format!("compose/{name}")));
    }
    if let Some(report) = &mut report {
        add_stopped_services(report, &selected, &listing.records);
    }
    Ok(report)
}

/// Reads the record of one project, or all records.
pub(crate) async fn records(client: &Client, project: Option<&str>) -> Result<Listing> {
    let Some(name) = project else { return Ok(client.apps().list_readable().await?) };

    let mut listing = Listing::default();
    match client.apps().find(name).await {
        Ok(Lookup::Known(application)) => listing.records.push(*application),
        Ok(Lookup::Unknown | Lookup::Unsupported) => {}
        Err(error) if error.status() == Some(500) => {
            listing.unreadable.insert(name.to_owned(), isopod_base::chain(&error).to_string());
        }
        Err(error) => return Err(error.into()),
    }
    Ok(listing)
}

async fn failed_backup(client: &Client) -> Option<Fault> {
    // A limited socket need not answer, and has no backups to show.
    let info = client.get::<Value>("/info").await.ok()?;
    outlook::failed_backup(client, &info)
}

/// Adds the containers for which `status` degrades their project, unless they have a problem already.
/// Only the record tells a server that has exited with 0 from a job.
fn add_stopped_services(report: &mut Report, selected: &[&Value], records: &[Application]) {
    let mut projects = BTreeMap::<&str, Vec<&Value>>::new();
    for container in selected {
        if let Some(project) = project_of(container) {
            projects.entry(project).or_default().push(container);
        }
    }

    for (project, members) in projects {
        let record = records.iter().find(|application| application.name == project);
        for name in containers::left_behind(&members, record).into_iter().map(name_of) {
            let object = format!("container/{name}");
            if report.problems.iter().all(|problem| problem.object != object) {
                let problem = "it is stopped while the rest of its project runs";
                report.add(Cause::new(problem, format!("Run `isopod start {name}`.")).of(object));
            }
        }
    }
}

/// Adds the problems of an application as a whole: of its releases, its jobs and its backup.
fn add_application(
    report: &mut Report,
    application: &Application,
    all: &[Value],
    jobs: &[Job],
    failed_backup: Option<&Fault>,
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
        report.add(Cause::new(&failure.line, advice).of("backup"));
    }
}

/// Examines the engine and the cluster, whichever of them is there, and the machine's other parts.
/// Those with problems come first.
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
    if !connection.is_named
        && let Some(address) = cluster_access::find(flags)
    {
        let diagnose = async || Cluster::open(&address)?.diagnose(None, Coverage::Everything).await;
        match diagnose().await {
            Ok(report) => reports.push(("cluster", report)),
            Err(error) if reports.is_empty() => {
                bail!("the engine is not running, and the cluster cannot be examined: {error:#}")
            }
            Err(error) => {
                let cause = sanitize(&format!("{error:#}"));
                writeln!(stderr(), "Warning: the cluster was not examined: {cause}")?;
            }
        }
    }
    if reports.is_empty() {
        connection.client()?;
    }

    let known = Vec::from_iter(reports.iter().flat_map(|(_, report)| &report.problems));
    let others = machine::explain(flags, connection, &known)?;
    reports.push(("machine", others));
    reports.sort_by_key(|(_, report)| report.problems.is_empty());
    Ok(reports)
}

fn print(name: &str, report: &Report) -> Result<()> {
    let lines = report.lines(name, true);
    Ok(lines.iter().try_for_each(|line| writeln!(stdout(), "{}", sanitize(line)))?)
}
