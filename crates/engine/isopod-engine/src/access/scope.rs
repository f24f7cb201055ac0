//! A client's permissions, and the objects that they cover.

use super::Permission;
use crate::error::{Error, ErrorKind, Result};
use crate::{Engine, ImageDetails};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Permissions, and the labels of the objects that they are about. Nothing is permitted by default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Scope {
    /// The permissions.
    pub allow: BTreeSet<Permission>,
    /// Labels of the objects that exist for it; empty for all objects.
    pub labels: BTreeMap<String, String>,
}

impl Scope {
    /// Refuses what is not permitted.
    pub fn require(&self, permission: Permission) -> Result<()> {
        if self.permits(permission) {
            return Ok(());
        }
        Err(Error::new(
            ErrorKind::Forbidden,
            format_args!("{permission} is not permitted on this socket"),
        ))
    }

    /// Likewise for what concerns objects with and without the labels.
    pub fn require_unlimited(&self, permission: Permission) -> Result<()> {
        self.require(permission)?;
        if self.labels.is_empty() {
            return Ok(());
        }
        Err(Error::new(
            ErrorKind::Forbidden,
            format_args!(
                "{permission} affects all objects, but this socket is restricted by labels"
            ),
        ))
    }

    /// Whether something is permitted.
    #[must_use]
    pub fn permits(&self, permission: Permission) -> bool {
        self.allow.contains(&permission)
    }

    /// Whether an object with these labels exists for it.
    #[must_use]
    pub fn covers(&self, labels: &BTreeMap<String, String>) -> bool {
        self.labels.iter().all(|(key, value)| labels.get(key) == Some(value))
    }

    /// Refuses the labels by which `isopod proxy` opens a container to the network.
    pub(super) fn check_proxy_labels(&self, labels: &BTreeMap<String, String>) -> Result<()> {
        let is_false = |value: &str| {
            ["false", "f", "0"].iter().any(|word| value.trim().eq_ignore_ascii_case(word))
        };
        let publishes = labels.iter().any(|(name, value)| {
            let name = name.to_ascii_lowercase();
            name.starts_with("isopod.proxy.") || (name == "traefik.enable" && !is_false(value))
        });
        if publishes {
            self.require(Permission::ContainersPublish)?;
        }
        self.check_proxy_reach(labels.keys())
    }

    /// Refuses the labels by which the proxy uses something of the host for a container.
    pub(super) fn check_proxy_reach<'a>(
        &self,
        labels: impl Iterator<Item = &'a String>,
    ) -> Result<()> {
        for label in labels {
            if let Some(permission) =
                proxy_permission(label).filter(|&needed| !self.permits(needed))
            {
                return Err(Error::new(
                    ErrorKind::Forbidden,
                    format_args!(
                        "the label {label} needs {permission}, which is not permitted on this socket"
                    ),
                ));
            }
        }
        Ok(())
    }

    /// Gives a new object the labels.
    pub(super) fn mark(&self, labels: &mut BTreeMap<String, String>) -> Result<()> {
        for (key, value) in &self.labels {
            if labels.get(key).is_some_and(|given| given != value) {
                return Err(Error::new(
                    ErrorKind::Forbidden,
                    format_args!(
                        "the label {key} must be \"{value}\" on objects created through this socket"
                    ),
                ));
            }
            labels.insert(key.clone(), value.clone());
        }
        Ok(())
    }

    /// The full id of a container that exists for it.
    pub fn container(&self, engine: &Engine, name: &str) -> Result<String> {
        let container = engine.container_store.find(name)?;
        if container.look(|record| self.covers(&record.config.labels)) {
            return Ok(container.id.clone());
        }
        Err(Error::no_container(name))
    }

    /// Refuses an exec session of a container that does not exist for it.
    pub async fn exec(&self, engine: &Engine, id: &str) -> Result<()> {
        let session = engine.execs.inspect(id).await?;
        match self.container(engine, &session.container_id) {
            Ok(_) => Ok(()),
            Err(_) => Err(Error::not_found(format_args!("No such exec instance: {id}"))),
        }
    }

    /// The full id of a network that exists for it.
    pub fn network(&self, engine: &Engine, name: &str) -> Result<String> {
        let network = engine.networks.find(name)?;
        if self.covers(&network.labels) {
            return Ok(network.id);
        }
        Err(Error::not_found(format_args!("network {name} not found")))
    }

    /// Refuses a volume that does not exist for it.
    pub fn volume(&self, engine: &Engine, name: &str) -> Result<()> {
        match engine.volumes.get(name) {
            Some(volume) if self.covers(&volume.labels) => Ok(()),
            _ => Err(Error::no_volume(name)),
        }
    }

    /// Refuses an image that it cannot change.
    pub async fn own_image(&self, engine: &Engine, name: &str) -> Result<()> {
        self.check_image(&engine.images.inspect(name, None).await?, name)
    }

    /// Refuses an image that it cannot use.
    pub async fn usable_image(&self, engine: &Engine, name: &str) -> Result<()> {
        if self.labels.is_empty() || self.permits(Permission::ImagesUnlabelled) {
            return Ok(());
        }
        self.own_image(engine, name).await
    }

    fn check_image(&self, image: &ImageDetails, name: &str) -> Result<()> {
        if self.covers(&image.config.labels) {
            return Ok(());
        }
        Err(Error::not_found(format_args!("No such image: {name}")))
    }

    /// Refuses a new name for an image if it is an image's that does not exist for it: who uses
    /// that image would get another one by its name. Any other name is marked, so that pods do
    /// not take its image for the registry's.
    pub async fn free_image_name(&self, engine: &Engine, name: &str) -> Result<()> {
        if name.is_empty() {
            return Ok(());
        }
        if !self.labels.is_empty() {
            self.check_image_name(engine, name).await?;
        }
        engine.images.limit_image_name(name).await
    }

    async fn check_image_name(&self, engine: &Engine, name: &str) -> Result<()> {
        match engine.images.inspect(name, None).await {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
            Ok(image) if self.covers(&image.config.labels) => Ok(()),
            Ok(_) => Err(Error::new(
                ErrorKind::Forbidden,
                format_args!("the name {name} belongs to an image that this socket cannot access"),
            )),
        }
    }
}

/// Returns the permission that a label of the proxy needs besides that to publish. A further route
/// has the same keys, as `isopod.proxy.routes.NAME.KEY`.
fn proxy_permission(label: &str) -> Option<Permission> {
    let label = label.to_ascii_lowercase().replace('-', "_");
    match label.strip_prefix("isopod.proxy.")?.rsplit('.').next()? {
        // The proxy reads these files on the host.
        "certificate" | "certificate_key" => Some(Permission::ContainersBind),
        // It connects to a CA from the host, with the account that it keeps for that URL.
        "acme_server" | "acme_fallback_server" => Some(Permission::ContainersHostSettings),
        // It asks any port of any container, also of one in the host's network.
        "forward_auth" => Some(Permission::ContainersHostSettings),
        // It connects to any address from the host.
        "forward_to" => Some(Permission::ContainersHostSettings),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_labels_that_may_publish_need_the_permission() {
        for (name, value, is_permitted) in [
            ("traefik.enable", "false", true),
            ("Traefik.Enable", "False", true),
            ("traefik.enable", "true", false),
            ("Traefik.Enable", "1", false),
            ("isopod.proxy.domain", "false", false),
        ] {
            let labels = BTreeMap::from([(name.to_owned(), value.to_owned())]);
            let result = Scope::default().check_proxy_labels(&labels);
            assert_eq!(result.is_ok(), is_permitted, "{name}={value}");
        }
    }

    #[test]
    fn labels_that_reach_into_the_host_need_more_than_publishing() {
        for (name, needed) in [
            ("isopod.proxy.certificate", Some(Permission::ContainersBind)),
            ("Isopod.Proxy.Certificate-Key", Some(Permission::ContainersBind)),
            ("isopod.proxy.routes.a.certificate", Some(Permission::ContainersBind)),
            ("isopod.proxy.acme-server", Some(Permission::ContainersHostSettings)),
            ("isopod.proxy.acme_fallback_server", Some(Permission::ContainersHostSettings)),
            ("isopod.proxy.routes.a.forward_auth", Some(Permission::ContainersHostSettings)),
            ("isopod.proxy.forward_to", Some(Permission::ContainersHostSettings)),
            ("isopod.proxy.routes.certificate.path", None),
            ("org.example.certificate", None),
        ] {
            let labels = BTreeMap::from([(name.to_owned(), "/x".to_owned())]);
            let mut scope =
                Scope { allow: [Permission::ContainersPublish].into(), ..Scope::default() };
            assert_eq!(scope.check_proxy_labels(&labels).is_ok(), needed.is_none(), "{name}");
            scope.allow.extend(needed);
            assert!(scope.check_proxy_labels(&labels).is_ok(), "{name}");
        }
    }
}
