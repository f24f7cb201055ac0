//! `ioctl(2)` requests of disks, clocks and terminals, each with the type of its argument: only
//! the constants of this file can be sent, so that the kernel never writes past what is passed.

use std::io;
use std::marker::PhantomData;
use std::os::fd::{AsFd, AsRawFd};

/// A request that takes a number, or nothing.
#[derive(Debug, Clone, Copy)]
pub struct Command(u32);

/// A request that is given a `T`, which the kernel may read and may fill.
#[derive(Debug)]
pub struct Exchange<T>(u32, PhantomData<T>);

impl<T> Exchange<T> {
    /// For the modules of this crate, which know what the kernel expects.
    pub(crate) const fn new(number: u32) -> Self {
        Self(number, PhantomData)
    }
}

/// Sends a request with a number.
pub fn command(fd: impl AsFd, request: &Command, value: usize) -> io::Result<i32> {
    // SAFETY: a `Command` is a request that takes its argument as a number, not as an address.
    let result = unsafe { libc::ioctl(fd.as_fd().as_raw_fd(), request.0 as _, value) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}

/// Sends a request with a value; returns what the kernel made of it.
pub fn exchange<T: Copy>(fd: impl AsFd, request: &Exchange<T>, mut value: T) -> io::Result<T> {
    // SAFETY: the constants of this module pair each request with the type that the kernel reads
    // or writes for it, and every pattern of bits is valid for each of these types.
    let result = unsafe {
        libc::ioctl(fd.as_fd().as_raw_fd(), request.0 as _, std::ptr::from_mut(&mut value))
    };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(value) }
}

/// An operation of `BLKPG`.
#[derive(Debug, Clone, Copy)]
pub enum PartitionChange {
    /// `BLKPG_ADD_PARTITION`
    Add = 1,
    /// `BLKPG_DEL_PARTITION`
    Delete = 2,
    /// `BLKPG_RESIZE_PARTITION`
    Resize = 3,
}

/// `BLKPG`: changes one partition in the kernel's table, even while others are in use.
pub fn change_partition(
    disk: impl AsFd,
    change: PartitionChange,
    number: u32,
    start_bytes: u64,
    length_bytes: u64,
) -> io::Result<()> {
    /// `struct blkpg_partition`
    #[repr(C)]
    struct Partition(u64, u64, u32, [u8; 128]);
    /// `struct blkpg_ioctl_arg`: operation, flags, length of the data, data.
    #[repr(C)]
    struct Argument(i32, i32, i32, *const Partition);

    let partition = Partition(start_bytes, length_bytes, number, [0; 128]);
    let argument = Argument(change as i32, 0, size_of::<Partition>() as i32, &raw const partition);
    // SAFETY: both structures have the kernel's layout, outlive the call and are only read.
    let result = unsafe { libc::ioctl(disk.as_fd().as_raw_fd(), 0x1269, &raw const argument) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// `BLKROSET`: 1 makes a disk read-only.
pub const SET_READ_ONLY: Exchange<i32> = Exchange::new(0x125d);
/// `BLKROGET`
pub const IS_READ_ONLY: Exchange<i32> = Exchange::new(0x125e);
/// `BLKRRPART`: reads the partition table again.
pub const READ_PARTITIONS: Command = Command(0x125f);
/// `BLKFLSBUF`
pub const FLUSH_BUFFERS: Command = Command(0x1261);
/// `BLKRASET`: in sectors of 512 bytes.
pub const SET_READ_AHEAD: Command = Command(0x1262);
/// `BLKRAGET`
pub const READ_AHEAD: Exchange<u64> = Exchange::new(0x1263);
/// `BLKSSZGET`: bytes of a logical sector.
pub const SECTOR_BYTES: Exchange<i32> = Exchange::new(0x1268);
/// `BLKPBSZGET`: bytes of a physical sector.
pub const PHYSICAL_SECTOR_BYTES: Exchange<u32> = Exchange::new(0x127b);
/// `BLKIOMIN`
pub const SMALLEST_IO_BYTES: Exchange<u32> = Exchange::new(0x1278);
/// `BLKIOOPT`
pub const BEST_IO_BYTES: Exchange<u32> = Exchange::new(0x1279);
/// `BLKBSZGET`: bytes of a block of the cache.
pub const BLOCK_BYTES: Exchange<i32> = Exchange::new(0x8008_1270);
/// `BLKBSZSET`
pub const SET_BLOCK_BYTES: Exchange<i32> = Exchange::new(0x4008_1271);
/// `BLKGETSIZE64`
pub const DISK_BYTES: Exchange<u64> = Exchange::new(0x8008_1272);
/// `BLKDISCARD`: a start and a length in bytes.
pub const DISCARD: Exchange<[u64; 2]> = Exchange::new(0x1277);
/// `BLKSECDISCARD`
pub const DISCARD_SECURELY: Exchange<[u64; 2]> = Exchange::new(0x127d);
/// `BLKZEROOUT`
pub const ZERO_OUT: Exchange<[u64; 2]> = Exchange::new(0x127f);
/// `FITRIM`: start, length and smallest extent in bytes; the length becomes what was discarded.
pub const TRIM: Exchange<[u64; 3]> = Exchange::new(0xc018_5879);
/// `EXT4_IOC_RESIZE_FS`: the new size of a mounted file system, in blocks.
pub const RESIZE_EXT4: Exchange<u64> = Exchange::new(0x4008_6610);
/// `FIFREEZE`
pub const FREEZE: Exchange<i32> = Exchange::new(0xc004_5877);
/// `FITHAW`
pub const THAW: Exchange<i32> = Exchange::new(0xc004_5878);
/// `FAT_IOCTL_GET_ATTRIBUTES`
pub const FAT_ATTRIBUTES: Exchange<u32> = Exchange::new(0x8004_7210);
/// `FAT_IOCTL_SET_ATTRIBUTES`
pub const SET_FAT_ATTRIBUTES: Exchange<u32> = Exchange::new(0x4004_7211);
/// `FDFLUSH`: forgets what was read of a floppy disk.
pub const FLUSH_FLOPPY: Command = Command(0x024b);
/// `CDROMEJECT`
pub const EJECT: Command = Command(0x5309);
/// `CDROMCLOSETRAY`
pub const CLOSE_TRAY: Command = Command(0x5319);
/// `CDROM_DRIVE_STATUS`
pub const DRIVE_STATUS: Command = Command(0x5326);
/// `CDROM_LOCKDOOR`
pub const LOCK_DOOR: Command = Command(0x5329);
/// `HDIO_GETGEO`, `struct hd_geometry`: heads, sectors, cylinders (16 bits), and where it starts.
pub const GEOMETRY: Exchange<[u64; 2]> = Exchange::new(0x0301);
/// `HDIO_GET_IDENTITY`: 512 bytes as ATA has them.
pub const IDENTITY: Exchange<[u8; 512]> = Exchange::new(0x030d);

/// `struct rtc_time`: second, minute, hour, day, month from 0, year since 1900, and three fields
/// that nobody reads.
pub type RtcTime = [i32; 9];
/// `RTC_RD_TIME`
pub const RTC_TIME: Exchange<RtcTime> = Exchange::new(0x8024_7009);
/// `RTC_SET_TIME`
pub const SET_RTC_TIME: Exchange<RtcTime> = Exchange::new(0x4024_700a);
/// `RTC_WKALM_SET`, `struct rtc_wkalrm`: the first byte of the first number says whether the alarm
/// is on.
pub const SET_RTC_ALARM: Exchange<[i32; 10]> = Exchange::new(0x4028_700f);

/// `LOOP_CTL_GET_FREE`
pub(crate) const LOOP_FREE: Command = Command(0x4c82);
/// `LOOP_CLR_FD`
pub const LOOP_DETACH: Command = Command(0x4c01);
/// `LOOP_SET_CAPACITY`: looks at the file's size again.
pub const LOOP_RESIZE: Command = Command(0x4c07);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_no_disk() {
        let file = std::fs::File::open("/proc/self/exe").unwrap();
        let error = exchange(&file, &DISK_BYTES, 0).unwrap_err();
        assert_eq!(error.raw_os_error(), Some(libc::ENOTTY));
        assert!(command(&file, &READ_PARTITIONS, 0).is_err());
    }
}
