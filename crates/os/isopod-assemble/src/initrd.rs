//! The two kinds of initramfs: the whole system, or only what mounts the root from a disk.

use std::io::Write;

use isopod_boot_image::{Content, Node, Tree, write_cpio};
use isopod_kmod::{Index, IndexBuilder};

use crate::builtin::{INIT_PATH, require_loader};
use crate::kernel::text;
use crate::{Error, System};

const ZSTD_LEVEL: i32 = 9;
/// The modules that can be needed to reach a root, by their directory below `kernel/`.
const STORAGE_MODULES: &str = "drivers/ata/ drivers/block/ drivers/md/dm-mirror \
    drivers/md/dm-verity drivers/mmc/ drivers/nvme/host/ drivers/pci/ drivers/scsi/ \
    drivers/usb/host/ drivers/usb/storage/ drivers/virtio/ fs/erofs/ fs/squashfs/";

impl System {
    /// Returns an initramfs that holds the whole root.
    pub fn initrd(&self) -> Result<Vec<u8>, Error> {
        self.pack(self.root.clone())
    }

    /// Returns an initramfs with isopod-init and the storage drivers. It mounts the root that
    /// `root=` or `roothash=` names.
    pub fn early_initrd(&self) -> Result<Vec<u8>, Error> {
        let missing = || Error::Input("a root on a disk needs isopod/init in \"init\"".into());
        let mut tree = Tree::default();
        tree.insert("init", self.root.follow(INIT_PATH).ok_or_else(missing)?.clone())?;
        require_loader(&tree, "init")?;
        tree.insert("etc/initrd-release", Node::file([], 0o644))?;
        for release in self.root.list("lib/modules") {
            self.copy_storage_modules(
                &format!("lib/modules/{}", String::from_utf8_lossy(release)),
                &mut tree,
            )?;
        }
        self.copy_firmware(&mut tree)?;
        self.pack(tree)
    }

    fn copy_storage_modules(&self, directory: &str, tree: &mut Tree) -> Result<(), Error> {
        let index = Index::from_files(&|name| text(&self.root, &format!("{directory}/{name}")));
        let is_storage = |path: &&str| {
            STORAGE_MODULES
                .split(' ')
                .any(|prefix| path.trim_start_matches("kernel/").starts_with(prefix))
        };
        let mut builder = IndexBuilder::default();
        for path in index
            .paths()
            .filter(is_storage)
            .flat_map(|path| index.load_order(&isopod_kmod::name(path)))
        {
            let full = format!("{directory}/{path}");
            if let (None, Some(node)) = (tree.get(&full), self.root.follow(&full)) {
                builder.add(path, node.data());
                tree.insert(full, node.clone())?;
            }
        }
        for (name, text) in builder.finish().files() {
            tree.insert(format!("{directory}/{name}"), Node::file(text, 0o644))?;
        }
        Ok(())
    }

    fn pack(&self, mut tree: Tree) -> Result<Vec<u8>, Error> {
        // The kernel opens this node as init's standard streams.
        tree.insert("dev/console", Node::new(Content::CharDevice(5, 1), 0o600))?;
        let output = self.microcode.clone();
        if self.reads_zstd {
            let mut encoder = zstd::Encoder::new(output, ZSTD_LEVEL)?;
            write_cpio(&tree, &mut encoder)?;
            return Ok(encoder.finish()?);
        }
        let mut encoder = flate2::write::GzEncoder::new(output, flate2::Compression::default());
        write_cpio(&tree, &mut encoder)?;
        encoder.flush()?;
        Ok(encoder.finish()?)
    }
}
