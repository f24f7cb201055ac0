//! `mke2fs`, `mkfs.ext2`, `mkfs.ext4`: new file systems of the ext family.
//!
//! A disk is divided into block groups, each as large as a bitmap of one block can cover. A group has
//! a block bitmap, an inode bitmap and an inode table; some have a backup of the superblock and of
//! the group descriptors. With `metadata_csum`, the kernel derives the bitmaps of unused groups.
//!
//! `resize_inode` reserves blocks behind the descriptors, so that the file system can grow. They
//! also keep the first inodes and files away from the start of the disk, which other tools overwrite
//! with partition tables or zeros: all that lies there has a backup or can be rebuilt.

mod on_disk;
mod write;

use std::ffi::OsString;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number};

use crate::ext_checksum::Seed;
use crate::formatting::{Target, operands};
use crate::uuid;

/// The `mke2fs` applet, which creates an ext file system.
pub(crate) const MKE2FS: Applet = Applet::new(
    "mke2fs",
    mke2fs,
    "[-Fnqj] [-t ext2|ext4] [-b BYTES] [-i BYTES] [-N COUNT] [-I BYTES] [-m PERCENT] [-L \
     LABEL] [-U UUID]\n\
     \tDEVICE [KIB]\n\n\
     Create an ext2 or ext4 file system\n\n\
     \t-t TYPE\text2 (default), or ext4: with all features of -O\n\
     \t-j\tSame as -t ext4\n\
     \t-O FEATURE,...\t[^]has_journal, [^]extents, [^]dir_index, [^]metadata_csum, [^]64bit,\n\
     \t\t[^]resize_inode\n\
     \t-b BYTES\tBlock size: 1024, 2048 or 4096\n\
     \t-i BYTES\tBytes per inode\n\
     \t-N COUNT\tNumber of inodes\n\
     \t-I BYTES\tInode size: 128 or 256\n\
     \t-m PERCENT\tPercentage of blocks reserved for root (default 5)\n\
     \t-L LABEL\tVolume label\n\
     \t-U UUID\tFile system UUID (default: random)\n\
     \t-n\tDry run\n\
     \t-F\tForce, even if the device is mounted\n\
     \t-q\tQuiet",
)
.at(Place::Sbin);
/// The `mkfs.ext2` applet, which creates an ext file system.
pub(crate) const MKFS_EXT2: Applet = MKE2FS.named("mkfs.ext2");
/// The `mkfs.ext4` applet, which creates an ext file system.
pub(crate) const MKFS_EXT4: Applet = MKE2FS.named("mkfs.ext4");

const SPEC: Spec = Spec::new("Fnqvjt:b:i:N:I:m:L:U:cE:O:T:J:f:g:G:M:o:r:S", "");

/// The root directory's inode.
const ROOT: u64 = 2;
/// The inode that owns the reserved descriptor blocks.
const RESIZE: u64 = 7;
/// The journal's inode.
const JOURNAL: u64 = 8;
/// The first inode that is not reserved, and the last that a new file system uses.
const LOST_AND_FOUND: u64 = 11;

/// The size of the root directory.
const ROOT_BLOCKS: u64 = 1;
/// The block numbers that an inode without extents holds itself.
const DIRECT_BLOCKS: u64 = 12;
/// The smallest file system that is made.
const LEAST_BLOCKS: u64 = 60;
/// Blocks that a group must have beside its metadata.
const LEAST_DATA_BLOCKS: u64 = 50;
/// The smallest journal that the kernel accepts.
const LEAST_JOURNAL_BLOCKS: u64 = 1024;
/// The most groups whose descriptors leave room in the first group: 128 TiB with 4 KiB blocks.
const MAX_GROUPS: u64 = 1 << 20;
/// The factor by which the reserved descriptor blocks let a file system grow, as with e2fsprogs.
const GROWTH_FACTOR: u64 = 1024;

struct FormatOptions {
    journal: bool,
    /// Whether files are mapped by extents. A journal needs them: it is written as a single extent.
    extents: bool,
    dir_index: bool,
    resize_inode: bool,
    metadata_csum: bool,
    is_64bit: bool,
    block_bytes: Option<u64>,
    inode_ratio: Option<u64>,
    inodes: Option<u64>,
    inode_bytes: u64,
    reserved_percent: u64,
    label: OsString,
    uuid: [u8; 16],
}

fn mke2fs(cx: &mut Context<'_>) -> Result<Status> {
    let mut requested = FormatOptions::new(cx.applet.name.ends_with('4'));
    let mut force = false;
    let mut dry_run = false;
    let mut quiet = false;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'F' => force = true,
            'n' => dry_run = true,
            'q' => quiet = true,
            'j' => requested.set_ext4(true),
            't' => requested.set_type(&arguments.text()?)?,
            'O' => requested.add_features(&arguments.text()?)?,
            'b' => requested.block_bytes = Some(one_of(&arguments.value(), &[1024, 2048, 4096])?),
            'i' => {
                requested.inode_ratio = Some(number::size(&arguments.value())?.clamp(1024, 1 << 26))
            }
            'N' => requested.inodes = Some(number::unsigned(&arguments.value())?),
            'I' => requested.inode_bytes = one_of(&arguments.value(), &[128, 256])?,
            'm' => requested.reserved_percent = number::unsigned(&arguments.value())?.min(50),
            'L' => requested.label = arguments.value(),
            'U' => {
                let text = arguments.text()?;
                requested.uuid = uuid::parse(&text)
                    .ok_or_else(|| Error::message(format!("bad UUID '{text}'")))?;
            }
            'E' => check_extended_options(&arguments.text()?)?,
            // Accepted for compatibility with e2fsprogs, and ignored.
            'v' | 'G' | 'M' | 'T' | 'o' | 'r' => {}
            other => {
                return Err(Error::message(format!("option -{other} is not supported")));
            }
        }
    }

    let (path, kib) = operands(arguments)?;
    let target = Target::open(&path, kib.as_deref(), force)?;
    let layout = Layout::plan(&target, &requested)?;
    if requested.journal && layout.journal_blocks == 0 {
        cx.warn(&Error::message("file system too small for a journal"));
    }
    if !quiet {
        layout.print_summary(cx, &requested)?;
    }
    if !dry_run {
        layout.write(&target, &requested)?;
    }
    Ok(Status::SUCCESS)
}

impl FormatOptions {
    fn new(is_ext4: bool) -> Self {
        Self {
            journal: is_ext4,
            extents: is_ext4,
            dir_index: true,
            resize_inode: true,
            metadata_csum: is_ext4,
            is_64bit: is_ext4,
            block_bytes: None,
            inode_ratio: None,
            inodes: None,
            inode_bytes: 256,
            reserved_percent: 5,
            label: OsString::new(),
            uuid: uuid::random(),
        }
    }

    fn set_type(&mut self, kind: &str) -> Result<()> {
        if !["ext2", "ext4"].contains(&kind) {
            return Err(Error::message(format!(
                "unsupported file system type {kind}: expected ext2 or ext4"
            )));
        }
        self.set_ext4(kind == "ext4");
        Ok(())
    }

    fn set_ext4(&mut self, is_ext4: bool) {
        [self.journal, self.extents, self.metadata_csum, self.is_64bit] = [is_ext4; 4];
    }

    fn seed(&self) -> Option<Seed> {
        self.metadata_csum.then(|| Seed::new(&self.uuid))
    }

    /// Applies a list such as `has_journal,^64bit`. Disabling a feature that is never set is no error.
    fn add_features(&mut self, list: &str) -> Result<()> {
        for feature in list.split(',') {
            match feature {
                "has_journal" => (self.journal, self.extents) = (true, true),
                "^has_journal" => self.journal = false,
                "extent" | "extents" => self.extents = true,
                "^extent" | "^extents" if !self.journal => {
                    (self.extents, self.is_64bit) = (false, false)
                }
                "^extent" | "^extents" => {
                    return Err(Error::message("has_journal requires the extents feature"));
                }
                "dir_index" | "^dir_index" => self.dir_index = feature == "dir_index",
                "metadata_csum" | "^metadata_csum" => {
                    self.metadata_csum = feature == "metadata_csum"
                }
                "resize_inode" | "^resize_inode" => self.resize_inode = feature == "resize_inode",
                "64bit" => (self.is_64bit, self.extents) = (true, true),
                "^64bit" => self.is_64bit = false,
                "" | "none" | "filetype" | "sparse_super" | "large_file" | "ext_attr" => {}
                other if other.starts_with('^') => {}
                other => return Err(Error::message(format!("unsupported feature '{other}'"))),
            }
        }
        Ok(())
    }
}

/// Accepts the options of `-E` that only affect speed. Ignoring another, such as `offset`, would
/// overwrite the wrong data.
fn check_extended_options(list: &str) -> Result<()> {
    const HINTS: &str = "discard nodiscard lazy_itable_init lazy_journal_init stride stripe_width \
        stripe-width assume_storage_prezeroed packed_meta_blocks";
    let is_hint =
        |option: &str| HINTS.split(' ').any(|hint| option.split('=').next() == Some(hint));
    match list.split(',').find(|option| !option.is_empty() && !is_hint(option)) {
        Some(option) => Err(Error::message(format!("unsupported extended option '{option}'"))),
        None => Ok(()),
    }
}

fn one_of(text: &std::ffi::OsStr, allowed: &[u64]) -> Result<u64> {
    let value = number::unsigned(text)?;
    if allowed.contains(&value) { Ok(value) } else { Err(number::invalid(text)) }
}

/// The on-disk layout.
struct Layout {
    block_bytes: u64,
    blocks: u64,
    first_block: u64,
    group_blocks: u64,
    groups: u64,
    inodes_per_group: u64,
    inode_bytes: u64,
    descriptor_bytes: u64,
    journal_blocks: u64,
    /// The blocks behind each copy of the descriptors that are kept for further groups.
    reserved_gdt_blocks: u64,
}

impl Layout {
    fn plan(target: &Target<'_>, requested: &FormatOptions) -> Result<Self> {
        let is_small = target.bytes < 512 << 20;
        let block_bytes = requested.block_bytes.unwrap_or(if is_small { 1024 } else { 4096 });
        let blocks = target.bytes / block_bytes;
        // The superblock is at byte 1024, so with the smallest blocks, block 0 belongs to no group.
        let first_block = u64::from(block_bytes == 1024);
        let group_blocks = 8 * block_bytes;
        if blocks < LEAST_BLOCKS {
            return Err(target.too_small());
        }
        if blocks > u64::from(u32::MAX) && !requested.is_64bit {
            return Err(Error::message("too large without the feature 64bit: use -t ext4"));
        }
        if blocks > MAX_GROUPS * group_blocks {
            return Err(Error::message("too large: at most 128 TiB are supported"));
        }

        let ratio = requested.inode_ratio.unwrap_or(if is_small { 4096 } else { 16_384 });
        let wanted = requested.inodes.unwrap_or(target.bytes / ratio).max(LOST_AND_FOUND + 1);
        let groups = (blocks - first_block).div_ceil(group_blocks);
        // The inode table fills whole blocks, and its bitmap whole bytes.
        let step = (block_bytes / requested.inode_bytes).max(8);
        let inodes_per_group =
            wanted.div_ceil(groups).next_multiple_of(step).clamp(2 * step, 8 * block_bytes);
        // Inode numbers have 32 bits.
        let inodes_per_group = inodes_per_group.min(u64::from(u32::MAX) / groups / step * step);

        let mut layout = Self {
            block_bytes,
            blocks,
            first_block,
            group_blocks,
            groups,
            inodes_per_group,
            inode_bytes: requested.inode_bytes,
            descriptor_bytes: if requested.is_64bit { 64 } else { 32 },
            journal_blocks: 0,
            reserved_gdt_blocks: 0,
        };
        if requested.resize_inode {
            layout.reserved_gdt_blocks = layout.gdt_blocks_for_growth();
        }
        layout.drop_short_last_group();
        if requested.journal {
            layout.journal_blocks = default_journal_blocks(layout.blocks);
        }

        layout.shrink_to_first_group();
        if layout.is_first_group_full() {
            return Err(target.too_small());
        }
        Ok(layout)
    }

    /// Leaves off a last group that would hold next to nothing but its metadata.
    fn drop_short_last_group(&mut self) {
        let last = self.groups - 1;
        if last > 0 && self.group_length(last) < self.overhead(last) + LEAST_DATA_BLOCKS {
            self.groups = last;
            self.blocks = self.first_block + last * self.group_blocks;
        }
    }

    /// Shortens the journal, and then gives up the reserved descriptor blocks, until the first group
    /// has room. The journal is one extent in that group, and small blocks make a group short.
    fn shrink_to_first_group(&mut self) {
        while self.journal_blocks > LEAST_JOURNAL_BLOCKS && self.is_first_group_full() {
            self.journal_blocks /= 2;
        }
        if self.is_first_group_full() {
            self.reserved_gdt_blocks = 0;
        }
    }

    fn is_first_group_full(&self) -> bool {
        self.used_blocks(0) >= self.group_length(0)
    }

    /// Returns the descriptor blocks to reserve. The resize inode lists them in one block, by 32-bit
    /// numbers.
    fn gdt_blocks_for_growth(&self) -> u64 {
        let most_blocks = (self.blocks * GROWTH_FACTOR).min(u32::MAX.into());
        let most_groups = (most_blocks - self.first_block).div_ceil(self.group_blocks);
        let needed = (most_groups * self.descriptor_bytes).div_ceil(self.block_bytes);
        needed.saturating_sub(self.descriptor_blocks()).min(self.block_bytes / 4)
    }

    /// `lost+found` is preallocated, since fsck cannot allocate blocks on a full disk.
    fn lost_and_found_blocks(&self) -> u64 {
        (16_384 / self.block_bytes).min(DIRECT_BLOCKS)
    }

    /// Returns the number of a group's first block.
    fn group_start(&self, group: u64) -> u64 {
        self.first_block + group * self.group_blocks
    }

    /// Returns the number of blocks in a group. The last group may be short.
    fn group_length(&self, group: u64) -> u64 {
        (self.blocks - self.group_start(group)).min(self.group_blocks)
    }

    fn descriptor_blocks(&self) -> u64 {
        (self.groups * self.descriptor_bytes).div_ceil(self.block_bytes)
    }

    fn inode_blocks(&self) -> u64 {
        self.inodes_per_group * self.inode_bytes / self.block_bytes
    }

    /// Returns the blocks of a group before its bitmaps: its copy of the superblock and of the
    /// descriptors, if it has one.
    fn superblock_copy_blocks(&self, group: u64) -> u64 {
        if has_superblock(group) {
            1 + self.descriptor_blocks() + self.reserved_gdt_blocks
        } else {
            0
        }
    }

    /// Returns the blocks of a group before its data: any copies, two bitmaps and the inode table.
    fn overhead(&self, group: u64) -> u64 {
        self.superblock_copy_blocks(group) + 2 + self.inode_blocks()
    }

    /// Returns the blocks of a group that are in use. All initial files are in the first group.
    fn used_blocks(&self, group: u64) -> u64 {
        if group != 0 {
            return self.overhead(group);
        }
        let resize_blocks = u64::from(self.reserved_gdt_blocks > 0);
        let directory_blocks = ROOT_BLOCKS + self.lost_and_found_blocks();
        self.overhead(0) + directory_blocks + self.journal_blocks + resize_blocks
    }

    fn print_summary(&self, cx: &mut Context<'_>, requested: &FormatOptions) -> Result<()> {
        let reserved = self.blocks * requested.reserved_percent / 100;
        let log = self.block_bytes.trailing_zeros() - 10;
        write!(
            cx.stdout,
            "Filesystem label={}\nOS type: Linux\nBlock size={} (log={log})\nFragment size={} (log={log})\n\
             {} inodes, {} blocks\n{reserved} blocks ({}%) reserved for the super user\n\
             First data block={}\n{} block groups\n{} blocks per group, {} fragments per group\n\
             {} inodes per group\n",
            requested.label.display(),
            self.block_bytes,
            self.block_bytes,
            self.inodes_per_group * self.groups,
            self.blocks,
            requested.reserved_percent,
            self.first_block,
            self.groups,
            self.group_blocks,
            self.group_blocks,
            self.inodes_per_group,
        )?;
        let copies: Vec<String> = (1..self.groups)
            .filter(|&group| has_superblock(group))
            .map(|group| self.group_start(group).to_string())
            .collect();
        if !copies.is_empty() {
            writeln!(cx.stdout, "Superblock backups stored on blocks:\n\t{}", copies.join(", "))?;
        }
        Ok(())
    }
}

fn default_journal_blocks(blocks: u64) -> u64 {
    match blocks {
        0..2048 => 0,
        2048..32_768 => 1024,
        32_768..262_144 => 4096,
        262_144..524_288 => 8192,
        _ => 16_384,
    }
}

/// Returns a bitmap of `bytes` bytes, in which the first `used` bits and those from `valid` on are set.
pub(crate) fn taken_bits(bytes: u64, used: u64, valid: u64) -> Vec<u8> {
    let mut bits = vec![0; bytes as usize];
    for (index, byte) in (0u64..).zip(&mut bits) {
        let first = index * 8;
        if first + 8 <= used || first >= valid {
            *byte = 0xff;
            continue;
        }
        for bit in (0..8).filter(|bit| first + bit < used || first + bit >= valid) {
            *byte |= 1 << bit;
        }
    }
    bits
}

/// Returns whether a group has a superblock under `sparse_super`: 0, 1, and the powers of 3, 5 and 7.
fn has_superblock(group: u64) -> bool {
    let is_power = |base: u64| {
        let mut power = base;
        while power < group {
            power *= base;
        }
        power == group
    };
    group <= 1 || [3, 5, 7].into_iter().any(is_power)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_size_gets_a_layout_and_a_journal_that_fits() {
        let path = std::env::temp_dir().join(format!("isobox-ext-{}", std::process::id()));
        let file = std::fs::File::create(&path).unwrap();
        let plans = |size_mib: u64, option: &str| {
            file.set_len(size_mib << 20).unwrap();
            let arguments = ["-Fnq", option, path.to_str().unwrap()];
            isobox_applet::capture(&MKFS_EXT4, &arguments, b"").1 == 0
        };

        let sizes = [1, 2, 8, 32, 255, 256, 300, 511, 512, 1024, 2048];
        let cases =
            sizes.iter().flat_map(|&size| ["-q", "-b1024", "-b2048"].map(|option| (size, option)));
        let refused: Vec<_> = cases.filter(|(size, option)| !plans(*size, option)).collect();
        let hints = (plans(8, "-Enodiscard,stride=4"), plans(8, "-Eoffset=4096"));
        std::fs::remove_file(&path).unwrap();

        assert_eq!(refused, []);
        assert_eq!(hints, (true, false));
    }

    #[test]
    fn few_groups_have_copies() {
        let found: Vec<u64> = (0..100).filter(|&group| has_superblock(group)).collect();
        assert_eq!(found, [0, 1, 3, 5, 7, 9, 25, 27, 49, 81]);
    }
}
