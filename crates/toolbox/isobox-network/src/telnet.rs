//! `telnet` (RFC 854): a terminal on another machine, or whatever speaks lines on a port.

use std::io::Write;
use std::net::TcpStream;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use isobox_applet::{Applet, Context, Error, Result, Spec, Status, write_all};
use isopod_sys::{caught, signals};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};

use crate::connection::{dial, failed, port};

/// The `telnet` applet, which connects to a Telnet server.
pub(crate) const TELNET: Applet = Applet::new(
    "telnet",
    telnet,
    "[-a] [-l USER] HOST [PORT]\n\nConnect to a telnet server\n\n\
    \t-a\tLog in automatically as $USER\n\t-l USER\tLog in automatically as USER\n\n\
    Ctrl-] opens a menu.",
);

const SPEC: Spec = Spec::new("al:", "");

pub(crate) const IAC: u8 = 255;
pub(crate) const DONT: u8 = 254;
pub(crate) const DO: u8 = 253;
pub(crate) const WONT: u8 = 252;
pub(crate) const WILL: u8 = 251;
pub(crate) const SB: u8 = 250;
pub(crate) const SE: u8 = 240;
pub(crate) const ECHO: u8 = 1;
pub(crate) const NO_GO_AHEAD: u8 = 3;
pub(crate) const TERMINAL: u8 = 24;
pub(crate) const WINDOW: u8 = 31;
const ENVIRONMENT: u8 = 39;

/// The menu's key: Ctrl-].
const ESCAPE: u8 = 0x1d;

fn telnet(cx: &mut Context<'_>) -> Result<Status> {
    let mut user = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        user = match option {
            'a' => cx.variables.get("USER").map(|user| user.to_string_lossy().into_owned()),
            'l' => Some(arguments.text()?),
            _ => return Err(arguments.unhandled(option)),
        };
    }
    let words = arguments.operands_between(1, 2)?;
    let number = words.get(1).map_or(Ok(23), |word| port(&word.to_string_lossy(), "tcp"))?;
    let socket = dial(&words[0].to_string_lossy(), number, Duration::ZERO)?;
    // The session also works without keep-alives.
    rustix::net::sockopt::set_socket_keepalive(&socket, true).ok();
    writeln!(cx.stdout, "Connected to {}", words[0].display())?;
    cx.stdout.flush()?;
    let terminal = tcgetattr(cx.stdin).ok();
    let term = cx.variables.get("TERM").map(|term| term.to_string_lossy().into_owned());
    if terminal.is_some() {
        // This is only a notice to the user.
        isobox_applet::write_all(
            cx.stderr,
            b"\r\nEntering character mode\r\nEscape character is '^]'.\r\n\r\n",
        )
        .ok();
    }
    let mut session = Session {
        socket,
        stdin: cx.stdin,
        stdout: cx.stdout.fd(),
        terminal,
        protocol: Protocol { term, user, ..Protocol::default() },
    };
    session.set_mode(session.terminal.is_some());
    // This fails only for a signal that cannot be caught.
    caught::set_action(signals::INTERRUPT, caught::Action::Catch).ok();
    let outcome = session.run();
    session.set_mode(false);
    outcome
}

/// The state of the protocol's commands between the visible bytes.
#[derive(Default)]
struct Protocol {
    term: Option<String>,
    user: Option<String>,
    /// A command that is not complete yet.
    command: Vec<u8>,
    /// Options that were agreed on, so that an agreement is not answered for ever: ours, theirs.
    ours: Vec<u8>,
    theirs: Vec<u8>,
    answers: Vec<u8>,
    window: Option<(u16, u16)>,
}

impl Protocol {
    /// Takes commands out of what was received.
    fn filter(&mut self, bytes: &[u8], text: &mut Vec<u8>) {
        for &byte in bytes {
            if self.command.is_empty() {
                if byte == IAC {
                    self.command.push(byte);
                } else if byte != 0 {
                    text.push(byte);
                }
                continue;
            }
            self.command.push(byte);
            match self.command[..] {
                [IAC, IAC] => {
                    text.push(IAC);
                    self.command.clear();
                }
                [IAC, DO | DONT | WILL | WONT] | [IAC, SB] => {}
                [IAC, verb @ (DO | DONT | WILL | WONT), option] => {
                    self.negotiate(verb, option);
                    self.command.clear();
                }
                [IAC, SB, .., IAC, SE] => {
                    self.describe();
                    self.command.clear();
                }
                // A description without end is none.
                [IAC, SB, ..] if self.command.len() < 1024 => {}
                _ => self.command.clear(),
            }
        }
    }

    fn negotiate(&mut self, verb: u8, option: u8) {
        let wanted = match verb {
            DO | DONT => match option {
                TERMINAL => self.term.is_some(),
                ENVIRONMENT => self.user.is_some(),
                WINDOW => self.window.is_some(),
                NO_GO_AHEAD => true,
                _ => false,
            },
            _ => matches!(option, ECHO | NO_GO_AHEAD),
        };
        let (agreed, yes, no) = match verb {
            DO | DONT => (&mut self.ours, WILL, WONT),
            _ => (&mut self.theirs, DO, DONT),
        };
        let on = matches!(verb, DO | WILL);
        let was = agreed.contains(&option);
        if on && wanted && !was {
            agreed.push(option);
            self.answers.extend([IAC, yes, option]);
            if option == WINDOW {
                self.send_window();
            }
        } else if on && !wanted || !on && was {
            agreed.retain(|known| *known != option);
            self.answers.extend([IAC, no, option]);
        }
    }

    /// The server asks for what an option is about.
    fn describe(&mut self) {
        let (start, text) = match self.command[2] {
            TERMINAL => (vec![TERMINAL, 0], self.term.clone()),
            ENVIRONMENT => (vec![ENVIRONMENT, 0, 0, b'U', b'S', b'E', b'R', 1], self.user.clone()),
            _ => return,
        };
        if let Some(text) = text {
            self.answers.extend([IAC, SB]);
            self.answers.extend(start);
            self.answers.extend(text.bytes().filter(|byte| *byte < IAC));
            self.answers.extend([IAC, SE]);
        }
    }

    fn send_window(&mut self) {
        let Some((columns, rows)) = self.window else { return };
        self.answers.extend([IAC, SB, WINDOW]);
        for byte in columns.to_be_bytes().into_iter().chain(rows.to_be_bytes()) {
            self.answers.push(byte);
            if byte == IAC {
                self.answers.push(IAC);
            }
        }
        self.answers.extend([IAC, SE]);
    }
}

struct Session<'a> {
    socket: TcpStream,
    stdin: BorrowedFd<'a>,
    stdout: BorrowedFd<'a>,
    /// The terminal's original settings, if there is one.
    terminal: Option<Termios>,
    protocol: Protocol,
}

impl Session<'_> {
    fn set_mode(&self, raw: bool) {
        if let Some(terminal) = &self.terminal {
            let mut terminal = terminal.clone();
            if raw {
                terminal.make_raw();
            }
            // The session goes on in the terminal's old mode if this fails.
            tcsetattr(self.stdin, OptionalActions::Flush, &terminal).ok();
        }
    }

    fn send(&mut self, bytes: &[u8]) -> Result<()> {
        self.socket.write_all(bytes).map_err(|error| failed("send", &error))
    }

    fn run(&mut self) -> Result<Status> {
        let mut buffer = [0; 4096];
        let mut reads_input = true;
        loop {
            let size = tcgetwinsize(self.stdin).ok().map(|size| (size.ws_col, size.ws_row));
            if size.is_some() && size != self.protocol.window {
                self.protocol.window = size;
                if self.protocol.ours.contains(&WINDOW) {
                    self.protocol.send_window();
                }
            }
            let answers = std::mem::take(&mut self.protocol.answers);
            self.send(&answers)?;
            let mut waiting = vec![PollFd::new(&self.socket, PollFlags::IN)];
            if reads_input {
                waiting.push(PollFd::from_borrowed_fd(self.stdin, PollFlags::IN));
            }
            match poll(&mut waiting, None) {
                Ok(_) => {}
                Err(Errno::INTR) => {
                    if caught::take(signals::INTERRUPT) {
                        return Ok(Status::SUCCESS);
                    }
                    continue;
                }
                Err(errno) => return Err(failed("wait", &errno.into())),
            }
            let ready: Vec<bool> = waiting.iter().map(|fd| !fd.revents().is_empty()).collect();
            if ready[0] {
                let count = isobox_applet::read(self.socket.as_fd(), &mut buffer).unwrap_or(0);
                if count == 0 {
                    self.set_mode(false);
                    // Who has said everything waited for this.
                    if reads_input {
                        let text = b"Connection closed by foreign host\r\n";
                        // This is only a notice to the user.
                        write_all(self.stdout, text).ok();
                    }
                    return Ok(Status::failed_if(reads_input));
                }
                let mut text = Vec::new();
                self.protocol.filter(&buffer[..count], &mut text);
                write_all(self.stdout, &text).map_err(Error::output)?;
            }
            if ready.get(1) == Some(&true) {
                let count = isobox_applet::read(self.stdin, &mut buffer).map_err(Error::read)?;
                if count == 0 {
                    // The server may still have something to say.
                    reads_input = false;
                    rustix::net::shutdown(&self.socket, rustix::net::Shutdown::Write).ok();
                } else if !self.typed(&buffer[..count])? {
                    return Ok(Status::SUCCESS);
                }
            }
        }
    }

    /// Sends what was typed; false if the menu said to end.
    fn typed(&mut self, bytes: &[u8]) -> Result<bool> {
        let mut out = Vec::new();
        for &byte in bytes {
            match byte {
                ESCAPE if self.terminal.is_some() => {
                    if !self.menu()? {
                        return Ok(false);
                    }
                }
                IAC => out.extend([IAC, IAC]),
                // A carriage return is followed by something, always.
                b'\r' => out.extend(b"\r\0"),
                b'\n' if self.terminal.is_none() => out.extend(b"\r\n"),
                byte => out.push(byte),
            }
        }
        self.send(&out)?;
        Ok(true)
    }

    fn menu(&mut self) -> Result<bool> {
        let text = b"\r\nConsole escape. Commands are:\r\n\n \
            c\tcontinue telnet\r\n e\texit telnet\r\n";
        write_all(self.stdout, text).map_err(Error::output)?;
        let mut key = [0];
        isobox_applet::read(self.stdin, &mut key).map_err(Error::read)?;
        Ok(key[0] != b'e')
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_agreed_on_once() {
        let mut protocol = Protocol { term: Some("xterm".to_owned()), ..Protocol::default() };
        let mut text = Vec::new();
        protocol.filter(&[b'a', IAC, DO, TERMINAL, IAC, WILL, ECHO, IAC, IAC, b'b'], &mut text);
        assert_eq!(text, [b'a', IAC, b'b']);
        assert_eq!(protocol.answers, [IAC, WILL, TERMINAL, IAC, DO, ECHO]);
        protocol.answers.clear();
        protocol.filter(&[IAC, DO, TERMINAL, IAC, DO, 99, IAC, SB, TERMINAL, 1], &mut text);
        assert_eq!(protocol.answers, [IAC, WONT, 99]);
        protocol.answers.clear();
        protocol.filter(&[IAC, SE], &mut text);
        assert_eq!(protocol.answers, [&[IAC, SB, TERMINAL, 0][..], b"xterm", &[IAC, SE]].concat());
    }
}
