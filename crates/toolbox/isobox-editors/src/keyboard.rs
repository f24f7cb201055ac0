//! A terminal without echo and lines, and the keys that come from it.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use isobox_applet::{Context, Error, Result};
use isopod_sys::caught::{self, Action};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::Signal;
use rustix::termios::{InputModes, LocalModes, OptionalActions, SpecialCodeIndex, Termios};

/// A pressed key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Key {
    Byte(u8),
    Up,
    Down,
    Left,
    Right,
    Home,
    End,
    PageUp,
    PageDown,
    Insert,
    Delete,
    /// A key that means nothing here.
    Other,
    /// Nobody pressed anything: the window has another size now.
    Resized,
}

/// The source of key presses. If it is a terminal, it is as it was before once this is dropped.
pub(crate) struct Keyboard<'a> {
    own: Option<OwnedFd>,
    stdin: BorrowedFd<'a>,
    before: Option<Termios>,
    waiting: Vec<u8>,
    at: usize,
}

impl<'a> Keyboard<'a> {
    /// Reads keys from standard input, whatever it is.
    pub(crate) fn stdin(cx: &Context<'a>) -> Result<Self> {
        let mut keyboard =
            Self { own: None, stdin: cx.stdin, before: None, waiting: Vec::new(), at: 0 };
        keyboard.enter()?;
        Ok(keyboard)
    }

    /// Reads keys from the terminal itself, where standard input is something to be shown.
    pub(crate) fn terminal(cx: &Context<'a>) -> Result<Self> {
        let flags = rustix::fs::OFlags::RDWR | rustix::fs::OFlags::NOCTTY;
        let own = cx.open_with("/dev/tty".as_ref(), flags, rustix::fs::Mode::empty())?;
        let mut keyboard =
            Self { own: Some(own), stdin: cx.stdin, before: None, waiting: Vec::new(), at: 0 };
        keyboard.enter()?;
        Ok(keyboard)
    }

    /// Takes the terminal over: keys come at once and are not shown.
    pub(crate) fn enter(&mut self) -> Result<()> {
        let Ok(before) = rustix::termios::tcgetattr(self.as_fd()) else { return Ok(()) };
        let mut now = before.clone();
        now.local_modes &=
            !(LocalModes::ICANON | LocalModes::ECHO | LocalModes::ISIG | LocalModes::IEXTEN);
        now.input_modes &= !(InputModes::ICRNL | InputModes::IXON);
        now.special_codes[SpecialCodeIndex::VMIN] = 1;
        now.special_codes[SpecialCodeIndex::VTIME] = 0;
        rustix::termios::tcsetattr(self.as_fd(), OptionalActions::Drain, &now)
            .map_err(|errno| Error::path("terminal", errno))?;
        // This fails only for a signal that cannot be caught.
        caught::set_action(Signal::WINCH.as_raw(), Action::Catch).ok();
        self.before = Some(before);
        Ok(())
    }

    /// Gives the terminal back for as long as another program runs.
    pub(crate) fn leave(&mut self) {
        if let Some(before) = self.before.take() {
            // Restoring is best effort; the terminal may be gone.
            rustix::termios::tcsetattr(self.as_fd(), OptionalActions::Drain, &before).ok();
            caught::set_action(Signal::WINCH.as_raw(), Action::Default).ok();
        }
    }

    /// Rows and columns: those of the terminal, of `$LINES` and `$COLUMNS`, or the usual ones.
    pub(crate) fn size(&self, cx: &Context<'_>) -> (usize, usize) {
        let size = rustix::termios::tcgetwinsize(cx.stdout.fd())
            .or_else(|_| rustix::termios::tcgetwinsize(self.as_fd()));
        let (rows, columns) = size.map_or((0, 0), |size| (size.ws_row, size.ws_col));
        let or = |size: u16, name: &str, usual: usize| match size {
            0 => cx.variables.get(name).and_then(|own| own.to_str()?.parse().ok()).unwrap_or(usual),
            size => usize::from(size),
        };
        (or(rows, "LINES", 24).clamp(2, 1000), or(columns, "COLUMNS", 80).clamp(10, 10_000))
    }

    /// Whether a key was pressed that was not read yet.
    pub(crate) fn is_ready(&self) -> bool {
        self.at < self.waiting.len() || self.wait(Some(0))
    }

    /// Waits for a key, or so many milliseconds; whether there is one.
    pub(crate) fn wait(&self, milliseconds: Option<i64>) -> bool {
        let timeout = milliseconds.map(|milliseconds| Timespec {
            tv_sec: milliseconds / 1000,
            tv_nsec: milliseconds % 1000 * 1_000_000,
        });
        let mut fds = [PollFd::from_borrowed_fd(self.as_fd(), PollFlags::IN)];
        matches!(poll(&mut fds, timeout.as_ref()), Ok(1..))
    }

    fn byte(&mut self) -> Option<Result<u8, Errno>> {
        if self.at == self.waiting.len() {
            let mut bytes = [0; 1024];
            match rustix::io::read(self.as_fd(), &mut bytes) {
                Ok(0) => return None,
                Ok(count) => {
                    self.waiting.clear();
                    self.waiting.extend_from_slice(&bytes[..count]);
                    self.at = 0;
                }
                Err(errno) => return Some(Err(errno)),
            }
        }
        self.at += 1;
        Some(Ok(self.waiting[self.at - 1]))
    }

    /// The next key; nothing once there are no more.
    pub(crate) fn key(&mut self) -> Option<Key> {
        let byte = loop {
            match self.byte()? {
                Ok(byte) => break byte,
                Err(Errno::INTR) if caught::take(Signal::WINCH.as_raw()) => {
                    return Some(Key::Resized);
                }
                Err(Errno::INTR) => {}
                Err(_) => return None,
            }
        };
        // Only terminals send sequences. The rest of one comes at once, a person's next key does not.
        let alone = self.at == self.waiting.len() && !self.wait(Some(25));
        if byte != 0x1b || self.before.is_none() || alone {
            return Some(Key::Byte(byte));
        }
        Some(self.sequence())
    }

    /// Decodes an escape sequence, such as `ESC [ 3 ~`.
    fn sequence(&mut self) -> Key {
        if self.at == self.waiting.len()
            && let Some(Ok(_)) = self.byte()
        {
            self.at -= 1;
        }
        let rest = &self.waiting[self.at..];
        if !matches!(rest, [b'[' | b'O', _, ..]) {
            return Key::Byte(0x1b);
        }
        let Some(length) = rest[1..].iter().position(|byte| matches!(byte, b'@'..=b'~')) else {
            return Key::Byte(0x1b);
        };
        let key = match (rest[length + 1], rest[1]) {
            (b'A', _) => Key::Up,
            (b'B', _) => Key::Down,
            (b'C', _) => Key::Right,
            (b'D', _) => Key::Left,
            (b'H', _) | (b'~', b'1' | b'7') => Key::Home,
            (b'F', _) | (b'~', b'4' | b'8') => Key::End,
            (b'~', b'2') => Key::Insert,
            (b'~', b'3') => Key::Delete,
            (b'~', b'5') => Key::PageUp,
            (b'~', b'6') => Key::PageDown,
            _ => Key::Other,
        };
        self.at += length + 2;
        key
    }
}

impl AsFd for Keyboard<'_> {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.own.as_ref().map_or(self.stdin, AsFd::as_fd)
    }
}

impl Drop for Keyboard<'_> {
    fn drop(&mut self) {
        self.leave();
    }
}
