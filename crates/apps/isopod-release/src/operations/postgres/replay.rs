//! Makes a checkpoint of a past second, from an earlier one and PostgreSQL's write-ahead log.
//!
//! ```text
//! copy the checkpoint's data ─ add the log ─ recover it in the service's image ─ check ─ commit
//! ```

use std::path::Path;

use isopod_app::{Author, Checkpoint, CheckpointReason};
use isopod_app_service::Requester;
use isopod_app_service::checkpoint::{State, announce};
use isopod_base::Digest;
use isopod_base::times::Timestamp;
use isopod_checkpoint::Derived;
use isopod_checkpoint::wal::{Replay, Run};
use isopod_client::api::{RemoveOptions, optional};
use isopod_compose::{KEEP_WAL_LABEL, labels};
use isopod_compose_executor::{Model, output_of};
use isopod_docker_types::{ContainerCreateRequest, HostConfig, Mount};
use isopod_transaction::checkpoints::time_of;

use super::{Side, Worker, mount_above};
use crate::error::{Error, Result};
use crate::operations::fork::to_the_second;
use crate::site::EngineSite;
use crate::store::Goal;

const SCRIPT: &str = include_str!("replay.sh");
const DATA_TARGET: &str = "/isopod/data";
const DISCARD: RemoveOptions = RemoveOptions { force: true, volumes: true };

/// The result of [`Worker::replay_to`].
pub(in crate::operations) enum Replayed {
    /// The new checkpoint.
    Made(Box<Checkpoint>),
    /// The application keeps no log.
    NoLog,
    /// None of its logs leads to that time.
    NotCovered,
}

impl Worker<'_> {
    /// Fails if a service asks for a log that could not be kept. An image that has not been pulled yet
    /// is left to the next call.
    pub(in crate::operations) async fn review_logs(&self, goal: &Goal) -> Result<()> {
        let project = goal.model.project(self.engine.name, &[]);
        for (name, service) in &project.services {
            let keeps_log =
                service.keeps_wal().map_err(|error| Error::Failed(error.to_string()))?;
            let side = Side::of(&goal.model, &project, name);
            let Some(side) = side.filter(|_| keeps_log) else { continue };
            let Some(image) = optional(self.engine.client.images().inspect(side.image).await)?
            else {
                continue;
            };

            let variables = image.config.map(|config| config.env).unwrap_or_default();
            let default = variables.iter().find_map(|entry| entry.strip_prefix("PGDATA="));
            let directory = service.text("environment.PGDATA").or(default);
            if directory.and_then(|it| mount_above(side, it.as_ref())).is_none() {
                return Err(Error::Failed(format!(
                    "{}: services.{name}.labels: {KEEP_WAL_LABEL} needs PostgreSQL, with the variable \
                     PGDATA naming a directory in a named volume or a bind mount",
                    service.node.place
                )));
            }
        }
        Ok(())
    }

    /// Runs `checkpoints --take --at`.
    pub(in crate::operations) async fn take_at(
        &self,
        requester: &Requester,
        time: Timestamp,
    ) -> Result<()> {
        let name = self.engine.name;
        match self.replay_to(requester, time).await? {
            Replayed::Made(checkpoint) => {
                announce(&EngineSite::new(self), &checkpoint);
                Ok(())
            }
            Replayed::NoLog => Err(Error::Failed(format!(
                "{name} keeps no write-ahead log: give PostgreSQL's service the label {KEEP_WAL_LABEL}=true"
            ))),
            Replayed::NotCovered => Err(Error::Failed(not_covered(time))),
        }
    }

    /// Makes a checkpoint in which PostgreSQL has its rows of a time. All else is from the last one before.
    pub(in crate::operations) async fn replay_to(
        &self,
        requester: &Requester,
        time: Timestamp,
    ) -> Result<Replayed> {
        let (store, name) = (self.checkpoints(), self.engine.name);
        let (logs, time) = (store.logs(name)?, time.min(Timestamp::now()));
        if logs.is_empty() {
            return Ok(Replayed::NoLog);
        }
        // The data of a replayed checkpoint has left the log's history.
        let is_base =
            |it: &Checkpoint| it.reason != CheckpointReason::Replayed && time_of(it) <= time;
        let Some(base) = store.of_application(name)?.into_iter().rfind(is_base) else {
            return Ok(Replayed::NotCovered);
        };

        let derived = store.derive(store.open(name, &base.id)?)?;
        let state: State<Model> = derived.base().state()?;
        let Some((release, model)) = &state.release else { return Ok(Replayed::NotCovered) };
        let mut services = Vec::new();
        for log in logs.iter().filter(|log| model.services.contains_key(&log.service)) {
            if let Some((run, is_current)) = log.run_at(time)? {
                let order =
                    Order { service: &log.service, model, run: &run, time, is_current, requester };
                if self.replay(&derived, &order).await? {
                    services.push(log.service.as_str());
                }
            }
        }
        if services.is_empty() {
            return Ok(Replayed::NotCovered);
        }

        let mut gaps = base.gaps.clone();
        gaps.push(format!(
            "Only PostgreSQL's rows in {} are of {}. All else, with release {}, is of checkpoint {}, taken {}",
            services.join(" and "),
            to_the_second(time),
            release.number,
            base.id,
            to_the_second(time_of(&base)),
        ));
        let author = Author { time: time.rfc3339(), ..requester.author.clone() };
        let description = Checkpoint { reason: CheckpointReason::Replayed, author, gaps, ..base };
        Ok(Replayed::Made(derived.commit(description, state.images())?.into()))
    }

    /// Leads a copy of one service's data to the time. Returns whether its log allows that.
    async fn replay(&self, derived: &Derived, order: &Order<'_>) -> Result<bool> {
        let Order { service, run, time, is_current, .. } = *order;
        let mut items = derived.base().items();
        let found =
            items.find_map(|it| Some((it, run.data_directory().strip_prefix(&it.path).ok()?)));
        let Some((item, within)) = found else { return Ok(false) };

        self.peer.note(format_args!("PostgreSQL {service}  Replaying its log"));
        let top = derived.copy_of(item)?;
        match run.extend(&top.join(within), time, is_current)? {
            Replay::Impossible => Ok(false),
            Replay::Needless => Ok(true),
            Replay::Until(end) => {
                self.recover_copy(order, &top, within).await?;
                run.check_recovered(&top.join(within), end)?;
                Ok(true)
            }
        }
    }

    /// Runs `replay.sh` in the service's image, without a network.
    async fn recover_copy(&self, order: &Order<'_>, top: &Path, within: &Path) -> Result<()> {
        let Order { service, model, requester, .. } = *order;
        let project = model.project(self.engine.name, &[]);
        let user = project.service(service).and_then(|it| it.text("user")).unwrap_or("postgres");
        let directory = Path::new(DATA_TARGET).join(within).display().to_string();

        let mut request = ContainerCreateRequest::default();
        request.config.image.clone_from(&model.services[service].image_id);
        user.clone_into(&mut request.config.user);
        request.config.entrypoint =
            Some(["sh", "-c", SCRIPT, "sh", &directory].map(str::to_owned).to_vec().into());
        // It is not the application's, so that no checkpoint pauses it. No backup saves a one-off container.
        request.config.labels = [(labels::ONE_OFF.to_owned(), "True".to_owned())].into();
        let (kind, target) = ("bind".to_owned(), DATA_TARGET.to_owned());
        let data = Mount { kind, source: top.display().to_string(), target, ..Mount::default() };
        request.host_config = Some(HostConfig {
            network_mode: "none".to_owned(),
            mounts: vec![data],
            oom_score_adj: 1000,
            ..HostConfig::default()
        });

        // The successor of an interrupted worker arrives at the same name, and removes its container.
        let suffix = Digest::sha256(requester.id.as_bytes());
        let name = format!("{}_isopod-replay-{:.6}", self.engine.name, suffix.hex());
        let containers = self.engine.client.containers();
        optional(containers.remove(&name, DISCARD).await)?;
        containers.create(&name, "", &request).await?;
        let run = async {
            containers.start(&name).await?;
            if containers.wait(&name).await?.status_code == 0 {
                return Ok(());
            }
            let output = output_of(self.engine.client, &name, None).await;
            Err(Error::Failed(format!("{service}: PostgreSQL cannot replay its log{output}")))
        };
        let result = run.await;
        containers.remove(&name, DISCARD).await?;
        result
    }
}

/// Returns the message for [`Replayed::NotCovered`].
pub(in crate::operations) fn not_covered(time: Timestamp) -> String {
    let time = to_the_second(time);
    format!(
        "no write-ahead log leads to {time}: `isopod checkpoints` lists the periods that are kept"
    )
}

/// The replay of one service's log.
#[derive(Clone, Copy)]
struct Order<'a> {
    service: &'a str,
    /// The definitions of the checkpoint's release.
    model: &'a Model,
    run: &'a Run,
    time: Timestamp,
    /// Whether the run has all records up to now.
    is_current: bool,
    requester: &'a Requester,
}
