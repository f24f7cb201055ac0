//! `getty`: waits on a terminal for a name, then hands over to `login`.

use std::ffi::OsString;
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant};

use isobox_applet::{
    Applet, Context, Error, Place, Result, Spec, Status, number, program, syslog, utmp,
};
use isopod_sys::device::{self, Number};
use isopod_sys::{signals, spawn};
use rustix::fs::{Gid, Mode, OFlags, Uid};
use rustix::termios::{
    ControlModes, InputModes, LocalModes, OptionalActions, OutputModes, QueueSelector,
    SpecialCodeIndex, Termios, tcflush, tcgetattr, tcsetattr,
};

use crate::issue;
use crate::prompt::{self, Deadline};

/// The `getty` applet, which opens a terminal, and starts a login on it.
pub(crate) const GETTY: Applet = Applet::new(
    "getty",
    getty,
    "[OPTIONS] BAUD_RATE[,BAUD_RATE]... TTY [TERMTYPE]\n\n\
    Ask for a user name on TTY and pass it to /bin/login\n\n\
    \t-h\tEnable hardware RTS/CTS flow control\n\
    \t-L\tLocal line: do not require carrier detect (CLOCAL)\n\
    \t-m\tUse the speed that the modem reports after CONNECT\n\
    \t-n\tDon't prompt for login name\n\
    \t-w\tPrint /etc/issue only after a CR or LF arrives\n\
    \t-i\tDon't display /etc/issue\n\
    \t-f ISSUE_FILE\tDisplay ISSUE_FILE instead of /etc/issue\n\
    \t-l LOGIN\tInvoke LOGIN instead of /bin/login\n\
    \t-t SEC\tExit if nobody enters a name within SEC seconds\n\
    \t-I INITSTR\tSend INITSTR before anything else\n\
    \t-H HOST\tHost name for the utmp record\n\n\
    With BAUD_RATE 0 the line keeps its speed",
)
.at(Place::Sbin);

const SPEC: Spec = Spec::new("I:LH:f:hil:mt:wn", "");

#[derive(Default)]
struct Options {
    start: Vec<u8>,
    local: bool,
    host: String,
    issue: Option<OsString>,
    no_issue: bool,
    flow: bool,
    login: Option<OsString>,
    modem: bool,
    limit: u64,
    wait: bool,
    no_prompt: bool,
    speeds: Vec<u32>,
    terminal: String,
}

fn getty(cx: &mut Context<'_>) -> Result<Status> {
    let mut options = Options::default();
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'I' => options.start = octal(&arguments.text()?),
            'L' => options.local = true,
            'H' => options.host = arguments.text()?,
            'f' => options.issue = Some(arguments.value()),
            'h' => options.flow = true,
            'i' => options.no_issue = true,
            'l' => options.login = Some(arguments.value()),
            'm' => options.modem = true,
            't' => options.limit = number::unsigned(&arguments.value())?,
            'w' => options.wait = true,
            'n' => options.no_prompt = true,
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let operands = arguments.operands_between(2, 3)?;
    let text = |at: usize| operands[at].to_string_lossy().into_owned();
    // Either order is known.
    let speed_first = text(0).starts_with(|first: char| first.is_ascii_digit());
    let (speeds, terminal) = if speed_first { (text(0), text(1)) } else { (text(1), text(0)) };
    options.speeds = speeds
        .split(',')
        .map(|speed| speed.parse().map_err(|_| Error::message(format!("bad speed: {speed}"))))
        .collect::<Result<_>>()?;
    options.terminal = terminal;
    let mut variables = cx.variables.all();
    if let Some(kind) = operands.get(2) {
        isobox_applet::identity::set(&mut variables, "TERM", kind);
    }
    match on_terminal(cx, &mut options) {
        Ok(Some(name)) => {
            let login = options.login.unwrap_or_else(|| "/bin/login".into());
            let mut words = vec![login, "--".into()];
            words.extend(name);
            Err(program::execute(cx, &words, Some(variables)))
        }
        Ok(None) => Ok(Status::SUCCESS),
        Err(error) => {
            let text = error.text();
            let tag = format!("getty[{}]", std::process::id());
            syslog::send(syslog::AUTH | syslog::ERROR, &tag, &text);
            cx.warn(&error);
            // Whoever starts this again and again should not do so too often.
            std::thread::sleep(Duration::from_secs(10));
            Err(Error::silent(1))
        }
    }
}

/// Bytes of a text with `\ddd` in it.
fn octal(text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut rest = text.as_bytes();
    while let Some((&first, after)) = rest.split_first() {
        rest = after;
        let digits = after.iter().take(3).take_while(|digit| (b'0'..b'8').contains(digit)).count();
        if first != b'\\' || digits == 0 {
            bytes.push(first);
            continue;
        }
        let value =
            after[..digits].iter().fold(0_u32, |all, digit| all * 8 + u32::from(digit - b'0'));
        bytes.push(value as u8);
        rest = &after[digits..];
    }
    bytes
}

/// Takes the terminal and reads a name. `None` if nobody came; `Some(None)` if `login` is to ask.
fn on_terminal(cx: &mut Context<'_>, options: &mut Options) -> Result<Option<Option<OsString>>> {
    let fail = |what: &'static str| move |errno| Error::doing("can't", what, errno);
    if rustix::process::setsid().is_err() {
        leave_terminal();
    }
    open(cx, options)?;
    let own = rustix::process::getpid();
    if !device::leads_session_of(cx.stdin) {
        device::set(cx.stdin, Number::TakeTerminal, 1).map_err(|error| {
            Error::doing("can't set the controlling terminal to", &options.terminal, error)
        })?;
    }
    rustix::termios::tcsetpgrp(cx.stdin, own)
        .map_err(fail("become the foreground process group"))?;
    let mut settings = tcgetattr(cx.stdin).map_err(fail("get terminal settings"))?;
    let pid = own.as_raw_nonzero().get();
    utmp::update(utmp::LOGIN_PROCESS, pid, &options.terminal, "LOGIN", &options.host);
    make_raw(cx, options, &mut settings)?;
    cx.stdout.put(&options.start)?;
    cx.stdout.flush()?;
    if options.modem {
        speed_of_modem(cx, &mut settings);
    }
    let deadline = (options.limit > 0).then(|| Instant::now() + Duration::from_secs(options.limit));
    if options.wait && !wait_for_return(cx, deadline) {
        return Ok(None);
    }
    let mut end = b'\r';
    let mut speed = 0;
    let name = loop {
        if options.no_prompt {
            break Some(None);
        }
        match ask(cx, options, &mut settings, &mut end, deadline)? {
            Answer::Name(name) => break Some(Some(name.into())),
            Answer::Nobody => break None,
            Answer::Break => {
                speed = (speed + 1) % options.speeds.len();
                // If the line refuses the new speed, it keeps the old one.
                settings.set_speed(options.speeds[speed]).ok();
                tcsetattr(cx.stdin, OptionalActions::Now, &settings).ok();
            }
        }
    };
    make_sane(cx, options, &mut settings, end)?;
    Ok(name)
}

/// Whether somebody has pressed Return before the deadline.
fn wait_for_return(cx: &Context<'_>, deadline: Deadline) -> bool {
    loop {
        match prompt::byte(cx.stdin, deadline) {
            Some(Some(b'\r' | b'\n')) => return true,
            Some(Some(_)) => {}
            _ => return false,
        }
    }
}

/// Gives up the controlling terminal, which a session leader would otherwise keep.
fn leave_terminal() {
    let flags = OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC;
    if let Ok(old) = rustix::fs::open("/dev/tty", flags, Mode::empty()) {
        signals::ignore(signals::HANG_UP);
        // This fails if there is no controlling terminal to leave.
        device::set(std::os::fd::AsFd::as_fd(&old), Number::LeaveTerminal, 0).ok();
        signals::default_action(signals::HANG_UP);
    }
}

/// Makes the terminal standard input, output and error; `-` means that it is already.
fn open(cx: &Context<'_>, options: &mut Options) -> Result<()> {
    if options.terminal == "-" {
        if let Ok(name) = rustix::termios::ttyname(cx.stdin, Vec::new()) {
            options.terminal = name.to_string_lossy().into_owned();
        }
        let copies = [(0, 1), (0, 2)];
        return spawn::set_descriptors(&copies)
            .map_err(|error| Error::doing("can't use", "standard input", error));
    }
    if !options.terminal.starts_with('/') {
        options.terminal.insert_str(0, "/dev/");
    }
    let path = options.terminal.as_str();
    // Without waiting for a carrier, which may never come.
    let flags = OFlags::RDWR | OFlags::NONBLOCK | OFlags::NOCTTY;
    let file = cx.open_with(path.as_ref(), flags, Mode::empty())?;
    // A read-only /dev must not prevent logins.
    rustix::fs::fchown(&file, Some(Uid::ROOT), Some(Gid::ROOT)).ok();
    rustix::fs::fchmod(&file, Mode::from_raw_mode(0o620)).ok();
    rustix::fs::fcntl_setfl(&file, OFlags::RDWR).map_err(|errno| Error::path(path, errno))?;
    let number = file.as_raw_fd();
    spawn::set_descriptors(&[(number, 0), (number, 1), (number, 2)])
        .map_err(|error| Error::path(path, error))
}

fn apply(cx: &Context<'_>, settings: &Termios) -> Result<()> {
    tcsetattr(cx.stdin, OptionalActions::Now, settings)
        .map_err(|errno| Error::doing("can't set", "the terminal", errno))
}

/// Eight bits, nothing interpreted: the name is read byte by byte.
fn make_raw(cx: &Context<'_>, options: &Options, settings: &mut Termios) -> Result<()> {
    // Discarding line noise is best effort.
    tcflush(cx.stdin, QueueSelector::IOFlush).ok();
    let speed = match options.speeds[0] {
        0 => settings.output_speed(),
        speed => speed,
    };
    settings.control_modes &=
        ControlModes::CSTOPB | ControlModes::PARENB | ControlModes::PARODD | ControlModes::CMSPAR;
    settings.control_modes |= ControlModes::CS8 | ControlModes::HUPCL | ControlModes::CREAD;
    settings.control_modes.set(ControlModes::CLOCAL, options.local);
    settings.control_modes.set(ControlModes::CRTSCTS, options.flow);
    settings
        .set_speed(speed)
        .map_err(|errno| Error::doing("can't set speed", speed.to_string(), errno))?;
    settings.input_modes = InputModes::empty();
    settings.local_modes = LocalModes::empty();
    settings.output_modes = OutputModes::OPOST | OutputModes::ONLCR;
    settings.special_codes[SpecialCodeIndex::VMIN] = 1;
    settings.special_codes[SpecialCodeIndex::VTIME] = 0;
    apply(cx, settings)
}

/// Sets the terminal modes that `login` and a shell expect.
fn make_sane(
    cx: &mut Context<'_>,
    options: &Options,
    settings: &mut Termios,
    end: u8,
) -> Result<()> {
    settings.input_modes |= InputModes::IXON | InputModes::IXOFF;
    settings.input_modes.set(InputModes::ICRNL, end == b'\r');
    settings.local_modes |= LocalModes::ICANON
        | LocalModes::ISIG
        | LocalModes::ECHO
        | LocalModes::ECHOE
        | LocalModes::ECHOK
        | LocalModes::ECHOKE
        | LocalModes::ECHOCTL;
    settings.control_modes.set(ControlModes::CRTSCTS, options.flow);
    for (index, code) in [
        (SpecialCodeIndex::VINTR, 3),
        (SpecialCodeIndex::VQUIT, 28),
        (SpecialCodeIndex::VEOF, 4),
        (SpecialCodeIndex::VEOL, b'\n'),
        (SpecialCodeIndex::VKILL, 21),
    ] {
        settings.special_codes[index] = code;
    }
    apply(cx, settings)?;
    cx.stdout.put(b"\n")?;
    cx.stdout.flush()
}

/// The first number in what the modem says within a second.
fn speed_of_modem(cx: &Context<'_>, settings: &mut Termios) {
    std::thread::sleep(Duration::from_secs(1));
    let mut said = Vec::new();
    let deadline = Some(Instant::now() + Duration::from_millis(10));
    while let Some(Some(byte)) = prompt::byte(cx.stdin, deadline) {
        said.push(byte);
    }
    let said = String::from_utf8_lossy(&said);
    let digits = |letter: char| !letter.is_ascii_digit();
    if let Some(speed) = said.split(digits).find_map(|word| word.parse().ok()) {
        // If the line refuses the modem's speed, it keeps the old one.
        settings.set_speed(speed).ok();
        apply(cx, settings).ok();
    }
}

enum Answer {
    Name(String),
    /// End of input, ^C, ^D or the deadline.
    Nobody,
    /// A break: the speed may be wrong.
    Break,
}

fn ask(
    cx: &mut Context<'_>,
    options: &Options,
    settings: &mut Termios,
    end: &mut u8,
    deadline: Deadline,
) -> Result<Answer> {
    std::thread::sleep(Duration::from_millis(100));
    // Discarding line noise is best effort.
    tcflush(cx.stdin, QueueSelector::IFlush).ok();
    loop {
        if !options.no_issue {
            let file = options.issue.clone().unwrap_or_else(|| "/etc/issue".into());
            issue::show(cx, &file, &options.terminal)?;
        }
        issue::prompt(cx)?;
        let mut name = Vec::new();
        loop {
            let Some(Some(byte)) = prompt::byte(cx.stdin, deadline) else {
                return Ok(Answer::Nobody);
            };
            match byte {
                b'\r' | b'\n' => {
                    *end = byte;
                    break;
                }
                8 | 127 => {
                    settings.special_codes[SpecialCodeIndex::VERASE] = byte;
                    if name.pop().is_some() {
                        cx.stdout.put(b"\x08 \x08")?;
                    }
                }
                21 => {
                    cx.stdout.put(b"\x08 \x08".repeat(name.len()).as_slice())?;
                    name.clear();
                }
                3 | 4 => return Ok(Answer::Nobody),
                0 if options.speeds.len() > 1 => return Ok(Answer::Break),
                b' '.. if name.len() < 127 => {
                    name.push(byte);
                    cx.stdout.put(&[byte])?;
                }
                _ => {}
            }
            cx.stdout.flush()?;
        }
        if !name.is_empty() {
            return Ok(Answer::Name(String::from_utf8_lossy(&name).into_owned()));
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn octal_numbers_are_bytes() {
        assert_eq!(super::octal(r"AT\015\12x\9"), b"AT\r\nx\\9");
    }
}
