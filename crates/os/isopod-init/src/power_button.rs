//! `power-button`: shuts the machine down when an input device reports the power key.
//!
//! Hypervisors and clouds press the same button to stop a guest.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::path::PathBuf;

use anyhow::{Context, Result};
use isopod_init_config::{Client, Request};
use rustix::event::{PollFd, PollFlags};
use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use rustix::fs::{Mode, OFlags};

use crate::boot::sorted_entries;
use crate::console::{report, say};
use crate::modules::Loader;

const DEVICES: &str = "/dev/input";
/// The size of `struct input_event`, which starts with a time of 16 bytes.
const EVENT_BYTES: usize = 24;
const EV_KEY: u16 = 1;
const KEY_POWER: u16 = 116;

/// Waits for the key, and asks init to power off.
pub(crate) fn run() -> Result<()> {
    // No device's alias is certain to load it.
    report(Loader::new().load("evdev"));
    fs::create_dir_all(DEVICES).context(DEVICES)?;
    let mut additions = File::from(inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?);
    inotify::add_watch(&additions, DEVICES, WatchFlags::CREATE)?;

    let mut devices = BTreeMap::new();
    open_new(&mut devices);
    loop {
        let files = devices.values().chain([&additions]);
        let mut sources: Vec<_> = files.map(|file| PollFd::new(file, PollFlags::IN)).collect();
        rustix::event::poll(&mut sources, None)?;
        let ready: Vec<_> = sources.iter().map(|source| !source.revents().is_empty()).collect();

        // A device that fails has been unplugged.
        let mut ready = ready.into_iter();
        let mut is_pressed = false;
        devices.retain(|_, device| {
            ready.next() != Some(true)
                || read_events(device).map(|pressed| is_pressed |= pressed).is_some()
        });
        if is_pressed {
            say("the power button was pressed");
            return Ok(Client::default().send(&Request::Poweroff).map(drop)?);
        }
        if additions.read(&mut [0; 4096]).is_ok() {
            open_new(&mut devices);
        }
    }
}

fn open_new(devices: &mut BTreeMap<PathBuf, File>) {
    for path in sorted_entries(DEVICES) {
        let is_evdev =
            path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"event"));
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
        if is_evdev
            && !devices.contains_key(&path)
            && let Ok(device) = rustix::fs::open(&path, flags, Mode::empty())
        {
            devices.insert(path, device.into());
        }
    }
}

/// Returns whether the pending events press the power key, or `None` if the device is gone.
fn read_events(mut device: &File) -> Option<bool> {
    let mut buffer = [0; EVENT_BYTES * 64];
    let length = match device.read(&mut buffer) {
        Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
        Ok(0) | Err(_) => return None,
        Ok(length) => length,
    };
    let press =
        [&EV_KEY.to_ne_bytes()[..], &KEY_POWER.to_ne_bytes(), &1_i32.to_ne_bytes()].concat();
    Some(buffer[..length].chunks(EVENT_BYTES).any(|event| event.ends_with(&press)))
}
