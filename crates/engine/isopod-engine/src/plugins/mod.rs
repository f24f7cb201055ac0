//! Volume plugins, over docker's plugin protocol: programs that others run, found by a socket or a
//! small file, and asked by HTTP. They make volumes, mount them on the host, and say where.
//!
//! A plugin is activated once, and again when it has a new address or a new socket.

mod discovery;
mod request;
mod volume;

use crate::error::{Error, Result};
use discovery::Places;
use isopod_base::lock;
use request::Address;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};
pub(crate) use volume::PluginVolume;

/// The time that Docker gives a plugin to appear.
const START_TIMEOUT: Duration = Duration::from_secs(15);
const START_POLL: Duration = Duration::from_millis(500);

/// The interface that a plugin must implement.
const VOLUMES: &str = "VolumeDriver";

/// A plugin that has answered.
#[derive(Clone, Debug)]
pub(crate) struct Plugin {
    name: String,
    address: Address,
    /// The [`Address::identity`] at its activation.
    identity: String,
    /// The scope of its volumes, once it has been asked.
    scope: Arc<OnceLock<String>>,
}

/// The plugins of this host.
#[derive(Debug, Default)]
pub(crate) struct Plugins {
    places: Places,
    activated: Mutex<BTreeMap<String, Plugin>>,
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
    /// The plugin of a name, activated.
    pub(crate) async fn find(&self, name: &str) -> Result<Plugin> {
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
        let plugin = Plugin { name: name.to_owned(), address, identity, scope: Arc::default() };
        let activation: Activation = plugin.call("Plugin.Activate", &()).await?;
        if activation.implements.unwrap_or_default().iter().any(|what| what == VOLUMES) {
            lock(&self.activated).insert(name.to_owned(), plugin.clone());
            Ok(plugin)
        } else {
            Err(missing(format!(": it does not implement {VOLUMES}")))
        }
    }

    /// Like [`Self::find`], but waits for a plugin that is still starting, as after a reboot.
    pub(crate) async fn wait_for(&self, name: &str) -> Result<Plugin> {
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            let reached = async {
                let plugin = self.find(name).await?;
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

    /// Names of all that can be found.
    pub(crate) fn names(&self) -> Vec<String> {
        self.places.names()
    }
}
