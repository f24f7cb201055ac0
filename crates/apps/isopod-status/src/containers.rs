//! The parts `containers` and `projects` of `isopod status`.

pub(crate) mod health;

use std::collections::BTreeMap;

use isopod_client::Client;
use isopod_client::api::apps::{Application, ServiceKind};
use isopod_compose::labels;
use isopod_engine_diagnosis::{Ailment, name_of, survey};
use isopod_yaml::lenient::text;
use serde_json::{Value, json};

use crate::engine::in_time;
use crate::proxy::SiteFault;
use crate::sites::{Routes, Sites};
use crate::status::{Fault, Report, State, count};
use crate::{applications, sites};

/// Marks the containers of `isopod backup verify`, whose result the part `backup` reports.
const TRIAL_LABEL: &str = "isopod.io/backup-trial";

/// The facts about an engine's containers.
#[derive(Debug, Default)]
pub(crate) struct Evidence {
    /// The engine's list of containers.
    all: Vec<Value>,
    ailments: Vec<Ailment>,
    applications: Vec<Application>,
    jobs: Vec<isopod_compose::jobs::Job>,
    /// The reason why a record cannot be read, by the application's name.
    unreadable: BTreeMap<String, String>,
    routes: Vec<SiteFault>,
    /// The failure of the last backup, which concerns every application.
    pub(crate) failed_backup: Option<Fault>,
    /// The reason why `ailments` or `applications` could not be gathered.
    gap: Option<String>,
}

impl Evidence {
    /// Examines the containers of `all` that belong to a wanted project, or to none. If `only` one
    /// project is wanted, the engine is asked about no other.
    pub(crate) async fn gather(
        client: &Client,
        mut all: Vec<Value>,
        is_wanted: &dyn Fn(&str) -> bool,
        only: Option<&str>,
    ) -> Self {
        all.retain(|container| label(container, TRIAL_LABEL).is_none());
        all.retain(|container| label(container, labels::PROJECT).is_none_or(is_wanted));
        let mut evidence = Self { all, ..Self::default() };

        let inspect = async {
            // The containers are worth judging even without the records.
            let listing = crate::explain::records(client, only).await;
            let records = listing.as_ref().map_or(&[][..], |it| &it.records);
            evidence.ailments = survey(client, &evidence.all, records).await?;

            let listing = listing?;
            evidence.applications = listing.records;
            evidence.applications.retain(|application| is_wanted(&application.name));
            evidence.unreadable = listing.unreadable;
            evidence.jobs = crate::jobs::on_engine(client, only, &evidence.all).await?;
            Ok(())
        };
        if let Err(error) = in_time(inspect).await {
            evidence.gap = Some(isopod_base::chain(error.as_ref()).to_string());
        }

        let containers = Vec::from_iter(&evidence.all);
        let routes = only.map_or(Routes::All, Routes::OfProject);
        evidence.routes = Sites::examine(client, &containers, routes).await.faults;
        evidence.routes.retain(|it| is_wanted(it.service.split('/').next().unwrap_or_default()));
        evidence
    }

    /// Returns the faults of the proxy itself, and of routes whose containers are gone.
    pub(crate) fn proxy_faults(&self) -> impl Iterator<Item = Fault> {
        let has_container =
            |service: &str| self.all.iter().any(|it| sites::service_of(it) == service);
        let orphans = self.routes.iter().filter(move |it| !has_container(&it.service));
        orphans.map(|it| it.fault.clone())
    }

    pub(crate) fn containers(&self, program: &str) -> Option<Report> {
        let mut faults = Vec::new();
        for container in &self.all {
            let name = name_of(container);
            let explain = format!("{program} explain {name}");

            let ailment = self.ailment(container).filter(|it| !it.is_of_project);
            let line = ailment.map(|it| format!("{name} {}: {explain}", it.predicate));
            let incident = || outage_of(label(container, labels::PROJECT).unwrap_or(name));
            let fault = line.map(|line| Fault::new(name, line).of_incident(incident()));
            let record = label(container, labels::PROJECT).and_then(|it| self.record(it));
            faults.extend(fault.map(|it| Fault { subject: record.map(Into::into), ..it }));
            faults.extend(self.route_faults(|service| service == name, &explain));
        }

        let running = self.all.iter().filter(|it| is_running(it)).count();
        let summary = format!("{running} of {} running", self.all.len());
        let details = json!({"running": running, "total": self.all.len()});
        let report = Report::running("containers", summary, faults, details);
        (!self.all.is_empty()).then(|| self.with_gap(report))
    }

    pub(crate) fn projects(&self, program: &str) -> Option<Report> {
        let projects = self.members_by_project();
        let (mut faults, mut others, mut details) = (Vec::new(), Vec::new(), Vec::new());
        let mut unsaved = Vec::new();
        for (name, members) in &projects {
            let running = members.iter().filter(|it| is_running(it)).count();
            let line = format!("{name}: {running} of {} running", members.len());
            let explain = format!("{program} explain compose/{name}");

            let mut own = Vec::new();
            if self.is_degraded(name, members) {
                // If all of them run, the count alone would read like good news.
                let remark = if running == members.len() { ", but with a fault" } else { "" };
                let fault = Fault::new(*name, format!("{line}{remark}: {explain}"));
                own.push(fault.of_incident(outage_of(name)));
            }
            own.extend(self.application_faults(name, &explain));
            own.extend(crate::jobs::faults(&self.jobs, name, program));
            own.extend(self.unreadable.get(*name).map(|reason| {
                let key = format!("{name}: record");
                Fault::new(&key, format!("{key} cannot be read, so no release can begin: {reason}"))
            }));
            own.extend(self.route_faults(|it| it.starts_with(&format!("{name}/")), &explain));

            let lacks_backup =
                self.failed_backup.is_some() && self.applications.iter().any(|it| it.name == *name);
            unsaved.extend(lacks_backup.then_some(*name));

            let is_degraded = !own.is_empty() || lacks_backup;
            details.push(json!({"name": name, "running": running, "total": members.len(), "degraded": is_degraded}));
            others.extend((!is_degraded).then_some(line));
            let subject = self.record(name).map(Into::into);
            faults.extend(own.into_iter().map(|it| Fault { subject: subject.clone(), ..it }));
        }

        // One line for all makes one alert.
        if let Some(failure) = self.failed_backup.as_ref().filter(|_| !unsaved.is_empty()) {
            let line = format!("{}: {}", unsaved.join(", "), failure.line);
            faults.push(Fault { key: "backup".to_owned(), line, ..failure.clone() });
        }

        let mut report =
            Report::running("projects", count(projects.len(), "project"), faults, details.into());
        report.notes.extend(others);
        (!projects.is_empty()).then(|| self.with_gap(report))
    }

    /// Groups the containers of services. One that `compose run` made has shown its result already.
    fn members_by_project(&self) -> BTreeMap<&str, Vec<&Value>> {
        let mut members = BTreeMap::<&str, Vec<&Value>>::new();
        for container in self.all.iter().filter(|it| label(it, labels::ONE_OFF) != Some("True")) {
            if let Some(project) = label(container, labels::PROJECT) {
                let own = members.entry(project).or_default();
                own.extend((!crate::jobs::is_scheduled(container)).then_some(container));
            }
        }

        let deployed =
            self.applications.iter().filter(|it| applications::is_deployed(it, &self.all));
        deployed.for_each(|application| _ = members.entry(&application.name).or_default());
        self.unreadable.keys().for_each(|name| _ = members.entry(name).or_default());
        members
    }

    fn is_degraded(&self, project: &str, members: &[&Value]) -> bool {
        members.iter().any(|it| self.ailment(it).is_some())
            || !left_behind(members, self.record(project)).is_empty()
    }

    fn record(&self, project: &str) -> Option<&Application> {
        self.applications.iter().find(|application| application.name == project)
    }

    /// Returns a container's fault. A scheduled run is judged with its job.
    fn ailment(&self, container: &Value) -> Option<&Ailment> {
        let ailment = self.ailments.iter().find(|it| it.container == name_of(container));
        ailment.filter(|_| !crate::jobs::is_scheduled(container))
    }

    fn application_faults(&self, name: &str, explain: &str) -> Vec<Fault> {
        let record = self.record(name).into_iter();
        let flaws = record.flat_map(|application| applications::flaws(application, &self.all));
        let fault = |flaw: applications::Flaw| {
            let line = format!("{name}: {}: {explain}", flaw.cause.problem);
            let incident = flaw.is_outage.then(|| outage_of(name));
            Fault { incident, ..Fault::new(format!("{name}: {}", flaw.key), line) }
        };
        flaws.map(fault).collect()
    }

    fn route_faults(&self, is_own: impl Fn(&str) -> bool, explain: &str) -> Vec<Fault> {
        let own = self.routes.iter().filter(|it| is_own(&it.service)).map(|it| &it.fault);
        own.map(|fault| Fault { line: format!("{}: {explain}", fault.line), ..fault.clone() })
            .collect()
    }

    /// Keeps containers and projects that could not be inspected from looking healthy.
    fn with_gap(&self, mut report: Report) -> Report {
        let Some(gap) = &self.gap else { return report };

        report.notes.push(format!("they cannot be inspected: {gap}"));
        report.is_partial = true;
        if report.state == State::Running {
            report.state = State::Unknown;
        }
        report
    }
}

/// Returns the incident of the faults by which a project, or a container without one, does not work.
pub(crate) fn outage_of(application: &str) -> String {
    format!("outage of {application}")
}

/// Returns the containers of a project's services that should run like the others, and do not. A project
/// without a running container may have been stopped on purpose.
pub(crate) fn left_behind<'a>(
    members: &[&'a Value],
    record: Option<&Application>,
) -> Vec<&'a Value> {
    let is_service =
        |it: &&Value| label(it, labels::ONE_OFF) != Some("True") && !crate::jobs::is_scheduled(it);
    let members = Vec::from_iter(members.iter().copied().filter(is_service));
    if !members.iter().any(|it| is_running(it)) {
        return Vec::new();
    }

    let kind = |container: &Value| {
        let services = &record?.current_release()?.services;
        Some(services.get(label(container, labels::SERVICE)?)?.policy.kind)
    };
    let is_missing = |it: &&Value| {
        !is_running(it) && (kind(it) == Some(ServiceKind::Server) || !has_finished(it, &members))
    };
    members.iter().copied().filter(is_missing).collect()
}

fn label<'a>(container: &'a Value, key: &str) -> Option<&'a str> {
    container["Labels"][key].as_str()
}

fn is_running(container: &Value) -> bool {
    container["State"] == "running"
}

/// Returns whether a container has done its work. A restore creates a migration without running it,
/// since the data has its result, so one that a running service waits for counts too.
fn has_finished(container: &Value, members: &[&Value]) -> bool {
    let service = label(container, labels::SERVICE).unwrap_or_default();
    let entry = format!("{service}:service_completed_successfully");
    let waits = |other: &&Value| {
        let mut entries = label(other, labels::DEPENDS_ON).unwrap_or_default().split(',');
        is_running(other) && entries.any(|it| it.starts_with(&entry))
    };

    text(&container["Status"]).starts_with("Exited (0)")
        || container["State"] == "created" && members.iter().any(waits)
}

#[cfg(test)]
mod tests {
    use isopod_client::api::ProxyRoute;

    use super::*;

    /// Returns the project `shop` with the services `web` and `job`.
    fn shop(statuses: [&str; 2]) -> Evidence {
        let member = |(service, status): (&str, &str)| {
            let state = status.split(' ').next().unwrap_or_default().replace("Up", "running");
            json!({"Names": [format!("/shop-{service}-1")], "State": state.to_lowercase(), "Status": status,
                "Labels": {labels::PROJECT: "shop", labels::SERVICE: service}})
        };
        Evidence {
            all: ["web", "job"].into_iter().zip(statuses).map(member).collect(),
            ..Evidence::default()
        }
    }

    fn project_state(evidence: &Evidence) -> State {
        evidence.projects("isopod").expect("a report").state
    }

    #[test]
    fn a_project_is_degraded_unless_it_runs_or_was_stopped() {
        for (statuses, expected) in [
            (["Up 1 hour", "Exited (0) now"], State::Running),
            (["Up 1 hour", "Exited (143) now"], State::Degraded),
            (["Up 1 hour", "Created"], State::Degraded),
            (["Exited (137) now", "Exited (143) now"], State::Running),
        ] {
            assert_eq!(project_state(&shop(statuses)), expected, "{statuses:?}");
        }
    }

    #[test]
    fn an_exit_with_0_is_a_fault_of_a_server_only() {
        for (kind, expected) in [("server", State::Degraded), ("worker", State::Running)] {
            let release = json!({"number": 1, "services": {"web": {"policy": {"kind": kind}}}});
            let record = json!({"name": "shop", "current": 1, "releases": [release]});
            let mut evidence = shop(["Exited (0) now", "Up 1 hour"]);
            evidence.applications.push(serde_json::from_value(record).expect("a record"));
            assert_eq!(project_state(&evidence), expected, "{kind}");
        }
    }

    #[test]
    fn a_restored_migration_and_a_failed_command_are_no_faults() {
        let mut restored = shop(["Up 1 hour", "Created"]);
        restored.all[0]["Labels"][labels::DEPENDS_ON] =
            "job:service_completed_successfully:false".into();
        assert_eq!(project_state(&restored), State::Running);

        let mut by_hand = shop(["Up 1 hour", "Exited (1) now"]);
        by_hand.all[1]["Labels"][labels::ONE_OFF] = "True".into();
        assert_eq!(project_state(&by_hand), State::Running);
    }

    #[test]
    fn a_project_whose_containers_run_is_degraded_by_an_ailment_or_a_route() {
        let mut evidence = shop(["Up 1 hour", "Up 1 hour"]);
        let fault = Fault::plain("https://a.test/: GET answers 502".into());
        evidence.routes = vec![SiteFault::new("shop2/web", fault.clone(), "")];
        assert_eq!(project_state(&evidence), State::Running);

        evidence.routes = vec![SiteFault::new("shop/web", fault, "")];
        let notes = evidence.projects("isopod").expect("a report").notes;
        assert_eq!(notes, ["https://a.test/: GET answers 502: isopod explain compose/shop"]);

        evidence.routes.clear();
        evidence.ailments.push(Ailment {
            container: "shop-web-1".into(),
            predicate: "is ill".into(),
            is_of_project: false,
        });
        assert_eq!(project_state(&evidence), State::Degraded);
        let notes = evidence.containers("isopod").expect("a report").notes;
        assert_eq!(notes, ["shop-web-1 is ill: isopod explain shop-web-1"]);
    }

    #[test]
    fn a_crash_raises_one_alert() {
        let mut evidence = shop(["Restarting (1) now", "Up 1 hour"]);
        evidence.ailments.push(Ailment {
            container: "shop-web-1".into(),
            predicate: "keeps restarting".into(),
            is_of_project: false,
        });
        for url in ["https://a.test/", "https://b.test/"] {
            let route =
                ProxyRoute { url: url.into(), service: "shop/web".into(), ..ProxyRoute::default() };
            evidence.routes.push(SiteFault::of_requests(&route, format!("{url} is down")));
        }

        let reports = [evidence.containers("isopod"), evidence.projects("isopod")]
            .map(|it| it.expect("a report"));
        assert_eq!(reports.each_ref().map(|it| it.faults.len()), [1, 3]);
        let due = crate::monitor::Ledger::default().observe(&reports, 0, 0);
        assert_eq!(
            Vec::from_iter(due.iter().map(|alert| alert.line("a"))),
            ["Problem on a: containers: shop-web-1 keeps restarting: isopod explain shop-web-1"]
        );
    }

    #[test]
    fn a_failed_backup_degrades_each_application() {
        let mut evidence = shop(["Up 1 hour"; 2]);
        evidence.failed_backup = Some(Fault::plain("the last backup failed".into()));
        evidence
            .applications
            .push(serde_json::from_value(json!({"name": "shop"})).expect("a record"));

        let report = evidence.projects("isopod").expect("a report");
        assert_eq!(report.notes, ["shop: the last backup failed"]);
        assert_eq!(report.details[0]["degraded"], true);
    }

    #[test]
    fn containers_and_projects_that_cannot_be_inspected_are_unknown() {
        let evidence = Evidence { gap: Some("no answer".into()), ..shop(["Up 1 hour"; 2]) };
        assert_eq!(evidence.containers("isopod").map(|it| it.state), Some(State::Unknown));
        assert_eq!(project_state(&evidence), State::Unknown);
    }

    #[test]
    fn a_damaged_record_is_reported_without_containers() {
        let evidence = Evidence {
            unreadable: [("shop".into(), "damaged".into())].into(),
            ..Evidence::default()
        };
        assert_eq!(project_state(&evidence), State::Degraded);
    }
}
