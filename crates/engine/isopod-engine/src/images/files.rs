//! The files of an image, without a container that is made of it.

use super::ImageService;
use super::builds::find_image;
use crate::ByteStream;
use crate::background::blocking;
use crate::byte_stream::written_by;
use crate::error::{Error, Result};
use crate::tree::{self, Pack};
use isopod_images::tar::Entry;
use isopod_images::{Images, MountOptions};
use rustix::fs::OFlags;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;

/// The files that a container of an image would start with. They stay available if the image is
/// removed.
#[derive(Debug)]
pub struct ImageFiles {
    images: Images,
    snapshot: String,
    /// The root directory, mounted nowhere.
    root: Option<OwnedFd>,
}

impl ImageService {
    /// Opens the files of a local image. `platform` chooses among the images of an index.
    pub async fn image_files(
        &self,
        name: &str,
        platform: Option<isopod_oci::image::Platform>,
    ) -> Result<Arc<ImageFiles>> {
        let images = Images::clone(self.store());
        let name = name.to_owned();
        blocking(move || {
            let image = find_image(&images, &name, platform.as_ref())?;
            let failed = || Error::internal(format_args!("open the files of image {name}"));
            let snapshot = isopod_base::id::full();
            let mounts = images.view(&snapshot, &image).map_err(|error| failed().because(error))?;
            let mut files = ImageFiles { images, snapshot, root: None };
            let root = mounts.open(&MountOptions::default());
            files.root = Some(root.map_err(|error| failed().because(error))?);
            Ok(Arc::new(files))
        })
        .await
    }
}

impl ImageFiles {
    /// All of them as a tar archive.
    #[must_use]
    pub fn archive(self: &Arc<Self>) -> ByteStream {
        let files = Arc::clone(self);
        written_by(move |out| tree::pack(&files.all(), out))
    }

    /// Lists the files: directories before their contents, and names in byte order.
    pub async fn list(self: &Arc<Self>) -> Result<Vec<Entry>> {
        let files = Arc::clone(self);
        blocking(move || {
            let mut list = Vec::new();
            let listed = tree::walk(&files.all(), &mut |entry, _| {
                list.push(entry);
                Ok(())
            });
            listed.map_err(Error::io("list the files of an image"))?;
            Ok(list)
        })
        .await
    }

    /// The content of a file.
    #[must_use]
    pub fn read(self: &Arc<Self>, path: &str) -> ByteStream {
        let files = Arc::clone(self);
        let path = path.to_owned();
        written_by(move |out| {
            let file = tree::open(files.root(), &path, OFlags::RDONLY | OFlags::NONBLOCK)?;
            io::copy(&mut File::from(file), out).map(|_| ())
        })
    }

    fn root(&self) -> &OwnedFd {
        self.root.as_ref().expect("open until it is dropped")
    }

    fn all(&self) -> Pack<'_> {
        Pack { parent: self.root().as_fd(), name: c".", called: "", one_mount: true }
    }
}

impl Drop for ImageFiles {
    fn drop(&mut self) {
        self.root = None;
        if let Err(error) = self.images.snapshots().remove(&self.snapshot) {
            tracing::warn!(snapshot = %self.snapshot, error = %isopod_base::chain(&error), "cleanup failed; retrying at the next start");
        }
    }
}
