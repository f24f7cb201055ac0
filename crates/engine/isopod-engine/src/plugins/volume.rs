//! The part of the protocol that is about volumes.

use super::Plugin;
use crate::background::blocking;
use crate::error::{ErrorKind, Result};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// A volume as its plugin tells of it.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct PluginVolume {
    pub(crate) name: String,
    /// Empty while it is not mounted.
    pub(crate) mountpoint: PathBuf,
    pub(crate) created_at: Option<String>,
    /// Whatever the plugin has to say.
    pub(crate) status: Option<BTreeMap<String, Value>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Name<'a> {
    name: &'a str,
    /// The ID of the mount's user.
    #[serde(rename = "ID", skip_serializing_if = "Option::is_none")]
    id: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    opts: Option<&'a BTreeMap<String, String>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Answer {
    mountpoint: PathBuf,
    volume: Option<PluginVolume>,
    volumes: Option<Vec<PluginVolume>>,
    capabilities: Option<Capabilities>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Capabilities {
    scope: String,
}

impl Plugin {
    async fn ask(&self, method: &str, name: &str, id: Option<&str>) -> Result<Answer> {
        self.call(&format!("VolumeDriver.{method}"), &Name { name, id, opts: None }).await
    }

    /// Makes a volume.
    pub(crate) async fn create(
        &self,
        name: &str,
        options: &BTreeMap<String, String>,
    ) -> Result<()> {
        let arguments = Name { name, id: None, opts: Some(options) };
        self.call::<Answer>("VolumeDriver.Create", &arguments).await.map(drop)
    }

    /// Removes one.
    pub(crate) async fn remove(&self, name: &str) -> Result<()> {
        self.ask("Remove", name, None).await.map(drop)
    }

    /// Mounts one on the host for a user of it; returns where.
    pub(crate) async fn mount(&self, name: &str, user: &str) -> Result<PathBuf> {
        let reported = self.ask("Mount", name, Some(user)).await?.mountpoint;
        let Some(sandbox) = self.sandbox.clone() else { return Ok(reported) };

        let source = blocking(move || sandbox.mount_source(&reported)).await;
        if source.is_err() {
            self.unmount(name, user).await?;
        }
        source
    }

    /// Tells that a user needs it no longer.
    pub(crate) async fn unmount(&self, name: &str, user: &str) -> Result<()> {
        self.ask("Unmount", name, Some(user)).await.map(drop)
    }

    /// Returns the plugin's record of a volume; `None` if it has none.
    pub(crate) async fn get(&self, name: &str) -> Result<Option<PluginVolume>> {
        match self.describe(name).await {
            // Its own words for "there is none" are not for us to know.
            Err(error) if error.kind() == ErrorKind::Internal => Ok(None),
            outcome => outcome,
        }
    }

    /// Like [`Self::get`], but returns `None` only for a successful answer without a volume.
    pub(crate) async fn describe(&self, name: &str) -> Result<Option<PluginVolume>> {
        let answer = self.ask("Get", name, None).await?;
        Ok(answer.volume.filter(|volume| !volume.name.is_empty()).map(|it| self.on_host(it)))
    }

    /// All that it has.
    pub(crate) async fn list(&self) -> Result<Vec<PluginVolume>> {
        let answer: Answer = self.call("VolumeDriver.List", &serde_json::Map::new()).await?;
        Ok(answer.volumes.into_iter().flatten().map(|volume| self.on_host(volume)).collect())
    }

    /// Translates the mount point that a managed plugin reports.
    fn on_host(&self, mut volume: PluginVolume) -> PluginVolume {
        if let Some(sandbox) = &self.sandbox {
            volume.mountpoint = sandbox.host_path(&volume.mountpoint);
        }
        volume
    }

    /// `local`, or `global` if its volumes are the same on other machines.
    pub(crate) async fn scope(&self) -> Result<String> {
        if let Some(scope) = self.scope.get() {
            return Ok(scope.clone());
        }
        let scope = self.ask_scope().await?;
        Ok(self.scope.get_or_init(|| scope).clone())
    }

    async fn ask_scope(&self) -> Result<String> {
        let answer =
            self.call::<Answer>("VolumeDriver.Capabilities", &serde_json::Map::new()).await;
        match answer {
            Ok(answer) => {
                let scope = answer.capabilities.unwrap_or_default().scope.to_lowercase();
                Ok(if scope == "global" { scope } else { "local".into() })
            }
            // Older plugins do not have it.
            Err(error) if error.kind() == ErrorKind::NotImplemented => Ok("local".into()),
            Err(error) => Err(error),
        }
    }
}
