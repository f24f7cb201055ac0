//! The sizes of volumes and writable paths. Each takes a walk of all its files, so they have a schedule.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::Result;
use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_client::Client;
use isopod_docker_types::Filters;
use isopod_timeline::{Batch, Sample};

const PAUSE_MIN: Duration = Duration::from_secs(10 * 60);
const PAUSE_MAX: Duration = Duration::from_secs(4 * 3600);
/// A volume rests this many times as long as its walk has taken.
const PAUSE_FACTOR: u32 = 10_000;

/// The time of the next walk of each path.
#[derive(Default)]
pub(super) struct Schedule(BTreeMap<PathBuf, Instant>);

impl Schedule {
    /// Measures the data of running applications, where that is due.
    pub(super) async fn measure(&mut self, engine: &Client, batch: &Mutex<Batch>) -> Result<()> {
        let applications = super::own_applications(engine).await?;
        self.0.retain(|_, due| *due > Instant::now());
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
                if self.0.contains_key(&path) {
                    continue;
                }
                let (began, walked) = (Instant::now(), path.clone());
                let walk = move || isopod_kube_volumes::disk_usage(&walked).bytes;
                let sample =
                    Sample::Size { volume: &name, bytes: tokio::task::spawn_blocking(walk).await? };
                lock(batch).push(&application.name, Timestamp::now().seconds(), &sample);

                let pause = (began.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
                self.0.insert(path, Instant::now() + pause);
            }
        }
        Ok(())
    }
}
