//! Leaves the initramfs: for a root on a disk, under dm-verity if the command line says so.

use std::fs::{self, File};
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use isopod_block::devices::Device;
use isopod_block::partitions::dimensions;
use isopod_init_config::ROOT_DEVICES;
use rustix::fs::{CWD, FileType, Mode, mknodat};

use crate::boot::kernel_argument;
use crate::console::say;
use crate::modules::Loader;
use crate::mounts;

const NEW_ROOT: &str = "/sysroot";
/// The number of the data partition on a disk of `isopod host`.
const HOST_DATA_PARTITION: usize = 6;

/// Makes the initramfs a mount with a parent, which `pivot_root(2)` in containers needs. Binding
/// it over itself avoids copying the files.
pub(crate) fn rebind_initramfs() -> Result<()> {
    mounts::mount("/", "/mnt", "", &["bind"])?;
    enter("/mnt")
}

/// Mounts the root from a disk and executes its init. Returns only on failure.
pub(crate) fn switch_to_disk(loader: &mut Loader) -> Result<()> {
    let device = match (kernel_argument("roothash"), kernel_argument("root")) {
        (Some(hash), _) => open_verity(&hash, loader).context("cannot set up dm-verity")?,
        (None, Some(source)) => find(&source, loader)?,
        (None, None) => bail!("the kernel command line has neither root= nor roothash="),
    };
    let kind =
        mounts::detect_type(&device).context("the root is unreadable or fails verification")?;
    loader.load(&format!("fs-{kind}"))?;
    mounts::mount(&device.to_string_lossy(), NEW_ROOT, kind, &["ro"])?;
    for path in ["/dev", "/proc", "/sys", "/run"] {
        rustix::mount::mount_move(path, format!("{NEW_ROOT}{path}"))
            .with_context(|| format!("cannot move {path} into the root"))?;
    }
    // Only deleting the initramfs's files frees their memory. A failure costs no more than that.
    fs::remove_dir_all("/lib").ok();
    fs::remove_file("/init").ok();
    enter(NEW_ROOT)?;
    Err(std::process::Command::new("/sbin/init").exec()).context("cannot execute /sbin/init")
}

fn enter(root: &str) -> Result<()> {
    rustix::process::chdir(root)?;
    rustix::mount::mount_move(".", "/").context("cannot move the root")?;
    rustix::process::chroot(".")?;
    Ok(rustix::process::chdir("/")?)
}

fn find(source: &str, loader: &mut Loader) -> Result<PathBuf> {
    mounts::wait_for_device(source, &mut || {
        loader.coldplug();
        Ok(())
    })
}

/// Finds the partitions whose PARTUUIDs are the halves of the root hash, and maps them.
fn open_verity(hash: &str, loader: &mut Loader) -> Result<PathBuf> {
    let is_hex = hash.bytes().all(|byte| byte.is_ascii_hexdigit());
    ensure!(hash.len() == 64 && is_hex, "roothash= must have 64 hexadecimal digits");
    let tag = |hex: &str| {
        format!(
            "PARTUUID={}",
            [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
        )
    };
    let data = find(&tag(&hash[..32]), loader)?;
    let tree = find(&tag(&hash[32..]), loader)?;
    let (blocks, salt) = read_superblock(&tree)?;
    loader.load("dm_verity")?;
    fs::write(ROOT_DEVICES, format!("{}\n{}\n", data.display(), tree.display()))?;

    let data = with_twin("root-image", data, loader);
    let tree = with_twin("root-hashes", tree, loader);
    let devices = format!("{} {}", data.display(), tree.display());
    let table = format!("1 {devices} 4096 4096 {blocks} 1 sha256 {hash} {salt}");
    map("root", blocks.saturating_mul(8), "verity", &table)
}

/// Creates a read-only mapping, and returns its node.
fn map(name: &str, sectors: u64, target: &str, table: &str) -> Result<PathBuf> {
    let control =
        File::open("/dev/mapper/control").context("the kernel lacks the device mapper")?;
    let number =
        isopod_sys::device_mapper::create_read_only(control.as_fd(), name, sectors, target, table)?;
    let node = Path::new("/dev/mapper").join(name);
    mknodat(CWD, &node, FileType::BlockDevice, Mode::from(0o600), number)?;
    Ok(node)
}

/// On a host with two boot disks, returns a device that reads from the other when one fails.
fn with_twin(name: &str, partition: PathBuf, loader: &mut Loader) -> PathBuf {
    let Some(twin) = twin(&partition) else { return partition };
    let mut attempt = || {
        loader.load("dm_mirror")?;
        let (bytes, _) = dimensions(&File::open(&partition)?)?;
        // Both are complete, or they would not have this PARTUUID.
        let devices = format!("2 {} 0 {} 0", partition.display(), twin.display());
        map(name, bytes / 512, "mirror", &format!("core 2 1024 nosync {devices} 1 handle_errors"))
    };
    attempt().unwrap_or_else(|error| {
        say(&format!("the root is read from {} alone: {error:#}", partition.display()));
        partition
    })
}

/// Finds a partition's copy on the other disk of a mirror. Only such disks share the PARTUUID of
/// their data partitions: the same release on an unrelated disk is no copy.
fn twin(partition: &Path) -> Option<PathBuf> {
    let own = Device::at(partition)?;
    let number = own.number()?;
    let identity = |device: &Device| {
        let data = device.disk()?.partition(HOST_DATA_PARTITION)?;
        Some((device.names()?, data.names()?))
    };
    let wanted = identity(&own)?;
    let mut others = Device::all().into_iter().filter(|device| *device != own);
    let twin = others.find(|device| {
        device.number() == Some(number) && identity(device).as_ref() == Some(&wanted)
    });
    Some(twin?.path())
}

/// Returns the number of data blocks and the salt. The root hash authenticates both indirectly.
fn read_superblock(device: &Path) -> Result<(u64, String)> {
    let mut block = [0; 512];
    File::open(device)?.read_exact_at(&mut block, 0)?;
    ensure!(block.starts_with(b"verity\0\0"), "{} holds no hash tree", device.display());
    let salt_bytes = usize::from(u16::from_le_bytes([block[80], block[81]]));
    let salt = &block[88..];
    let salt = isopod_base::hex::encode(&salt[..salt_bytes.min(salt.len())]);
    Ok((
        u64::from_le_bytes(block[72..80].try_into()?),
        if salt.is_empty() { "-".into() } else { salt },
    ))
}
