//! Honours `depends_on` when a restore starts containers. The engine knows nothing of it, and an
//! application that starts while its database is still recovering may crash until that is over.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use isopod_docker_types::{ContainerSummary, Filters};

use super::Session;
use crate::engine::{PROJECT_LABEL, SERVICE_LABEL, is_one_off, summary_name};
use crate::output::{note, warn};

/// Its value is a list of `SERVICE:CONDITION:RESTART`, separated by commas.
const DEPENDS_ON_LABEL: &str = "com.docker.compose.depends_on";
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(super) struct Dependencies {
    by_container: BTreeMap<String, Vec<Dependency>>,
    /// The containers that were waited for already, so that each delays the restore only once.
    awaited: BTreeSet<String>,
}

struct Dependency {
    container: String,
    must_be_healthy: bool,
}

impl Dependencies {
    /// Reads the labels of the engine's containers. A failure only warns, since they can still start.
    pub(super) fn read(session: &Session<'_>) -> Self {
        let engine = session.engine;
        let listed = engine.run(engine.client.containers().list(true, &Filters::default()));
        match listed {
            Ok(containers) => Self::new(&containers),
            Err(error) => {
                warn(format!("depends_on is ignored: cannot list the containers: {error}"));
                Self::default()
            }
        }
    }

    fn new(containers: &[ContainerSummary]) -> Self {
        let entries = containers
            .iter()
            .map(|it| (summary_name(it).to_owned(), dependencies_of(it, containers)));
        Self { by_container: entries.collect(), awaited: BTreeSet::new() }
    }

    /// Returns a container's direct and indirect dependencies, each after its own.
    pub(super) fn in_start_order(&self, name: &str) -> Vec<String> {
        let mut order = Vec::new();
        self.visit(name, &mut BTreeSet::from([name.to_owned()]), &mut order);
        order
    }

    fn visit(&self, name: &str, seen: &mut BTreeSet<String>, order: &mut Vec<String>) {
        for dependency in self.by_container.get(name).into_iter().flatten() {
            if seen.insert(dependency.container.clone()) {
                self.visit(&dependency.container, seen, order);
                order.push(dependency.container.clone());
            }
        }
    }

    /// Waits for a container's `service_healthy` dependencies, and warns of those that fail.
    pub(super) fn wait(&mut self, session: &Session<'_>, name: &str) {
        for dependency in self.by_container.get(name).into_iter().flatten() {
            if dependency.must_be_healthy
                && self.awaited.insert(dependency.container.clone())
                && let Err(error) = await_health(session, &dependency.container)
            {
                let other = &dependency.container;
                warn(format!("container/{name} starts without container/{other}: {error:#}"));
            }
        }
    }
}

fn dependencies_of(container: &ContainerSummary, all: &[ContainerSummary]) -> Vec<Dependency> {
    let project = container.labels.get(PROJECT_LABEL);
    let entries = container.labels.get(DEPENDS_ON_LABEL).map_or("", String::as_str);

    let mut dependencies = Vec::new();
    for entry in entries.split(',') {
        let mut fields = entry.split(':');
        let service = fields.next().unwrap_or_default();
        let must_be_healthy = fields.next() == Some("service_healthy");

        for other in all {
            let is_replica = other.labels.get(PROJECT_LABEL) == project
                && other.labels.get(SERVICE_LABEL).is_some_and(|it| it == service)
                && !is_one_off(&other.labels);
            if is_replica {
                let container = summary_name(other).to_owned();
                dependencies.push(Dependency { container, must_be_healthy });
            }
        }
    }
    dependencies
}

/// Waits for the first verdict of a container's health check, if it has one.
fn await_health(session: &Session<'_>, name: &str) -> Result<()> {
    let began = Instant::now();
    let mut is_announced = false;
    loop {
        let state = session.engine.find_container(name)?.context("it was removed")?.state;
        ensure!(state.running && !state.restarting, "it is not running");
        let Some(health) = state.health else { return Ok(()) };
        if health.status == "healthy" {
            return Ok(());
        }

        ensure!(health.status != "unhealthy", "it is unhealthy");
        ensure!(
            began.elapsed() < session.settings.verify_timeout,
            "it is not healthy, and verify-timeout is over"
        );
        if !is_announced {
            note(format!("Waiting for container/{name} to be healthy"));
            is_announced = true;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn dependencies_are_those_of_the_same_project_and_come_first() -> Result<()> {
        let container = |project: &str, service: &str, depends_on: &str| {
            let labels = json!({
                PROJECT_LABEL: project, SERVICE_LABEL: service, DEPENDS_ON_LABEL: depends_on,
            });
            json!({"Names": [format!("/{project}-{service}")], "Labels": labels})
        };
        let containers: Vec<ContainerSummary> = serde_json::from_value(json!([
            container("shop", "web", "api:service_started:false"),
            container("shop", "api", "db:service_healthy:true,gone:service_healthy:false"),
            container("shop", "db", ""),
            container("blog", "db", "db:service_started:false"),
        ]))?;
        let dependencies = Dependencies::new(&containers);

        assert_eq!(dependencies.in_start_order("shop-web"), ["shop-db", "shop-api"]);
        assert!(dependencies.in_start_order("blog-db").is_empty());
        assert!(dependencies.by_container["shop-api"][0].must_be_healthy);
        assert!(!dependencies.by_container["shop-web"][0].must_be_healthy);
        Ok(())
    }
}
