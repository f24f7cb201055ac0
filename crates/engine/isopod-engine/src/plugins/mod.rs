//! Volume plugins, over docker's plugin protocol: programs that others run, found by a socket or a
//! small file, and asked by HTTP. They make volumes, mount them on the host, and say where.
//!
//! Nothing is remembered of them: a plugin that was started anew, or elsewhere, is found again.

mod discovery;
mod request;
mod volume;

use crate::error::{Error, Result};
use discovery::Places;
use request::Address;
use serde::Deserialize;
pub(crate) use volume::PluginVolume;

/// The interface that a plugin must implement.
const VOLUMES: &str = "VolumeDriver";

/// A plugin that has answered.
#[derive(Debug)]
pub(crate) struct Plugin {
    name: String,
    address: Address,
}

/// The plugins of this host.
#[derive(Debug, Default)]
pub(crate) struct Plugins {
    places: Places,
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
        let plugin = Plugin { name: name.to_owned(), address };
        let activation: Activation = plugin.call("Plugin.Activate", &()).await?;
        if activation.implements.unwrap_or_default().iter().any(|what| what == VOLUMES) {
            Ok(plugin)
        } else {
            Err(missing(format!(": it does not implement {VOLUMES}")))
        }
    }

    /// Names of all that can be found.
    pub(crate) fn names(&self) -> Vec<String> {
        self.places.names()
    }
}
