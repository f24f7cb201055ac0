//! Freezing and thawing containers.

use super::TaskService;
use crate::Status;
use crate::container_store::Container;
use crate::error::{Error, Result};
use crate::trace::traced;
use std::sync::Arc;

impl TaskService {
    /// Freezes all processes of a container.
    pub async fn pause_container(&self, name: &str) -> Result<()> {
        let container = self.containers.find(name)?;
        traced(container.span(), "pause the container", async {
            let _operation = container.operation.lock().await;
            match container.status() {
                Status::Running => {}
                Status::Paused => {
                    return Err(Error::conflict(format_args!(
                        "Container {name} is already paused"
                    )));
                }
                Status::Restarting => {
                    return Err(Error::conflict(format_args!(
                        "Container {name} is restarting, wait until the container is running"
                    )));
                }
                _ => {
                    return Err(Error::conflict(format_args!(
                        "Container {} is not running",
                        container.id
                    )));
                }
            }

            self.runtime.call(&container, isopod_runtime::Container::pause).await?;
            let record = container.change(|record| record.state.status = Status::Paused);
            self.containers.commit(&record).await?;
            self.containers.emit(&container, "pause", &[]);
            Ok(())
        })
        .await
    }

    /// Thaws all processes of a paused container.
    pub async fn unpause_container(&self, name: &str) -> Result<()> {
        let container = self.containers.find(name)?;
        traced(container.span(), "unpause the container", async {
            let _operation = container.operation.lock().await;
            if container.status() != Status::Paused {
                return Err(Error::conflict(format_args!("Container {name} is not paused")));
            }
            self.resume(&container).await
        })
        .await
    }

    /// Thaws a container. The caller holds its operation lock.
    pub(super) async fn resume(&self, container: &Arc<Container>) -> Result<()> {
        self.runtime.call(container, isopod_runtime::Container::resume).await?;
        let record = container.change(|record| record.state.status = Status::Running);
        self.containers.commit(&record).await?;
        self.containers.emit(container, "unpause", &[]);
        Ok(())
    }
}
