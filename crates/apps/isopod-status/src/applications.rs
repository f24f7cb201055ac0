//! The faults and changes that an application's record shows. No IO.

use isopod_base::times::Timestamp;
use isopod_client::api::apps::{Application, Outcome, Place, Release};
use isopod_command::output::{ago, ellipsis};
use isopod_compose::labels;
use isopod_compose_executor::Labeled;
use isopod_compose_executor::exposure::is_data_image;
use isopod_diagnosis::Cause;
use isopod_docker_types::ContainerSummary;
use isopod_engine_diagnosis::command_advice;
use serde_json::Value;

const CAUSE_CHARACTERS_MAX: usize = 200;
/// Docker's words for a container whose process the runtime could not start.
const START_FAILURE: &str = "failed to create task for container";

/// A fault of an application as a whole.
pub(crate) struct Flaw {
    /// Its identity within the application.
    pub(crate) key: String,
    pub(crate) cause: Cause,
    /// Whether a part of the application does not run because of it.
    pub(crate) is_outage: bool,
}

impl Flaw {
    /// Returns the service, if the flaw is that it has no container.
    pub(crate) fn missing_service(&self) -> Option<&str> {
        self.key.strip_prefix("service ")
    }
}

/// Returns whether an application is meant to run on this engine. `all` lists the engine's containers.
pub(crate) fn is_deployed(application: &Application, all: &[Value]) -> bool {
    application.place == Place::Engine
        && (application.current.is_some() || members(application, all).next().is_some())
}

/// Compares a record with the engine's list of containers.
pub(crate) fn flaws(application: &Application, all: &[Value]) -> Vec<Flaw> {
    // Containers come and go during a release, which reports its own failure.
    if !is_deployed(application, all) || application.transaction.is_some() {
        return Vec::new();
    }

    let mut flaws = Vec::from_iter(failed_release(application));
    flaws.extend(error_rise(application));
    let members = Vec::from_iter(members(application, all));
    let services = application.current_release().into_iter().flat_map(|release| &release.services);
    for (name, _) in services.filter(|(_, service)| service.replicas > 0 && !service.is_job) {
        if !members.iter().any(|it| it["Labels"][labels::SERVICE] == **name) {
            let advice = "Run `isopod up` in its folder. If it is no longer needed, take it out of the \
                          file first, or run `isopod down`.";
            let cause = Cause::new(format!("its service {name} has no container"), advice);
            flaws.push(Flaw { key: format!("service {name}"), cause, is_outage: true });
        }
    }
    // The first reviewed deployment sets `was_sent`, and asks for a decision on each such port.
    if application.is_guarded() && !application.was_sent {
        flaws.extend(members.into_iter().flat_map(open_data_ports));
    }
    flaws
}

/// Returns the flaw of a release that is marked for its errors.
pub(crate) fn error_rise(application: &Application) -> Option<Flaw> {
    let release = isopod_timeline::lasting_error_rise(application, Timestamp::now().seconds())?;
    let problem = format!("after release {}, {}", release.number, release.late_failure);
    let advice = "Run `isopod rollback`, or correct the cause and run `isopod up`.";
    Some(Flaw { key: "errors".into(), cause: Cause::new(problem, advice), is_outage: true })
}

/// Returns the ports at which the whole network reaches a container that holds data.
fn open_data_ports(container: &Value) -> Vec<Flaw> {
    let Ok(container) = ContainerSummary::deserialize(container) else { return Vec::new() };
    let ports =
        container.ports.iter().filter(|it| it.ip == "0.0.0.0" && is_data_image(&container.image));
    let flaw = |number: u16| {
        let problem =
            format!("port {number} of {} is open to the whole network", container.service());
        let advice = format!(
            "Publish it as 127.0.0.1:{number}:…, or as 0.0.0.0:{number}:… if it must stay open, and \
             run `isopod up`."
        );
        Flaw { key: format!("port {number}"), cause: Cause::new(problem, advice), is_outage: false }
    };
    ports.map(|port| flaw(port.public_port)).collect()
}

fn members<'a>(application: &'a Application, all: &'a [Value]) -> impl Iterator<Item = &'a Value> {
    all.iter().filter(|container| {
        let own = &container["Labels"];
        own[labels::PROJECT] == application.name && own[labels::ONE_OFF] != "True"
    })
}

/// Returns the failure of the last release. One that is still returning reports that itself.
pub(crate) fn failed_release(application: &Application) -> Option<Flaw> {
    if application.transaction.is_some() {
        return None;
    }
    let last = application.releases.last().filter(|release| release.outcome == Outcome::Failed)?;
    let cause = ellipsis(&last.cause, CAUSE_CHARACTERS_MAX);
    let problem = format!("its release {} failed{}: {cause}", last.number, age(last));

    let serving = match application.current.filter(|number| *number != last.number) {
        Some(number) => format!("Release {number} runs in its place. "),
        None => String::new(),
    };
    // The return has removed the container that could not start, so only its error is left to explain.
    let is_start_failure = last.cause.contains(START_FAILURE);
    let advice = match command_advice(&last.cause) {
        Some(check) if is_start_failure => format!("{serving}{check} Then run `isopod up` again."),
        _ => format!("{serving}Correct the cause, and run `isopod up` again."),
    };
    Some(Flaw { key: "release".into(), cause: Cause::new(problem, advice), is_outage: false })
}

/// Describes the release that runs, and how it differs from the last good one before it.
pub(crate) fn last_change(application: &Application) -> Option<String> {
    let current = application.current_release()?;
    let mut line =
        format!("Last change of {}{}: release {}", application.name, age(current), current.number);
    if !current.author.name.is_empty() {
        line += &format!(" by {}", current.author.name);
    }

    let differences = isopod_timeline::differences(application, current);
    if !differences.is_empty() {
        line += &format!(": {}", differences.join(", "));
    }
    Some(line + ".")
}

/// Returns a space and the time since a release, or nothing if that is not known.
fn age(release: &Release) -> String {
    let time = Timestamp::parse(&release.author.time);
    time.map(|time| format!(" {}", ago(time).to_lowercase())).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_servers_open_database_is_reported_until_a_deployment_has_decided() {
        for (image, address, was_sent, expected) in [
            ("postgres:17", "0.0.0.0", false, 1),
            ("postgres:17", "0.0.0.0", true, 0),
            ("postgres:17", "127.0.0.1", false, 0),
            ("nginx", "0.0.0.0", false, 0),
        ] {
            let mut application =
                Application { was_sent, current: Some(1), ..Application::new("shop") };
            application.releases.push(Release { number: 1, ..Release::default() });
            application.inventory.is_remote = true;
            let all = [json!({"Image": image, "Labels": {labels::PROJECT: "shop"},
                "Ports": [{"IP": address, "PublicPort": 5432}]})];
            assert_eq!(flaws(&application, &all).len(), expected, "{image}, {address}, {was_sent}");
        }
    }

    /// Returns a shop whose second release, with a new image for `web`, runs.
    fn shop() -> Application {
        let release = |number: u64| {
            json!({"number": number, "outcome": "good", "author": {"name": "ann@laptop"}, "services": {
                "web": {"image_id": number.to_string(), "replicas": 1},
                "spare": {"replicas": 0},
                "migrate": {"replicas": 1, "is_job": true}}})
        };
        let record = json!({"name": "shop", "current": 2, "releases": [release(1), release(2)]});
        serde_json::from_value(record).expect("a record")
    }

    fn fail(application: &mut Application) {
        let cause = "web is unhealthy".into();
        application.releases.push(Release {
            number: 3,
            outcome: Outcome::Failed,
            cause,
            ..Release::default()
        });
    }

    #[test]
    fn a_release_whose_command_could_not_run_keeps_its_advice() {
        for (cause, expected) in [
            ("failed to create task for container: exec: \"/a\": permission denied", "executable"),
            ("cannot pull web: permission denied", "Correct the cause"),
        ] {
            let mut application = shop();
            fail(&mut application);
            application.releases[2].cause = cause.into();

            let advice = failed_release(&application).expect("a flaw").cause.advice;
            assert!(advice.contains(expected), "{advice}");
        }
    }

    #[test]
    fn a_record_shows_failed_releases_and_missing_services() {
        type Change = fn(&mut Application, &mut Vec<Value>);
        let cases: &[(Change, &str)] = &[
            (|_, _| {}, ""),
            (|it, _| fail(it), "its release 3 failed: web is unhealthy"),
            (|_, all| all.clear(), "its service web has no container"),
            (
                |it, _| {
                    it.releases[1].author.time = Timestamp::now().rfc3339();
                    it.releases[1].late_failure = "its errors rose to 9 %".into();
                },
                "after release 2, its errors rose to 9 %",
            ),
            (
                |_, all| all[0]["Labels"][labels::ONE_OFF] = "True".into(),
                "its service web has no container",
            ),
            (|it, _| it.releases[0].outcome = Outcome::Failed, ""),
            (
                |it, all| {
                    fail(it);
                    it.current = None;
                    all.clear();
                },
                "",
            ),
            (
                |it, all| {
                    it.place = Place::Cluster { namespace: "shop".into() };
                    all.clear();
                },
                "",
            ),
        ];
        for (index, (change, expected)) in cases.iter().enumerate() {
            let mut application = shop();
            let mut all =
                vec![json!({"Labels": {labels::PROJECT: "shop", labels::SERVICE: "web"}})];
            change(&mut application, &mut all);

            let problems = flaws(&application, &all).into_iter().map(|flaw| flaw.cause.problem);
            assert_eq!(String::from_iter(problems), *expected, "case {index}");
        }
    }

    #[test]
    fn the_last_change_is_that_of_the_release_that_runs() {
        let mut application = shop();
        fail(&mut application);
        assert_eq!(
            last_change(&application).as_deref(),
            Some("Last change of shop: release 2 by ann@laptop: a new image for web.")
        );
    }
}
