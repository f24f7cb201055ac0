//! A container's supervisor process: its bundle, its launch, and its replacement when it dies.

use crate::background::{blocking, cleanup};
use crate::container_store::{Container, ContainerStore, Record};
use crate::directory::make_directory;
use crate::error::{Error, Result};
use crate::images::ImageService;
use crate::logs::log_plan;
use crate::mount_request::make_bind_sources;
use crate::networks::NetworkService;
use crate::plugins::Sandbox;
use crate::readiness::register;
use crate::runtime::RuntimeService;
use crate::spec::SpecService;
use crate::supervision::{Control, Launched, Launcher, Link, end_supervisor};
use crate::{Config, spec};
use isopod_base::files::ignore_missing;
use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_supervisor::protocol::{Exited, Reply, Request, Running, State};
use isopod_supervisor::{Mode, file};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tracing::Instrument;

/// A container whose process runs.
#[derive(Debug)]
pub(super) struct Started {
    pub(super) link: Arc<Link>,
    pub(super) control: Control,
    pub(super) launched: Launched,
    pub(super) running: Running,
}

/// The state in which a new supervisor found its container.
pub(super) enum Replaced {
    Running(Control),
    Ended(Exited),
}

/// Launches supervisors, and replaces those that die.
#[derive(Debug)]
pub(crate) struct Supervisors {
    config: Arc<Config>,
    launcher: Arc<Launcher>,
    containers: Arc<ContainerStore>,
    runtime: Arc<RuntimeService>,
    images: Arc<ImageService>,
    networks: Arc<NetworkService>,
    specs: Arc<SpecService>,
}

impl Supervisors {
    pub(crate) fn new(
        config: &Arc<Config>,
        launcher: &Arc<Launcher>,
        containers: &Arc<ContainerStore>,
        runtime: &Arc<RuntimeService>,
        images: &Arc<ImageService>,
        networks: &Arc<NetworkService>,
        specs: &Arc<SpecService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            config: Arc::clone(config),
            launcher: Arc::clone(launcher),
            containers: Arc::clone(containers),
            runtime: Arc::clone(runtime),
            images: Arc::clone(images),
            networks: Arc::clone(networks),
            specs: Arc::clone(specs),
        })
    }

    /// Prepares the container's bundle and launches its supervisor. Blocks.
    pub(super) fn launch_supervisor(
        &self,
        record: &Record,
        log_fifo: Option<PathBuf>,
    ) -> Result<Launched> {
        let directory = self.config.exec_dir(&record.id);
        ignore_missing(std::fs::remove_dir_all(&directory))
            .map_err(Error::io(format_args!("clear {}", directory.display())))?;
        make_directory(&directory, 0o700)?;
        crate::failpoint::reach("start.directory");

        // A pod's sandbox provides its own /etc files.
        if record.pod.is_none() {
            self.networks.write_files(record)?;
        }
        make_bind_sources(&record.host)?;

        let users = spec::PodUserNamespace::of(record)?;
        let root = self.mount_root(record, users.as_ref().map(AsFd::as_fd))?;
        tracing::debug!("mounted the root file system");
        if record.pod.is_none() || record.is_task() {
            spec::add_docker_files(&root);
        }

        let (mut spec, prepared) = self.specs.build(record, root.as_fd())?;
        if let (Some(_), Some(process)) = (&record.pod, &spec.process) {
            self.containers.find(&record.id)?.change(|record| {
                if let Some(member) = &mut record.pod {
                    Arc::make_mut(member).user = Some(process.user.clone());
                }
            });
        }
        let (destinations, mounts): (Vec<_>, Vec<_>) = prepared.into_iter().unzip();
        if let Some(users) = &users {
            users.apply(&mut spec, &destinations)?;
        }

        let mut config = self.supervisor_config(record, log_fifo)?;
        config.mounts = destinations;
        write(&directory.join(file::SPEC), &serde_json::to_vec(&spec).expect("plain data"))?;
        write(&directory.join(file::CONFIG), &serde_json::to_vec(&config).expect("plain data"))?;
        tracing::debug!(bundle = %directory.display(), "wrote the runtime configuration");
        self.launcher.launch_with_mounts(&directory, Mode::StartOnMount, Some(root), &mounts)
    }

    /// Returns the container's root file system as a detached mount. Blocks.
    fn mount_root(&self, record: &Record, idmap: Option<BorrowedFd<'_>>) -> Result<OwnedFd> {
        if let Some(plugin) = &record.plugin {
            return Sandbox::new(&self.config, plugin).prepare();
        }

        // One that removes itself does so after a power cut, too. A pod's never starts twice.
        let options = isopod_images::MountOptions {
            volatile: record.host.auto_remove || record.pod.is_some(),
            idmap,
            ..isopod_images::MountOptions::default()
        };
        self.images
            .store()
            .snapshots()
            .mounts(&record.id)
            .and_then(|mounts| mounts.open(&options))
            .map_err(|source| {
                Error::internal(format_args!("mount the root file system of {}", record.id))
                    .because(source)
            })
    }

    fn supervisor_config(
        &self,
        record: &Record,
        log_fifo: Option<PathBuf>,
    ) -> Result<isopod_supervisor::Config> {
        Ok(isopod_supervisor::Config {
            id: record.id.clone(),
            runtime_root: self.runtime.root().to_path_buf(),
            systemd_cgroup: self.config.systemd_cgroups,
            open_stdin: record.config.open_stdin,
            removed_at_end: record.host.auto_remove,
            mounts: Vec::new(),
            log: log_plan(&self.config, record, log_fifo)?,
        })
    }

    /// Connects the clients that attached before the start, and starts the container's process.
    pub(super) async fn start_process(
        &self,
        container: &Container,
        mut launched: Launched,
    ) -> Result<Started> {
        let link = Arc::new(Link::open(&self.config.exec_dir(&container.id))?);
        let outcome = async {
            let waiting = std::mem::take(&mut *lock(&container.waiting));
            for pending in waiting.into_iter().filter(|pending| !pending.is_gone()) {
                let (control, _) = link.request(&Request::Attach(pending.attach.clone())).await?;
                pending.connect(control);
            }
            link.request(&Request::Start).await
        }
        .await;

        match outcome {
            Ok((mut control, Reply::Started(running))) => {
                link.keep_input(control.take_fd());
                Ok(Started { link, control, launched, running })
            }
            outcome => {
                launched.kill();
                let note = std::fs::read_to_string(link.path().join("supervisor.log")).ok();
                cleanup(move || launched.wait()).await;

                let error = match outcome {
                    Err(error) => error,
                    Ok(_) => Error::internal("unexpected reply from the supervisor"),
                };
                Err(Error::new(
                    error.kind(),
                    format_args!(
                        "failed to create task for container: {}{}",
                        error.full_message(),
                        note.map(|note| format!(" ({})", note.trim())).unwrap_or_default()
                    ),
                ))
            }
        }
    }

    /// Launches a supervisor that adopts the container, unless the dead one recorded an exit.
    pub(super) async fn replace_supervisor(
        self: &Arc<Self>,
        container: &Container,
        link: &Arc<Link>,
    ) -> Result<Replaced> {
        if let Some(exited) = self.finish_recorded_exit(container, link).await {
            return Ok(Replaced::Ended(exited));
        }

        tracing::warn!(container = %container.id, "the supervisor died; restarting it");

        // The new supervisor inherits the engine's copy of stdin, so the container sees no EOF.
        let input = link.input();
        let mode = if input.is_some() { Mode::AdoptInput } else { Mode::Adopt };
        let service = Arc::clone(self);
        let path = link.path().to_path_buf();
        crate::failpoint::fail("supervisor.launch")?;
        let launched = blocking(move || {
            end_supervisor(&path);
            service.launcher.launch(&path, mode, input)
        })
        .await?;
        tokio::spawn(reap(launched).in_current_span());

        crate::failpoint::fail("supervisor.subscribe")?;
        match subscribe(link).await {
            Ok((_, State { exited: Some(exited), .. })) => Ok(Replaced::Ended(exited)),
            Ok((control, _)) => Ok(Replaced::Running(control)),
            // A supervisor that finds the process gone records that and exits at once.
            Err(error) => {
                self.finish_recorded_exit(container, link).await.map(Replaced::Ended).ok_or(error)
            }
        }
    }

    /// Returns the exit that a supervisor has recorded. It deletes the container only after that, so
    /// it may still be at it, or may have died in between.
    async fn finish_recorded_exit(&self, container: &Container, link: &Link) -> Option<Exited> {
        let exited = recorded_exit(link)?;
        self.remove_runtime_state(container).await;
        Some(exited)
    }

    /// Ends a container's supervisor, and removes the state that would keep it from starting again.
    async fn remove_runtime_state(&self, container: &Container) {
        let directory = self.config.exec_dir(&container.id);
        let runtime = self.runtime.clone();
        let id = container.id.clone();
        cleanup(move || {
            end_supervisor(&directory);
            runtime.remove(&id);
        })
        .await;
    }

    /// Kills a container for which no supervisor can be started.
    pub(super) async fn give_up(&self, container: &Container) -> Exited {
        tracing::error!(container = %container.id, "no supervisor can be started; killing the container");
        self.remove_runtime_state(container).await;

        Exited {
            exit_code: 255,
            finished_at_ns: i64::try_from(Timestamp::now().nanos()).unwrap_or(i64::MAX),
            oom_killed: false,
            unknown: true,
        }
    }
}

/// Reads the exit that a supervisor recorded before it ended.
pub(super) fn recorded_exit(link: &Link) -> Option<Exited> {
    let bytes = std::fs::read(link.path().join(file::EXITED)).ok()?;
    serde_json::from_slice(&bytes).ok()
}

/// Connects for events, and takes over what the engine keeps for a supervisor.
pub(super) async fn subscribe(link: &Link) -> Result<(Control, State)> {
    let asked = async {
        let (mut control, reply) = link.request(&Request::Subscribe).await?;
        match reply {
            Reply::State(state) => {
                link.keep_input(control.take_fd());
                Ok((control, state))
            }
            _ => Err(Error::internal("unexpected reply from the supervisor")),
        }
    };
    tokio::time::timeout(Duration::from_secs(10), asked).await.unwrap_or_else(|_| {
        Err(Error::new(crate::ErrorKind::Unavailable, "the supervisor is not responding"))
    })
}

/// Reaps a supervisor when it ends.
pub(super) async fn reap(launched: Launched) {
    use rustix::process::{Pid, PidfdFlags, pidfd_open};
    let pid = i32::try_from(launched.child.id()).ok().and_then(Pid::from_raw);
    let ended = async {
        let pidfd = register(pidfd_open(pid?, PidfdFlags::NONBLOCK).ok()?).ok()?;
        pidfd.readable().await.ok()?.retain_ready();
        Some(())
    };
    ended.await;
    // It has ended, so this does not block.
    launched.wait();
}

fn write(path: &Path, bytes: &[u8]) -> Result<()> {
    std::fs::write(path, bytes).map_err(Error::io(format_args!("write {}", path.display())))
}
