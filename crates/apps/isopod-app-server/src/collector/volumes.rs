//! The sizes of volumes and writable paths. Each takes a walk of all its files, so they have a schedule.

use std::path::PathBuf;
use std::sync::Mutex;
use std::time::Instant;

use anyhow::Result;
use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_client::Client;
use isopod_docker_types::Filters;
use isopod_timeline::{Batch, Sample, Walks};

/// The walks of the engine's volumes.
#[derive(Default)]
pub(super) struct Schedule(Walks);

impl Schedule {
    /// Measures the data of running applications, where that is due.
    pub(super) async fn measure(&mut self, engine: &Client, batch: &Mutex<Batch>) -> Result<()> {
        let applications = super::own_applications(engine).await?;
        if applications.is_empty() {
            return Ok(());
        }
        let volumes = engine.volumes().list(&Filters::default()).await?;

        for application in applications.values().filter(|it| it.current.is_some()) {
            let inventory = &application.inventory;
            // Another driver's volume, or one with a device, is not in that directory.
            let own = volumes.iter().filter(|volume| {
                volume.driver == "local"
                    && !volume.options.contains_key("device")
                    && inventory.volumes.iter().any(|it| it.name == volume.name)
            });
            let named = own.map(|volume| (volume.name.clone(), PathBuf::from(&volume.mountpoint)));
            let paths = inventory.data_paths().into_iter();
            let paths = paths.map(|(name, path)| (format!("./{}", name.display()), path));

            for (name, path) in named.chain(paths) {
                let (began, key) = (Instant::now(), path.display().to_string());
                if !self.0.is_due(&key, began) {
                    continue;
                }
                let walk = move || isopod_kube_volumes::disk_usage(&path).bytes;
                let sample =
                    Sample::Size { volume: &name, bytes: tokio::task::spawn_blocking(walk).await? };
                lock(batch).push(&application.name, Timestamp::now().seconds(), &sample);
                self.0.note(key, began, Instant::now());
            }
        }
        Ok(())
    }
}
