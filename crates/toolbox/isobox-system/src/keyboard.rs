//! The console's keyboard: `loadkmap`, `dumpkmap`, `kbd_mode`, `setkeycodes`, `showkey`.

use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number};
use isopod_sys::device::{self, Number, Record};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Mode, OFlags};
use rustix::termios::{OptionalActions, tcgetattr, tcsetattr};

use crate::console;

/// The `loadkmap` applet, which loads a binary keymap.
pub(crate) const LOADKMAP: Applet = Applet::new(
    "loadkmap",
    loadkmap,
    "< keymap\n\nSet the console keymap from a binary keymap on stdin",
)
.at(Place::Sbin);
/// The `dumpkmap` applet, which prints the binary keymap.
pub(crate) const DUMPKMAP: Applet = Applet::new(
    "dumpkmap",
    dumpkmap,
    "> keymap\n\nWrite the console keymap to stdout in binary form",
)
.at(Place::Bin);
/// The `kbd_mode` applet, which prints or sets the keyboard's mode.
pub(crate) const KBD_MODE: Applet = Applet::new(
    "kbd_mode",
    kbd_mode,
    "[-a|k|s|u] [-C TTY]\n\nShow or change the mode of the console keyboard\n\n\
    \t-a\tDefault (ASCII)\n\t-k\tMedium-raw (keycode)\n\t-s\tRaw (scancode)\n\
    \t-u\tUnicode (utf-8)\n\t-C TTY\tAffect TTY",
)
.at(Place::Bin);
/// The `setkeycodes` applet, which maps scan codes to key codes.
pub(crate) const SETKEYCODES: Applet = Applet::new(
    "setkeycodes",
    setkeycodes,
    "{ SCANCODE KEYCODE }...\n\nModify kernel's scancode-to-keycode map,\n\
    for keys that the kernel does not recognize.\n\n\
    Give SCANCODE in hex (xx or e0xx) and KEYCODE in decimal.",
);
/// The `showkey` applet, which prints the codes of pressed keys.
pub(crate) const SHOWKEY: Applet = Applet::new(
    "showkey",
    showkey,
    "[-a | -k | -s]\n\nShow keys pressed\n\n\
    \t-a\tShow character codes in decimal, octal and hex\n\
    \t-k\tDisplay interpreted keycodes (default)\n\t-s\tDisplay raw scan-codes",
);

const NONE: Spec = Spec::new("", "");

/// A keymap file: this word, a byte for each of 256 tables that says whether it follows, and 128
/// 16-bit values for each that does.
const MAGIC: &[u8; 7] = b"bkeymap";
const TABLES: usize = 256;
const KEYS: usize = 128;
/// The tables that are written: shift, AltGr and control, alone and together, with Alt or not.
const WRITTEN: [usize; 10] = [0, 1, 2, 4, 5, 6, 8, 9, 10, 12];

fn no_operands(cx: &mut Context<'_>) -> Result<()> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    // A file's name here would be a mistake: without `<` this would wait for ever.
    arguments.operands_between(0, 0).map(drop)
}

fn loadkmap(cx: &mut Context<'_>) -> Result<Status> {
    no_operands(cx)?;
    let console = console::open(cx)?;
    let mut text = Vec::new();
    isobox_applet::Input::from(cx.stdin).read_to_end(&mut text).map_err(Error::read)?;
    let bad = || Error::message("not a valid binary keymap");
    let rest = text.strip_prefix(MAGIC).filter(|rest| rest.len() >= TABLES).ok_or_else(bad)?;
    let (present, mut values) = rest.split_at(TABLES);
    for table in (0..TABLES).filter(|&table| present[table] == 1) {
        let (these, after) = values.split_at_checked(KEYS * 2).ok_or_else(bad)?;
        values = after;
        for (key, value) in these.chunks_exact(2).enumerate() {
            let mut entry = [table as u8, key as u8, value[0], value[1]];
            // The first entry may be a mark of the kernel's own, which it does not take back.
            device::exchange(console.as_fd(), Record::SetKeyEntry, &mut entry).ok();
        }
    }
    Ok(Status::SUCCESS)
}

fn dumpkmap(cx: &mut Context<'_>) -> Result<Status> {
    no_operands(cx)?;
    let console = console::open(cx)?;
    cx.stdout.put(MAGIC)?;
    let mut present = [0; TABLES];
    WRITTEN.iter().for_each(|&table| present[table] = 1);
    cx.stdout.put(&present)?;
    for table in WRITTEN {
        for key in 0..KEYS {
            let mut entry = [table as u8, key as u8, 0, 0];
            device::exchange(console.as_fd(), Record::KeyEntry, &mut entry)
                .map_err(|error| Error::doing("can't get", "the keymap", error))?;
            cx.stdout.put(&entry[2..])?;
        }
    }
    Ok(Status::SUCCESS)
}

const KBD_MODE_SPEC: Spec = Spec::new("akusC:", "");
const MODES: [&str; 5] =
    ["raw (scancode)", "default (ASCII)", "mediumraw (keycode)", "Unicode (UTF-8)", "off"];

fn mode(console: &OwnedFd) -> Result<usize> {
    let mut mode = [0; 4];
    device::exchange(console.as_fd(), Record::KeyboardMode, &mut mode)
        .map_err(|error| Error::doing("can't get", "the keyboard mode", error))?;
    Ok(u32::from_ne_bytes(mode) as usize)
}

fn set_mode(console: &OwnedFd, mode: usize) -> Result<()> {
    device::set(console.as_fd(), Number::SetKeyboardMode, mode)
        .map_err(|error| Error::doing("can't set", "the keyboard mode", error))?;
    Ok(())
}

fn kbd_mode(cx: &mut Context<'_>) -> Result<Status> {
    let mut wanted = None;
    let mut terminal = None;
    let mut arguments = cx.parse(&KBD_MODE_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            's' => wanted = Some(0),
            'a' => wanted = Some(1),
            'k' => wanted = Some(2),
            'u' => wanted = Some(3),
            'C' => terminal = Some(arguments.value()),
            _ => return Err(arguments.unhandled(option)),
        }
    }
    arguments.operands_between(0, 0)?;
    let console = match terminal {
        Some(path) => cx.open_with(&path, OFlags::RDONLY | OFlags::NONBLOCK, Mode::empty())?,
        None => console::open(cx)?,
    };
    match wanted {
        Some(wanted) => set_mode(&console, wanted)?,
        None => {
            let mode = MODES.get(mode(&console)?).unwrap_or(&"unknown");
            writeln!(cx.stdout, "The keyboard is in {mode} mode")?;
        }
    }
    Ok(Status::SUCCESS)
}

fn setkeycodes(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    let words = arguments.operands_between(2, usize::MAX)?;
    if words.len() % 2 == 1 {
        return Err(Error::usage("missing keycode after the last scancode"));
    }
    let mut pairs = Vec::new();
    for pair in words.chunks_exact(2) {
        let scan = pair[0].to_str().and_then(|text| u32::from_str_radix(text, 16).ok());
        let scan = scan.filter(|scan| *scan <= 0xe07f).ok_or_else(|| number::invalid(&pair[0]))?;
        let key = number::unsigned(&pair[1])?;
        let key = u8::try_from(key).map_err(|_| number::invalid(&pair[1]))?;
        // Those with a prefix come after the 128 without.
        pairs.push((if scan >= 0xe000 { scan - 0xe000 + 0x80 } else { scan }, u32::from(key)));
    }
    let console = console::open(cx)?;
    for (scan, key) in pairs {
        let mut entry = [0; 8];
        entry[..4].copy_from_slice(&scan.to_ne_bytes());
        entry[4..].copy_from_slice(&key.to_ne_bytes());
        device::exchange(console.as_fd(), Record::SetKeyCode, &mut entry).map_err(|error| {
            Error::doing("can't set SCANCODE", format!("{scan:x} to KEYCODE {key}"), error)
        })?;
    }
    Ok(Status::SUCCESS)
}

const SHOWKEY_SPEC: Spec = Spec::new("aks", "");

fn showkey(cx: &mut Context<'_>) -> Result<Status> {
    let mut what = 'k';
    let mut arguments = cx.parse(&SHOWKEY_SPEC);
    while let Some(option) = arguments.next()? {
        what = option;
    }
    arguments.operands_between(0, 0)?;
    let fail = |errno| Error::path("standard input", errno);
    let before = tcgetattr(cx.stdin).map_err(fail)?;
    let mut settings = before.clone();
    settings.make_raw();
    tcsetattr(cx.stdin, OptionalActions::Flush, &settings).map_err(fail)?;
    let outcome = if what == 'a' { characters(cx) } else { keys(cx, what == 's') };
    tcsetattr(cx.stdin, OptionalActions::Flush, &before).map_err(fail)?;
    outcome.map(|()| Status::SUCCESS)
}

fn characters(cx: &mut Context<'_>) -> Result<()> {
    cx.stdout.put(b"Press any keys, program terminates on EOF (ctrl-D):\r\n\n")?;
    cx.stdout.flush()?;
    let mut byte = [0];
    while matches!(isobox_applet::read(cx.stdin, &mut byte), Ok(1)) {
        let [code] = byte;
        write!(cx.stdout, "{code:3} 0{code:03o} 0x{code:02x}\r\n")?;
        cx.stdout.flush()?;
        if code == 4 {
            break;
        }
    }
    Ok(())
}

fn keys(cx: &mut Context<'_>, raw: bool) -> Result<()> {
    let console = cx.stdin.try_clone_to_owned().map_err(Error::read)?;
    let before = mode(&console)?;
    let name = ["RAW", "XLATE", "MEDIUMRAW", "UNICODE"].get(before).unwrap_or(&"UNKNOWN");
    write!(cx.stdout, "Keyboard mode was {name}.\r\n\n")?;
    cx.stdout.put(b"Press any keys, program terminates 10s after last keypress:\r\n\n")?;
    cx.stdout.flush()?;
    set_mode(&console, if raw { 0 } else { 2 })?;
    let outcome = show_keys(cx, raw);
    // A keyboard that is left like this is of no use to anybody.
    set_mode(&console, before)?;
    outcome
}

fn show_keys(cx: &mut Context<'_>, raw: bool) -> Result<()> {
    let timeout = Timespec::try_from(Duration::from_secs(10)).ok();
    let mut buffer = [0; 18];
    loop {
        let mut files = [PollFd::from_borrowed_fd(cx.stdin, PollFlags::IN)];
        if poll(&mut files, timeout.as_ref()).unwrap_or(0) == 0 {
            return Ok(());
        }
        let length = isobox_applet::read(cx.stdin, &mut buffer).map_err(Error::read)?;
        let mut codes = &buffer[..length];
        while let Some((&first, rest)) = codes.split_first() {
            if raw {
                write!(cx.stdout, "0x{first:02x} ")?;
                codes = rest;
                continue;
            }
            // Codes above 127 take three bytes.
            let (code, after) = match rest {
                [high, low, after @ ..] if first & 0x7f == 0 && high & low & 0x80 != 0 => {
                    (u16::from(high & 0x7f) << 7 | u16::from(low & 0x7f), after)
                }
                _ => (u16::from(first & 0x7f), rest),
            };
            codes = after;
            let what = if first & 0x80 == 0 { "press" } else { "release" };
            write!(cx.stdout, "keycode {code:3} {what}")?;
        }
        cx.stdout.put(b"\r\n")?;
        cx.stdout.flush()?;
    }
}
