//! Offsets and values of the on-disk structures, named after the fields in the kernel's
//! Documentation/filesystems/ext4.

// `struct ext4_super_block`.
pub(super) const S_INODES_COUNT: usize = 0;
pub(super) const S_BLOCKS_COUNT_LO: usize = 4;
pub(super) const S_R_BLOCKS_COUNT_LO: usize = 8;
pub(super) const S_FREE_BLOCKS_COUNT_LO: usize = 12;
pub(super) const S_FREE_INODES_COUNT: usize = 16;
pub(super) const S_FIRST_DATA_BLOCK: usize = 20;
pub(super) const S_LOG_BLOCK_SIZE: usize = 24;
pub(super) const S_LOG_CLUSTER_SIZE: usize = 28;
pub(super) const S_BLOCKS_PER_GROUP: usize = 32;
pub(super) const S_CLUSTERS_PER_GROUP: usize = 36;
pub(super) const S_INODES_PER_GROUP: usize = 40;
pub(super) const S_WTIME: usize = 48;
pub(super) const S_MAX_MNT_COUNT: usize = 54;
pub(super) const S_MAGIC: usize = 56;
pub(super) const S_STATE: usize = 58;
pub(super) const S_ERRORS: usize = 60;
pub(super) const S_LASTCHECK: usize = 64;
pub(super) const S_REV_LEVEL: usize = 76;
pub(super) const S_FIRST_INO: usize = 84;
pub(super) const S_INODE_SIZE: usize = 88;
pub(super) const S_BLOCK_GROUP_NR: usize = 90;
pub(super) const S_FEATURE_COMPAT: usize = 92;
pub(super) const S_FEATURE_INCOMPAT: usize = 96;
pub(super) const S_FEATURE_RO_COMPAT: usize = 100;
pub(super) const S_UUID: usize = 104;
pub(super) const S_VOLUME_NAME: usize = 120;
pub(super) const S_RESERVED_GDT_BLOCKS: usize = 206;
pub(super) const S_JOURNAL_INUM: usize = 224;
pub(super) const S_HASH_SEED: usize = 236;
pub(super) const S_DEF_HASH_VERSION: usize = 252;
pub(super) const S_JNL_BACKUP_TYPE: usize = 253;
pub(super) const S_DESC_SIZE: usize = 254;
pub(super) const S_MKFS_TIME: usize = 264;
pub(super) const S_JNL_BLOCKS: usize = 268;
pub(super) const S_BLOCKS_COUNT_HI: usize = 336;
pub(super) const S_R_BLOCKS_COUNT_HI: usize = 340;
pub(super) const S_FREE_BLOCKS_COUNT_HI: usize = 344;
pub(super) const S_MIN_EXTRA_ISIZE: usize = 348;
pub(super) const S_WANT_EXTRA_ISIZE: usize = 350;
pub(super) const S_FLAGS: usize = 352;
pub(super) const S_CHECKSUM_TYPE: usize = 373;

/// The place of the primary superblock on the disk, whatever the block size.
pub(super) const SUPERBLOCK_OFFSET: u64 = 1024;

// Values of the superblock.
pub(super) const DYNAMIC_REV: u64 = 1;
pub(super) const SUPER_MAGIC: u64 = 0xef53;
pub(super) const NO_MOUNT_LIMIT: u64 = 0xffff;
pub(super) const ERRORS_CONTINUE: u64 = 1;
pub(super) const FLAGS_SIGNED_HASH: u64 = 1;
pub(super) const HASH_HALF_MD4: u8 = 1;
pub(super) const CRC32C_CHKSUM: u8 = 1;
pub(super) const JNL_BACKUP_BLOCKS: u8 = 1;

// Feature flags.
pub(super) const COMPAT_HAS_JOURNAL: u64 = 0x4;
pub(super) const COMPAT_EXT_ATTR: u64 = 0x8;
pub(super) const COMPAT_RESIZE_INODE: u64 = 0x10;
pub(super) const COMPAT_DIR_INDEX: u64 = 0x20;
pub(super) const INCOMPAT_FILETYPE: u64 = 0x2;
pub(super) const INCOMPAT_EXTENTS: u64 = 0x40;
pub(super) const INCOMPAT_64BIT: u64 = 0x80;
pub(super) const RO_COMPAT_SPARSE_SUPER: u64 = 0x1;
pub(super) const RO_COMPAT_LARGE_FILE: u64 = 0x2;
pub(super) const RO_COMPAT_HUGE_FILE: u64 = 0x8;
pub(super) const RO_COMPAT_DIR_NLINK: u64 = 0x20;
pub(super) const RO_COMPAT_EXTRA_ISIZE: u64 = 0x40;
pub(super) const RO_COMPAT_METADATA_CSUM: u64 = 0x400;

// `struct ext4_group_desc`.
pub(super) const BG_BLOCK_BITMAP_LO: usize = 0;
pub(super) const BG_INODE_BITMAP_LO: usize = 4;
pub(super) const BG_INODE_TABLE_LO: usize = 8;
pub(super) const BG_FREE_BLOCKS_COUNT_LO: usize = 12;
pub(super) const BG_FREE_INODES_COUNT_LO: usize = 14;
pub(super) const BG_USED_DIRS_COUNT_LO: usize = 16;
pub(super) const BG_FLAGS: usize = 18;
pub(super) const BG_BLOCK_BITMAP_CSUM_LO: usize = 24;
pub(super) const BG_INODE_BITMAP_CSUM_LO: usize = 26;
pub(super) const BG_ITABLE_UNUSED_LO: usize = 28;
/// The distance from the lower half of a location or a checksum to its upper half.
pub(super) const BG_UPPER_HALVES: usize = 32;

// `bg_flags`: the bitmaps have not been written, and the inodes have been zeroed.
pub(super) const BG_INODE_UNINIT: u64 = 0x1;
pub(super) const BG_BLOCK_UNINIT: u64 = 0x2;
pub(super) const BG_INODE_ZEROED: u64 = 0x4;

// `struct ext4_inode`. `I_BLOCK_DIND` is the slot of the doubly indirect block in `i_block`.
pub(super) const I_MODE: usize = 0;
pub(super) const I_SIZE_LO: usize = 4;
pub(super) const I_ATIME: usize = 8;
pub(super) const I_CTIME: usize = 12;
pub(super) const I_MTIME: usize = 16;
pub(super) const I_LINKS_COUNT: usize = 26;
pub(super) const I_BLOCKS_LO: usize = 28;
pub(super) const I_FLAGS: usize = 32;
pub(super) const I_BLOCK: usize = 40;
pub(super) const I_BLOCK_DIND: usize = 92;
pub(super) const I_SIZE_HIGH: usize = 108;
pub(super) const I_EXTRA_ISIZE: usize = 128;
pub(super) const I_CRTIME: usize = 144;

pub(super) const I_BLOCK_BYTES: usize = 60;
/// `i_flags`: blocks are found through extents.
pub(super) const EXTENTS_FL: u64 = 0x8_0000;
/// `i_extra_isize`: the bytes that are in use behind the first 128 of an inode.
pub(super) const EXTRA_INODE_BYTES: u64 = 32;

// The extent header and the first extent in `i_block`, from the start of the inode.
pub(super) const EH_MAGIC: usize = 40;
pub(super) const EH_ENTRIES: usize = 42;
pub(super) const EH_MAX: usize = 44;
pub(super) const EE_LEN: usize = 56;
pub(super) const EE_START_LO: usize = 60;
pub(super) const EXTENT_MAGIC: u64 = 0xf30a;

// `struct ext4_dir_entry_2`, which begins with its inode, and the values of its `file_type`.
pub(super) const DIRENT_REC_LEN: usize = 4;
pub(super) const DIRENT_NAME_LEN: usize = 6;
pub(super) const DIRENT_FILE_TYPE: usize = 7;
pub(super) const DIRENT_NAME: usize = 8;
pub(super) const FT_UNKNOWN: u8 = 0;
pub(super) const FT_DIR: u8 = 2;

// `journal_superblock_t`.
pub(super) const J_MAGIC: usize = 0;
pub(super) const J_BLOCKTYPE: usize = 4;
pub(super) const J_BLOCKSIZE: usize = 12;
pub(super) const J_MAXLEN: usize = 16;
pub(super) const J_FIRST: usize = 20;
pub(super) const J_SEQUENCE: usize = 24;
pub(super) const J_UUID: usize = 48;
pub(super) const J_NR_USERS: usize = 64;
pub(super) const JBD2_MAGIC_NUMBER: u32 = 0xc03b_3998;
pub(super) const JBD2_SUPERBLOCK_V2: u32 = 4;
