//! OCI images from packages, described in apko's format. The same packages give the same bytes.

pub(crate) mod config;
mod oci;
pub(crate) mod rootfs;

use std::path::{Path, PathBuf};

use isopod_apk_db::{Error, Lock};

use crate::say;
use config::ImageConfig;
pub(crate) use oci::DEFAULT_PATH;

/// Options of an image build.
#[derive(Debug, Default)]
pub(crate) struct ImageBuild<'a> {
    /// The image's name.
    pub(crate) reference: &'a str,
    /// The path to which `.ARCH.lock` is appended for the lock files.
    pub(crate) lock_stem: Option<PathBuf>,
    /// Read the lock files instead of writing them.
    pub(crate) locked: bool,
    pub(crate) sbom_directory: Option<&'a Path>,
    pub(crate) allow_untrusted: bool,
}

impl ImageBuild<'_> {
    /// Returns the archive of the image.
    pub(crate) fn run(&self, config: &ImageConfig) -> Result<Vec<u8>, Error> {
        let mut arches: Vec<_> = config.archs.iter().map(|arch| crate::apk_arch(arch)).collect();
        arches.extend(arches.is_empty().then(isopod_apk_format::host_arch));
        let mut layout = oci::Layout::default();
        for arch in arches {
            let lock_path = self
                .lock_stem
                .as_ref()
                .map(|stem| stem.with_added_extension(format!("{arch}.lock")));
            let lock = lock_path.as_deref().filter(|_| self.locked).map(read_lock).transpose()?;
            let rootfs = rootfs::build(config, arch, lock.as_ref(), self.allow_untrusted)?;
            let mut packages: Vec<_> = rootfs.lock.packages.iter().collect();
            packages.sort_by(|a, b| a.display_order(b));
            let time = isopod_apk_db::source_date_epoch()
                .or(packages.iter().map(|info| info.build_time).max())
                .unwrap_or(0);
            let summary = layout
                .add(config, arch, &rootfs.tree, time)
                .map_err(Error::io("write the image"))?;
            if let Some(path) = lock_path.filter(|_| !self.locked) {
                crate::write_file(&path, rootfs.lock.to_text().as_bytes())?;
            }
            if let Some(directory) = self.sbom_directory {
                let release = rootfs.tree.text("etc/os-release");
                let sbom = isopod_apk_db::spdx(
                    &summary.digest,
                    isopod_apk_db::distribution_id(&release),
                    &packages,
                    time,
                );
                crate::write_file(
                    &directory.join(format!("sbom-{arch}.spdx.json")),
                    format!("{sbom:#}\n").as_bytes(),
                )?;
            }
            let megabytes = |bytes: u64| bytes as f64 / 1e6;
            say(format!(
                "{} {arch} {}: {} packages, {:.2} MB compressed, {:.2} MB unpacked",
                self.reference,
                summary.digest,
                packages.len(),
                megabytes(summary.compressed_bytes as u64),
                megabytes(summary.unpacked_bytes),
            ));
        }
        layout.finish(self.reference).map_err(Error::io("write the image"))
    }
}

fn read_lock(path: &Path) -> Result<Lock, Error> {
    Lock::parse(&isopod_base::text::read(path).map_err(Error::io(path.display()))?)
        .map_err(Error::format(path.display()))
}
