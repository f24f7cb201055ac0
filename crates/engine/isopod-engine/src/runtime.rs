//! The OCI runtime's view of running containers: signals, freezing, limits and leftover state.

use crate::background::blocking;
use crate::container_store::{Container, ContainerStore};
use crate::error::{Error, ErrorKind, Result};
use crate::{Config, Status};
use std::path::Path;
use std::sync::Arc;

/// Calls the OCI runtime for containers that have been started.
#[derive(Debug)]
pub(crate) struct RuntimeService {
    containers: Arc<ContainerStore>,

    runtime: isopod_runtime::Runtime,
}

impl RuntimeService {
    pub(crate) fn new(containers: &Arc<ContainerStore>, config: &Config) -> Arc<Self> {
        Arc::new(Self {
            containers: Arc::clone(containers),
            runtime: isopod_runtime::Runtime::new(config.exec_root.join("runtime"))
                .systemd_cgroup(config.systemd_cgroups),
        })
    }

    /// Returns the directory of the runtime's state.
    pub(crate) fn root(&self) -> &Path {
        self.runtime.root()
    }

    /// Loads a container's runtime state. Blocks.
    pub(crate) fn load(&self, id: &str) -> isopod_runtime::Result<isopod_runtime::Container> {
        self.runtime.load(id)
    }

    /// Runs `work` on a container's runtime state, on the blocking thread pool.
    pub(crate) async fn call<T: Send + 'static>(
        &self,
        container: &Container,
        work: impl FnOnce(&isopod_runtime::Container) -> isopod_runtime::Result<T> + Send + 'static,
    ) -> Result<T> {
        let runtime = self.runtime.clone();
        let id = container.id.clone();
        blocking(move || {
            runtime
                .load(&id)
                .and_then(|loaded| work(&loaded))
                .map_err(|error| runtime_error(&id, error))
        })
        .await
    }

    /// Runs blocking work while the containers are frozen, and none of them can start. Their
    /// records do not show this, so after a crash the next engine thaws them.
    pub(crate) async fn while_frozen<T: Send + 'static>(
        &self,
        mut containers: Vec<Arc<Container>>,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        // Everybody takes their locks in one order.
        containers.sort_by(|one, other| one.id.cmp(&other.id));
        let mut operations = Vec::new();
        for container in &containers {
            operations.push(container.operation.lock().await);
        }

        let mut frozen = Vec::new();
        let outcome = async {
            for container in &containers {
                frozen.extend(self.freeze(container).await?.then_some(container));
            }
            blocking(work).await
        }
        .await;

        for container in frozen {
            if let Err(error) = self.thaw(container).await {
                // Most likely it was killed meanwhile; the work is none the worse for it.
                tracing::warn!(container = %container.id, error = %error.full_message(), "failed to unpause the container");
            }
        }
        outcome
    }

    /// Freezes a container for as long as its files are read. `false` if nothing of it runs.
    async fn freeze(&self, container: &Container) -> Result<bool> {
        if container.status() != Status::Running {
            return Ok(false);
        }
        match self.call(container, isopod_runtime::Container::pause).await {
            // It has just ended.
            Err(error) if error.kind() == ErrorKind::NotRunning => return Ok(false),
            outcome => outcome?,
        }
        self.containers.emit(container, "pause", &[]);
        Ok(true)
    }

    /// Thaws a container after [`Self::freeze`].
    async fn thaw(&self, container: &Container) -> Result<()> {
        self.call(container, isopod_runtime::Container::resume).await?;
        self.containers.emit(container, "unpause", &[]);
        Ok(())
    }

    /// Kills a container's processes and deletes its runtime state.
    pub(crate) fn remove(&self, id: &str) {
        let outcome = match self.runtime.load(id) {
            Ok(loaded) => loaded.delete(true).map(|warnings| {
                warnings.iter().for_each(|warning| tracing::warn!(warning, "a hook has failed"));
            }),
            Err(_) => self.runtime.delete_remains(id).map(|_| ()),
        };
        if let Err(error) = outcome {
            tracing::warn!(container = %id, error = %isopod_base::chain(&error), "failed to remove leftover runtime state");
        }
    }
}

/// Converts the runtime's error to the engine's.
fn runtime_error(id: &str, error: isopod_runtime::Error) -> Error {
    use isopod_runtime::ErrorKind as Kind;
    match error.kind() {
        Kind::NotFound | Kind::NotRunning => Error::not_running(id),
        Kind::Invalid => Error::invalid(format_args!("container {id}")).because(error),
        _ => Error::internal(format_args!("container {id}")).because(error),
    }
}
