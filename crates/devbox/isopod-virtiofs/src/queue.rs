//! Split virtqueues (virtio 1.2, section 2.7).
//!
//! Guest memory is read and written through its memfd, which needs no `unsafe`.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;

use crate::wire::{encode, field};

const MAX_REQUEST_BYTES: usize = 4 << 20;
const NEXT: u64 = 1;
const WRITABLE: u64 = 2;

pub(crate) struct Region {
    pub(crate) guest_address: u64,
    pub(crate) size: u64,
    pub(crate) qemu_address: u64,
    pub(crate) offset: u64,
    pub(crate) file: File,
}

#[derive(Default)]
pub(crate) struct Memory(pub(crate) Vec<Region>);

impl Memory {
    /// Converts an address in QEMU's process to a guest address.
    pub(crate) fn translate(&self, address: u64) -> u64 {
        let region =
            self.0.iter().find(|region| address.wrapping_sub(region.qemu_address) < region.size);
        region.map_or(0, |region| address - region.qemu_address + region.guest_address)
    }

    fn locate(&self, address: u64, length: usize) -> io::Result<(&File, u64)> {
        let holds = |region: &&Region| {
            address.wrapping_sub(region.guest_address).saturating_add(length as u64) <= region.size
        };
        let region = self.0.iter().find(holds).ok_or(io::ErrorKind::InvalidData)?;
        Ok((&region.file, address - region.guest_address + region.offset))
    }

    fn read(&self, address: u64, length: usize) -> io::Result<Vec<u8>> {
        let (file, offset) = self.locate(address, length)?;
        let mut bytes = vec![0; length];
        file.read_exact_at(&mut bytes, offset).map(|()| bytes)
    }

    fn write(&self, address: u64, bytes: &[u8]) -> io::Result<()> {
        let (file, offset) = self.locate(address, bytes.len())?;
        file.write_all_at(bytes, offset)
    }
}

#[derive(Default)]
pub(crate) struct Queue {
    pub(crate) size: u16,
    pub(crate) descriptors: u64,
    pub(crate) available: u64,
    pub(crate) used: u64,
    pub(crate) next: u16,
    pub(crate) kick: Option<File>,
    pub(crate) call: Option<File>,
}

impl Queue {
    /// Answers all pending requests, in order.
    pub(crate) fn drain(
        &mut self,
        memory: &Memory,
        answer: &mut dyn FnMut(&[u8]) -> Vec<u8>,
    ) -> io::Result<()> {
        while self.size > 0 && memory.read(self.available + 2, 2)? != self.next.to_le_bytes() {
            let slot = u64::from(self.next % self.size);
            let head = field(&memory.read(self.available + 4 + 2 * slot, 2)?, 0, 2);
            let mut request = Vec::new();
            let mut buffers = Vec::new();
            let mut index = head;
            for _ in 0..self.size {
                let descriptor = memory.read(self.descriptors + 16 * index, 16)?;
                let address = field(&descriptor, 0, 8);
                let length = field(&descriptor, 8, 4) as usize;
                let flags = field(&descriptor, 12, 2);
                if flags & WRITABLE != 0 {
                    buffers.push((address, length));
                } else if request.len() + length <= MAX_REQUEST_BYTES {
                    request.extend(memory.read(address, length)?);
                }
                if flags & NEXT == 0 {
                    break;
                }
                index = field(&descriptor, 14, 2);
            }
            let reply = answer(&request);
            let mut written = 0;
            for (address, length) in buffers {
                let end = reply.len().min(written + length);
                memory.write(address, &reply[written..end])?;
                written = end;
            }
            memory.write(self.used + 4 + 8 * slot, &encode(&[], &[head as u32, written as u32]))?;
            self.next = self.next.wrapping_add(1);
            memory.write(self.used + 2, &self.next.to_le_bytes())?;
            if let Some(call) = &mut self.call {
                call.write_all(&1u64.to_ne_bytes())?;
            }
        }
        Ok(())
    }
}
