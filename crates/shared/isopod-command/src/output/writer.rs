//! Standard output and error, unbuffered: what is written is out.

use std::io::{self, IsTerminal, Write};

/// A standard stream.
#[derive(Debug, Clone, Copy)]
pub struct Out {
    is_error: bool,
}

/// Standard output.
pub fn stdout() -> Out {
    Out { is_error: false }
}

/// Standard error.
pub fn stderr() -> Out {
    Out { is_error: true }
}

impl Out {
    /// Whether it is a terminal.
    pub fn is_terminal(self) -> bool {
        if self.is_error { io::stderr().is_terminal() } else { io::stdout().is_terminal() }
    }

    /// Returns the terminal's width, or 80 if it has none.
    pub fn columns(self) -> usize {
        self.size().filter(|(_, columns)| *columns > 0).map_or(80, |(_, columns)| columns as usize)
    }
}

#[cfg(unix)]
impl Out {
    /// The terminal's height and width.
    pub fn size(self) -> Option<(u32, u32)> {
        let size = rustix::termios::tcgetwinsize(self.descriptor()).ok()?;
        Some((u32::from(size.ws_row), u32::from(size.ws_col)))
    }

    fn descriptor(self) -> std::os::fd::BorrowedFd<'static> {
        if self.is_error { rustix::stdio::stderr() } else { rustix::stdio::stdout() }
    }

    fn write_unbuffered(self, bytes: &[u8]) -> io::Result<usize> {
        use rustix::event::{PollFd, PollFlags};

        let descriptor = self.descriptor();
        loop {
            match rustix::io::write(descriptor, bytes) {
                Ok(count) => return Ok(count),
                Err(rustix::io::Errno::INTR) => {}
                // The terminal may be shared with a program that made it non-blocking.
                Err(rustix::io::Errno::AGAIN) => {
                    let mut fds = [PollFd::new(&descriptor, PollFlags::OUT)];
                    rustix::event::poll(&mut fds, None)?;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }
}

#[cfg(not(unix))]
impl Out {
    /// The terminal's height and width, which are not known here.
    pub fn size(self) -> Option<(u32, u32)> {
        None
    }

    /// The standard library converts the text for a console.
    fn write_unbuffered(self, bytes: &[u8]) -> io::Result<usize> {
        if self.is_error {
            return io::stderr().write(bytes);
        }
        let count = io::stdout().write(bytes)?;
        io::stdout().flush().map(|()| count)
    }
}

impl Write for Out {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_unbuffered(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }

    /// One system call for the whole text, so that lines of several processes do not mix.
    fn write_fmt(&mut self, arguments: std::fmt::Arguments<'_>) -> io::Result<()> {
        match arguments.as_str() {
            Some(text) => self.write_all(text.as_bytes()),
            None => self.write_all(arguments.to_string().as_bytes()),
        }
    }
}

/// Whether the reader of our output went away (`isopod ps | head -1`), which is no error.
pub fn is_broken_pipe(error: &(dyn std::error::Error + 'static)) -> bool {
    std::iter::successors(Some(error), |error| error.source())
        .filter_map(|cause| cause.downcast_ref::<io::Error>())
        .any(|cause| cause.kind() == io::ErrorKind::BrokenPipe)
}
