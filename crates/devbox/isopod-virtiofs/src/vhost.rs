//! The back end of the vhost-user protocol, as QEMU's `docs/interop/vhost-user.rst` defines it.

use std::fs::File;
use std::io::{self, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::os::unix::net::UnixStream;
use std::path::Path;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};

use crate::fuse::{FileSystem, MountOptions};
use crate::queue::{Memory, Queue, Region};
use crate::wire::{encode, field};

const GET_FEATURES: u64 = 1;
const SET_MEM_TABLE: u64 = 5;
const SET_VRING_NUM: u64 = 8;
const SET_VRING_ADDR: u64 = 9;
const SET_VRING_BASE: u64 = 10;
const GET_VRING_BASE: u64 = 11;
const SET_VRING_KICK: u64 = 12;
const SET_VRING_CALL: u64 = 13;
const GET_PROTOCOL_FEATURES: u64 = 15;
/// `VIRTIO_F_VERSION_1` and `VHOST_USER_F_PROTOCOL_FEATURES`.
const FEATURES: u64 = 1 << 32 | 1 << 30;
const REPLY_FLAGS: u32 = 5;

/// Serves `directory` on QEMU's connection until QEMU closes it.
/// Asks for `options` whenever the guest mounts the directory.
pub fn serve(
    mut socket: UnixStream,
    directory: &Path,
    options: &dyn Fn() -> MountOptions,
) -> io::Result<()> {
    let mut files = FileSystem::open(directory, options)?;
    let mut memory = Memory::default();
    let mut queues = <[Queue; 2]>::default();
    loop {
        let mut waiting = vec![PollFd::new(&socket, PollFlags::IN)];
        waiting.extend(
            queues
                .iter()
                .flat_map(|queue| &queue.kick)
                .map(|kick| PollFd::new(kick, PollFlags::IN)),
        );
        rustix::io::retry_on_intr(|| poll(&mut waiting, None))?;
        let ready: Vec<bool> = waiting.iter().map(|polled| !polled.revents().is_empty()).collect();
        if ready[0] {
            match control(&mut socket, &mut memory, &mut queues)? {
                true => continue,
                false => return Ok(()),
            }
        }
        for (queue, _) in queues
            .iter_mut()
            .filter(|queue| queue.kick.is_some())
            .zip(&ready[1..])
            .filter(|pair| *pair.1)
        {
            queue.kick.as_ref().map(|mut kick| kick.read(&mut [0; 8]));
            queue.drain(&memory, &mut |request| files.answer(request))?;
        }
    }
}

/// Handles one message. Returns `false` at the end of the connection.
fn control(
    socket: &mut UnixStream,
    memory: &mut Memory,
    queues: &mut [Queue; 2],
) -> io::Result<bool> {
    let mut header = [0; 12];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(8))];
    let mut ancillary = RecvAncillaryBuffer::new(&mut space);
    let flags = RecvFlags::WAITALL | RecvFlags::CMSG_CLOEXEC;
    if recvmsg(&*socket, &mut [IoSliceMut::new(&mut header)], &mut ancillary, flags)?.bytes
        < header.len()
    {
        return Ok(false);
    }
    let mut files = Vec::new();
    for message in ancillary.drain() {
        if let RecvAncillaryMessage::ScmRights(descriptors) = message {
            files.extend(descriptors.map(File::from));
        }
    }
    let mut body = vec![0; field(&header, 8, 2) as usize];
    socket.read_exact(&mut body)?;
    let request = field(&header, 0, 4);
    let index = field(&body, 0, 1);
    let queue = &mut queues[index as usize % 2];
    let mut reply = |value| {
        socket.write_all(
            &[encode(&[], &[request as u32, REPLY_FLAGS, 8]), encode(&[value], &[])].concat(),
        )
    };
    match request {
        GET_FEATURES => reply(FEATURES)?,
        GET_PROTOCOL_FEATURES => reply(0)?,
        SET_MEM_TABLE => {
            let region = |(index, file): (usize, File)| {
                let [guest_address, size, qemu_address, offset] =
                    [8, 16, 24, 32].map(|at| field(&body, at + 32 * index, 8));
                Region { guest_address, size, qemu_address, offset, file }
            };
            *memory = Memory(files.into_iter().enumerate().map(region).collect());
        }
        SET_VRING_NUM => queue.size = field(&body, 4, 2) as u16,
        SET_VRING_BASE => queue.next = field(&body, 4, 2) as u16,
        SET_VRING_ADDR => {
            [queue.descriptors, queue.used, queue.available] =
                [8, 16, 24].map(|at| memory.translate(field(&body, at, 8)))
        }
        SET_VRING_KICK => queue.kick = files.pop(),
        SET_VRING_CALL => queue.call = files.pop(),
        GET_VRING_BASE => {
            queue.kick = None;
            reply(index | u64::from(queue.next) << 32)?;
        }
        _ => {}
    }
    Ok(true)
}
