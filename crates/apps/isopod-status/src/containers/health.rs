//! The verdict on each of an engine's projects, from the evidence that `isopod status` reports.

use anyhow::Result;
use isopod_app_api::{AppHealth, HealthFault, HealthState};
use isopod_client::Client;
use isopod_compose::labels;
use isopod_engine_diagnosis::{list_all, name_of};
use serde_json::Value;

use super::{Evidence, is_running, label, left_behind, outage_of};
use crate::applications;
use crate::engine::in_time;

/// Judges the projects of an engine, or only the one that is named.
pub async fn health(client: &Client, only: Option<&str>) -> Result<Vec<AppHealth>> {
    let is_wanted = |name: Option<&str>| only.is_none() || name == only;
    let mut all = in_time(async { Ok(list_all(client).await?) }).await?;
    all.retain(|container| is_wanted(label(container, labels::PROJECT)));

    let evidence = Evidence::gather(client, all).await;
    let projects = evidence.members_by_project().into_iter();
    let wanted = projects.filter(|(name, _)| is_wanted(Some(name)));
    Ok(wanted.map(|(name, members)| evidence.judge(name, &members)).collect())
}

impl Evidence {
    fn judge(&self, name: &str, members: &[&Value]) -> AppHealth {
        let record = self.record(name);
        let fault = |service: Option<&str>, text: String| HealthFault {
            service: service.map(str::to_owned),
            text,
        };

        let mut faults = Vec::new();
        let stopped = left_behind(members, record);
        for container in members {
            let predicate = self.ailment(container).map(|it| it.predicate.as_str());
            let predicate = predicate.or(stopped.contains(container).then_some("is not running"));
            let text = predicate.map(|it| format!("{} {it}", name_of(container)));
            faults.extend(text.map(|text| fault(label(container, labels::SERVICE), text)));
        }
        let flaws = record.into_iter().flat_map(|it| applications::flaws(it, &self.all));
        faults.extend(flaws.map(|flaw| fault(None, flaw.cause.problem)));
        faults.extend(self.unreadable.get(name).map(|reason| {
            fault(None, format!("its record cannot be read, so no release can begin: {reason}"))
        }));

        let jobs = Vec::from_iter(self.jobs.iter().filter(|job| job.project == name));
        faults.extend(
            jobs.iter().filter_map(|it| Some(fault(Some(&it.service), it.problem.clone()?))),
        );

        // The domains of an application that was stopped on purpose are not meant to answer.
        let is_at_rest = faults.is_empty() && !members.iter().any(|it| is_running(it));
        let mut is_down = false;
        for route in self.routes.iter().filter(|_| !is_at_rest) {
            let Some(service) = route.service.strip_prefix(&format!("{name}/")) else { continue };
            faults.push(fault(Some(service), route.fault.line.clone()));
            is_down |= route.fault.incident == Some(outage_of(name));
        }

        let is_active = members.iter().any(|it| is_running(it) && self.ailment(it).is_none())
            || members.is_empty() && jobs.iter().any(|job| !job.is_suspended);
        let state = match faults.is_empty() {
            _ if record.is_some_and(|it| it.transaction.is_some()) => HealthState::Releasing,
            true if self.gap.is_some() => HealthState::Unknown,
            true if is_active => HealthState::Healthy,
            true => HealthState::Stopped,
            false if is_active && !is_down => HealthState::Degraded,
            false => HealthState::Failing,
        };
        faults.extend(
            self.gap.iter().map(|gap| fault(None, format!("it cannot be inspected: {gap}"))),
        );
        AppHealth { name: name.to_owned(), state, faults }
    }
}

#[cfg(test)]
mod tests {
    use isopod_engine_diagnosis::Ailment;
    use serde_json::json;

    use super::*;

    #[test]
    fn the_verdict_follows_the_faults_that_status_reports() {
        use HealthState::{Degraded, Failing, Healthy, Stopped};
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

            let health = evidence.judge("shop", &Vec::from_iter(&evidence.all));
            let services =
                Vec::from_iter(health.faults.iter().flat_map(|it| it.service.as_deref()));
            assert_eq!((health.state, &services[..]), (expected, faulty), "{states:?} {ailing:?}");
        }
    }
}
