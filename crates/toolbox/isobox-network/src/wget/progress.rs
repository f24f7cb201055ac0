//! The line that shows how far a download is.

use std::os::fd::{AsFd, BorrowedFd};
use std::time::{Duration, Instant};

use isobox_applet::{Result, write_all};

/// Numbers of a download, shown at most once a second.
pub(crate) struct Progress<'a> {
    fd: BorrowedFd<'a>,
    name: String,
    columns: usize,
    terminal: bool,
    /// The starting offset: what an earlier run had saved.
    from: u64,
    total: Option<u64>,
    started: Instant,
    shown: Instant,
}

impl<'a> Progress<'a> {
    pub(crate) fn new(fd: BorrowedFd<'a>, name: &str, from: u64, total: Option<u64>) -> Self {
        let size = rustix::termios::tcgetwinsize(fd).ok();
        let columns = size.map_or(80, |size| usize::from(size.ws_col)).clamp(1, 999);
        let name = name.rsplit('/').next().unwrap_or(name).to_owned();
        let terminal = rustix::termios::isatty(fd.as_fd());
        let columns = if columns == 1 { 80 } else { columns };
        // What is here at once is only shown at its end.
        let now = Instant::now();
        Self { fd, name, columns, terminal, from, total, started: now, shown: now }
    }

    /// `received` bytes have come in this run.
    pub(crate) fn update(&mut self, received: u64) -> Result<()> {
        if self.shown.elapsed() < Duration::from_secs(1) {
            return Ok(());
        }
        self.shown = Instant::now();
        self.show(received)
    }

    /// All has come.
    pub(crate) fn end(&mut self, received: u64) -> Result<()> {
        self.total = Some(self.from + received);
        self.show(received)?;
        if self.terminal { self.put("\n") } else { Ok(()) }
    }

    fn show(&self, received: u64) -> Result<()> {
        let sum = self.from + received;
        let mut line = format!("{:<20.20} ", self.name);
        if let Some(total) = self.total {
            let part = |of: usize| {
                if total == 0 { of } else { (sum as u128 * of as u128 / total as u128) as usize }
            };
            line.push_str(&format!("{:>3}% ", part(100).min(100)));
            let width = self.columns.saturating_sub(48);
            if width > 2 {
                let stars = part(width).min(width);
                line.push_str(&format!("|{:<width$}| ", "*".repeat(stars)));
            }
        }
        line.push_str(&size(sum));
        let left = self.total.filter(|_| received > 0).map(|total| {
            let elapsed = self.started.elapsed().as_secs();
            let left = total.saturating_sub(sum) as u128 * elapsed as u128 / received as u128;
            left.min(3_599_999) as u64
        });
        line.push_str(&match left {
            Some(left) => {
                format!("{:>3}:{:02}:{:02} ETA", left / 3600, left / 60 % 60, left % 60)
            }
            None => " --:--:-- ETA".to_owned(),
        });
        self.put(&if self.terminal { format!("\r{line}") } else { line + "\n" })
    }

    fn put(&self, text: &str) -> Result<()> {
        // Without anybody to read it the download goes on.
        write_all(self.fd, text.as_bytes()).ok();
        Ok(())
    }
}

/// Five characters: `2929k`.
fn size(mut bytes: u64) -> String {
    let mut unit = 0;
    while bytes >= 100_000 {
        bytes /= 1024;
        unit += 1;
    }
    match unit {
        0 => format!("{bytes:>5}").chars().take(5).collect(),
        _ if bytes < 10_000 => format!("{bytes:>4}{}", char::from(b" kMGTPE"[unit])),
        _ => format!("{:>4}{}", bytes / 1024, char::from(b" kMGTPE"[unit + 1])),
    }
}
