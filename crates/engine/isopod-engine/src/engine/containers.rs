//! The public methods for containers: creating, inspecting, changing and removing them, and their files.

use super::Engine;
use crate::error::Result;
use crate::{
    ByteStream, Change, CommitContainer, ContainerDetails, CreateContainer, CreatedContainer,
    Filters, ListChanges, ListContainers, PathStat, PodContainer, PodMember, Pruned, PutArchive,
    RemoveContainer, Stats, TaskContainer, Top, UpdateContainer,
};
use isopod_oci::runtime::LinuxResources;
use std::sync::Arc;
use tokio::sync::mpsc;

impl Engine {
    /// Makes a container; nothing of it runs yet.
    pub async fn create_container(
        self: &Arc<Self>,
        request: CreateContainer,
    ) -> Result<CreatedContainer> {
        self.create_container_with_memo(request, String::new()).await
    }

    /// Like [`Self::create_container`], and stores a text for [`Self::container_memo`].
    pub async fn create_container_with_memo(
        self: &Arc<Self>,
        request: CreateContainer,
        memo: String,
    ) -> Result<CreatedContainer> {
        self.creator.create(request, None, None, memo).await
    }

    /// Creates a container in a pod's sandbox and returns its id.
    pub async fn create_pod_container(
        self: &Arc<Self>,
        request: CreateContainer,
        member: PodMember,
    ) -> Result<String> {
        Ok(self.creator.create(request, Some(Arc::new(member)), None, String::new()).await?.id)
    }

    /// Creates the container of a swarm task and returns its id.
    pub async fn create_task_container(
        self: &Arc<Self>,
        request: CreateContainer,
        member: PodMember,
        task: TaskContainer,
    ) -> Result<String> {
        Ok(self
            .creator
            .create(request, Some(Arc::new(member)), Some(task), String::new())
            .await?
            .id)
    }

    /// Removes containers that do not run, by the filters `label label! until`. Those with
    /// `spared_label` stay, whatever the filters are.
    pub async fn prune_containers(
        self: &Arc<Self>,
        filters: &Filters,
        spared_label: Option<&str>,
    ) -> Result<Pruned> {
        self.containers.prune_containers(filters, spared_label).await
    }

    /// Removes a container.
    pub async fn remove_container(
        self: &Arc<Self>,
        name: &str,
        options: RemoveContainer,
    ) -> Result<()> {
        self.containers.remove_container(name, options).await
    }

    /// Gives a container another name.
    pub async fn rename_container(&self, name: &str, new_name: &str) -> Result<()> {
        self.containers.rename_container(name, new_name).await
    }

    /// Takes a link away, `CONTAINER/ALIAS`; both containers stay.
    pub async fn remove_link(self: &Arc<Self>, link: &str) -> Result<()> {
        self.containers.remove_link(link).await
    }

    /// Changes the settings that the request names. Returns warnings for the user.
    pub async fn update_container(
        self: &Arc<Self>,
        name: &str,
        update: UpdateContainer,
    ) -> Result<Vec<String>> {
        self.containers.update_container(name, update).await
    }

    /// Replaces the limits of a pod's container.
    pub async fn resize_pod_container(&self, id: &str, resources: LinuxResources) -> Result<()> {
        self.containers.resize_pod_container(id, resources).await
    }

    /// Returns the text that was stored when a container was created.
    pub fn container_memo(&self, name: &str) -> Result<String> {
        self.inspector.container_memo(name)
    }

    /// Returns a container's details. With `size`, its files are walked to measure them.
    pub async fn container(&self, name: &str, size: bool) -> Result<ContainerDetails> {
        self.inspector.container(name, size).await
    }

    /// Lists containers, the newest first.
    pub async fn containers(&self, options: ListContainers) -> Result<Vec<ContainerDetails>> {
        self.inspector.containers(options).await
    }

    /// Returns the changes of that list after a revision. Revision 0 gets every container.
    #[must_use]
    pub fn list_changes(&self, since: u64) -> ListChanges {
        self.inspector.list_changes(since)
    }

    /// Samples a container's resource usage. With `stream` there is a sample each second until it
    /// is removed. Otherwise there is one, which `one_shot` takes at once, without CPU usage to
    /// compare with.
    pub async fn container_stats(
        self: &Arc<Self>,
        name: &str,
        stream: bool,
        one_shot: bool,
    ) -> Result<mpsc::Receiver<Result<Stats>>> {
        self.inspector.container_stats(name, stream, one_shot).await
    }

    /// The processes of a container, by the host's `ps` with the given arguments (`-ef` when
    /// empty).
    pub async fn container_top(&self, name: &str, ps_args: &str) -> Result<Top> {
        self.inspector.container_top(name, ps_args).await
    }

    /// Lists the containers of all pods.
    pub fn pod_containers(&self) -> Vec<PodContainer> {
        self.inspector.pod_containers()
    }

    /// Finds a pod's container by its id or a unique prefix of it.
    pub fn pod_container(&self, id: &str) -> Result<PodContainer> {
        self.inspector.pod_container(id)
    }

    /// Returns the status of a path in a container, without following a final link.
    pub async fn stat_path(self: &Arc<Self>, name: &str, path: &str) -> Result<PathStat> {
        self.files.stat_path(name, path).await
    }

    /// Returns a file or tree of a container as a tar archive.
    pub async fn get_archive(
        self: &Arc<Self>,
        name: &str,
        path: &str,
    ) -> Result<(PathStat, ByteStream)> {
        self.files.get_archive(name, path).await
    }

    /// Unpacks a tar archive (compressed or not) into a directory of a container.
    pub async fn put_archive(
        self: &Arc<Self>,
        name: &str,
        path: &str,
        options: PutArchive,
        archive: ByteStream,
    ) -> Result<()> {
        self.files.put_archive(name, path, options, archive).await
    }

    /// Returns the root file system of a container, without its mounts, as a tar archive.
    pub async fn export_container(self: &Arc<Self>, name: &str) -> Result<ByteStream> {
        self.files.export_container(name).await
    }

    /// Returns the paths that differ from the image's, sorted.
    pub async fn container_changes(&self, name: &str) -> Result<Vec<Change>> {
        self.files.container_changes(name).await
    }

    /// Creates an image from a container, and returns the image's ID.
    pub async fn commit_container(
        self: &Arc<Self>,
        name: &str,
        request: CommitContainer,
    ) -> Result<String> {
        self.files.commit_container(name, request).await
    }
}
