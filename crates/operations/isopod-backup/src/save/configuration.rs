//! isopod's own settings. Those that a host OS image supplies are left out: a restore would bring
//! back the units of an old release, or an update key that was revoked since.

use std::path::Path;

use super::inventory::Inventory;
use crate::engine::resolved;
use crate::host_image::HostImage;
use crate::settings::config_directory;

impl Inventory {
    /// Adds the settings, but not the backup's own: a new machine needs those before a restore.
    pub(super) fn add_configuration(&mut self) {
        self.add_settings_in(&resolved(config_directory()), &HostImage::of_this_machine());
    }

    fn add_settings_in(&mut self, directory: &Path, image: &HostImage) {
        let is_top = directory == resolved(config_directory());
        for path in self.entries_of(directory) {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let is_own = is_top && name.starts_with("backup.");
            if is_own || image.owns(&path) {
                continue;
            }

            if HostImage::shares(&path) {
                self.add_settings_in(&path, image);
            } else {
                self.add_existing_path(&path, None);
            }
        }
    }
}
