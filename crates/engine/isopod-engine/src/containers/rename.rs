//! Names of containers: their own, and what others call them.

use super::ContainerService;
use crate::container_store::{check_name, split_link};
use crate::error::{Error, Result};
use crate::trace::traced;
use std::sync::Arc;

impl ContainerService {
    /// Gives a container another name.
    pub async fn rename_container(&self, name: &str, new_name: &str) -> Result<()> {
        let container = self.containers.find(name)?;
        traced(container.span(), "rename the container", async {
            let new_name = new_name.strip_prefix('/').unwrap_or(new_name);
            if new_name.is_empty() {
                return Err(Error::invalid("Neither old nor new names may be empty"));
            }
            check_name(new_name)?;

            let _operation = container.operation.lock().await;
            let old = container.name();
            if old == new_name {
                return Err(Error::invalid(
                    "Renaming a container with the same name as its current name",
                ));
            }

            // Both names are reserved until the record is durable, so a failure can restore the old
            // one.
            self.containers.reserve_name(new_name, &container.id).map_err(|error| {
                Error::conflict(format_args!("Error when allocating new name: {error}"))
            })?;
            let record = container.change(|record| record.name = new_name.to_owned());
            if let Err(error) = self.containers.commit(&record).await {
                container.change(|record| record.name.clone_from(&old));
                self.containers.release_name(new_name);
                return Err(error);
            }
            self.containers.release_name(&old);

            self.containers.emit(&container, "rename", &[("oldName", format!("/{old}"))]);
            Ok(())
        })
        .await
    }

    /// Takes a link away, `CONTAINER/ALIAS`; both containers stay.
    pub async fn remove_link(self: &Arc<Self>, link: &str) -> Result<()> {
        let Some((name, alias)) = link.trim_start_matches('/').split_once('/') else {
            return Err(Error::conflict(
                "Conflict, cannot remove the default link name of the container",
            ));
        };
        let container = self.containers.find(name)?;
        let _operation = container.operation.lock().await;
        let is_other = |link: &String| split_link(link).1 != alias;
        if container.look(|record| record.host.links.iter().all(is_other)) {
            return Err(Error::no_container(link));
        }

        let record = container.change(|record| {
            record.host.links.retain(is_other);
            for endpoint in record.networks.endpoints.values_mut() {
                endpoint.settings.links.retain(is_other);
            }
        });
        self.containers.commit(&record).await?;

        if record.state.status.is_alive() {
            self.networks.refresh_names(&container).await;
        }
        Ok(())
    }
}
