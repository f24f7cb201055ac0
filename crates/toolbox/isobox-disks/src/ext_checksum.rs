//! The checksums of ext4's feature `metadata_csum`: CRC-32C without the final inversion.
//!
//! The offsets are those of the kernel's Documentation/filesystems/ext4.

use crate::formatting::Record;

/// The size of the entry at the end of a directory block that holds the block's checksum.
pub(crate) const DIRECTORY_TAIL_BYTES: u64 = 12;

/// The checksum of a file system's UUID, with which those of its structures start.
#[derive(Clone, Copy)]
pub(crate) struct Seed(u32);

impl Seed {
    pub(crate) fn new(uuid: &[u8; 16]) -> Self {
        Self(crc32c(u32::MAX, uuid))
    }

    pub(crate) fn of_bitmap(self, bits: &[u8]) -> u64 {
        crc32c(self.0, bits).into()
    }

    /// Sets `bg_checksum`.
    pub(crate) fn seal_descriptor(self, group: u64, descriptor: &mut Record) {
        let sum = crc32c(crc32c(self.0, &group.to_le_bytes()[..4]), &descriptor.0);
        descriptor.u16(30, sum.into());
    }

    /// Sets `l_i_checksum_lo`, and in a large inode `i_checksum_hi`.
    pub(crate) fn seal_inode(self, number: u64, inode: &mut Record) {
        let sum = u64::from(crc32c(self.for_inode(number), &inode.0));
        inode.u16(124, sum);
        if inode.0.len() > 128 {
            inode.u16(130, sum >> 16);
        }
    }

    /// Writes a block's `ext4_dir_entry_tail`.
    pub(crate) fn seal_directory(self, inode: u64, block: &mut Record) {
        let tail = block.0.len() - DIRECTORY_TAIL_BYTES as usize;
        let sum = crc32c(self.for_inode(inode), &block.0[..tail]);
        block.u16(tail + 4, DIRECTORY_TAIL_BYTES);
        block.put(tail + 7, &[0xde]);
        block.u32(tail + 8, sum.into());
    }

    /// Continues with an inode's number and its generation, which is 0 in a new file system.
    fn for_inode(self, number: u64) -> u32 {
        crc32c(crc32c(self.0, &number.to_le_bytes()[..4]), &[0; 4])
    }
}

/// Sets `s_checksum`.
pub(crate) fn seal_superblock(superblock: &mut Record) {
    let sum = crc32c(u32::MAX, &superblock.0[..1020]);
    superblock.u32(1020, sum.into());
}

fn crc32c(start: u32, bytes: &[u8]) -> u32 {
    bytes.iter().fold(start, |sum, &byte| {
        (0..8).fold(sum ^ u32::from(byte), |sum, _| {
            sum >> 1 ^ if sum & 1 == 1 { 0x82f6_3b78 } else { 0 }
        })
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_checksum_is_that_of_castagnoli() {
        assert_eq!(!super::crc32c(u32::MAX, b"123456789"), 0xe306_9283);
    }
}
