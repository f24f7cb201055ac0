//! The verdict on each of an engine's projects, from the evidence that `isopod status` reports.

use anyhow::Result;
use isopod_app_api::{AppHealth, CertificateHealth, DomainHealth, Finding, HealthFault, Traffic};
use isopod_client::Client;
use isopod_client::api::apps::Place;
use isopod_client::api::proxy::{ProxyQuery, ProxyReport};
use isopod_compose::labels;
use isopod_compose_executor::Labeled;
use isopod_docker_types::ContainerSummary;
use isopod_engine_diagnosis::{Subject, examine, list_all, list_project, name_of};
use serde_json::Value;

use super::{Evidence, is_running, label, left_behind, outage_of};
use crate::engine::in_time;
use crate::health::{Facts, UNREADABLE, finding};
use crate::{applications, proxy};

/// Judges the wanted projects of an engine, also those that are down. `only` narrows them to one.
pub async fn health(
    client: &Client,
    is_wanted: &dyn Fn(&str) -> bool,
    only: Option<&str>,
) -> Result<Vec<AppHealth>> {
    let is_wanted = &|name: &str| is_wanted(name) && only.is_none_or(|only| only == name);
    let mut all = containers_of(client, only).await?;
    all.retain(|container| label(container, labels::PROJECT).is_some_and(is_wanted));
    let evidence = Evidence::gather(client, all, is_wanted, only).await;
    // The evidence has the fault of a proxy that cannot be asked.
    let query = ProxyQuery { names: only.map(|name| vec![name.to_owned()]), health: true };
    let routes = proxy::report(client, &query).await;

    let mut projects = evidence.members_by_project();
    for record in &evidence.applications {
        // The containers that a move has left behind are not the application.
        if record.place != Place::Engine {
            projects.remove(record.name.as_str());
        } else if !record.releases.is_empty() {
            projects.entry(&record.name).or_default();
        }
    }
    let judge = |(name, members): (&&str, &Vec<&Value>)| evidence.judge(name, members, &routes);
    Ok(projects.iter().filter(|(name, _)| is_wanted(name)).map(judge).collect())
}

/// Explains the problems of a project's containers, and looks at no others.
pub async fn findings(client: &Client, name: &str) -> Result<Vec<Finding>> {
    let own = containers_of(client, Some(name)).await?;
    let report = examine(client, &Subject::Compose(name.to_owned(), None), &own).await?;
    Ok(report.into_iter().flat_map(|it| it.problems).map(finding).collect())
}

/// Lists the containers of one project, or of all projects.
async fn containers_of(client: &Client, project: Option<&str>) -> Result<Vec<Value>> {
    let list = async {
        Ok(match project {
            Some(name) => list_project(client, name).await?,
            None => list_all(client).await?,
        })
    };
    let mut all = in_time(list).await?;
    all.retain(|container| label(container, labels::PROJECT).is_some());
    Ok(all)
}

impl Evidence {
    fn judge(&self, name: &str, members: &[&Value], routes: &Result<ProxyReport>) -> AppHealth {
        let record = self.record(name);
        let own = self.all.iter().filter(|it| label(it, labels::PROJECT) == Some(name));
        let own = own.filter_map(|container| ContainerSummary::deserialize(container).ok());
        let containers = Vec::from_iter(own.filter(|container| !container.is_one_off()));
        let jobs = Vec::from_iter(self.jobs.iter().filter(|job| job.project == name).cloned());
        let facts = Facts { record, containers: &containers, jobs: &jobs };

        let mut faults = Vec::new();
        let stopped = left_behind(members, record);
        for container in members {
            let predicate = self.ailment(container).map(|it| it.predicate.as_str());
            let predicate = predicate.or(stopped.contains(container).then_some("is not running"));
            let text = predicate.map(|it| format!("{} {it}", name_of(container)));
            faults.extend(text.map(|it| HealthFault::new(label(container, labels::SERVICE), it)));
        }
        for flaw in record.into_iter().flat_map(|it| applications::flaws(it, &self.all)) {
            faults.push(HealthFault::new(flaw.missing_service(), &flaw.cause.problem));
        }
        let unreadable = self.unreadable.get(name);
        faults.extend(unreadable.map(|_| HealthFault::new(None, UNREADABLE)));
        faults.extend(facts.job_faults());
        let services = facts.services(&faults);

        // The domains of an application that was stopped on purpose are not meant to answer.
        let is_at_rest = faults.is_empty() && !members.iter().any(|it| is_running(it));
        let mut is_down = false;
        for route in self.routes.iter().filter(|_| !is_at_rest) {
            let Some(service) = route.service.strip_prefix(&format!("{name}/")) else { continue };
            faults.push(HealthFault::new(Some(service), &route.fault.line));
            is_down |= route.fault.incident == Some(outage_of(name));
        }

        let mut gaps = Vec::from_iter(unreadable.cloned());
        gaps.extend(self.gap.iter().map(|gap| format!("it cannot be inspected: {gap}")));
        gaps.extend(routes.as_ref().err().map(|it| format!("its domains are unknown: {it:#}")));
        let domains = routes.iter().flat_map(|report| domains(report, name)).collect();
        let name = name.to_owned();
        let health = AppHealth { name, faults, gaps, services, domains, ..AppHealth::default() };

        let is_active = members.iter().any(|it| is_running(it) && self.ailment(it).is_none())
            || members.is_empty() && jobs.iter().any(|job| !job.is_suspended);
        facts.conclude(health, is_active && !is_down)
    }
}

fn domains(report: &ProxyReport, project: &str) -> Vec<DomainHealth> {
    let prefix = format!("{project}/");
    let mut domains = Vec::new();
    for (index, route) in report.status.routes.iter().enumerate() {
        let Some(service) = route.service.strip_prefix(&prefix) else { continue };
        domains.push(DomainHealth {
            host: route.host.clone(),
            path: route.path.clone(),
            url: route.url.clone(),
            service: service.to_owned(),
            certificate: route.certificate.clone().map(|it| CertificateHealth {
                issuer: it.issuer,
                not_after: it.not_after,
                failure: it.failure,
            }),
            traffic: report.health.get(index).map(|it| Traffic {
                requests: it.requests,
                errors: it.errors,
                is_down: it.fault.is_some(),
                is_in_maintenance: it.is_in_maintenance,
            }),
        });
    }
    domains
}

#[cfg(test)]
mod tests {
    use isopod_engine_diagnosis::Ailment;
    use serde_json::json;

    use super::*;

    #[test]
    fn the_verdict_follows_the_faults_that_status_reports() {
        use isopod_app_api::HealthState::{Degraded, Failing, Healthy, Stopped};
        for (states, ailing, expected, faulty) in [
            (["running", "running"], &[][..], Healthy, &[][..]),
            (["exited", "exited"], &[], Stopped, &[]),
            (["running", "exited"], &[], Degraded, &["db"]),
            (["running", "running"], &["web"], Degraded, &["web"]),
            (["running", "running"], &["web", "db"], Failing, &["web", "db"]),
        ] {
            let container = |(service, state)| {
                json!({"Names": [format!("/{service}")], "State": state, "Status": "Exited (137)",
                    "Labels": {labels::PROJECT: "shop", labels::SERVICE: service}})
            };
            let ailment = |name: &&str| Ailment {
                container: (*name).to_owned(),
                predicate: "keeps restarting".to_owned(),
                is_of_project: false,
            };
            let evidence = Evidence {
                all: ["web", "db"].into_iter().zip(states).map(container).collect(),
                ailments: ailing.iter().map(ailment).collect(),
                ..Evidence::default()
            };

            let members = Vec::from_iter(&evidence.all);
            let health = evidence.judge("shop", &members, &Ok(ProxyReport::default()));
            let services =
                Vec::from_iter(health.faults.iter().flat_map(|it| it.service.as_deref()));
            assert_eq!((health.state, &services[..]), (expected, faulty), "{states:?} {ailing:?}");
        }
    }
}
