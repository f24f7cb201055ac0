//! The `type` of a `hostPath` volume.

use std::fs::{self, DirBuilder, OpenOptions};
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, OpenOptionsExt};
use std::path::Path;

use crate::{Error, at};

/// Checks that `path` is of a `hostPath` type, and creates it for the `...OrCreate` types.
pub fn check_host_path(path: &Path, kind: &str) -> Result<(), Error> {
    crate::old_copy::refuse(path)?;
    let created = match kind {
        "DirectoryOrCreate" if !path.exists() => {
            DirBuilder::new().recursive(true).mode(0o755).create(path)
        }
        "FileOrCreate" if !path.exists() => {
            OpenOptions::new().append(true).create(true).mode(0o644).open(path).map(drop)
        }
        _ => Ok(()),
    };
    created.map_err(at("create", path))?;
    let (expected, matches): (_, fn(&fs::FileType) -> bool) = match kind {
        "Directory" | "DirectoryOrCreate" => ("directory", fs::FileType::is_dir),
        "File" | "FileOrCreate" => ("file", fs::FileType::is_file),
        "Socket" => ("socket file", FileTypeExt::is_socket),
        "CharDevice" => ("character device", FileTypeExt::is_char_device),
        "BlockDevice" => ("block device", FileTypeExt::is_block_device),
        _ => return Ok(()),
    };
    match fs::metadata(path) {
        Ok(metadata) if matches(&metadata.file_type()) => Ok(()),
        _ => Err(Error::HostPathType { path: path.to_owned(), expected }),
    }
}
