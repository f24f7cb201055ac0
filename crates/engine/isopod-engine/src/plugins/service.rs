//! The life of managed plugins: lookup, settings, enabling, disabling and removal.

use super::sandbox::PROPAGATED;
use super::{Capability, Plugin, Plugins, START_POLL, START_TIMEOUT, Sandbox, local_name};
use crate::background::{blocking, cleanup};
use crate::container_store::{Container, ContainerStore, Record};
use crate::directory::{make_directory, names_in, remove_tree};
use crate::error::{Error, Result};
use crate::events::EventService;
use crate::filters::{check_filters, is_false, is_true};
use crate::images::ImageService;
use crate::logs::LogService;
use crate::removal::{ContainerRemover, is_id};
use crate::tasks::{StartedBy, TaskService};
use crate::trace::traced;
use crate::volumes::VolumeService;
use crate::{Config, EventType, Filters, ManagedPlugin, Status};
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

/// The lines of a plugin's output that explain a failed start.
const LAST_LINES: usize = 5;

/// Installs and runs managed plugins.
#[derive(Debug)]
pub struct PluginService {
    pub(super) config: Arc<Config>,
    events: Arc<EventService>,
    pub(super) containers: Arc<ContainerStore>,
    pub(super) images: Arc<ImageService>,
    plugins: Arc<Plugins>,
    volumes: Arc<VolumeService>,
    logs: Arc<LogService>,
    remover: Arc<ContainerRemover>,
    tasks: Arc<TaskService>,

    /// Held while any plugin is changed, but not during a download.
    changing: Arc<tokio::sync::Mutex<()>>,
}

impl PluginService {
    #[expect(clippy::too_many_arguments, reason = "one for each dependency")]
    pub(crate) fn new(
        config: &Arc<Config>,
        events: &Arc<EventService>,
        containers: &Arc<ContainerStore>,
        images: &Arc<ImageService>,
        plugins: &Arc<Plugins>,
        volumes: &Arc<VolumeService>,
        logs: &Arc<LogService>,
        remover: &Arc<ContainerRemover>,
        tasks: &Arc<TaskService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            config: Arc::clone(config),
            events: Arc::clone(events),
            containers: Arc::clone(containers),
            images: Arc::clone(images),
            plugins: Arc::clone(plugins),
            volumes: Arc::clone(volumes),
            logs: Arc::clone(logs),
            remover: Arc::clone(remover),
            tasks: Arc::clone(tasks),
            changing: Arc::default(),
        })
    }

    /// Lists plugins by the filters `capability` and `enabled`.
    pub fn list(&self, filters: &Filters) -> Result<Vec<Arc<ManagedPlugin>>> {
        check_filters(filters, &["capability", "enabled"])?;
        let mut states = filters.get("enabled").into_iter().flatten();
        if let Some(value) = states.find(|value| !is_true(value) && !is_false(value)) {
            return Err(Error::invalid(format_args!("invalid filter 'enabled=[{value}]'")));
        }

        let matches = |plugin: &ManagedPlugin, key: &str, value: &str| match key {
            "enabled" => is_true(value) == plugin.enabled,
            _ => Capability::named(value).is_some_and(|capability| plugin.provides(capability)),
        };
        let mut plugins = self.plugins.installed();
        for (key, values) in filters {
            plugins.retain(|plugin| values.iter().any(|value| matches(plugin, key, value)));
        }
        Ok(plugins)
    }

    /// Returns a plugin by its name, its ID, or a unique prefix of its ID.
    pub fn inspect(&self, name: &str) -> Result<Arc<ManagedPlugin>> {
        if let Some(sandbox) = self.plugins.managed(name) {
            return Ok(sandbox.plugin);
        }
        let mut plugins = self.plugins.installed();
        plugins.retain(|plugin| !name.is_empty() && plugin.id.starts_with(name));
        match plugins.as_slice() {
            [plugin] => Ok(Arc::clone(plugin)),
            [] => Err(Error::not_found(format_args!("plugin {name:?} not found"))),
            _ => Err(Error::invalid(format_args!("multiple plugins found for {name:?}"))),
        }
    }

    /// Changes the settings of a disabled plugin: all of them, or none.
    pub async fn set(self: &Arc<Self>, name: String, assignments: Vec<String>) -> Result<()> {
        self.change("change the plugin's settings", |service| async move {
            let (container, mut plugin) = service.find(&name)?;
            if plugin.enabled {
                return Err(Error::conflict(
                    "cannot set on an active plugin, disable plugin before setting",
                ));
            }
            assignments.iter().try_for_each(|assignment| plugin.set(assignment))?;
            service.store(&container, plugin).await
        })
        .await
    }

    /// Starts a plugin, and waits until it listens. `timeout_s` limits its later responses.
    pub async fn enable(self: &Arc<Self>, name: String, timeout_s: u32) -> Result<()> {
        self.change("enable the plugin", move |service| async move {
            let (container, plugin) = service.find(&name)?;
            if plugin.enabled {
                let name = plugin.name;
                return Err(Error::conflict(format_args!(
                    "plugin already enabled: plugin {name} is enabled"
                )));
            }

            let enabled = ManagedPlugin { enabled: true, timeout_s, ..plugin.clone() };
            service.store(&container, enabled).await?;
            if let Err(error) = service.start(&container).await {
                service.stop(&container, plugin).await?;
                return Err(error);
            }
            service.emit("enable", &plugin);
            Ok(())
        })
        .await
    }

    /// Stops a plugin. Without `force`, one that is in use is refused.
    pub async fn disable(self: &Arc<Self>, name: String, force: bool) -> Result<()> {
        self.change("disable the plugin", move |service| async move {
            let (container, plugin) = service.find(&name)?;
            if !force {
                service.check_unused(&plugin)?;
            }
            if !plugin.enabled {
                let name = plugin.name;
                return Err(Error::conflict(format_args!("plugin {name} is already disabled")));
            }

            service.stop(&container, plugin.clone()).await?;
            service.emit("disable", &plugin);
            Ok(())
        })
        .await
    }

    /// Removes a plugin with its files. Without `force`, one that is in use or enabled is refused.
    pub async fn remove(self: &Arc<Self>, name: String, force: bool) -> Result<()> {
        self.change("remove the plugin", move |service| async move {
            let (container, plugin) = service.find(&name)?;
            if !force {
                service.check_unused(&plugin)?;
                check_disabled(&plugin)?;
            }
            service.stop(&container, plugin.clone()).await?;

            let _operation = container.operation.lock().await;
            service.remover.discard(&container, false).await?;
            let directory = service.sandbox(&plugin).data_dir;
            cleanup(move || remove_tree(&directory)).await;
            service.emit("remove", &plugin);
            Ok(())
        })
        .await
    }

    /// Finishes the operations that a crash has cut. Restart policies start the enabled plugins.
    pub(crate) async fn recover(&self) {
        let root = self.config.data_root.join("plugins");
        let mut orphans = names_in(&root);
        orphans.retain(|name| is_own_directory(&root, name));
        for container in self.containers.plugins() {
            orphans.retain(|name| *name != container.id);
            if let Err(error) = self.recover_plugin(&container).await {
                tracing::error!(plugin = container.name(), error = %error.full_message(), "failed to restore the plugin");
            }
        }
        cleanup(move || orphans.iter().for_each(|name| remove_tree(&root.join(name)))).await;
    }

    async fn recover_plugin(&self, container: &Arc<Container>) -> Result<()> {
        let (_, plugin) = self.find(&container.id)?;
        let sandbox = self.sandbox(&plugin);
        // An older engine removes the container's directory, since it reads no record of it.
        make_directory(&self.config.data_dir(&container.id), 0o710)?;

        let state = container.record().state;
        if state.status.is_alive() && !plugin.enabled {
            self.stop(container, plugin).await?;
        }

        blocking(move || {
            let mut unused = names_in(&sandbox.data_dir);
            unused.retain(|name| *name != sandbox.plugin.rootfs && name != PROPAGATED);
            unused.iter().for_each(|name| remove_tree(&sandbox.data_dir.join(name)));

            if state.status.is_alive() && sandbox.plugin.enabled {
                sandbox.adopt_shared_mount(state.pid)?;
            }
            Ok(())
        })
        .await
    }

    /// Runs one change at a time, and to its end even if the client leaves.
    pub(super) async fn change<F: Future<Output = Result<()>> + Send + 'static>(
        self: &Arc<Self>,
        action: &'static str,
        change: impl FnOnce(Arc<Self>) -> F,
    ) -> Result<()> {
        let guard = Arc::clone(&self.changing).lock_owned().await;
        let change = traced(tracing::info_span!("plugin"), action, change(Arc::clone(self)));
        let task = tokio::spawn(async move {
            let _guard = guard;
            change.await
        });
        task.await.map_err(|error| Error::internal(action).because(error))?
    }

    /// Returns a plugin's container, and a copy of the plugin to change.
    pub(super) fn find(&self, name: &str) -> Result<(Arc<Container>, ManagedPlugin)> {
        let plugin = self.inspect(name)?;
        let container = self.containers.plugins().into_iter().find(|it| it.id == plugin.id);
        let container = container.ok_or_else(|| Error::no_container(&plugin.id))?;
        Ok((container, Arc::unwrap_or_clone(plugin)))
    }

    /// Returns the full form of a name that no plugin has.
    pub(super) fn free_name(&self, name: &str) -> Result<String> {
        let name = local_name(name)?;
        match self.plugins.managed(&name) {
            Some(_) => Err(Error::conflict(format_args!("plugin {name} already exists"))),
            None => Ok(name),
        }
    }

    pub(super) fn sandbox(&self, plugin: &ManagedPlugin) -> Sandbox {
        Sandbox::new(&self.config, &Arc::new(plugin.clone()))
    }

    /// Commits a changed plugin. After a failure it is as before.
    pub(super) async fn store(&self, container: &Container, plugin: ManagedPlugin) -> Result<()> {
        let _operation = container.operation.lock().await;
        let mut record = container.record();
        record.set_plugin(plugin.clone());
        self.containers.commit(&record).await?;
        container.change(|record| record.set_plugin(plugin));
        Ok(())
    }

    async fn start(&self, container: &Arc<Container>) -> Result<()> {
        let (_, plugin) = self.find(&container.id)?;
        let client = Plugin::managed(self.sandbox(&plugin));
        self.tasks.start(container, StartedBy::User).await?;

        let deadline = Instant::now() + START_TIMEOUT;
        while let Err(error) = client.probe().await {
            let state = container.record().state;
            let failure = if state.status != Status::Running || state.restart_count > 0 {
                Error::internal(format_args!("plugin {} has exited", plugin.name))
            } else if Instant::now() > deadline {
                error
            } else {
                tokio::time::sleep(START_POLL).await;
                continue;
            };

            let output = self.logs.last_lines(container, LAST_LINES).await?;
            let message = [failure.full_message(), output].join("\n");
            return Err(Error::internal(message.trim_end()));
        }
        Ok(())
    }

    /// Records a plugin as disabled, and then stops it.
    async fn stop(&self, container: &Arc<Container>, plugin: ManagedPlugin) -> Result<()> {
        let sandbox = self.sandbox(&plugin);
        self.store(container, ManagedPlugin { enabled: false, ..plugin }).await?;
        self.tasks.stop(container, None, None).await?;
        blocking(move || sandbox.release()).await
    }

    /// Refuses a plugin that has a volume, or gets the log of a running container.
    fn check_unused(&self, plugin: &ManagedPlugin) -> Result<()> {
        let is_this =
            |name: &str| self.plugins.managed(name).is_some_and(|it| it.plugin.id == plugin.id);
        let logs_to_it = |record: &Record| {
            let status = record.state.status;
            (status.is_alive() || status == Status::Restarting)
                && record.log_plugin().is_some_and(is_this)
        };

        let volumes = self.volumes.names_of_driver(&plugin.name).into_iter();
        let mut users = Vec::from_iter(volumes.map(|name| format!("volume {name}")));
        let records = self.containers.all().into_iter().map(|container| container.record());
        users.extend(records.filter(logs_to_it).map(|record| format!("container {}", record.name)));
        if users.is_empty() {
            return Ok(());
        }
        Err(Error::conflict(format_args!(
            "plugin {} is in use by {}",
            plugin.name,
            users.join(", ")
        )))
    }

    pub(super) fn emit(&self, action: &str, plugin: &ManagedPlugin) {
        let attributes = [("name".to_owned(), plugin.name.clone())];
        self.events.emit(EventType::Plugin, action, &plugin.id, attributes.into());
    }
}

pub(super) fn check_disabled(plugin: &ManagedPlugin) -> Result<()> {
    if plugin.enabled {
        let name = &plugin.name;
        return Err(Error::conflict(format_args!("plugin {name} is enabled: disable it first")));
    }
    Ok(())
}

/// Returns whether this engine has made an entry of `DATA-ROOT/plugins`. A data root that dockerd
/// has used holds its plugins there, and some plugins keep their state in that directory.
fn is_own_directory(root: &Path, name: &str) -> bool {
    let is_own_entry = |entry: &String| entry.starts_with("rootfs-") || entry == PROPAGATED;
    match name.strip_prefix(".new-") {
        Some(id) => is_id(id),
        None => is_id(name) && names_in(&root.join(name)).iter().all(is_own_entry),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recovery_removes_only_directories_that_it_has_made() {
        let root = tempfile::tempdir().expect("directory");
        let [own, dockers] = ["a", "b"].map(|digit| digit.repeat(64));
        let stage = format!(".new-{own}");

        for (name, entry, expected) in [
            (own.as_str(), "rootfs-0123456789ab", true),
            (own.as_str(), PROPAGATED, true),
            (stage.as_str(), "rootfs", true),
            (dockers.as_str(), "config.json", false),
            (dockers.as_str(), PROPAGATED, false),
            ("storage", "blobs", false),
        ] {
            std::fs::create_dir_all(root.path().join(name).join(entry)).expect("writable");
            assert_eq!(is_own_directory(root.path(), name), expected, "{name}/{entry}");
        }
    }
}
