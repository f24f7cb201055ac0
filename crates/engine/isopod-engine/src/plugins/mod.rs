//! Docker's plugins: programs that are asked by HTTP to provide volumes, or to take logs.
//!
//! The engine installs and runs a managed plugin itself. An unmanaged one is run by others, and found
//! by a socket or a small file. It serves only volumes. It is activated once, and again when it has
//! a new address or a new socket.
//!
//! [`Plugins`] finds both kinds for the services that use them. [`PluginService`] stands above those.

mod config;
mod discovery;
mod install;
mod log;
mod request;
mod sandbox;
mod service;
mod volume;

pub(crate) use sandbox::Sandbox;
pub use service::PluginService;
pub(crate) use volume::PluginVolume;

use crate::container_store::{ContainerStore, Record};
use crate::error::{Error, Result};
use crate::{Config, ManagedPlugin};
use discovery::Places;
use isopod_base::lock;
use isopod_registry::Reference;
use request::Address;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::os::fd::OwnedFd;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

/// The time that Docker gives a plugin to appear.
const START_TIMEOUT: Duration = Duration::from_secs(15);
const START_POLL: Duration = Duration::from_millis(100);

/// The interface that an unmanaged plugin must implement.
const VOLUMES: &str = "VolumeDriver";

/// A protocol that a plugin serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Capability {
    Volume,
    Log,
}

/// The client of a plugin.
#[derive(Clone, Debug)]
pub(crate) struct Plugin {
    name: String,
    address: Address,
    /// The [`Address::identity`] at its activation.
    identity: String,
    /// The scope of its volumes, once it has been asked.
    scope: Arc<OnceLock<String>>,
    /// Present if the plugin is managed.
    sandbox: Option<Sandbox>,
}

/// The plugins of this host.
#[derive(Debug)]
pub(crate) struct Plugins {
    config: Arc<Config>,
    containers: Arc<ContainerStore>,

    places: Places,
    activated: Mutex<BTreeMap<String, Plugin>>,
    /// The engine's descriptors of the FIFOs that log plugins read, by container ID.
    log_writers: Mutex<BTreeMap<String, OwnedFd>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Activation {
    implements: Option<Vec<String>>,
}

/// The keys of plugins' descriptions and responses, which Docker reads in any case.
const KEYS: isopod_oci::keys::Keys = isopod_oci::keys::Keys {
    fields: "Addr TLSConfig InsecureSkipVerify CAFile CertFile KeyFile Err Implements Name \
        Mountpoint CreatedAt Volume Volumes Capabilities Scope",
    maps: "Status",
};

impl Plugins {
    pub(crate) fn new(config: &Arc<Config>, containers: &Arc<ContainerStore>) -> Arc<Self> {
        Arc::new(Self {
            config: Arc::clone(config),
            containers: Arc::clone(containers),
            places: Places::default(),
            activated: Mutex::default(),
            log_writers: Mutex::default(),
        })
    }

    /// Returns the client of a volume plugin. A managed one comes first.
    pub(crate) async fn find(&self, name: &str) -> Result<Plugin> {
        match self.managed(name) {
            Some(sandbox) => sandbox.check(Capability::Volume).map(|()| Plugin::managed(sandbox)),
            None => self.activate(name).await,
        }
    }

    /// Returns an unmanaged plugin, activated.
    async fn activate(&self, name: &str) -> Result<Plugin> {
        let missing = |why: String| {
            Error::not_found(format_args!(
                "error looking up volume plugin {name}: plugin {name:?} not found{why}"
            ))
        };
        let address = match self.places.find(name) {
            Ok(Some(address)) => address,
            Ok(None) => return Err(missing(String::new())),
            Err(error) => return Err(missing(format!(": {}", error.full_message()))),
        };

        let identity = address.identity();
        let known = lock(&self.activated).get(name).cloned();
        if let Some(known) = known.filter(|known| known.identity == identity) {
            // The files of its certificates may have changed.
            return Ok(Plugin { address, ..known });
        }

        tracing::debug!(plugin = name, %address, "activating the plugin");
        let plugin = Plugin {
            name: name.to_owned(),
            address,
            identity,
            scope: Arc::default(),
            sandbox: None,
        };
        let activation: Activation = plugin.call("Plugin.Activate", &()).await?;
        if activation.implements.unwrap_or_default().iter().any(|what| what == VOLUMES) {
            lock(&self.activated).insert(name.to_owned(), plugin.clone());
            Ok(plugin)
        } else {
            Err(missing(format!(": it does not implement {VOLUMES}")))
        }
    }

    /// Returns the client of a plugin, and waits for one that is still starting, as after a reboot.
    pub(crate) async fn wait_for(&self, name: &str, capability: Capability) -> Result<Plugin> {
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            let found = match self.managed(name) {
                // Waiting does not help one that is disabled.
                Some(sandbox) => {
                    Ok(sandbox.check(capability).map(|()| Plugin::managed(sandbox))?)
                }
                None => self.activate(name).await,
            };
            let reached = async {
                let plugin = found?;
                plugin.probe().await.map(|()| plugin)
            };
            match reached.await {
                Err(error) if Instant::now() < deadline => {
                    tracing::debug!(plugin = name, error = %error.full_message(), "waiting for the plugin");
                    lock(&self.activated).remove(name);
                    tokio::time::sleep(START_POLL).await;
                }
                outcome => return outcome,
            }
        }
    }

    /// Returns the names of the plugins that can be used now.
    pub(crate) fn names(&self, capability: Capability) -> Vec<String> {
        let managed =
            self.installed().into_iter().filter(|it| it.enabled && it.provides(capability));
        let mut names = Vec::from_iter(managed.map(|plugin| plugin.name.clone()));
        if capability == Capability::Volume {
            names.extend(self.places.names());
        }
        names
    }

    /// Returns a driver's name as volumes record it. That of a managed plugin has its tag.
    pub(crate) fn driver_name(&self, name: &str) -> String {
        self.managed(name).map_or_else(|| name.to_owned(), |sandbox| sandbox.plugin.name.clone())
    }

    /// Returns whether a container has its log or a volume in a managed plugin.
    pub(crate) fn are_needed_by(&self, record: &Record) -> bool {
        let volumes = record.mounts.iter().filter(|point| point.is_of_plugin());
        let mut drivers = volumes.map(|point| point.driver.as_str()).chain(record.log_plugin());
        drivers.any(|name| self.managed(name).is_some())
    }

    /// Returns the managed plugins.
    fn installed(&self) -> Vec<Arc<ManagedPlugin>> {
        let containers = self.containers.plugins();
        containers.iter().filter_map(|it| it.look(|record| record.plugin.clone())).collect()
    }

    /// Returns a managed plugin by its full ID, or by its name with or without the default tag.
    fn managed(&self, name: &str) -> Option<Sandbox> {
        // A text that is no valid name may still be an ID.
        let full_name = local_name(name).ok();
        let mut plugins = self.installed().into_iter();
        let plugin = plugins.find(|it| it.id == name || Some(&it.name) == full_name.as_ref())?;
        Some(Sandbox::new(&self.config, &plugin))
    }
}

impl Plugin {
    fn managed(sandbox: Sandbox) -> Self {
        Self {
            name: sandbox.plugin.name.clone(),
            address: Address::Unix(sandbox.socket()),
            identity: String::new(),
            scope: Arc::default(),
            sandbox: Some(sandbox),
        }
    }
}

impl Sandbox {
    /// Checks that the plugin is enabled, and serves a protocol.
    fn check(&self, capability: Capability) -> Result<()> {
        let name = &self.plugin.name;
        if !self.plugin.provides(capability) {
            let capability = capability.as_str();
            return Err(Error::invalid(format_args!("plugin {name} is not a {capability}")));
        }
        if !self.plugin.enabled {
            return Err(Error::conflict(format_args!("plugin {name} found but disabled")));
        }
        Ok(())
    }
}

impl Capability {
    fn as_str(self) -> &'static str {
        match self {
            Self::Volume => "volumedriver",
            Self::Log => "logdriver",
        }
    }

    fn named(name: &str) -> Option<Self> {
        [Self::Volume, Self::Log].into_iter().find(|it| it.as_str().eq_ignore_ascii_case(name))
    }

    /// Returns whether an interface type, such as `docker.logdriver/1.0`, is version 1 of this.
    fn is_type(self, kind: &str) -> bool {
        let name = kind.strip_prefix("docker.").and_then(|rest| rest.split_once("/1."));
        name.is_some_and(|(name, _)| Self::named(name) == Some(self))
    }
}

/// Returns the name under which a plugin is installed: the short form, with a tag.
fn local_name(text: &str) -> Result<String> {
    let reference = Reference::parse(text).map_err(Error::invalid)?;
    if reference.digest().is_some() {
        return Err(Error::invalid("cannot use digest in plugin tag"));
    }
    Ok(reference.with_default_tag().familiar())
}
