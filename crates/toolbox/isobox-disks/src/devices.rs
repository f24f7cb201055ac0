//! Block devices, as sysfs has them.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

/// One device, a whole disk or a partition.
#[derive(Debug, Clone)]
pub(crate) struct Device {
    /// The kernel's name.
    pub(crate) name: String,
    directory: PathBuf,
}

impl Device {
    pub(crate) fn new(name: &str) -> Self {
        Self { name: name.to_owned(), directory: Path::new("/sys/class/block").join(name) }
    }

    /// The path below `/dev`; device mapper volumes go by their assigned names.
    pub(crate) fn path(&self) -> PathBuf {
        match self.text("dm/name") {
            Some(name) => Path::new("/dev/mapper").join(name),
            // The kernel has no slashes in names.
            None => Path::new("/dev").join(self.name.replace('!', "/")),
        }
    }

    /// A file of sysfs without the end of its line; nothing if it is missing or empty.
    pub(crate) fn text(&self, file: &str) -> Option<String> {
        let bytes = std::fs::read(self.directory.join(file)).ok()?;
        let text = String::from_utf8_lossy(&bytes).trim().to_owned();
        Some(text).filter(|text| !text.is_empty())
    }

    pub(crate) fn number(&self, file: &str) -> u64 {
        self.text(file).and_then(|text| text.parse().ok()).unwrap_or(0)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.number("size") * 512
    }

    /// The names in one of its directories, sorted.
    pub(crate) fn list(&self, directory: &str) -> Vec<String> {
        names(&self.directory.join(directory))
    }

    /// The disk of a partition.
    pub(crate) fn disk(&self) -> Option<Self> {
        self.text("partition")?;
        let real = std::fs::canonicalize(&self.directory).ok()?;
        Some(Self::new(real.parent()?.file_name()?.to_str()?))
    }

    /// Its partitions, in their order.
    pub(crate) fn partitions(&self) -> Vec<Self> {
        let mut parts: Vec<Self> = self
            .list("")
            .iter()
            .map(|name| Self::new(name))
            .filter(|part| part.name.starts_with(&self.name) && part.text("partition").is_some())
            .collect();
        isobox_applet::order::sort_by_key(&mut parts, |part| part.number("partition"));
        parts
    }
}

fn names(directory: &Path) -> Vec<String> {
    let Ok(entries) = std::fs::read_dir(directory) else { return Vec::new() };
    let mut names: Vec<String> =
        entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok()).collect();
    // `sda10` comes after `sda2`.
    isobox_applet::order::sort_by_key(&mut names, |name| {
        let digits =
            name.len() - name.trim_end_matches(|letter: char| letter.is_ascii_digit()).len();
        let (stem, number) = name.split_at(name.len() - digits);
        (stem.to_owned(), number.parse::<u64>().unwrap_or(0))
    });
    names
}

/// All devices.
pub(crate) fn all() -> Vec<Device> {
    names(Path::new("/sys/class/block")).iter().map(|name| Device::new(name)).collect()
}

/// Those that hold something.
pub(crate) fn with_media() -> Vec<Device> {
    all().into_iter().filter(|device| device.bytes() > 0).collect()
}

/// The device of a path below `/dev`, by its number.
pub(crate) fn of_path(path: &OsStr) -> Option<Device> {
    use std::os::unix::fs::{FileTypeExt, MetadataExt};
    let metadata =
        std::fs::metadata(path).ok().filter(|found| found.file_type().is_block_device())?;
    let number = metadata.rdev();
    let link =
        format!("/sys/dev/block/{}:{}", rustix::fs::major(number), rustix::fs::minor(number));
    let real = std::fs::canonicalize(link).ok()?;
    Some(Device::new(real.file_name()?.to_str()?))
}

/// Returns a partition's names from the partition table.
pub(crate) fn partition(path: &OsStr) -> Option<crate::partitions::Names> {
    let device = of_path(path)?;
    let number = device.number("partition") as usize;
    let disk = device.disk()?;
    let table = crate::partitions::Table::read(&std::fs::File::open(disk.path()).ok()?).ok()??;
    table.names(number)
}
