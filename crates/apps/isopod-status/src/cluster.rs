//! The cluster's part of `status` and `explain`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use isopod_app_cluster::{Address, BlockedIngress, Overview, WorkloadVerdict};
use isopod_client::api::apps::Application;
use isopod_command::Parsed;
use isopod_diagnosis::{Cause, Certificate, Problem};
use isopod_kube_workload::object_name;
use isopod_yaml::lenient::{items, text};
use serde::Serialize;
use serde_json::{Value, json};

use crate::parts::{ask, ask_json, ask_within, daemon};
use crate::processes::Process;
use crate::status::{Fault, Report, State, Subject, count};

/// The flags of `explain` that choose a cluster.
pub(crate) const CONNECTION_FLAGS: [&str; 3] = ["kubeconfig", "context", "namespace"];
/// The time for a diagnosis, which may read the logs of many pods.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(120);
/// The time for judging the applications, each of whose sites may take 8 s to fail.
const OVERVIEW_TIMEOUT: Duration = Duration::from_secs(30);
const PROBLEM_CHARACTERS_MAX: usize = 200;
/// Leaves out the pods through which isopod makes a node fetch an image. They are never ready.
const WITHOUT_IMAGE_PROBES: &str = "--selector=!isopod.io/image-probe";

/// The pods that are ready, and all that should be.
#[derive(Serialize)]
struct PodCount {
    ready: usize,
    total: usize,
}

fn default_directory() -> PathBuf {
    let is_root = rustix::process::geteuid().is_root();
    let own = if is_root { None } else { isopod_base::user_places::data_directory() };
    own.unwrap_or_else(|| "/var/lib".into()).join("isopod/cluster")
}

/// Returns whether `isopod kubectl` would find a cluster to ask. A file that this user cannot reach
/// counts as absent, since `kubectl` could not read it either.
pub(crate) fn has_kubeconfig() -> bool {
    std::env::var_os("KUBECONFIG").is_some_and(|list| !list.is_empty())
        || default_directory().join("kubeconfig").exists()
        || std::env::home_dir().is_some_and(|home| home.join(".kube/config").exists())
}

fn data_directory(server: &Process) -> PathBuf {
    server.flag("--data-dir").map_or_else(default_directory, |path| server.path(path))
}

fn kubeconfig(server: &Process) -> PathBuf {
    let written = server.flag("--write-kubeconfig").map(|path| server.path(path));
    written.unwrap_or_else(|| data_directory(server).join("kubeconfig"))
}

/// Returns the flag that names a running server's own kubeconfig.
pub(crate) fn kubeconfig_flag(server: &Process) -> String {
    format!("--kubeconfig={}", kubeconfig(server).display())
}

/// Runs a diagnosis in the cluster that `isopod kubectl` would use, or else in the local server's.
/// Returns `None` if there is neither.
pub(crate) fn diagnose(
    flags: &Parsed,
    operands: &[String],
) -> Result<Option<isopod_diagnosis::Report>> {
    let Some(words) = connection_words(flags) else { return Ok(None) };

    let command = ["kube-report", "--request-timeout=30s"].into_iter();
    let words = Vec::from_iter(command.chain(words.iter().chain(operands).map(String::as_str)));
    Ok(Some(serde_json::from_str(&ask_within(&words, DIAGNOSIS_TIMEOUT)?)?))
}

/// Returns the certificate of the private CA of the cluster that [`connection_words`] selects.
///
/// Any failure gives `None`. The CA may be absent or unreadable for this user, and without it a
/// site's certificate merely stays untrusted.
pub(crate) fn private_ca(flags: &Parsed) -> Option<String> {
    let connection = connection_words(flags)?;

    let mut words =
        vec!["kubectl", "get", "configmap", "local-ca", r"--output=jsonpath={.data.ca\.crt}"];
    words.extend(connection.iter().map(String::as_str));
    words.push("--namespace=isopod-certificates");
    ask(&words).ok()
}

/// Returns the user's connection flags, plus the local server's kubeconfig if the user has none.
/// Returns `None` if nothing names a cluster.
pub(crate) fn connection_words(flags: &Parsed) -> Option<Vec<String>> {
    let given =
        CONNECTION_FLAGS.iter().filter_map(|name| Some(format!("--{name}={}", flags.get(name)?)));
    let mut words = Vec::from_iter(given);
    if !has_kubeconfig() && !flags.given("kubeconfig") {
        match Process::all().iter().find(|process| process.runs("server")) {
            Some(server) => words.push(kubeconfig_flag(server)),
            None if words.is_empty() => return None,
            None => {}
        }
    }
    Some(words)
}

/// Reports only this machine's share of the cluster: its process, its directory and its firewall.
pub(crate) fn member_report(all: &[Process]) -> Report {
    let Some(server) = all.iter().find(|it| it.runs("server")) else { return report(all) };
    let process = daemon("cluster", &["server"], all);
    with_firewall(Report { directories: vec![data_directory(server)], ..process }, all)
}

/// Reports the cluster, and this machine's share of it.
pub(crate) fn full_report(all: &[Process]) -> Report {
    with_firewall(report(all), all)
}

/// Adds a fault if this server's firewall blocks the ports of its Ingress.
fn with_firewall(mut report: Report, all: &[Process]) -> Report {
    if report.state == State::Unknown {
        return report;
    }
    let Some(server) = all.iter().find(|it| it.runs("server")) else { return report };

    match in_time(BlockedIngress::find_at(&address(server))) {
        Ok(None) => {}
        Ok(Some(blocked)) => {
            report.state = State::Degraded;
            report.notes.insert(0, blocked.to_string());
            report.faults.push(Fault::new("firewall", blocked.to_string()));
        }
        Err(error) => {
            report.notes.push(format!("its firewall cannot be examined: {error}"));
            report.is_partial = true;
        }
    }
    report
}

/// Reports the cluster-wide state, which is the same from every server.
pub(crate) fn report(all: &[Process]) -> Report {
    let Some(server) = all.iter().find(|it| it.runs("server")) else { return node_report(all) };
    let flag = kubeconfig_flag(server);
    let mut status = match ask_json(&["cluster", "status", "-o", "json", &flag]) {
        Ok(status) => status,
        Err(error) => {
            let cause = match server.is_accessible() {
                true => error.to_string(),
                false => "it belongs to another user; use sudo".to_owned(),
            };
            let summary = format!("server (process {}): {cause}", server.pid);
            return Report::new("cluster", State::Unknown, summary);
        }
    };

    let mut faults = Vec::from_iter(items(&status["problems"]).iter().map(own_fault));
    let certificates = examine_workloads(server, &mut faults);
    blame_lost_machines(&mut faults);
    let pods = count_pods(&flag);

    let summary = summarize(&status, &pods);
    // If the count has failed, the field is null and the summary gives the cause.
    status["pods"] = json!(pods.ok());
    let mut advice = Vec::from_iter(items(&status["advice"]).iter().map(|it| text(it).to_owned()));
    if items(&status["servers"]).len() == 2 {
        advice.push("two servers stop when either fails: isopod cluster add".to_owned());
    }
    advice.extend(upgrade_note(&status["upgrade"]));

    let mut report = Report::running("cluster", summary, faults, status);
    report.notes.extend(advice);
    report.directories.push(data_directory(server));
    match certificates {
        Ok(certificates) => report.certificates = certificates,
        Err(error) => {
            report.notes.push(format!("its workloads cannot be examined: {error}"));
            report.is_partial = true;
            if report.state == State::Running {
                report.state = State::Unknown;
            }
        }
    }
    report
}

/// Describes an upgrade that is under way. `upgrade` is that field of `cluster status`.
fn upgrade_note(upgrade: &Value) -> Option<String> {
    let state = match text(&upgrade["phase"]) {
        "upgrading" => format!("{} of {} machines are done", upgrade["done"], upgrade["total"]),
        "rolling-back" => "its rollback is unfinished".to_owned(),
        _ => return None,
    };
    Some(format!("upgrade to {}: {state}", text(&upgrade["target"])))
}

/// Reports a machine on which no server runs.
fn node_report(all: &[Process]) -> Report {
    // The node of a server that was killed outlives it, and can do nothing without it.
    let is_orphan = |process: &Process| {
        process.flag("--pid-file").is_some_and(|file| file.ends_with("/server/agent.pid"))
    };
    if all.iter().any(|process| process.runs("agent") && !is_orphan(process)) {
        return daemon("cluster", &["agent"], all);
    }
    crate::pods::unattended().unwrap_or_else(|| Report::stopped("cluster"))
}

/// Translates a problem of `cluster status`.
fn own_fault(problem: &Value) -> Fault {
    let line = text(problem);
    // The line about replicated volumes reads "VOLUMES have one copy, …", and its end changes while
    // the standby catches up. Only its start is the key, so that it remains a single fault.
    let key = line.split_once(" have one copy").map_or(line, |(volumes, _)| volumes);
    let incident = line.contains(" have one copy").then(|| key.to_owned());
    Fault { incident, ..Fault::new(key, line.to_owned()) }
}

/// Makes one incident of a lost machine and of the outages that begin with it.
fn blame_lost_machines(faults: &mut [Fault]) {
    // The wordings are those of `cluster status`.
    let loss_of = |fault: &Fault| {
        let server = fault.key.strip_prefix("server ").and_then(|it| it.strip_suffix(" is down"));
        let node = fault.key.strip_prefix("node ").and_then(|it| it.strip_suffix(" is not Ready"));
        server.or(node).map(|name| format!("loss of {name}"))
    };
    let Some(first) = faults.iter().find_map(loss_of) else { return };
    for fault in faults {
        fault.incident = loss_of(fault).or_else(|| fault.incident.as_ref().map(|_| first.clone()));
    }
}

/// Adds the faults of workloads, jobs and releases, and returns the certificates of Ingresses.
/// The faults that were found before a failure stay.
fn examine_workloads(server: &Process, faults: &mut Vec<Fault>) -> Result<Vec<Certificate>> {
    let json = ask(&["kube-report", "--brief", &kubeconfig_flag(server)])?;
    let mut survey: isopod_diagnosis::Report = serde_json::from_str(&json)?;

    let overview = in_time(Overview::read(&address(server)));
    // The diagnosis is worth reporting even without the verdicts.
    for verdict in overview.iter().flat_map(|it| &it.verdicts) {
        apply_verdict(&mut survey.problems, verdict);
    }
    let records = Vec::from_iter(overview.iter().flat_map(|it| it.records.iter().flatten()));
    faults.extend(workload_faults(&survey, &records, &advised_flag(&kubeconfig(server))));

    let Overview { records, jobs, open_ports, gaps, failed_orders, .. } = overview?;
    faults.extend(crate::jobs::missed_on_cluster(&jobs));
    faults.extend(failed_releases(records));
    faults.extend(open_ports.into_iter().map(|loss| Fault::new(loss.id, loss.text)));
    ensure!(gaps.is_empty(), "{}", gaps.join("; "));
    Ok(with_failures(survey.certificates, &failed_orders))
}

/// Gives each automatic certificate the failure of its last order. One whose first order is still under way is
/// left out, since that is no fault.
fn with_failures(
    mut certificates: Vec<Certificate>,
    failed_orders: &BTreeMap<String, String>,
) -> Vec<Certificate> {
    // The user's own certificate may list a domain that an automatic one serves.
    let is_automatic =
        |it: &Certificate| it.not_after.is_none() || it.source.ends_with(" in isopod-certificates");
    for certificate in certificates.iter_mut().filter(|it| is_automatic(it)) {
        let mut failures = certificate.domains.iter().filter_map(|it| failed_orders.get(it));
        certificate.error = failures.next().cloned();
    }
    certificates.retain(|it| it.not_after.is_some() || it.error.is_some());
    certificates
}

/// Returns the line about servers, nodes and pods. `status` is the output of `cluster status`.
fn summarize(status: &Value, pods: &Result<PodCount>) -> String {
    let servers = count(items(&status["servers"]).len(), "server");
    let nodes = items(&status["nodes"]);
    let ready_nodes = nodes.iter().filter(|node| node["ready"] == true).count();
    let pods = match pods {
        Ok(PodCount { ready, total }) => format!("{ready} of {} ready", count(*total, "pod")),
        Err(error) => format!("its pods cannot be counted: {error}"),
    };
    format!("{servers}, {ready_nodes} of {} ready, {pods}", count(nodes.len(), "node"))
}

fn address(server: &Process) -> Address {
    let kubeconfig = Some(kubeconfig(server).display().to_string());
    Address { kubeconfig, ..Address::default() }
}

fn in_time<T>(request: impl Future<Output = Result<T>>) -> Result<T> {
    crate::block_on(async {
        let read = tokio::time::timeout(OVERVIEW_TIMEOUT, request).await;
        read.ok().with_context(|| format!("no answer within {} s", OVERVIEW_TIMEOUT.as_secs()))?
    })
}

/// Makes the diagnosis of a workload agree with the verdict by which releases are judged.
///
/// If the workload passes, the problems about its containers' exits are dropped. Others, such as a
/// lack of memory, stay. If it fails, the verdict is added after the diagnosis's own problems.
fn apply_verdict(problems: &mut Vec<Problem>, verdict: &WorkloadVerdict) {
    let WorkloadVerdict { namespace, subject, problem, .. } = verdict;
    let Some(problem) = problem else {
        let is_own = |it: &Problem| it.namespace == *namespace && it.subject == *subject;
        problems.retain(|it| !(is_own(it) && is_container_exit(it)));
        return;
    };

    let own = Cause::new(format!("it {problem}"), "").of(subject);
    problems.push(Problem { namespace: namespace.clone(), subject: subject.clone(), ..own });
}

/// Returns whether a problem reports a container's exit code. Problems have no type, so this relies
/// on the wording in `isopod-kube-diagnosis`'s `container.rs`.
fn is_container_exit(problem: &Problem) -> bool {
    problem.problem.starts_with("container ") && problem.problem.contains(" with code ")
}

/// Returns whether a problem only says that a pod or a container is in its first minute, and is not
/// ready yet. Like [`is_container_exit`], this relies on the wording.
fn is_start(problem: &Problem) -> bool {
    let text = &problem.problem;
    let is_container = text.starts_with("container ") && text.ends_with(" is still starting");
    is_container || text.starts_with("the pod is still starting: ")
}

/// Returns a fault for each application whose last release has failed or has more errors, or whose record is unreadable.
fn failed_releases(records: Vec<Result<Application, String>>) -> Vec<Fault> {
    let fault = |record: Result<Application, String>| {
        let application = match record {
            Ok(application) => application,
            Err(problem) => return Some(Fault::plain(problem)),
        };
        let name = &application.name;
        let flaw = crate::applications::failed_release(&application)
            .or_else(|| crate::applications::error_rise(&application))?;
        let line = format!("{name}: {}: isopod releases -p {name}", flaw.cause.problem);
        let subject = Subject::from(&application);
        let incident = flaw.is_outage.then(|| outage_on_cluster(&subject));
        Some(Fault {
            incident,
            subject: Some(subject),
            ..Fault::new(format!("{name}: {}", flaw.key), line)
        })
    };
    records.into_iter().filter_map(fault).collect()
}

/// Returns the flag that an advised command needs if the user's default is another kubeconfig.
fn advised_flag(kubeconfig: &Path) -> String {
    let named = std::env::var_os("KUBECONFIG").filter(|list| !list.is_empty());
    let default = named.map_or_else(|| default_directory().join("kubeconfig"), PathBuf::from);
    if default == kubeconfig {
        return String::new();
    }
    format!(" --kubeconfig {}", isopod_diagnosis::quote(&kubeconfig.to_string_lossy()))
}

/// Returns the first problem of each workload.
fn workload_faults(
    survey: &isopod_diagnosis::Report,
    records: &[&Application],
    flag: &str,
) -> Vec<Fault> {
    let mut faults = Vec::<Fault>::new();
    let mut seen = std::collections::HashSet::new();
    // A node's problem has no namespace, and `cluster status` has reported it.
    for problem in survey.problems.iter().filter(|problem| !problem.namespace.is_empty()) {
        let (namespace, subject) = (&problem.namespace, &problem.subject);
        if seen.insert((namespace, subject)) {
            let cause = isopod_command::output::ellipsis(&problem.problem, PROBLEM_CHARACTERS_MAX);
            let line = format!("{subject}: {cause}: isopod explain{flag} -n {namespace} {subject}");
            let is_own = |it: &&Problem| it.namespace == *namespace && it.subject == *subject;
            let is_starting = survey.problems.iter().filter(is_own).all(is_start);
            // One broken page may last for weeks, so it must not take the key of an outage.
            let kind = if problem.problem.contains(" keeps failing") { "path of " } else { "" };
            let key = format!("{kind}{namespace}/{subject}");
            let subject = owner_of(problem, records);
            let incident = Some(subject.as_ref().map_or_else(|| key.clone(), outage_on_cluster));
            faults.push(Fault { is_starting, incident, subject, ..Fault::new(key, line) });
        }
    }
    faults
}

/// Returns the application that has the object of a problem. Its objects are named after its services.
fn owner_of(problem: &Problem, records: &[&Application]) -> Option<Subject> {
    let (_, object) = problem.subject.split_once('/')?;
    let has_object = |record: &&Application| {
        let mut services = record.releases.iter().flat_map(|release| release.services.keys());
        services.any(|name| format!("{object}-").starts_with(&format!("{}-", object_name(name))))
    };
    let mut owners = records.iter().copied().filter(has_object).map(Subject::from);
    owners.find(|owner| owner.namespace.as_ref() == Some(&problem.namespace))
}

fn outage_on_cluster(Subject { application, namespace }: &Subject) -> String {
    format!("outage of {application} in {}", namespace.as_deref().unwrap_or_default())
}

fn count_pods(flag: &str) -> Result<PodCount> {
    let active = "--field-selector=status.phase!=Succeeded,status.phase!=Failed";
    // For the pods of a lost node, the column READY keeps its last value. Only the condition Ready
    // is updated, so that is what counts.
    let format = r#"--output=jsonpath={range .items[*]}{.status.conditions[?(@.type=="Ready")].status},{.metadata.deletionTimestamp}{"\n"}{end}"#;
    let lines = ask(&["kubectl", "get", "pods", "-A", format, active, WITHOUT_IMAGE_PROBES, flag])?;

    let mut pods = PodCount { ready: 0, total: 0 };
    for (ready, deleted_at) in lines.lines().filter_map(|line| line.split_once(',')) {
        // A pod that is terminating is not meant to be ready.
        if deleted_at.is_empty() {
            pods.total += 1;
            pods.ready += usize::from(ready == "True");
        }
    }
    Ok(pods)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_hides_no_fault() {
        let mut survey = isopod_diagnosis::Report::default();
        for (subject, problem) in [
            ("deployment/web", "container web is still starting"),
            ("deployment/web", "the pod is still starting: its node has not started it yet"),
            ("deployment/db", "container db is still starting"),
            ("deployment/db", "the pod's node is not ready"),
        ] {
            let own = Cause::new(problem, "").of(subject);
            survey.problems.push(Problem { namespace: "a".into(), subject: subject.into(), ..own });
        }

        let faults = workload_faults(&survey, &[], "");
        let found = Vec::from_iter(faults.iter().map(|it| (it.key.as_str(), it.is_starting)));
        assert_eq!(found, [("a/deployment/web", true), ("a/deployment/db", false)]);
    }

    #[test]
    fn one_cause_raises_one_alert() {
        let shop = json!({"name": "shop", "releases": [{"services": {"web": {}, "db": {}}}]});
        let mut shop: Application = serde_json::from_value(shop).expect("a record");
        shop.place = isopod_client::api::apps::Place::Cluster { namespace: "a".into() };
        let mut survey = isopod_diagnosis::Report::default();
        for subject in ["ingress/web--proxy", "service/web", "statefulset/db", "deployment/other"] {
            let own = Cause::new("it fails", "").of(subject);
            survey.problems.push(Problem { namespace: "a".into(), subject: subject.into(), ..own });
        }

        for (own, expected) in [
            (&[][..], &["a/deployment/other", "a/statefulset/db"][..]),
            (
                &["server b is down", "node b is not Ready", "a/data have one copy"],
                &["node b is not Ready"],
            ),
            (
                &["node b is not Ready", "node c is not Ready"],
                &["node b is not Ready", "node c is not Ready"],
            ),
        ] {
            let mut faults = Vec::from_iter(own.iter().map(|line| own_fault(&json!(line))));
            faults.extend(workload_faults(&survey, &[&shop], ""));
            blame_lost_machines(&mut faults);

            let reports = [Report::running("cluster", String::new(), faults, Value::Null)];
            let due = crate::monitor::Ledger::default().observe(&reports, 0, 0);
            assert_eq!(
                Vec::from_iter(due.iter().map(|alert| json!(alert)["key"].clone())),
                expected
            );
        }
    }

    #[test]
    fn a_failed_order_concerns_only_automatic_certificates() {
        let failed = BTreeMap::from([("a.test".to_owned(), "refused".to_owned())]);
        for (source, domain, is_issued, expected) in [
            ("automatic", "a.test", false, &[true][..]),
            ("automatic", "b.test", false, &[]),
            ("secret/host.a.test in isopod-certificates", "a.test", true, &[true]),
            ("secret/own in shop", "a.test", true, &[false]),
        ] {
            let certificate = Certificate {
                source: source.into(),
                domains: vec![domain.into()],
                not_after: is_issued.then(String::new),
                ..Certificate::default()
            };
            let listed = with_failures(vec![certificate], &failed);
            assert_eq!(Vec::from_iter(listed.iter().map(|it| it.error.is_some())), expected);
        }
    }

    #[test]
    fn only_an_unfinished_upgrade_is_noted() {
        for (phase, expected) in
            [("upgrading", Some("upgrade to 2.0: 1 of 3 machines are done")), ("complete", None)]
        {
            let upgrade = json!({"phase": phase, "target": "2.0", "done": 1, "total": 3});
            assert_eq!(upgrade_note(&upgrade).as_deref(), expected);
        }
    }

    #[test]
    fn pods_that_cannot_be_counted_are_not_zero() {
        let status = json!({"servers": [{}], "nodes": [{"ready": true}, {"ready": false}]});
        for (pods, expected) in [
            (Ok(PodCount { ready: 2, total: 3 }), "2 of 3 pods ready"),
            (Err(anyhow::anyhow!("no answer")), "its pods cannot be counted: no answer"),
        ] {
            let expected = format!("1 server, 1 of 2 nodes ready, {expected}");
            assert_eq!(summarize(&status, &pods), expected);
        }
    }
}
