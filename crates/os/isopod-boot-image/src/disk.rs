//! Disks with a GUID partition table.

use std::collections::BTreeMap;
use std::fmt;

use gpt::partition_types::{OperatingSystem, Type};
use sha2::{Digest, Sha256};

use crate::sparse::CLUSTER;
use crate::{Architecture, Error, MIB, SparseImage};

const SECTOR: u64 = 512;

/// A UUID, whose most significant digit is the first in its text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Uuid(pub u128);

impl Uuid {
    /// The partition type of an EFI system partition.
    pub const ESP: Self = Self(0xc12a7328_f81f_11d2_ba4b_00a0c93ec93b);
    /// The partition type of a generic Linux file system.
    pub const LINUX_DATA: Self = Self(0x0fc63daf_8483_4772_8e79_3d69d8477de4);

    /// Returns the root partition type of the Discoverable Partitions Specification.
    #[must_use]
    pub fn root(architecture: Architecture) -> Self {
        match architecture {
            Architecture::Amd64 => Self(0x4f68bce3_e8cd_4db1_96e7_fbcaf984b709),
            Architecture::Arm64 => Self(0xb921b045_1df0_41c3_af44_4c6f280d3fae),
        }
    }

    /// Returns the partition type of a root's dm-verity hash tree.
    #[must_use]
    pub fn root_verity(architecture: Architecture) -> Self {
        match architecture {
            Architecture::Amd64 => Self(0x2c7357ed_ebd2_46d9_aec1_23d437ec2bf5),
            Architecture::Arm64 => Self(0xdf3300ce_d69f_4c92_978c_9bfb0f38d820),
        }
    }

    /// Returns a version 4 UUID that depends only on the seed.
    #[must_use]
    pub fn derive(seed: &[u8]) -> Self {
        let bits = Self::from_prefix(&Sha256::digest(seed)).0;
        Self(bits & !(0xf << 76 | 0x3 << 62) | 0x4 << 76 | 0x2 << 62)
    }

    pub(crate) fn from_prefix(bytes: &[u8]) -> Self {
        Self(bytes.iter().take(16).fold(0, |bits, &byte| bits << 8 | u128::from(byte)))
    }
}

impl fmt::Display for Uuid {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", self.0);
        let groups = [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]];
        formatter.write_str(&groups.join("-"))
    }
}

/// One partition of a disk.
#[derive(Debug, Clone)]
pub struct Partition {
    /// The label, of at most 36 characters.
    pub name: String,
    /// The partition type.
    pub type_uuid: Uuid,
    /// The PARTUUID.
    pub uuid: Uuid,
    /// The GPT attribute bits.
    pub attributes: u64,
    /// The size, which is rounded up to whole MiB.
    pub size_bytes: u64,
    /// The bytes at the partition's start.
    pub content: SparseImage,
}

impl Partition {
    /// Returns a partition that is just large enough for its content.
    #[must_use]
    pub fn new(name: &str, type_uuid: Uuid, uuid: Uuid, content: SparseImage) -> Self {
        let size_bytes = content.size();
        Self { name: name.into(), type_uuid, uuid, attributes: 0, size_bytes, content }
    }

    fn aligned_bytes(&self) -> u64 {
        self.size_bytes.max(1).next_multiple_of(MIB)
    }
}

/// Returns a disk with these partitions in order, aligned to 1 MiB. Without `size_bytes` the disk
/// is as small as possible.
pub fn gpt_disk(partitions: Vec<Partition>, size_bytes: Option<u64>) -> Result<SparseImage, Error> {
    let needed = partitions.iter().map(Partition::aligned_bytes).sum::<u64>() + 2 * MIB;
    let size = size_bytes.map_or(needed, |size| size - size % SECTOR);
    Error::check_size("the disk's content", needed, size)?;
    let mut image = SparseImage::new(size);
    let mut table = BTreeMap::new();
    let mut seed = Vec::new();
    let mut offset = MIB;
    for (number, partition) in (1..).zip(partitions) {
        let length = partition.aligned_bytes();
        Error::check_size(
            &format!("partition {}", partition.name),
            partition.content.size(),
            length,
        )?;
        let clusters = partition.content.clusters.into_iter();
        image.clusters.extend(clusters.map(|(index, data)| (offset / CLUSTER + index, data)));
        seed.extend(partition.uuid.0.to_be_bytes());
        let entry = gpt::partition::Partition {
            part_type_guid: Type { guid: convert(partition.type_uuid), os: OperatingSystem::None },
            part_guid: convert(partition.uuid),
            first_lba: offset / SECTOR,
            last_lba: (offset + length) / SECTOR - 1,
            flags: partition.attributes,
            name: partition.name,
        };
        table.insert(number, entry);
        offset += length;
    }
    write_table(&mut image, Uuid::derive(&seed), table)
        .map_err(|error| Error::Format(format!("cannot write the partition table: {error}")))?;
    Ok(image)
}

fn write_table(
    image: &mut SparseImage,
    disk_uuid: Uuid,
    table: BTreeMap<u32, gpt::partition::Partition>,
) -> Result<(), Box<dyn std::error::Error>> {
    let sectors = u32::try_from(image.size() / SECTOR - 1).unwrap_or(u32::MAX);
    gpt::mbr::ProtectiveMBR::with_lb_size(sectors).overwrite_lba0(image)?;
    let config = gpt::GptConfig::new().writable(true);
    let mut disk = config.create_from_device(image, Some(convert(disk_uuid)))?;
    disk.update_partitions(table)?;
    disk.write()?;
    Ok(())
}

/// Converts to the UUID type of the `gpt` crate, which does not export it.
fn convert<T: std::str::FromStr<Err: fmt::Debug>>(uuid: Uuid) -> T {
    uuid.to_string().parse().expect("a UUID's text is valid")
}
