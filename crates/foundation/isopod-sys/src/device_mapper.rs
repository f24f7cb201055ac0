//! The device mapper's `ioctl(2)` interface, as far as a read-only device with one target needs.

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

/// `sizeof(struct dm_ioctl)`.
const HEADER_BYTES: usize = 312;
/// `sizeof(struct dm_target_spec)`.
const TARGET_BYTES: usize = 40;
const DM_DEV_CREATE: u32 = 3;
const DM_DEV_SUSPEND: u32 = 6;
const DM_TABLE_LOAD: u32 = 9;
const DM_READONLY_FLAG: u32 = 1;

/// Creates and activates a read-only device whose table is one target of `sectors` 512-byte
/// sectors. `control` is `/dev/mapper/control`. Returns the device number.
pub fn create_read_only(
    control: BorrowedFd<'_>,
    name: &str,
    sectors: u64,
    target: &str,
    parameters: &str,
) -> io::Result<u64> {
    if name.len() > 127 || target.len() > 15 || parameters.len() > 4096 {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    let mut table = vec![0; TARGET_BYTES];
    table[8..16].copy_from_slice(&sectors.to_ne_bytes());
    table[24..24 + target.len()].copy_from_slice(target.as_bytes());
    table.extend(parameters.bytes());
    table.resize((table.len() + 1).next_multiple_of(8), 0);
    request(control, DM_DEV_CREATE, name, &[])?;
    request(control, DM_TABLE_LOAD, name, &table)?;
    // Without DM_SUSPEND_FLAG this request resumes the device, which activates the table.
    request(control, DM_DEV_SUSPEND, name, &[])
}

fn request(control: BorrowedFd<'_>, command: u32, name: &str, table: &[u8]) -> io::Result<u64> {
    let mut buffer = [&[0; HEADER_BYTES], table].concat();
    let fields = [
        (0, 4), // The interface's major version.
        (12, buffer.len() as u32),
        (16, HEADER_BYTES as u32),
        (20, u32::from(!table.is_empty())),
        (28, DM_READONLY_FLAG),
    ];
    for (offset, value) in fields {
        buffer[offset..offset + 4].copy_from_slice(&value.to_ne_bytes());
    }
    buffer[48..48 + name.len()].copy_from_slice(name.as_bytes());
    let number = 0xc138_fd00 | command;
    // SAFETY: the kernel reads and writes at most `data_size` bytes, which is the buffer's length.
    if unsafe { libc::ioctl(control.as_raw_fd(), number as libc::Ioctl, buffer.as_mut_ptr()) } < 0 {
        return Err(io::Error::last_os_error());
    }
    let mut device = [0; 8];
    device.copy_from_slice(&buffer[40..48]);
    Ok(u64::from_ne_bytes(device))
}
