//! The toolbox's applets about mounts, disks, partitions and file systems.

use isobox_applet::Applet;
use isopod_block::{partitions, probe, uuid};

pub mod fuzzing;

mod block;
mod columns;
mod devices;
mod ext;
mod ext_checksum;
mod ext_settings;
mod fat;
mod fat_attributes;
mod fdisk;
mod formatting;
mod fsck;
mod hdparm;
mod losetup;
mod lsblk;
mod minix;
mod mount;
mod network;
mod options;
mod partition_types;
mod root;
mod swap;
mod table;
mod tags;
mod umount;

/// The applets of this group.
pub static APPLETS: &[Applet] = &[
    block::BLKDISCARD,
    block::BLOCKDEV,
    block::EJECT,
    block::FDFLUSH,
    block::FREERAMDISK,
    block::FSFREEZE,
    block::FSTRIM,
    block::PARTPROBE,
    block::VOLNAME,
    ext::MKE2FS,
    ext::MKFS_EXT2,
    ext::MKFS_EXT4,
    ext_settings::E2LABEL,
    ext_settings::TUNE2FS,
    fat::MKDOSFS,
    fat::MKFS_FAT,
    fat::MKFS_VFAT,
    fat_attributes::FATATTR,
    fdisk::FDISK,
    fsck::FSCK,
    hdparm::HDPARM,
    losetup::LOSETUP,
    lsblk::LSBLK,
    lsblk::RDEV,
    minix::MKFS_MINIX,
    mount::MOUNT,
    root::NUKE,
    root::PIVOT_ROOT,
    root::RUN_INIT,
    root::SWITCH_ROOT,
    swap::MKSWAP,
    swap::RESUME,
    swap::SWAPOFF,
    swap::SWAPON,
    tags::BLKID,
    tags::FINDFS,
    umount::UMOUNT,
];
