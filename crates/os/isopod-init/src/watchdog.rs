//! The hardware watchdog. Process 1 sends the keepalives from its event loop, so the machine is reset
//! when the kernel or that loop hangs.

use std::fs::{self, File};
use std::io::Write;
use std::os::fd::AsFd;

use anyhow::{Context, Result};
use isopod_init_config::watchdog::{WATCHDOG_SETTINGS, Watchdog};
use isopod_sys::device::{Record, exchange};
use rustix::system::RebootCommand;

use crate::console::{report, say};

/// The pause between attempts to open the device, and between keepalives if its timeout is unknown.
const SHORT_INTERVAL_MS: u64 = 1000;

#[derive(Default)]
pub(crate) struct Keepalive {
    settings: Option<Watchdog>,
    device: Option<File>,
    interval_ms: u64,
    next_ms: u64,
}

impl Keepalive {
    /// Reads the settings, and starts, changes or stops the watchdog.
    pub(crate) fn reload(&mut self) {
        let text = fs::read(WATCHDOG_SETTINGS).ok();
        let settings = match text.map(|text| serde_json::from_slice(&text)).transpose() {
            Ok(settings) => settings,
            Err(error) => return say(&format!("{WATCHDOG_SETTINGS}: {error}")),
        };
        if settings != self.settings {
            self.disarm();
            *self = Self { settings, interval_ms: SHORT_INTERVAL_MS, ..Self::default() };
            report(self.arm());
        }
    }

    /// Returns the time of the next keepalive.
    pub(crate) fn deadline_ms(&self) -> Option<u64> {
        self.settings.as_ref().map(|_| self.next_ms)
    }

    /// Sends a keepalive if one is due.
    pub(crate) fn tick(&mut self, now_ms: u64) {
        if self.deadline_ms().is_none_or(|deadline| now_ms < deadline) {
            return;
        }
        match &mut self.device {
            Some(device) => report(device.write_all(&[0]).context("cannot reach the watchdog")),
            // Its driver may be loaded later. The first failure has been reported.
            None => drop(self.arm()),
        }
        self.next_ms = now_ms + self.interval_ms;
    }

    /// Ends the keepalives. The watchdog goes on guarding a reboot, but must not undo a power-off.
    pub(crate) fn finish(mut self, action: RebootCommand) {
        let timeout_s = self.settings.as_ref().map_or(0, |settings| settings.reboot_timeout_s);
        let is_guarding = |device: &mut File| {
            action == RebootCommand::Restart
                && timeout_s > 0
                && set_timeout(device, timeout_s).is_ok()
        };
        // Some drivers stop when the device is closed.
        std::mem::forget(self.device.take_if(is_guarding));
        self.disarm();
    }

    fn arm(&mut self) -> Result<()> {
        let Some(settings) = &self.settings else { return Ok(()) };
        let path = settings.device.display();
        let device = File::options().write(true).open(&settings.device);
        let device = device.with_context(|| format!("cannot open the watchdog {path}"))?;

        // Opening has started it, so it needs keepalives whatever follows.
        let timeout_s = set_timeout(self.device.insert(device), settings.timeout_s)
            .with_context(|| format!("the watchdog {path} keeps its own timeout"))?;
        self.interval_ms = u64::from(timeout_s.max(1)) * 1000 / 2;
        say(&format!("the watchdog {path} has a timeout of {timeout_s} s"));
        Ok(())
    }

    fn disarm(&mut self) {
        if let Some(mut device) = self.device.take() {
            // The "magic close" of the kernel's watchdog API.
            report(device.write_all(b"V").context("cannot stop the watchdog"));
        }
    }
}

/// Sets the timeout, and returns the one that the hardware has chosen.
fn set_timeout(device: &File, timeout_s: u32) -> std::io::Result<u32> {
    let mut bytes = timeout_s.to_ne_bytes();
    exchange(device.as_fd(), Record::WatchdogTimeout, &mut bytes)?;
    Ok(u32::from_ne_bytes(bytes))
}
