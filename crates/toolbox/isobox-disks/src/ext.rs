//! `mke2fs`, `mkfs.ext2`, `mkfs.ext4`: new file systems of the ext family.
//!
//! A disk is cut into groups of as many blocks as one block of bits can count. Each has its bits
//! for blocks and inodes and its inodes; some have a copy of the superblock and of the groups'
//! descriptors. With `metadata_csum`, the kernel derives the bitmaps of unused groups by itself.
//!
//! `resize_inode` reserves blocks behind the descriptors, so that the file system can grow. They
//! also keep the first inodes and files away from the start of the disk, which other tools overwrite
//! with partition tables or zeros: all that lies there has a backup or can be rebuilt.

use std::ffi::OsString;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number};

use crate::ext_checksum::{DIRECTORY_TAIL_BYTES, Seed, seal_superblock};
use crate::formatting::{Record, Target, now, operands};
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

/// The inode of the root directory, of the reserved descriptor blocks, of the journal, and the first that is free.
const ROOT: u64 = 2;
const RESIZE: u64 = 7;
const JOURNAL: u64 = 8;
const LOST_AND_FOUND: u64 = 11;

/// Blocks that a group must have beside its own administration.
const LEAST_DATA_BLOCKS: u64 = 50;
/// The smallest journal that the kernel accepts.
const LEAST_JOURNAL_BLOCKS: u64 = 1024;
/// The most groups whose descriptors leave room in the first group: 128 TiB with 4 KiB blocks.
const MAX_GROUPS: u64 = 1 << 20;
/// The factor by which the reserved descriptor blocks let a file system grow, as with e2fsprogs.
const GROWTH_FACTOR: u64 = 1024;
/// `bg_flags`: the bitmaps have not been written, and the inodes have been zeroed.
const BG_INODE_UNINIT: u64 = 0x1;
const BG_BLOCK_UNINIT: u64 = 0x2;
const BG_INODE_ZEROED: u64 = 0x4;
/// `i_flags`: blocks are found through extents.
const EXTENTS: u64 = 0x8_0000;

struct FormatOptions {
    journal: bool,
    /// Files' blocks are found through ranges, not lists. The journal is made so only.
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
    let is_ext4 = cx.applet.name.ends_with('4');
    let mut requested = FormatOptions {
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
    };
    let mut force = false;
    let mut dry = false;
    let mut quiet = false;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'F' => force = true,
            'n' => dry = true,
            'q' => quiet = true,
            'j' => requested.set_ext4(true),
            't' => {
                let kind = arguments.text()?;
                if !["ext2", "ext4"].contains(&kind.as_str()) {
                    return Err(Error::message(format!(
                        "unsupported file system type {kind}: expected ext2 or ext4"
                    )));
                }
                requested.set_ext4(kind == "ext4");
            }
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
            // What would make it quicker, or is a name that nobody reads.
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
        layout.put(cx, &requested)?;
    }
    if !dry {
        layout.write(&target, &requested)?;
    }
    Ok(Status::SUCCESS)
}

impl FormatOptions {
    fn set_ext4(&mut self, is_ext4: bool) {
        [self.journal, self.extents, self.metadata_csum, self.is_64bit] = [is_ext4; 4];
    }

    fn seed(&self) -> Option<Seed> {
        self.metadata_csum.then(|| Seed::new(&self.uuid))
    }

    /// A list such as `has_journal,^64bit`. What is not made anyway may be forbidden.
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
        let first_block = u64::from(block_bytes == 1024);
        let group_blocks = 8 * block_bytes;
        if blocks < 60 {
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
        // The inodes fill whole blocks, and the bits for them whole bytes.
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
        // A last group that could hold next to nothing is left off.
        let last = layout.groups - 1;
        if last > 0 && layout.length(last) < layout.overhead(last) + LEAST_DATA_BLOCKS {
            layout.groups = last;
            layout.blocks = first_block + last * group_blocks;
        }
        if requested.journal {
            layout.journal_blocks = match layout.blocks {
                0..2048 => 0,
                2048..32_768 => 1024,
                32_768..262_144 => 4096,
                262_144..524_288 => 8192,
                _ => 16_384,
            };
        }
        // The journal is one extent in the first group, which small blocks make short.
        while layout.journal_blocks > LEAST_JOURNAL_BLOCKS && layout.used(0) >= layout.length(0) {
            layout.journal_blocks /= 2;
        }
        if layout.used(0) >= layout.length(0) {
            layout.reserved_gdt_blocks = 0;
        }
        if layout.used(0) >= layout.length(0) {
            return Err(target.too_small());
        }
        Ok(layout)
    }

    /// Returns the descriptor blocks to reserve. The resize inode lists them in one block, by 32-bit
    /// numbers.
    fn gdt_blocks_for_growth(&self) -> u64 {
        let most_blocks = (self.blocks * GROWTH_FACTOR).min(u32::MAX.into());
        let most_groups = (most_blocks - self.first_block).div_ceil(self.group_blocks);
        let needed = (most_groups * self.descriptor_bytes).div_ceil(self.block_bytes);
        needed.saturating_sub(self.descriptor_blocks()).min(self.block_bytes / 4)
    }

    /// `lost+found` has room from the start: who repairs a full disk cannot make any.
    fn lost_blocks(&self) -> u64 {
        (16_384 / self.block_bytes).min(12)
    }

    fn start(&self, group: u64) -> u64 {
        self.first_block + group * self.group_blocks
    }

    fn length(&self, group: u64) -> u64 {
        (self.blocks - self.start(group)).min(self.group_blocks)
    }

    fn descriptor_blocks(&self) -> u64 {
        (self.groups * self.descriptor_bytes).div_ceil(self.block_bytes)
    }

    fn inode_blocks(&self) -> u64 {
        self.inodes_per_group * self.inode_bytes / self.block_bytes
    }

    /// Blocks of a group before its bits.
    fn copies(&self, group: u64) -> u64 {
        if has_copy(group) { 1 + self.descriptor_blocks() + self.reserved_gdt_blocks } else { 0 }
    }

    /// Blocks of a group before its data.
    fn overhead(&self, group: u64) -> u64 {
        self.copies(group) + 2 + self.inode_blocks()
    }

    /// Blocks of a group that are in use.
    fn used(&self, group: u64) -> u64 {
        if group != 0 {
            return self.overhead(group);
        }
        let resize_blocks = u64::from(self.reserved_gdt_blocks > 0);
        self.overhead(0) + 1 + self.lost_blocks() + self.journal_blocks + resize_blocks
    }

    fn put(&self, cx: &mut Context<'_>, requested: &FormatOptions) -> Result<()> {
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
            .filter(|&group| has_copy(group))
            .map(|group| self.start(group).to_string())
            .collect();
        if !copies.is_empty() {
            writeln!(cx.stdout, "Superblock backups stored on blocks:\n\t{}", copies.join(", "))?;
        }
        Ok(())
    }

    fn write(&self, target: &Target<'_>, requested: &FormatOptions) -> Result<()> {
        let block = self.block_bytes;
        // What was here before must not be found again.
        target.zero(0, (self.start(0) * block).max(1024).min(target.bytes))?;
        let mut descriptors = Record::new((self.descriptor_blocks() * block) as usize);
        let mut free_blocks = 0;
        for group in 0..self.groups {
            free_blocks += self.length(group) - self.used(group);
            let descriptor = self.write_group(target, requested, group)?;
            descriptors.put((group * self.descriptor_bytes) as usize, &descriptor.0);
        }
        let data = self.start(0) + self.overhead(0);
        self.write_directories(target, requested, data)?;
        let journal_start = data + 1 + self.lost_blocks();
        let journal = self.write_journal(target, requested, journal_start)?;
        self.write_resize_inode(target, requested, journal_start + self.journal_blocks)?;

        let mut superblock = self.superblock(requested, free_blocks);
        superblock.put(268, &journal);
        for group in (0..self.groups).rev().filter(|&group| has_copy(group)) {
            target.write((self.start(group) + 1) * block, &descriptors.0)?;
            // A backup is never clean, so that e2fsck checks everything when it has to use one.
            superblock.u16(58, (group == 0).into());
            superblock.u16(90, group.min(u16::MAX.into()));
            if requested.metadata_csum {
                seal_superblock(&mut superblock);
            }
            if group == 0 {
                // After a power cut, a file system that has its superblock is complete.
                target.finish()?;
            }
            target
                .write(if group == 0 { 1024 } else { self.start(group) * block }, &superblock.0)?;
        }
        target.finish()
    }

    /// Writes a group's bitmaps, zeroes its inodes, and returns its descriptor.
    fn write_group(
        &self,
        target: &Target<'_>,
        requested: &FormatOptions,
        group: u64,
    ) -> Result<Record> {
        let block = self.block_bytes;
        let bits = self.start(group) + self.copies(group);
        let taken = if group == 0 { LOST_AND_FOUND } else { 0 };
        target.zero((bits + 2) * block, self.inode_blocks() * block)?;

        // The second 32 bytes hold the upper halves, and are cut off without `64bit`.
        let mut descriptor = Record::new(64);
        for (at, location) in [(0, bits), (4, bits + 1), (8, bits + 2)] {
            descriptor.u32s(&[(at, location), (at + 32, location >> 32)]);
        }
        descriptor.u16(12, self.length(group) - self.used(group));
        descriptor.u16(14, self.inodes_per_group - taken);
        descriptor.u16(16, if group == 0 { 2 } else { 0 });

        // The last group's bitmap is needed for the padding behind its blocks.
        let is_derived = requested.metadata_csum && group != 0 && group != self.groups - 1;
        if !is_derived {
            let blocks = taken_bits(block, self.used(group), self.length(group));
            let inodes = taken_bits(block, taken, self.inodes_per_group);
            target.write(bits * block, &blocks)?;
            target.write((bits + 1) * block, &inodes)?;
            if let Some(seed) = requested.seed() {
                for (at, bitmap) in
                    [(24, &blocks[..]), (26, &inodes[..self.inodes_per_group as usize / 8])]
                {
                    let sum = seed.of_bitmap(bitmap);
                    descriptor.u16(at, sum);
                    descriptor.u16(at + 32, sum >> 16);
                }
            }
        }

        descriptor.0.truncate(self.descriptor_bytes as usize);
        if let Some(seed) = requested.seed() {
            let uninit = if is_derived { BG_INODE_UNINIT | BG_BLOCK_UNINIT } else { 0 };
            descriptor.u16(18, BG_INODE_ZEROED | uninit);
            descriptor.u16(28, self.inodes_per_group - taken);
            seed.seal_descriptor(group, &mut descriptor);
        }
        Ok(descriptor)
    }

    fn write_inode(
        &self,
        target: &Target<'_>,
        requested: &FormatOptions,
        number: u64,
        mut inode: Record,
    ) -> Result<()> {
        if let Some(seed) = requested.seed() {
            seed.seal_inode(number, &mut inode);
        }
        let table = (self.start(0) + self.copies(0) + 2) * self.block_bytes;
        target.write(table + (number - 1) * self.inode_bytes, &inode.0)
    }

    /// An inode whose blocks lie one after the other.
    fn inode(
        &self,
        requested: &FormatOptions,
        mode: u64,
        links: u64,
        first: u64,
        blocks: u64,
    ) -> Record {
        let mut inode = Record::new(self.inode_bytes as usize);
        let time = now();
        inode.u16(0, mode);
        inode.u16(26, links);
        let size = blocks * self.block_bytes;
        inode.u32s(&[(4, size), (8, time), (12, time), (16, time), (28, size / 512)]);
        if self.inode_bytes > 128 {
            // Bytes of the fields behind the first 128, of which the last is when it was made.
            inode.u16(128, 32);
            inode.u32(144, time);
        }
        if requested.extents {
            inode.u32(32, EXTENTS);
            // One extent in the inode itself: magic, entries, room, depth; block, length, place.
            inode.u16(40, 0xf30a);
            inode.u16(42, 1);
            inode.u16(44, 4);
            inode.u16(56, blocks);
            inode.u32(60, first);
        } else {
            for index in 0..blocks {
                inode.u32(40 + 4 * index as usize, first + index);
            }
        }
        inode
    }

    fn write_directories(
        &self,
        target: &Target<'_>,
        requested: &FormatOptions,
        data: u64,
    ) -> Result<()> {
        let block = self.block_bytes;
        let entry = |bytes: &mut Record, at: usize, inode: u64, length: u64, name: &[u8]| {
            bytes.u32(at, inode);
            bytes.u16(at + 4, length);
            bytes.put(at + 6, &[name.len() as u8, if inode == 0 { 0 } else { 2 }]);
            bytes.put(at + 8, name);
        };
        let write = |number: u64, inode: u64, entries: &mut Record| {
            if let Some(seed) = requested.seed() {
                seed.seal_directory(inode, entries);
            }
            target.write(number * block, &entries.0)
        };
        let room = block - if requested.metadata_csum { DIRECTORY_TAIL_BYTES } else { 0 };

        let mut root = Record::new(block as usize);
        entry(&mut root, 0, ROOT, 12, b".");
        entry(&mut root, 12, ROOT, 12, b"..");
        entry(&mut root, 24, LOST_AND_FOUND, room - 24, b"lost+found");
        write(data, ROOT, &mut root)?;

        let mut lost = Record::new(block as usize);
        entry(&mut lost, 0, LOST_AND_FOUND, 12, b".");
        entry(&mut lost, 12, ROOT, room - 12, b"..");
        write(data + 1, LOST_AND_FOUND, &mut lost)?;
        let mut empty = Record::new(block as usize);
        entry(&mut empty, 0, 0, room, b"");
        for index in 1..self.lost_blocks() {
            write(data + 1 + index, LOST_AND_FOUND, &mut empty)?;
        }

        self.write_inode(target, requested, ROOT, self.inode(requested, 0o40_755, 3, data, 1))?;
        let lost = self.inode(requested, 0o40_700, 2, data + 1, self.lost_blocks());
        self.write_inode(target, requested, LOST_AND_FOUND, lost)
    }

    /// Returns what the superblock keeps of the journal's inode in case that is lost.
    fn write_journal(
        &self,
        target: &Target<'_>,
        requested: &FormatOptions,
        first: u64,
    ) -> Result<Vec<u8>> {
        if self.journal_blocks == 0 {
            return Ok(Vec::new());
        }
        let block = self.block_bytes;
        target.zero(first * block, self.journal_blocks * block)?;
        let mut head = Record::new(block as usize);
        // Numbers of the journal have the highest byte first: magic, the superblock's kind, block
        // size, blocks, the first of them that is used, the first transaction, users.
        for (at, value) in [
            (0, 0xc03b_3998),
            (4, 4),
            (12, block as u32),
            (16, self.journal_blocks as u32),
            (20, 1),
            (24, 1),
            (64, 1),
        ] {
            head.put(at, &u32::to_be_bytes(value));
        }
        head.put(48, &requested.uuid);
        target.write(first * block, &head.0)?;
        let inode = self.inode(requested, 0o100_600, 1, first, self.journal_blocks);
        // Its 15 block numbers, then the upper and the lower half of its size.
        let mut copy = inode.0[40..100].to_vec();
        copy.extend_from_slice(&[0; 4]);
        copy.extend_from_slice(&inode.0[4..8]);
        self.write_inode(target, requested, JOURNAL, inode)?;
        Ok(copy)
    }

    /// Writes the file that owns the reserved descriptor blocks. Its doubly indirect block, `index`,
    /// lists those of the first group, and each of them lists its copies in the other groups.
    fn write_resize_inode(
        &self,
        target: &Target<'_>,
        requested: &FormatOptions,
        index: u64,
    ) -> Result<()> {
        if self.reserved_gdt_blocks == 0 {
            return Ok(());
        }
        let block = self.block_bytes;
        let numbers_per_block = block / 4;
        let backups: Vec<u64> = (1..self.groups).filter(|&group| has_copy(group)).collect();

        let mut reserved = Record::new(block as usize);
        let first = self.descriptor_blocks();
        for position in first..first + self.reserved_gdt_blocks {
            let number = self.start(0) + 1 + position;
            reserved.u32((position % numbers_per_block * 4) as usize, number);

            let mut copies = Record::new(block as usize);
            for (slot, group) in backups.iter().enumerate() {
                copies.u32(slot * 4, number + group * self.group_blocks);
            }
            target.write(number * block, &copies.0)?;
        }
        target.write(index * block, &reserved.0)?;

        // The file reaches to the end of what a doubly indirect block can map, and has no extents.
        let size = (12 + numbers_per_block + numbers_per_block.pow(2)) * block;
        let owned_blocks = 1 + self.reserved_gdt_blocks * (1 + backups.len() as u64);
        let mut inode = self.inode(requested, 0o100_600, 1, 0, 0);
        inode.put(40, &[0; 60]);
        inode.u32s(&[(4, size), (108, size >> 32), (28, owned_blocks * block / 512)]);
        inode.u32s(&[(32, 0), (92, index)]);
        self.write_inode(target, requested, RESIZE, inode)
    }

    fn superblock(&self, requested: &FormatOptions, free_blocks: u64) -> Record {
        let mut superblock = Record::new(1024);
        let inodes = self.inodes_per_group * self.groups;
        let log = u64::from(self.block_bytes.trailing_zeros()) - 10;
        let time = now();
        let reserved = self.blocks * requested.reserved_percent / 100;
        let flag = |is_set: bool, bits: u64| if is_set { bits } else { 0 };
        // Always: ext_attr; filetype; sparse_super and large_file. With extents come huge_file,
        // dir_nlink and extra_isize.
        let compatible = 0x8
            | flag(self.journal_blocks > 0, 0x4)
            | flag(self.reserved_gdt_blocks > 0, 0x10)
            | flag(requested.dir_index, 0x20);
        let incompatible = 0x2 | flag(requested.extents, 0x40) | flag(requested.is_64bit, 0x80);
        let read_only = 0x3 | flag(requested.extents, 0x68) | flag(requested.metadata_csum, 0x400);
        superblock.u32s(&[
            (0, inodes),
            (4, self.blocks),
            (8, reserved),
            (12, free_blocks),
            (16, inodes - LOST_AND_FOUND),
            (20, self.first_block),
            (24, log),
            (28, log),
            (32, self.group_blocks),
            (36, self.group_blocks),
            (40, self.inodes_per_group),
            (48, time),
            (64, time),
            (76, 1),
            (84, LOST_AND_FOUND),
            (92, compatible),
            (96, incompatible),
            (100, read_only),
            (264, time),
            (336, self.blocks >> 32),
            (340, reserved >> 32),
            (344, free_blocks >> 32),
            // Names are hashed as signed bytes on every architecture.
            (352, 1),
        ]);
        superblock.u16(206, self.reserved_gdt_blocks);
        superblock.u16(254, flag(requested.is_64bit, self.descriptor_bytes));
        // The type of the checksums: 1 is CRC-32C.
        superblock.put(373, &[requested.metadata_csum.into()]);
        // Never checked for having been mounted often, the mark, go on after errors.
        for (at, value) in [(54, 0xffff), (56, 0xef53), (60, 1), (88, self.inode_bytes)] {
            superblock.u16(at, value);
        }
        superblock.put(104, &requested.uuid);
        let label = requested.label.as_encoded_bytes();
        superblock.put(120, &label[..label.len().min(16)]);
        superblock.put(236, &uuid::random_bytes());
        // How names are hashed in large directories: half of MD4.
        superblock.put(252, &[1]);
        if self.inode_bytes > 128 {
            superblock.u16(348, 32);
            superblock.u16(350, 32);
        }
        if self.journal_blocks > 0 {
            superblock.u32(224, JOURNAL);
            superblock.put(253, &[1]);
        }
        superblock
    }
}

/// So many bytes of bits: the first `used` are taken, and so are those past `valid`.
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

/// The first two groups, and powers of 3, 5 and 7.
fn has_copy(group: u64) -> bool {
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
        let found: Vec<u64> = (0..100).filter(|&group| has_copy(group)).collect();
        assert_eq!(found, [0, 1, 3, 5, 7, 9, 25, 27, 49, 81]);
    }
}
