//! Listing and measuring volumes.

use super::VolumeService;
use crate::background::blocking;
use crate::error::{Error, Result};
use crate::filters::{check_filters, has_label, is_false, is_true};
use crate::{Filters, Volume, VolumeUsage};
use std::path::{Path, PathBuf};
use walkdir::WalkDir;

impl VolumeService {
    /// Returns a volume by its name.
    pub async fn inspect(&self, name: &str) -> Result<Volume> {
        match self.get(name) {
            Some(volume) if volume.is_of_plugin() => self.refresh_volume(volume).await,
            Some(volume) => Ok(volume),
            None => self.find_in_plugins(name).await.ok_or_else(|| Error::no_volume(name)),
        }
    }

    /// Lists volumes by the filters `name label dangling driver`, with warnings for the user.
    pub async fn list(&self, filters: &Filters) -> Result<(Vec<Volume>, Vec<String>)> {
        check_filters(filters, &["name", "label", "dangling", "driver"])?;
        for value in filters.get("dangling").into_iter().flatten() {
            if !is_true(value) && !is_false(value) {
                return Err(Error::invalid(format_args!("invalid filter 'dangling=[{value}]'")));
            }
        }
        let names = filters.get("name").into_iter().flatten();
        let names: Vec<_> =
            names.map(|value| crate::pattern::read("name", value)).collect::<Result<_>>()?;

        let mut volumes = self.lock().clone();
        let (foreign, warnings) = self.volumes_of_plugins().await;
        for volume in foreign {
            volumes.entry(volume.name.clone()).or_insert(volume);
        }

        let listed = volumes
            .into_values()
            .filter(|volume| {
                filters.iter().all(|(key, values)| {
                    if key == "label" {
                        return values.iter().all(|value| has_label(&volume.labels, value));
                    }
                    values.iter().any(|value| match key.as_str() {
                        "name" => names.iter().any(|pattern| pattern.is_match(&volume.name)),
                        "driver" => volume.driver == *value,
                        _ => {
                            is_true(value) == self.containers.volume_users(&volume.name).is_empty()
                        }
                    })
                })
            })
            .collect();
        Ok((listed, warnings))
    }

    pub(crate) async fn volumes_usage(&self) -> Result<Vec<VolumeUsage>> {
        let volumes: Vec<_> = self.lock().values().cloned().collect();
        let mut usage = Vec::with_capacity(volumes.len());
        for volume in volumes.into_iter().filter(|volume| !volume.is_of_plugin()) {
            usage.push(VolumeUsage {
                size_bytes: size_of(volume.mountpoint.clone()).await?,
                references: self.containers.volume_users(&volume.name).len(),
                volume,
            });
        }
        Ok(usage)
    }
}

/// Bytes of the files below a directory.
pub(super) async fn size_of(path: PathBuf) -> Result<u64> {
    blocking(move || Ok(tree_size(&path))).await
}

fn tree_size(path: &Path) -> u64 {
    let entries =
        WalkDir::new(path).min_depth(1).into_iter().flatten().flat_map(|it| it.metadata());
    entries.filter(|it| !it.is_dir()).map(|it| it.len()).sum()
}
