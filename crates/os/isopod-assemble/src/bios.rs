//! LinuxKit's formats that boot with a BIOS, by the build machine's GRUB.

use std::io::{BufWriter, Seek, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use isopod_boot_image::{
    self as image, Architecture, MIB, Node, Partition, SparseImage, Tree, Uuid, grub,
};

use crate::{Error, OutputOptions, Outputs, System};

const GRUB_DIRECTORY: &str = "/usr/lib/grub/i386-pc";
const HINT: &str = "booting with a BIOS needs Debian's grub-common and grub-pc-bin";
const BIOS_BOOT_PARTITION: Uuid = Uuid(0x21686148_6449_6e6f_744e_656564454649);
const GIB: u64 = 1024 * MIB;

/// A format that boots with a BIOS. All but the ISO hold the same disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BiosFormat {
    /// An ISO, which also boots from a USB stick.
    Iso,
    /// A raw disk.
    Raw,
    /// A qcow2 disk.
    Qcow2,
    /// A raw disk of whole GiB, for an EBS snapshot.
    Aws,
    /// A compressed archive with a raw disk of whole GiB, for Compute Engine.
    Gcp,
    /// A fixed VHD of whole MiB, for Azure and Hyper-V.
    Vhd,
    /// A sparse VMDK.
    Vmdk,
}

impl BiosFormat {
    /// Each format's name, and the suffix of its file.
    pub const ALL: &[(Self, &str, &str)] = &[
        (Self::Iso, "iso-bios", ".iso"),
        (Self::Raw, "raw-bios", "-bios.img"),
        (Self::Qcow2, "qcow2-bios", ".qcow2"),
        (Self::Aws, "aws", ".raw"),
        (Self::Gcp, "gcp", ".img.tar.gz"),
        (Self::Vhd, "vhd", ".vhd"),
        (Self::Vmdk, "vmdk", ".vmdk"),
    ];

    /// Returns the format of this name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(_, known, _)| *known == name).map(|(format, ..)| *format)
    }

    /// Returns the path of the format's file, whose name starts with `base`.
    #[must_use]
    pub fn path(self, base: &Path) -> PathBuf {
        let known = Self::ALL.iter().find(|(format, ..)| *format == self);
        format!("{}{}", base.display(), known.map_or("", |(.., suffix)| suffix)).into()
    }

    /// Adds the format's file under exactly this path.
    pub fn write(
        self,
        system: &System,
        options: &OutputOptions,
        path: &Path,
        outputs: &mut Outputs,
    ) -> Result<(), Error> {
        let alignment = match self {
            Self::Iso => {
                return outputs.create(path, &|mut file| Ok(file.write_all(&iso(system)?)?));
            }
            Self::Aws | Self::Gcp => GIB,
            Self::Raw | Self::Qcow2 | Self::Vhd | Self::Vmdk => MIB,
        };
        self.write_disk(&disk(system, options, alignment)?, path, outputs)
    }

    /// Adds any disk in this format. Its size must suit the format.
    pub fn write_disk(
        self,
        disk: &SparseImage,
        path: &Path,
        outputs: &mut Outputs,
    ) -> Result<(), Error> {
        outputs.create(path, &|file| {
            let mut output = BufWriter::new(file);
            match self {
                Self::Iso => return Err(Error::Input("an ISO cannot hold a disk".into())),
                Self::Raw | Self::Aws => disk.write_raw(file)?,
                Self::Qcow2 => image::write_qcow2(disk, &mut output)?,
                Self::Gcp => {
                    let level = flate2::Compression::default();
                    let mut encoder = flate2::write::GzEncoder::new(&mut output, level);
                    image::write_gce_tar(disk, &mut encoder)?;
                    encoder.finish()?;
                }
                Self::Vhd => {
                    disk.write_raw(file)?;
                    file.write_all_at(&image::vhd_footer(disk)?, disk.size())?;
                }
                Self::Vmdk => {
                    let name = path.file_name().unwrap_or_default().to_string_lossy();
                    image::write_vmdk(disk, &name, &mut output)?;
                }
            }
            Ok(output.flush()?)
        })
    }
}

fn require_amd64_kernel(system: &System) -> Result<(), Error> {
    if system.kernel.is_empty() {
        return Err(Error::Input("this format needs a kernel; set kernel.image".into()));
    }
    if system.architecture != Some(Architecture::Amd64) {
        return Err(Error::Input("only amd64 machines have a BIOS".into()));
    }
    Ok(())
}

fn iso(system: &System) -> Result<Vec<u8>, Error> {
    require_amd64_kernel(system)?;
    // The ISO's EFI system partition stays empty, so UEFI firmware skips it.
    bios_iso(system, &system.initrd()?, &Tree::default())
}

/// Returns an ISO that boots the system's kernel with a BIOS, and the files of `esp` with UEFI.
pub fn bios_iso(system: &System, initrd: &[u8], esp: &Tree) -> Result<Vec<u8>, Error> {
    let esp = image::fat(esp, "ESP", image::fat_size(esp))?.to_vec();
    let options = ["--format=i386-pc-eltorito", "--prefix=/"];
    let loader = kernel_loader(system, "boot_hybrid.img", options, "biosdisk iso9660 linux")?;
    let files = [("kernel.img", system.kernel.as_slice()), ("initrd.img", initrd)];
    Ok(image::hybrid_iso("ISOPOD", &esp, &loader, &files)?)
}

/// Returns a disk with GRUB in its first partition, and the kernel and initramfs in its second.
/// Its size is a multiple of `unit_bytes`.
fn disk(system: &System, options: &OutputOptions, unit_bytes: u64) -> Result<SparseImage, Error> {
    require_amd64_kernel(system)?;
    let mut files = Tree::default();
    let initrd = system.initrd()?;
    let uuid = Uuid::derive(&[&system.kernel, &initrd, system.cmdline.as_bytes()].concat());
    files.insert("kernel.img", Node::file(system.kernel.as_slice(), 0o644))?;
    files.insert("initrd.img", Node::file(initrd, 0o644))?;
    let boot = image::fat(&files, "BOOT", image::fat_size(&files))?;

    let grub_options = ["--format=i386-pc", "--prefix=(,gpt2)/"];
    let loader = kernel_loader(system, "boot.img", grub_options, "biosdisk part_gpt fat linux")?;
    let (code, core) = grub::for_disk(&loader, MIB / grub::SECTOR_BYTES)?;

    // One MiB each is for the two copies of the partition table and for GRUB.
    let smallest = boot.size().next_multiple_of(MIB) + 3 * MIB;
    let size = options.size_bytes.unwrap_or(smallest).checked_next_multiple_of(unit_bytes);
    let size = size.ok_or_else(|| Error::Input("the disk is too large".into()))?;
    let core_uuid = Uuid::derive(&uuid.0.to_be_bytes());
    let partitions = vec![
        Partition::new("grub", BIOS_BOOT_PARTITION, core_uuid, core.as_slice().into()),
        Partition::new("boot", Uuid::LINUX_DATA, uuid, boot),
    ];

    let mut disk = image::gpt_disk(partitions, Some(size))?;
    disk.rewind()?;
    disk.write_all(&code)?;
    Ok(disk)
}

/// Returns a loader that starts `/kernel.img` with `/initrd.img` at once.
fn kernel_loader(
    system: &System,
    boot_sector: &str,
    [format, prefix]: [&str; 2],
    modules: &str,
) -> Result<Vec<u8>, Error> {
    let script = tempfile::NamedTempFile::new()?;
    let arguments = grub::arguments(&system.cmdline);
    std::fs::write(&script, format!("linux /kernel.img {arguments}\ninitrd /initrd.img\nboot\n"))?;
    let config = format!("--config={}", script.path().display());
    grub_loader(boot_sector, &[format, prefix, &config], modules)
}

/// Returns one of GRUB's boot sectors, followed by a core image that has these modules.
pub fn grub_loader(boot_sector: &str, options: &[&str], modules: &str) -> Result<Vec<u8>, Error> {
    let missing =
        |what: String| move |error| Error::Input(format!("cannot {what}: {error}; {HINT}"));
    let path = Path::new(GRUB_DIRECTORY).join(boot_sector);
    let boot_sector = std::fs::read(&path).map_err(missing(format!("read {}", path.display())))?;

    // grub-mkimage syncs its output, which fails on a pipe.
    let core = tempfile::NamedTempFile::new()?;
    let mut command = Command::new("grub-mkimage");
    command.arg("--output").arg(core.path());
    command.args(["--directory", GRUB_DIRECTORY]).args(options).args(modules.split(' '));
    let output = command.output().map_err(missing("run grub-mkimage".into()))?;
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        return Err(Error::Input(format!("grub-mkimage failed: {}", errors.trim())));
    }
    Ok([boot_sector, std::fs::read(&core)?].concat())
}
