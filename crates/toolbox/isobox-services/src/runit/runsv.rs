//! `runsv`: runs one service, and its log service if it has one.

use std::fs::File;
use std::io::{PipeReader, PipeWriter, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use isobox_applet::{Applet, Context, Error, Result, Spec, Status as Exit};
use isopod_sys::caught;
use rustix::fs::{CWD, FileType, FlockOperation, Mode, OFlags, flock, mkfifoat};

use super::status::{State, Status, Want};
use crate::daemon::{self, Ended, Events};

/// The `runsv` applet, which supervises one service.
pub(crate) const RUNSV: Applet =
    Applet::new("runsv", runsv, "DIR\n\nSupervise a service and its optional log service");

const SPEC: Spec = Spec::new("", "");

/// A service or its log service.
struct Service {
    /// Empty, or `log/`.
    prefix: &'static str,
    status: Status,
    /// The exit status of `./run`, for `./finish`.
    ended: Option<Ended>,
    control: File,
    /// Held open: the lock, the other end of `control`, and what shows that somebody watches.
    _held: [OwnedFd; 3],
}

struct Pair {
    name: String,
    events: Events,
    service: Service,
    log: Option<Service>,
    pipe: Option<(PipeReader, PipeWriter)>,
}

fn runsv(cx: &mut Context<'_>) -> Result<Exit> {
    let mut arguments = cx.parse(&SPEC);
    arguments.skip_options()?;
    let directory = arguments.operands_between(1, 1)?.remove(0);
    rustix::process::chdir(&directory)
        .map_err(|errno| Error::doing("can't change to", &directory, errno))?;
    let events = Events::new()?;
    let has_log = std::fs::metadata("log").is_ok_and(|status| status.is_dir());
    let mut pair = Pair {
        name: directory.to_string_lossy().into_owned(),
        events,
        service: Service::open("")?,
        log: has_log.then(|| Service::open("log/")).transpose()?,
        pipe: None,
    };
    if has_log {
        let pipe =
            std::io::pipe().map_err(|error| Error::doing("can't create", "a pipe", error))?;
        pair.pipe = Some(pipe);
    }
    loop {
        if let Some(exit) = pair.turn(cx)? {
            return Ok(exit);
        }
    }
}

fn open(path: &str, flags: OFlags) -> Result<OwnedFd> {
    let flags = flags | OFlags::NONBLOCK | OFlags::CLOEXEC;
    rustix::fs::open(path, flags, Mode::from_raw_mode(0o600))
        .map_err(|errno| Error::path(path, errno))
}

impl Service {
    fn open(prefix: &'static str) -> Result<Self> {
        let path = |name: &str| format!("{prefix}supervise/{name}");
        let directory = path("");
        if std::fs::create_dir(&directory).is_err()
            && let Ok(target) = std::fs::read_link(format!("{prefix}supervise"))
        {
            // A link to a place that can be written, which may not be there yet.
            std::fs::create_dir(std::path::Path::new(prefix).join(target)).ok();
        }
        let lock = open(&path("lock"), OFlags::WRONLY | OFlags::APPEND | OFlags::CREATE)?;
        flock(&lock, FlockOperation::NonBlockingLockExclusive)
            .map_err(|errno| Error::doing("can't lock", path("lock"), errno))?;
        for name in ["control", "ok"] {
            // The pipe may exist already; its type is checked below.
            mkfifoat(CWD, path(name), Mode::from_raw_mode(0o600)).ok();
            let status =
                rustix::fs::stat(path(name)).map_err(|errno| Error::path(path(name), errno))?;
            if !FileType::from_raw_mode(status.st_mode).is_fifo() {
                return Err(Error::about("not a fifo:", path(name)));
            }
        }
        let control = File::from(open(&path("control"), OFlags::RDONLY)?);
        let held =
            [lock, open(&path("control"), OFlags::WRONLY)?, open(&path("ok"), OFlags::RDONLY)?];
        let down = std::fs::exists(format!("{prefix}down")).is_ok_and(|is| is);
        let want = if down { Want::Down } else { Want::Up };
        let mut status = Status { want, ..Status::default() };
        status.touch();
        let service = Self { prefix, status, ended: None, control, _held: held };
        service.tell()?;
        Ok(service)
    }

    /// Writes the three files that others read, each at once; the one that they wait for last.
    fn tell(&self) -> Result<()> {
        let pid = match self.status.pid {
            0 => String::new(),
            pid => format!("{pid}\n"),
        };
        let line = self.status.line();
        for (name, content) in [
            ("stat", line.as_bytes()),
            ("status", &self.status.bytes()[..]),
            ("pid", pid.as_bytes()),
        ] {
            let path = format!("{}supervise/{name}", self.prefix);
            let new = format!("{path}.new");
            std::fs::write(&new, content)
                .and_then(|()| std::fs::rename(&new, &path))
                .map_err(|error| Error::path(path, error))?;
        }
        Ok(())
    }

    fn signal(&self, number: i32) {
        if self.status.pid != 0 {
            // The process may have exited already.
            caught::kill(self.status.pid, number).ok();
        }
    }
}

impl Pair {
    /// Starts what should run, waits for something to happen, and reacts.
    fn turn(&mut self, cx: &mut Context<'_>) -> Result<Option<Exit>> {
        if self.log.as_ref().is_some_and(|log| log.status.pid == 0 && log.status.want == Want::Up) {
            self.start(cx, true)?;
        }
        let status = &self.service.status;
        if status.pid == 0 && (status.want == Want::Up || status.state == State::Finish) {
            self.start(cx, false)?;
        }
        let mut files = vec![self.service.control.as_fd()];
        files.extend(self.log.as_ref().map(|log| log.control.as_fd()));
        let (signal, _) = self.events.wait(&files, Some(Duration::from_secs(3600)))?;
        while let Some(ended) = daemon::reap(None, false) {
            self.note_end(cx, ended)?;
        }
        let mut command = [0];
        while let Ok(1) = self.service.control.read(&mut command) {
            self.obey(cx, false, command[0])?;
        }
        while let Some(log) = &mut self.log
            && let Ok(1) = log.control.read(&mut command)
        {
            self.obey(cx, true, command[0])?;
        }
        if signal == Some(daemon::TERM) {
            self.obey(cx, false, b'x')?;
        }
        if self.service.status.want != Want::Exit || self.service.status.state != State::Down {
            return Ok(None);
        }
        match &mut self.log {
            Some(log) if log.status.pid != 0 => {
                // It ends when it has read everything.
                log.status.want = Want::Exit;
                self.pipe = None;
                log.tell()?;
                Ok(None)
            }
            _ => Ok(Some(Exit::SUCCESS)),
        }
    }

    const fn chosen(&mut self, log: bool) -> &mut Service {
        match &mut self.log {
            Some(service) if log => service,
            _ => &mut self.service,
        }
    }

    fn start(&mut self, cx: &mut Context<'_>, log: bool) -> Result<()> {
        let service = self.chosen(log);
        let mut words = vec!["./run".into()];
        if service.status.state == State::Finish {
            let ended = service.ended;
            let code = ended.and_then(|ended| ended.code).unwrap_or(-1);
            let signal = ended.and_then(|ended| ended.signal).unwrap_or(0);
            words = vec!["./finish".into(), code.to_string().into(), signal.to_string().into()];
        } else {
            self.custom(cx, log, 'u')?;
        }
        let pipe = self.pipe.as_ref();
        let pid = daemon::start(cx, &words, None, &mut |_| match pipe {
            Some((reader, _)) if log => {
                rustix::process::chdir("log").map_err(|errno| Error::path("log", errno))?;
                daemon::redirect(reader, &[0])
            }
            Some((_, writer)) => daemon::redirect(writer, &[1]),
            None => Ok(()),
        })?;
        let service = self.chosen(log);
        if service.status.state != State::Finish {
            service.status.touch();
            service.status.state = State::Run;
        }
        service.status.pid = pid;
        (service.status.paused, service.status.got_term) = (false, false);
        service.tell()
    }

    fn note_end(&mut self, cx: &mut Context<'_>, ended: Ended) -> Result<()> {
        let is_log = self.log.as_ref().is_some_and(|log| log.status.pid == ended.pid);
        if !is_log && self.service.status.pid != ended.pid {
            return Ok(());
        }
        let service = self.chosen(is_log);
        service.status.pid = 0;
        service.status.got_term = false;
        let was_running = service.status.state == State::Run;
        if was_running {
            service.ended = Some(ended);
        }
        if !is_log && was_running && std::fs::exists("finish").is_ok_and(|is| is) {
            service.status.state = State::Finish;
            return service.tell();
        }
        service.status.state = State::Down;
        let before = service.status.since;
        service.status.touch();
        let quick = service.status.since <= before;
        service.tell()?;
        if quick && service.status.want == Want::Up {
            let name = &self.name;
            cx.warn(&Error::message(format!(
                "{name}: exited immediately, restarting in one second"
            )));
            std::thread::sleep(Duration::from_secs(1));
        }
        Ok(())
    }

    /// Runs `control/COMMAND`, which may do in its own way what the command is for.
    fn custom(&self, cx: &mut Context<'_>, log: bool, command: char) -> Result<bool> {
        let path = format!("control/{command}");
        if log || !isobox_applet::program::is_executable(path.as_ref(), cx) {
            return Ok(false);
        }
        let pipe = self.pipe.as_ref();
        let pid = daemon::start(cx, &[path.into()], None, &mut |_| {
            pipe.map_or(Ok(()), |(_, writer)| daemon::redirect(writer, &[1]))
        })?;
        Ok(daemon::reap(Some(pid), true).is_some_and(|ended| ended.code == Some(0)))
    }

    fn stop(&mut self, cx: &mut Context<'_>, log: bool) -> Result<()> {
        if self.chosen(log).status.pid != 0 && !self.custom(cx, log, 't')? {
            let service = self.chosen(log);
            service.signal(daemon::TERM);
            service.status.got_term = true;
            service.tell()?;
        }
        let service = self.chosen(log);
        let command = match service.status.want {
            Want::Up => return Ok(()),
            Want::Down => 'd',
            Want::Exit => 'x',
        };
        service.signal(daemon::CONT);
        self.custom(cx, log, command)?;
        Ok(())
    }

    fn obey(&mut self, cx: &mut Context<'_>, log: bool, command: u8) -> Result<()> {
        let runs = self.chosen(log).status.state == State::Run;
        let wanted = match command {
            b'd' | b'o' => Some(Want::Down),
            b'u' => Some(Want::Up),
            // A log service ends when its service has.
            b'x' if log => return Ok(()),
            b'x' => Some(Want::Exit),
            _ => None,
        };
        if let Some(wanted) = wanted {
            self.chosen(log).status.want = wanted;
            self.chosen(log).tell()?;
        }
        let number = match command {
            b'd' | b'x' | b't' if runs => return self.stop(cx, log),
            b'u' | b'o' if self.chosen(log).status.state == State::Down => {
                return self.start(cx, log);
            }
            b'k' => daemon::KILL,
            b'p' => daemon::STOP,
            b'c' => daemon::CONT,
            b'a' => daemon::ALRM,
            b'h' => daemon::HUP,
            b'i' => daemon::INT,
            b'q' => daemon::QUIT,
            b'1' => daemon::USR1,
            b'2' => daemon::USR2,
            _ => return Ok(()),
        };
        if runs && !self.custom(cx, log, char::from(command))? {
            self.chosen(log).signal(number);
        }
        if matches!(command, b'p' | b'c') {
            self.chosen(log).status.paused = command == b'p';
            self.chosen(log).tell()?;
        }
        Ok(())
    }
}
