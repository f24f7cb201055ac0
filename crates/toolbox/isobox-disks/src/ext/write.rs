//! Writes the structures of a planned layout.

use isobox_applet::Result;

use super::on_disk::*;
use super::{
    DIRECT_BLOCKS, FormatOptions, JOURNAL, LOST_AND_FOUND, Layout, RESIZE, ROOT, ROOT_BLOCKS,
    has_superblock, taken_bits,
};
use crate::ext_checksum::{DIRECTORY_TAIL_BYTES, seal_superblock};
use crate::formatting::{Record, Target, now};
use crate::uuid;

impl Layout {
    /// Writes the whole file system, and its primary superblock last.
    pub(super) fn write(&self, target: &Target<'_>, requested: &FormatOptions) -> Result<()> {
        let block = self.block_bytes;
        // No signature of an earlier format may remain before the superblock.
        target.zero(0, (self.group_start(0) * block).max(SUPERBLOCK_OFFSET).min(target.bytes))?;
        let mut descriptors = Record::new((self.descriptor_blocks() * block) as usize);
        let mut free_blocks = 0;
        for group in 0..self.groups {
            free_blocks += self.group_length(group) - self.used_blocks(group);
            let descriptor = self.write_group(target, requested, group)?;
            descriptors.put((group * self.descriptor_bytes) as usize, &descriptor.0);
        }

        let root_block = self.group_start(0) + self.overhead(0);
        self.write_directories(target, requested, root_block)?;
        let journal_start = root_block + ROOT_BLOCKS + self.lost_and_found_blocks();
        let journal = self.write_journal(target, requested, journal_start)?;
        self.write_resize_inode(target, requested, journal_start + self.journal_blocks)?;

        let mut superblock = self.superblock(requested, free_blocks);
        superblock.put(S_JNL_BLOCKS, &journal);
        for group in (0..self.groups).rev().filter(|&group| has_superblock(group)) {
            target.write((self.group_start(group) + 1) * block, &descriptors.0)?;
            // A backup is never clean, so that e2fsck checks everything when it has to use one.
            superblock.u16(S_STATE, (group == 0).into());
            superblock.u16(S_BLOCK_GROUP_NR, group.min(u16::MAX.into()));
            if requested.metadata_csum {
                seal_superblock(&mut superblock);
            }
            if group == 0 {
                // Everything else is synced first, so that the new superblock never describes
                // structures that a power cut has lost.
                target.finish()?;
            }
            let offset =
                if group == 0 { SUPERBLOCK_OFFSET } else { self.group_start(group) * block };
            target.write(offset, &superblock.0)?;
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
        let block_bitmap = self.group_start(group) + self.superblock_copy_blocks(group);
        let inode_bitmap = block_bitmap + 1;
        let inode_table = block_bitmap + 2;
        let used_inodes = if group == 0 { LOST_AND_FOUND } else { 0 };
        target.zero(inode_table * block, self.inode_blocks() * block)?;

        // The second 32 bytes hold the upper halves, and are cut off without `64bit`.
        let mut descriptor = Record::new(64);
        for (at, location) in [
            (BG_BLOCK_BITMAP_LO, block_bitmap),
            (BG_INODE_BITMAP_LO, inode_bitmap),
            (BG_INODE_TABLE_LO, inode_table),
        ] {
            descriptor.u32s(&[(at, location), (at + BG_UPPER_HALVES, location >> 32)]);
        }
        descriptor.u16(BG_FREE_BLOCKS_COUNT_LO, self.group_length(group) - self.used_blocks(group));
        descriptor.u16(BG_FREE_INODES_COUNT_LO, self.inodes_per_group - used_inodes);
        // The first group has the root directory and `lost+found`.
        descriptor.u16(BG_USED_DIRS_COUNT_LO, if group == 0 { 2 } else { 0 });

        // With `metadata_csum`, the kernel derives the bitmaps of an unused group. The last group's
        // are written all the same, to mark the padding behind its blocks.
        let is_derived = requested.metadata_csum && group != 0 && group != self.groups - 1;
        if !is_derived {
            let blocks = taken_bits(block, self.used_blocks(group), self.group_length(group));
            let inodes = taken_bits(block, used_inodes, self.inodes_per_group);
            target.write(block_bitmap * block, &blocks)?;
            target.write(inode_bitmap * block, &inodes)?;
            if let Some(seed) = requested.seed() {
                for (at, bitmap) in [
                    (BG_BLOCK_BITMAP_CSUM_LO, &blocks[..]),
                    (BG_INODE_BITMAP_CSUM_LO, &inodes[..self.inodes_per_group as usize / 8]),
                ] {
                    let sum = seed.of_bitmap(bitmap);
                    descriptor.u16(at, sum);
                    descriptor.u16(at + BG_UPPER_HALVES, sum >> 16);
                }
            }
        }

        descriptor.0.truncate(self.descriptor_bytes as usize);
        if let Some(seed) = requested.seed() {
            let uninit = if is_derived { BG_INODE_UNINIT | BG_BLOCK_UNINIT } else { 0 };
            descriptor.u16(BG_FLAGS, BG_INODE_ZEROED | uninit);
            descriptor.u16(BG_ITABLE_UNUSED_LO, self.inodes_per_group - used_inodes);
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
        let table = (self.group_start(0) + self.superblock_copy_blocks(0) + 2) * self.block_bytes;
        target.write(table + (number - 1) * self.inode_bytes, &inode.0)
    }

    /// Returns an inode whose blocks are contiguous.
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
        inode.u16(I_MODE, mode);
        inode.u16(I_LINKS_COUNT, links);
        let size = blocks * self.block_bytes;
        inode.u32s(&[
            (I_SIZE_LO, size),
            (I_ATIME, time),
            (I_CTIME, time),
            (I_MTIME, time),
            (I_BLOCKS_LO, size / 512),
        ]);
        if self.inode_bytes > 128 {
            inode.u16(I_EXTRA_ISIZE, EXTRA_INODE_BYTES);
            inode.u32(I_CRTIME, time);
        }
        if requested.extents {
            inode.u32(I_FLAGS, EXTENTS_FL);
            // One extent, in the inode itself, which has room for four.
            inode.u16(EH_MAGIC, EXTENT_MAGIC);
            inode.u16(EH_ENTRIES, 1);
            inode.u16(EH_MAX, 4);
            inode.u16(EE_LEN, blocks);
            inode.u32(EE_START_LO, first);
        } else {
            for index in 0..blocks {
                inode.u32(I_BLOCK + 4 * index as usize, first + index);
            }
        }
        inode
    }

    /// Writes the root directory to the block `root_block`, and `lost+found` to the blocks after it.
    fn write_directories(
        &self,
        target: &Target<'_>,
        requested: &FormatOptions,
        root_block: u64,
    ) -> Result<()> {
        let block = self.block_bytes;
        let entry = |bytes: &mut Record, at: usize, inode: u64, length: u64, name: &[u8]| {
            bytes.u32(at, inode);
            bytes.u16(at + DIRENT_REC_LEN, length);
            bytes.put(at + DIRENT_NAME_LEN, &[name.len() as u8]);
            bytes.put(at + DIRENT_FILE_TYPE, &[if inode == 0 { FT_UNKNOWN } else { FT_DIR }]);
            bytes.put(at + DIRENT_NAME, name);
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
        write(root_block, ROOT, &mut root)?;

        let mut lost = Record::new(block as usize);
        entry(&mut lost, 0, LOST_AND_FOUND, 12, b".");
        entry(&mut lost, 12, ROOT, room - 12, b"..");
        write(root_block + 1, LOST_AND_FOUND, &mut lost)?;
        let mut empty = Record::new(block as usize);
        entry(&mut empty, 0, 0, room, b"");
        for index in 1..self.lost_and_found_blocks() {
            write(root_block + 1 + index, LOST_AND_FOUND, &mut empty)?;
        }

        self.write_inode(
            target,
            requested,
            ROOT,
            self.inode(requested, 0o40_755, 3, root_block, 1),
        )?;
        let lost = self.inode(requested, 0o40_700, 2, root_block + 1, self.lost_and_found_blocks());
        self.write_inode(target, requested, LOST_AND_FOUND, lost)
    }

    /// Writes the journal, and returns the backup of its inode for `s_jnl_blocks`.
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
        // Unlike the file system's, the journal's numbers are big-endian.
        for (at, value) in [
            (J_MAGIC, JBD2_MAGIC_NUMBER),
            (J_BLOCKTYPE, JBD2_SUPERBLOCK_V2),
            (J_BLOCKSIZE, block as u32),
            (J_MAXLEN, self.journal_blocks as u32),
            (J_FIRST, 1),
            (J_SEQUENCE, 1),
            (J_NR_USERS, 1),
        ] {
            head.put(at, &u32::to_be_bytes(value));
        }
        head.put(J_UUID, &requested.uuid);
        target.write(first * block, &head.0)?;
        let inode = self.inode(requested, 0o100_600, 1, first, self.journal_blocks);
        // Its 15 block numbers, then the upper and the lower half of its size.
        let mut copy = inode.0[I_BLOCK..I_BLOCK + I_BLOCK_BYTES].to_vec();
        copy.extend_from_slice(&[0; 4]);
        copy.extend_from_slice(&inode.0[I_SIZE_LO..I_SIZE_LO + 4]);
        self.write_inode(target, requested, JOURNAL, inode)?;
        Ok(copy)
    }

    /// Writes the file that owns the reserved descriptor blocks. Its doubly indirect block, at
    /// `dind_block`, lists those of the first group, and each of them lists its copies in the other groups.
    fn write_resize_inode(
        &self,
        target: &Target<'_>,
        requested: &FormatOptions,
        dind_block: u64,
    ) -> Result<()> {
        if self.reserved_gdt_blocks == 0 {
            return Ok(());
        }
        let block = self.block_bytes;
        let numbers_per_block = block / 4;
        let backups: Vec<u64> = (1..self.groups).filter(|&group| has_superblock(group)).collect();

        let mut reserved = Record::new(block as usize);
        let first = self.descriptor_blocks();
        for position in first..first + self.reserved_gdt_blocks {
            let number = self.group_start(0) + 1 + position;
            reserved.u32((position % numbers_per_block * 4) as usize, number);

            let mut copies = Record::new(block as usize);
            for (slot, group) in backups.iter().enumerate() {
                copies.u32(slot * 4, number + group * self.group_blocks);
            }
            target.write(number * block, &copies.0)?;
        }
        target.write(dind_block * block, &reserved.0)?;

        // The file reaches to the end of what a doubly indirect block can map, and has no extents.
        let size = (DIRECT_BLOCKS + numbers_per_block + numbers_per_block.pow(2)) * block;
        let owned_blocks = 1 + self.reserved_gdt_blocks * (1 + backups.len() as u64);
        let mut inode = self.inode(requested, 0o100_600, 1, 0, 0);
        inode.put(I_BLOCK, &[0; I_BLOCK_BYTES]);
        inode.u32s(&[
            (I_SIZE_LO, size),
            (I_SIZE_HIGH, size >> 32),
            (I_BLOCKS_LO, owned_blocks * block / 512),
        ]);
        inode.u32s(&[(I_FLAGS, 0), (I_BLOCK_DIND, dind_block)]);
        self.write_inode(target, requested, RESIZE, inode)
    }

    fn superblock(&self, requested: &FormatOptions, free_blocks: u64) -> Record {
        let mut superblock = Record::new(1024);
        let inodes = self.inodes_per_group * self.groups;
        let log = u64::from(self.block_bytes.trailing_zeros()) - 10;
        let time = now();
        let reserved = self.blocks * requested.reserved_percent / 100;

        superblock.u32s(&[
            (S_INODES_COUNT, inodes),
            (S_BLOCKS_COUNT_LO, self.blocks),
            (S_R_BLOCKS_COUNT_LO, reserved),
            (S_FREE_BLOCKS_COUNT_LO, free_blocks),
            (S_FREE_INODES_COUNT, inodes - LOST_AND_FOUND),
            (S_FIRST_DATA_BLOCK, self.first_block),
            (S_LOG_BLOCK_SIZE, log),
            (S_LOG_CLUSTER_SIZE, log),
            (S_BLOCKS_PER_GROUP, self.group_blocks),
            (S_CLUSTERS_PER_GROUP, self.group_blocks),
            (S_INODES_PER_GROUP, self.inodes_per_group),
            (S_WTIME, time),
            (S_LASTCHECK, time),
            (S_REV_LEVEL, DYNAMIC_REV),
            (S_FIRST_INO, LOST_AND_FOUND),
            (S_MKFS_TIME, time),
            (S_BLOCKS_COUNT_HI, self.blocks >> 32),
            (S_R_BLOCKS_COUNT_HI, reserved >> 32),
            (S_FREE_BLOCKS_COUNT_HI, free_blocks >> 32),
            // Names are hashed as signed bytes on every architecture.
            (S_FLAGS, FLAGS_SIGNED_HASH),
        ]);
        superblock.u16(S_MAGIC, SUPER_MAGIC);
        superblock.u16(S_MAX_MNT_COUNT, NO_MOUNT_LIMIT);
        superblock.u16(S_ERRORS, ERRORS_CONTINUE);
        superblock.u16(S_INODE_SIZE, self.inode_bytes);

        superblock.put(S_UUID, &requested.uuid);
        let label = requested.label.as_encoded_bytes();
        superblock.put(S_VOLUME_NAME, &label[..label.len().min(16)]);
        superblock.put(S_HASH_SEED, &uuid::random_bytes());
        superblock.put(S_DEF_HASH_VERSION, &[HASH_HALF_MD4]);

        self.set_features(requested, &mut superblock);
        superblock
    }

    /// Sets the superblock's feature flags, and the fields that belong to a feature.
    fn set_features(&self, requested: &FormatOptions, superblock: &mut Record) {
        let flag = |is_set: bool, bits: u64| if is_set { bits } else { 0 };
        let compatible = COMPAT_EXT_ATTR
            | flag(self.journal_blocks > 0, COMPAT_HAS_JOURNAL)
            | flag(self.reserved_gdt_blocks > 0, COMPAT_RESIZE_INODE)
            | flag(requested.dir_index, COMPAT_DIR_INDEX);
        let incompatible = INCOMPAT_FILETYPE
            | flag(requested.extents, INCOMPAT_EXTENTS)
            | flag(requested.is_64bit, INCOMPAT_64BIT);
        let read_only = RO_COMPAT_SPARSE_SUPER
            | RO_COMPAT_LARGE_FILE
            | flag(
                requested.extents,
                RO_COMPAT_HUGE_FILE | RO_COMPAT_DIR_NLINK | RO_COMPAT_EXTRA_ISIZE,
            )
            | flag(requested.metadata_csum, RO_COMPAT_METADATA_CSUM);
        superblock.u32(S_FEATURE_COMPAT, compatible);
        superblock.u32(S_FEATURE_INCOMPAT, incompatible);
        superblock.u32(S_FEATURE_RO_COMPAT, read_only);

        superblock.u16(S_RESERVED_GDT_BLOCKS, self.reserved_gdt_blocks);
        if requested.is_64bit {
            superblock.u16(S_DESC_SIZE, self.descriptor_bytes);
        }
        if requested.metadata_csum {
            superblock.put(S_CHECKSUM_TYPE, &[CRC32C_CHKSUM]);
        }
        if self.inode_bytes > 128 {
            superblock.u16(S_MIN_EXTRA_ISIZE, EXTRA_INODE_BYTES);
            superblock.u16(S_WANT_EXTRA_ISIZE, EXTRA_INODE_BYTES);
        }
        if self.journal_blocks > 0 {
            superblock.u32(S_JOURNAL_INUM, JOURNAL);
            superblock.put(S_JNL_BACKUP_TYPE, &[JNL_BACKUP_BLOCKS]);
        }
    }
}
