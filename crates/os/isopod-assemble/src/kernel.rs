//! Makes a kernel image, in LinuxKit's layout, from a Debian kernel package.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;

use isopod_base::Digest;
use isopod_boot_image::{Node, Tree, write_tar};
use isopod_kmod::IndexBuilder;
use serde_json::json;

use crate::{Cache, Error};

/// The default name of the image.
pub const KERNEL_IMAGE: &str = "isopod/kernel";

/// The modules for virtual machines, the root file systems, and container networks.
pub const DEFAULT_MODULES: &str = "virtio_pci virtio_mmio virtio_blk virtio_net virtio_scsi \
    virtio_rng sd_mod sr_mod nvme ena gve hv_netvsc hv_storvsc qemu_fw_cfg overlay squashfs erofs \
    ext4 isofs vfat nls_cp437 nls_ascii nls_utf8 efivarfs dm_verity loop tun veth bridge";

/// A label that says which compression the kernel reads in an initramfs besides gzip.
pub(crate) const COMPRESSION_LABEL: &str = "dev.isopod.kernel.initrd-compression";

/// A kernel with a selection of its modules.
#[derive(Debug)]
pub struct KernelImage {
    /// The kernel's release, as `uname -r` prints it.
    pub release: String,
    /// The number of modules kept.
    pub module_count: usize,
    architecture: String,
    reads_zstd: bool,
    files: Tree,
}

impl KernelImage {
    /// Reads a `.deb` and keeps the modules that match a pattern, with their dependencies. Each
    /// `required` pattern must match a module or a built-in one. An `optional` pattern that starts
    /// with `!` names a directory below `kernel/` in which the other optional ones match nothing.
    pub fn from_deb(deb: &[u8], required: &[&str], optional: &[&str]) -> Result<Self, Error> {
        let package = deb_member(deb, "data.tar")?;
        let kernel_name =
            package.list("boot").into_iter().find_map(|name| name.strip_prefix(b"vmlinuz-"));
        let no_kernel = || {
            Error::Input("the package holds no kernel; for a metapackage, use the linux-image package that it depends on".into())
        };
        let release = String::from_utf8_lossy(kernel_name.ok_or_else(no_kernel)?).into_owned();
        let kernel = package.read(format!("boot/vmlinuz-{release}")).ok_or_else(no_kernel)?;
        let (modules, module_count) = select_modules(&package, &release, required, optional)?;
        let mut archive = Vec::new();
        write_tar(&modules, &mut archive)?;
        let mut files = Tree::default();
        files.insert("kernel", Node::file(kernel, 0o644))?;
        files.insert("kernel.tar", Node::file(archive, 0o644))?;
        let control = deb_member(deb, "control.tar")?;
        let control = text(&control, "control");
        let architecture = control
            .lines()
            .find_map(|line| line.strip_prefix("Architecture: "))
            .unwrap_or_default()
            .into();
        let reads_zstd =
            text(&package, &format!("boot/config-{release}")).contains("\nCONFIG_RD_ZSTD=y");
        Ok(Self { release, module_count, architecture, reads_zstd, files })
    }

    /// Stores the image in the cache under `name`.
    pub fn store(&self, cache: &Cache, name: &str) -> Result<(), Error> {
        let mut layer = Vec::new();
        write_tar(&self.files, &mut layer)?;
        let compression = if self.reads_zstd { "zstd" } else { "gzip" };
        let config = json!({
            "architecture": self.architecture,
            "os": "linux",
            "config": {"Labels": {COMPRESSION_LABEL: compression, "org.opencontainers.image.version": self.release}},
            "rootfs": {"type": "layers", "diff_ids": [Digest::sha256(&layer).to_string()]},
        });
        cache.add(name, config.to_string().as_bytes(), &[&layer])
    }
}

/// Returns a file as text; it is empty if the file is missing.
pub(crate) fn text(tree: &Tree, path: &str) -> String {
    String::from_utf8_lossy(tree.read(path).unwrap_or_default()).into_owned()
}

fn select_modules(
    package: &Tree,
    release: &str,
    required: &[&str],
    optional: &[&str],
) -> Result<(Tree, usize), Error> {
    let directory = format!("lib/modules/{release}/");
    let mut files = BTreeMap::new();
    for (path, node) in package.iter() {
        let path = String::from_utf8_lossy(path);
        let Some(path) = path.trim_start_matches("usr/").strip_prefix(&directory) else { continue };
        // Modules are stored uncompressed, because the root compresses them better together.
        let (path, suffix) = path
            .split_once(".ko")
            .map_or((path.into(), ""), |(stem, suffix)| (format!("{stem}.ko"), suffix));
        let mut bytes = Vec::new();
        decoder(node.data(), suffix)?.read_to_end(&mut bytes)?;
        files.insert(path, bytes);
    }
    let index_of = |paths: &mut dyn Iterator<Item = &str>| {
        let mut builder = IndexBuilder::default();
        paths.for_each(|path| _ = builder.add(path, &files[path]));
        builder.finish()
    };
    let all = index_of(&mut files.keys().map(String::as_str));
    let built_in = String::from_utf8_lossy(files.get("modules.builtin").map_or(&[], Vec::as_slice));
    let is_excluded = |path: &str| {
        let mut directories = optional.iter().filter_map(|pattern| pattern.strip_prefix('!'));
        directories.any(|directory| path.trim_start_matches("kernel/").starts_with(directory))
    };
    let mut kept = BTreeSet::new();
    for pattern in required.iter().chain(optional) {
        let matches = |path: &&str| isopod_kmod::pattern_matches(pattern, &isopod_kmod::name(path));
        let is_required = required.contains(pattern);
        let found: Vec<_> = all
            .paths()
            .filter(|path| matches(path) && (is_required || !is_excluded(path)))
            .flat_map(|path| all.load_order(&isopod_kmod::name(path)))
            .collect();
        if found.is_empty() && is_required && !built_in.lines().any(|path| matches(&path)) {
            return Err(Error::Input(format!("the kernel {release} has no module {pattern}")));
        }
        kept.extend(found);
    }
    let index = index_of(&mut kept.iter().copied());
    let index_files = index
        .files()
        .into_iter()
        .chain([("modules.builtin", &*built_in)])
        .map(|(name, text)| (name, text.as_bytes()));
    let mut tree = Tree::default();
    for (path, bytes) in kept.iter().map(|path| (*path, files[*path].as_slice())).chain(index_files)
    {
        tree.insert(format!("{directory}{path}"), Node::file(bytes, 0o644))?;
    }
    Ok((tree, kept.len()))
}

/// Unpacks one of the two archives in a `.deb`, which is an ar archive.
pub(crate) fn deb_member(deb: &[u8], stem: &str) -> Result<Tree, Error> {
    let invalid = || Error::Input("not a complete Debian package".into());
    let mut rest = deb.strip_prefix(b"!<arch>\n").ok_or_else(invalid)?;
    loop {
        let (header, after) = rest.split_at_checked(60).ok_or_else(invalid)?;
        let size: usize =
            String::from_utf8_lossy(&header[48..58]).trim().parse().map_err(|_| invalid())?;
        let member = after.get(..size).ok_or_else(invalid)?;
        if let Some(suffix) =
            String::from_utf8_lossy(&header[..16]).trim_end_matches([' ', '/']).strip_prefix(stem)
        {
            let mut tree = Tree::default();
            tree.apply_tar(&mut decoder(member, suffix)?)?;
            return Ok(tree);
        }
        rest = after.get(size + size % 2..).unwrap_or_default();
    }
}

fn decoder<'a>(bytes: &'a [u8], suffix: &str) -> Result<Box<dyn Read + 'a>, Error> {
    Ok(match suffix {
        ".gz" => Box::new(flate2::bufread::MultiGzDecoder::new(bytes)),
        ".xz" => Box::new(lzma_rust2::XzReader::new(bytes, true)),
        ".zst" => Box::new(zstd::Decoder::with_buffer(bytes)?),
        _ => Box::new(bytes),
    })
}
