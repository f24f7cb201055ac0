//! Waits until a trial's containers are healthy.
//!
//! They have no restart policy, so that the engine never brings an abandoned trial back. This module
//! restarts them instead: a service may have to wait for its database, as it did for `depends_on`.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use isopod_docker_types::{ContainerInspect, RestartPolicy};

use crate::engine::{Engine, name_of};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A container without a health check has passed once it has stayed up for this long.
const STEADY_TIME: Duration = Duration::from_secs(5);
const MAX_RESTARTS: u32 = 8;
/// The delay after the first restart. It doubles with each further restart.
const FIRST_RESTART_DELAY: Duration = Duration::from_millis(200);
const MAX_QUOTED_CHARACTERS: usize = 300;

/// A container that was running at the time of the backup.
pub(super) struct Watched {
    name: String,
    /// Whether it is never meant to end, not even with 0.
    is_daemon: bool,
    restart_count: u32,
    next_restart: Instant,
}

/// Takes the containers' restart policies away, and returns those that must become healthy.
pub(super) fn take_over(containers: &mut [ContainerInspect]) -> Vec<Watched> {
    let mut watched = Vec::new();
    for container in containers {
        let none = RestartPolicy { name: "no".into(), maximum_retry_count: 0 };
        let policy = std::mem::replace(&mut container.host_config.restart_policy, none);
        if container.state.running {
            watched.push(Watched {
                name: name_of(container).to_owned(),
                is_daemon: ["always", "unless-stopped"].contains(&policy.name.as_str()),
                restart_count: 0,
                next_restart: Instant::now(),
            });
        }
    }
    watched
}

/// Waits until all containers are healthy, and restarts those that exit meanwhile.
pub(super) fn wait(engine: &Engine, mut watched: Vec<Watched>, limit: Duration) -> Result<()> {
    let began = Instant::now();
    // The containers' start times, and when they were first seen. A restart changes a start time.
    let mut steady: Option<(Vec<String>, Instant)> = None;
    loop {
        let current = inspect(engine, &watched)?;

        let problem = watched.iter().zip(&current).find_map(|(it, now)| it.problem(now));
        let all_have_checks = current.iter().all(|it| it.state.health.is_some());
        let starts = Vec::from_iter(current.iter().map(|it| it.state.started_at.clone()));
        let has_time_left = began.elapsed() <= limit;

        if let Some(problem) = problem {
            ensure!(has_time_left, "{problem}, and --verify-timeout is over");
            steady = None;
        } else if all_have_checks {
            return Ok(());
        } else if let Some((earlier, since)) = &steady
            && *earlier == starts
        {
            if since.elapsed() >= STEADY_TIME {
                return Ok(());
            }
        } else {
            ensure!(has_time_left, "a container keeps restarting, and --verify-timeout is over");
            steady = Some((starts, Instant::now()));
        }

        for (one, container) in watched.iter_mut().zip(&current) {
            one.restart_if_due(engine, container)?;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn inspect(engine: &Engine, watched: &[Watched]) -> Result<Vec<ContainerInspect>> {
    let find =
        |it: &Watched| engine.find_container(&it.name)?.context("somebody has removed a container");
    watched.iter().map(find).collect()
}

impl Watched {
    /// Returns the reason why the container has not passed yet, if there is any.
    fn problem(&self, container: &ContainerInspect) -> Option<String> {
        let name = &self.name;
        let state = &container.state;
        if !state.running {
            // A job was running at the time of the backup, and has finished its work.
            let is_done = state.exit_code == 0 && state.health.is_none() && !self.is_daemon;
            return (!is_done)
                .then(|| format!("container/{name} has exited with {}", state.exit_code));
        }

        let health = state.health.as_ref().filter(|health| health.status != "healthy")?;
        let output = health.log.last().map_or("", |check| check.output.trim());
        Some(format!("container/{name} is {} ({output:.MAX_QUOTED_CHARACTERS$})", health.status))
    }

    /// Restarts an exited container once its delay is over. Fails if it may not be restarted again.
    fn restart_if_due(&mut self, engine: &Engine, container: &ContainerInspect) -> Result<()> {
        if container.state.running {
            return Ok(());
        }
        let Some(problem) = self.problem(container) else { return Ok(()) };

        let is_restartable = self.is_daemon || container.state.exit_code != 0;
        ensure!(is_restartable && self.restart_count < MAX_RESTARTS, "{problem}");
        if Instant::now() < self.next_restart {
            return Ok(());
        }

        self.next_restart = Instant::now() + FIRST_RESTART_DELAY * (1 << self.restart_count);
        self.restart_count += 1;
        // The container whose namespace it shares may be down too, and a later attempt then works.
        engine.run(engine.client.containers().start(&self.name)).ok();
        Ok(())
    }
}
