//! The controllers that run inside the server, because the API does not work without them.

mod api_services;
mod bootstrap;
mod definitions;
mod ip_addresses;
mod maintenance;
mod roles;
mod servers;

use std::sync::Arc;

use tracing::Instrument;

pub(crate) use self::api_services::ApiServiceController;
pub(crate) use self::bootstrap::SystemObjects;
pub(crate) use self::definitions::DefinitionController;
pub(crate) use self::ip_addresses::IpAddressController;
pub(crate) use self::maintenance::{Compactor, Maintenance};
pub(crate) use self::roles::RoleController;
pub(crate) use self::servers::{OlderServer, ServerList, servers_before};
use crate::Result;
use crate::shutdown::Shutdown;

const BOOTSTRAP_ATTEMPTS: u32 = 5;

/// The controllers, before their start.
pub(crate) struct Controllers {
    pub(crate) roles: RoleController,
    /// Whether the default roles and bindings are needed.
    pub(crate) uses_rbac: bool,
    pub(crate) definitions: DefinitionController,
    pub(crate) api_services: ApiServiceController,
    pub(crate) ip_addresses: IpAddressController,
    pub(crate) servers: Arc<ServerList>,
    pub(crate) maintenance: Maintenance,
    pub(crate) compactor: Compactor,
}

impl Controllers {
    /// Creates the objects that every cluster has, and spawns a task for each controller.
    pub(crate) async fn start(self, shutdown: &Shutdown) -> Result<()> {
        // Another server's failure can interrupt the bootstrap, which is safe to repeat.
        let mut attempts = 1;
        while let Err(error) = self.bootstrap().await {
            if error.code != 500 || attempts == BOOTSTRAP_ATTEMPTS {
                return Err(error);
            }
            tracing::warn!(%error, attempts, "the bootstrap failed; trying again");
            attempts += 1;
        }
        self.definitions.definitions.refresh();

        spawn("roles", self.roles.run(shutdown.clone()));
        spawn("definitions", self.definitions.run(shutdown.clone()));
        spawn("api-services", self.api_services.run(shutdown.clone()));
        spawn("ip-addresses", self.ip_addresses.run(shutdown.clone()));
        spawn("servers", self.servers.run(shutdown.clone()));
        spawn("maintenance", self.maintenance.run(shutdown.clone()));
        spawn("compaction", self.compactor.run(shutdown.clone()));
        Ok(())
    }

    async fn bootstrap(&self) -> Result<()> {
        self.maintenance.system_objects.create().await?;
        self.servers.register().await?;
        if self.uses_rbac {
            self.roles.restore_defaults().await?;
        }
        Ok(())
    }
}

fn spawn(name: &'static str, controller: impl Future<Output = ()> + Send + 'static) {
    tokio::spawn(controller.instrument(tracing::info_span!("controller", name)));
}
