//! The part `cluster` of `status`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use isopod_app_cluster::visitors::Reachability;
use isopod_app_cluster::{BlockedIngress, Overview, WorkloadVerdict};
use isopod_client::api::apps::Application;
use isopod_diagnosis::{Cause, Certificate, Problem};
use isopod_kube_client::{Query, default_data_directory};
use isopod_kube_diagnosis::Coverage;
use isopod_kube_operations::health::{self, Health};
use isopod_kube_operations::objects;
use isopod_kube_operations::status::Members;
use isopod_kube_types::lean::Pod;
use isopod_kube_workload::object_name;
use serde::Serialize;
use serde_json::json;

use crate::block_on;
use crate::cluster_access::{Cluster, address, data_directory, in_time, kubeconfig};
use crate::parts::{TIMEOUT, daemon};
use crate::processes::Process;
use crate::status::{Fault, Report, State, Subject, count};

/// The time for judging the applications, each of whose sites may take 8 s to fail.
const OVERVIEW_TIMEOUT: Duration = Duration::from_secs(30);
const PROBLEM_CHARACTERS_MAX: usize = 200;
/// Leaves out the pods through which isopod makes a node fetch an image. They are never ready.
const WITHOUT_IMAGE_PROBES: &str = "!isopod.io/image-probe";

/// The pods that are ready, and all that should be.
#[derive(Serialize)]
struct PodCount {
    ready: usize,
    total: usize,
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

    match block_on(in_time(OVERVIEW_TIMEOUT, BlockedIngress::find_at(&address(server)))) {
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
    block_on(examine(server)).unwrap_or_else(|error| {
        let cause = match server.is_accessible() {
            true => isopod_base::chain(error.as_ref()).to_string(),
            false => "it belongs to another user; use sudo".to_owned(),
        };
        Report::new("cluster", State::Unknown, format!("server (process {}): {cause}", server.pid))
    })
}

async fn examine(server: &Process) -> Result<Report> {
    let cluster = Cluster::open(&address(server))?;
    let client = cluster.client();
    let health = async { Ok(Health::examine(client, Members::fetch(client).await?).await?) };
    let health = in_time(TIMEOUT, health).await?;

    let mut faults = Vec::new();
    let (certificates, pods, reachability) = tokio::join!(
        examine_workloads(&cluster, server, &mut faults),
        count_pods(&cluster),
        in_time(OVERVIEW_TIMEOUT, Reachability::examine(client))
    );
    faults.extend(reachability.iter().flat_map(|it| visitor_faults(it, &health)));
    let faults = blame_lost_machines(&health.problems, faults);

    let mut details = health.to_json();
    // If the count has failed, the field is null and the summary gives the cause.
    details["pods"] = json!(pods.as_ref().ok());
    let mut report = Report::running("cluster", summarize(&health, &pods), faults, details);

    report.notes.extend(health.advice());
    match reachability {
        Ok(reachability) => report.notes.extend(single_address_note(&reachability)),
        Err(error) => {
            report.notes.push(format!("the addresses of its domains cannot be examined: {error}"));
            report.is_partial = true;
        }
    }
    if health.members.servers.len() == 2 {
        report.notes.push("two servers stop when either fails: isopod cluster add".to_owned());
    }
    let upgrade = health.upgrade_note().filter(|_| health.is_upgrading());
    report.notes.extend(upgrade.map(|note| format!("upgrade to {note}")));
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
    Ok(report)
}

/// Returns the providers' failures, and a fault for each lost machine to which DNS still sends visitors.
fn visitor_faults(
    Reachability { domains, problems }: &Reachability,
    health: &Health,
) -> Vec<Fault> {
    let mut faults = Vec::from_iter(problems.iter().cloned().map(Fault::plain));
    for node in health.nodes.iter().filter(|node| !node.ready) {
        let name = &node.name;
        let own = domains.iter().filter(|(_, machines)| machines.contains(name));
        let own = Vec::from_iter(own.map(|(domain, _)| domain.as_str()));
        if !own.is_empty() {
            let line = format!(
                "DNS sends visitors of {} to {name}, which is down: point it to the other machines",
                some_of(&own)
            );
            let fault = Fault::new(format!("DNS points at {name}"), line);
            faults.push(fault.of_incident(format!("loss of {name}")));
        }
    }
    faults
}

fn single_address_note(Reachability { domains, .. }: &Reachability) -> Option<String> {
    let single = domains.iter().filter(|(_, machines)| machines.len() == 1);
    let single = Vec::from_iter(single.map(|(domain, _)| domain.as_str()));
    (!single.is_empty())
        .then(|| format!("DNS has only one machine for {}: add the others", some_of(&single)))
}

/// Names the first of some domains, and counts the others.
fn some_of(domains: &[&str]) -> String {
    match domains {
        [first, _, ..] => format!("{first} and {}", count(domains.len() - 1, "other domain")),
        _ => domains.concat(),
    }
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

/// Returns the faults of the machines, and then `others`. A lost machine and the outages that begin
/// with it make one incident.
fn blame_lost_machines(problems: &[health::Problem], others: Vec<Fault>) -> Vec<Fault> {
    let loss_of = |problem: &health::Problem| match problem {
        health::Problem::ServerDown(name) | health::Problem::NodeNotReady(name) => {
            Some(format!("loss of {name}"))
        }
        health::Problem::NoQuorum | health::Problem::Volumes(_) => None,
    };
    let first_loss = problems.iter().find_map(loss_of);
    let blame = |fault: Fault| match &first_loss {
        Some(loss) if fault.incident.is_some() => fault.of_incident(loss),
        _ => fault,
    };

    let translate = |problem: &health::Problem| {
        let line = problem.to_string();
        // The end of "VOLUMES have one copy, …" changes while the standby catches up. Only its start
        // is the key, so that it remains a single fault.
        match (loss_of(problem), line.split_once(" have one copy")) {
            (Some(loss), _) => Fault::plain(line).of_incident(loss),
            (None, Some((volumes, _))) => {
                blame(Fault::new(volumes, line.clone()).of_incident(volumes))
            }
            (None, None) => Fault::plain(line),
        }
    };
    problems.iter().map(translate).chain(others.into_iter().map(blame)).collect()
}

/// Adds the faults of workloads, jobs and releases, and returns the certificates of Ingresses.
/// The faults that were found before a failure stay.
async fn examine_workloads(
    cluster: &Cluster,
    server: &Process,
    faults: &mut Vec<Fault>,
) -> Result<Vec<Certificate>> {
    let mut survey = cluster.diagnose(None, Coverage::Availability).await?;

    let overview = in_time(OVERVIEW_TIMEOUT, Overview::read(&address(server))).await;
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

/// Returns the line about servers, nodes and pods.
fn summarize(Health { members, nodes, .. }: &Health, pods: &Result<PodCount>) -> String {
    let servers = count(members.servers.len(), "server");
    let ready_nodes = nodes.iter().filter(|node| node.ready).count();
    let pods = match pods {
        Ok(PodCount { ready, total }) => format!("{ready} of {} ready", count(*total, "pod")),
        Err(error) => format!("its pods cannot be counted: {error}"),
    };
    format!("{servers}, {ready_nodes} of {} ready, {pods}", count(nodes.len(), "node"))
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
    let default = named.map_or_else(|| default_data_directory().join("kubeconfig"), PathBuf::from);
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

async fn count_pods(cluster: &Cluster) -> Result<PodCount> {
    let query = Query { labels: WITHOUT_IMAGE_PROBES.to_owned(), ..Query::default() };
    let list = async { Ok(objects::list::<Pod>(cluster.client(), &query).await?) };
    let mut pods = in_time(TIMEOUT, list).await?;

    pods.retain(Pod::is_active);
    Ok(PodCount { ready: pods.iter().filter(|pod| pod.is_ready()).count(), total: pods.len() })
}

#[cfg(test)]
mod tests {
    use isopod_kube_operations::status::Node;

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

        let down = |name: &str| health::Problem::ServerDown(name.into());
        let unready = |name: &str| health::Problem::NodeNotReady(name.into());
        let one_copy = health::Problem::Volumes("a/data have one copy".into());
        for (own, expected) in [
            (vec![], &["a/deployment/other", "a/statefulset/db"][..]),
            (vec![down("b"), unready("b"), one_copy], &["node b is not Ready"]),
            (vec![unready("b"), unready("c")], &["node b is not Ready", "node c is not Ready"]),
        ] {
            let faults = blame_lost_machines(&own, workload_faults(&survey, &[&shop], ""));

            let reports = [Report::running("cluster", String::new(), faults, json!(null))];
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
    fn pods_that_cannot_be_counted_are_not_zero() {
        let nodes = [true, false].map(|ready| Node { ready, ..Node::default() }).into();
        let health = Health { nodes, ..Health::default() };
        for (pods, expected) in [
            (Ok(PodCount { ready: 2, total: 3 }), "2 of 3 pods ready"),
            (Err(anyhow::anyhow!("no answer")), "its pods cannot be counted: no answer"),
        ] {
            let expected = format!("0 servers, 1 of 2 nodes ready, {expected}");
            assert_eq!(summarize(&health, &pods), expected);
        }
    }
}
