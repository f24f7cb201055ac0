//! Installs and upgrades managed plugins, from a registry or from a client's archive.
//!
//! A plugin is published like an image, with another media type for its configuration. Its one layer
//! is unpacked into a directory of its own, where no prune or budget of the image store reaches it.

use super::service::{PluginService, check_disabled};
use crate::background::{blocking, cleanup};
use crate::byte_stream::StreamReader;
use crate::container_store::{Container, Record};
use crate::directory::{make_directory, remove_tree};
use crate::error::{Error, Result};
use crate::images::progress::{self, Reporter};
use crate::{ByteStream, ManagedPlugin, PluginConfig, Privilege, ProgressStream, PullPlugin};
use crate::{PutArchive, RegistryAuth, Status, tree};
use isopod_base::times::Timestamp;
use isopod_base::{Digest, Hasher};
use isopod_images::platform;
use isopod_oci::image::{Descriptor, Index, Manifest, media_type};
use isopod_registry::{Reference, Repository};
use isopod_transfer::MAX_CONFIG_BYTES;
use rustix::fs::OFlags;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::io::AsyncWriteExt;

const CONFIG_MEDIA_TYPE: &str = "application/vnd.docker.plugin.v1+json";

/// A plugin in a registry.
struct Published {
    reference: Reference,
    repository: Repository,
    digest: Digest,
    config: PluginConfig,
    layer: Descriptor,
}

/// A directory in which a root file system is unpacked, as `rootfs`. Dropping this removes it.
struct Stage(PathBuf);

impl Drop for Stage {
    fn drop(&mut self) {
        let directory = std::mem::take(&mut self.0);
        tokio::task::spawn_blocking(move || remove_tree(&directory));
    }
}

impl PluginService {
    /// Returns the privileges that a plugin in a registry asks for.
    pub async fn privileges(
        &self,
        remote: &str,
        auth: Option<&RegistryAuth>,
    ) -> Result<Vec<Privilege>> {
        Ok(self.look_up(remote, auth).await?.config.privileges())
    }

    /// Installs a plugin, disabled. Returns its name, by default the remote's, and the progress.
    pub async fn pull(
        self: &Arc<Self>,
        request: PullPlugin,
        alias: Option<&str>,
    ) -> Result<(String, ProgressStream)> {
        let without_digest = request.remote.split('@').next().unwrap_or_default();
        let name = self.free_name(alias.unwrap_or(without_digest))?;
        let plugin = ManagedPlugin { name: name.clone(), ..ManagedPlugin::default() };

        let progress = self.download(request, move |service, published, stage, _| async move {
            let reference = published.reference.to_string();
            let plugin = ManagedPlugin { reference, config: published.config, ..plugin };
            service.add(plugin, stage, "pull").await
        });
        Ok((name, progress.await?))
    }

    /// Replaces a disabled plugin's configuration and root file system. Its settings and the files
    /// in its `propagatedMount` stay. Returns its name and the progress.
    pub async fn upgrade(
        self: &Arc<Self>,
        name: &str,
        request: PullPlugin,
    ) -> Result<(String, ProgressStream)> {
        let (_, before) = self.find(name)?;
        check_disabled(&before)?;

        let id = before.id;
        let progress =
            self.download(request, move |service, published, stage, report| async move {
                let (container, mut plugin) = service.find(&id)?;
                check_disabled(&plugin)?;
                let old_rootfs = service.sandbox(&plugin).rootfs();
                plugin.reference = published.reference.to_string();
                let lost = plugin.replace_config(published.config);

                service.move_in(&stage, &mut plugin).await?;
                service.store(&container, plugin.clone()).await?;
                cleanup(move || remove_tree(&old_rootfs)).await;
                service.emit("pull", &plugin);

                for name in lost {
                    report
                        .line(format!("Dropped the setting {name}, which this version lacks"))
                        .await;
                }
                Ok(())
            });
        Ok((before.name, progress.await?))
    }

    /// Installs a plugin, disabled, from an archive with `config.json` and `rootfs`.
    pub async fn create(self: &Arc<Self>, name: &str, archive: ByteStream) -> Result<()> {
        let name = self.free_name(name)?;
        let stage = self.stage()?;
        let (config, stage) = blocking(move || {
            unpack(StreamReader::new(archive), &stage.0)?;
            Ok((read_context(&stage.0)?, stage))
        })
        .await?;

        let plugin = ManagedPlugin { reference: name.clone(), name, config, ..Default::default() };
        self.change("create the plugin", |service| async move {
            service.add(plugin, stage, "create").await
        })
        .await
    }

    /// Checks the user's consent, and starts to download the plugin. `finish` gets it unpacked.
    async fn download<F: Future<Output = Result<()>> + Send + 'static>(
        self: &Arc<Self>,
        request: PullPlugin,
        finish: impl FnOnce(Arc<Self>, Published, Stage, Reporter) -> F + Send + 'static,
    ) -> Result<ProgressStream> {
        let published = self.look_up(&request.remote, request.auth.as_ref()).await?;
        published.config.check_consent(&request.privileges)?;
        let stage = self.stage()?;

        let (operation, stream) = progress::channel();
        let report = operation.reporter();
        let service = Arc::clone(self);
        let span = tracing::info_span!("pull", plugin = %published.reference);
        operation.run(span, "pull the plugin", async move {
            let archive = stage.0.join("layer");
            published.download_layer(&archive, &report).await?;
            let stage = blocking(move || {
                let layer = File::open(&archive).map_err(Error::io("open the plugin's layer"))?;
                unpack(layer, &stage.0.join("rootfs")).map(|()| stage)
            })
            .await?;

            report.line(format!("Digest: {}", published.digest)).await;
            let finish = |service| finish(service, published, stage, report);
            service.change("install the plugin", finish).await
        });
        Ok(stream)
    }

    async fn look_up(&self, remote: &str, auth: Option<&RegistryAuth>) -> Result<Published> {
        let reference = Reference::parse(remote).map_err(Error::invalid)?.with_default_tag();
        let repository = self.images.remote(&reference, auth);
        let refuse = |why: &str| Error::invalid(format_args!("{} {why}", reference.familiar()));

        let mut document = repository.manifest(&reference).await?;
        let digest = document.digest.clone();
        if media_type::is_index(&document.media_type) {
            let index = Index::parse(&document.bytes).map_err(Error::invalid)?;
            let entry = platform::select(&index, &platform::host());
            let entry = entry.ok_or_else(|| refuse("has no manifest for this platform"))?;
            document = repository.manifest_by_digest(&entry.digest).await?;
        }

        let manifest = Manifest::parse(&document.bytes).map_err(Error::invalid)?;
        if manifest.config.media_type != CONFIG_MEDIA_TYPE {
            return Err(refuse("is not a plugin"));
        }
        let config = repository.fetch_blob(&manifest.config, MAX_CONFIG_BYTES).await?;
        let config = PluginConfig::parse(&config)?;
        let Ok([layer]) = <[_; 1]>::try_from(manifest.layers) else {
            return Err(refuse("does not have exactly one layer, as 'docker plugin push' writes"));
        };
        Ok(Published { reference, repository, digest, config, layer })
    }

    fn stage(&self) -> Result<Stage> {
        let name = format!(".new-{}", isopod_base::id::full());
        let directory = self.config.data_root.join("plugins").join(name);
        make_directory(&directory, 0o700)?;
        Ok(Stage(directory))
    }

    /// Gives a new plugin its ID and its files, and commits its record.
    async fn add(&self, mut plugin: ManagedPlugin, stage: Stage, action: &str) -> Result<()> {
        self.free_name(&plugin.name)?;
        plugin.id = isopod_base::id::full();
        self.move_in(&stage, &mut plugin).await?;
        make_directory(&self.config.data_dir(&plugin.id), 0o710)?;

        let mut record = Record { created: Some(Timestamp::now()), ..Record::default() };
        // After a crash, the restart policy starts only a container that has exited.
        record.state.status = Status::Exited;
        record.set_plugin(plugin.clone());
        self.containers.commit(&record).await?;
        self.containers.insert(Container::new(record));
        self.emit(action, &plugin);
        Ok(())
    }

    /// Moves a staged root file system into the plugin's directory under a new name, durably.
    async fn move_in(&self, stage: &Stage, plugin: &mut ManagedPlugin) -> Result<()> {
        plugin.rootfs = format!("rootfs-{}", &isopod_base::id::full()[..12]);
        let sandbox = self.sandbox(plugin);
        let staged = stage.0.join("rootfs");
        blocking(move || {
            make_directory(&sandbox.data_dir, 0o700)?;
            let rootfs = sandbox.rootfs();
            let failed = || Error::io(format!("store {}", rootfs.display()));
            std::fs::rename(staged, &rootfs).map_err(failed())?;
            File::open(&rootfs).and_then(|it| Ok(rustix::fs::syncfs(it)?)).map_err(failed())
        })
        .await
    }
}

impl Published {
    /// Downloads the layer into a file, and checks its digest.
    async fn download_layer(&self, path: &Path, report: &Reporter) -> Result<()> {
        let expected = &self.layer.digest;
        let failed = || Error::io(format!("write {}", path.display()));
        report.item(expected.short(), "Pulling fs layer").await;

        let mut file = tokio::fs::File::create(path).await.map_err(failed())?;
        let mut blob = self.repository.open_blob(&self.layer, 0).await?;
        let mut hasher = Hasher::new(expected.algorithm());
        let mut counter = report.counter(expected.short(), "Downloading", self.layer.size);
        while let Some(chunk) = blob.chunk().await? {
            hasher.update(&chunk);
            file.write_all(&chunk).await.map_err(failed())?;
            counter.at(blob.position());
        }
        file.flush().await.map_err(failed())?;

        let actual = hasher.finish();
        if actual != *expected {
            return Err(Error::internal(format_args!("layer {expected} has the digest {actual}")));
        }
        report.item(expected.short(), "Download complete").await;
        Ok(())
    }
}

/// Unpacks an archive, compressed or not, into a directory that is created if it is missing.
fn unpack(archive: impl Read + Send, directory: &Path) -> Result<()> {
    make_directory(directory, 0o755)?;
    let root = File::open(directory).map_err(Error::io(directory.display()))?;
    let options = PutArchive { copy_owners: true, ..PutArchive::default() };
    tree::unpack(root.as_fd(), "", archive, options)
        .map_err(|error| Error::invalid("unpack the plugin").because(error))
}

/// Checks the unpacked archive of `plugin create`, and returns its configuration.
fn read_context(directory: &Path) -> Result<PluginConfig> {
    let read = || -> io::Result<Vec<u8>> {
        let file = tree::open(File::open(directory)?, "config.json", OFlags::NONBLOCK)?;
        let mut bytes = Vec::new();
        File::from(file).take(MAX_CONFIG_BYTES as u64).read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    let bytes = read().map_err(|error| Error::invalid("read config.json").because(error))?;

    if !directory.join("rootfs").symlink_metadata().is_ok_and(|it| it.is_dir()) {
        return Err(Error::invalid("the plugin's directory has no directory rootfs"));
    }
    PluginConfig::parse(&bytes)
}
