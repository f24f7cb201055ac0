//! `crond`: runs what crontabs say, every minute.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use isobox_applet::time::{self, Civil};
use isobox_applet::users::{self, User};
use isobox_applet::{
    Applet, Context, Error, Place, Result, Spec, Status, errno_text, identity, number, syslog,
};
use rustix::fs::{MemfdFlags, Mode, OFlags, memfd_create};

use super::schedule::minutes_between;
use super::table::{Job, parse};
use super::{DIRECTORY, UPDATE};
use crate::daemon::{self, Events, PidFile};

/// The `crond` applet, which runs scheduled jobs.
pub(crate) const CROND: Applet = Applet::new(
    "crond",
    crond,
    "[-fbS] [-l N] [-d N] [-L LOGFILE] [-c DIR]\n\n\
     Run scheduled jobs from crontabs\n\n\
     \t-f\tRun in foreground\n\
     \t-b\tRun in background (default)\n\
     \t-S\tLog to syslog (default)\n\
     \t-L FILE\tLog to FILE\n\
     \t-l N\tLog level (default 8; 0 logs the most)\n\
     \t-d N\tSame, and log to stderr\n\
     \t-c DIR\tCrontab directory. Default: /var/spool/cron/crontabs",
)
.at(Place::UsrSbin);

const SPEC: Spec = Spec::new("l:L:fbSc:d:", "");

/// The number of bytes that are read of a crontab.
const MAX_CRONTAB_BYTES: u64 = 1 << 20;

// BusyBox's log levels. A higher one is more important.
const VERBOSE: u64 = 7;
const NORMAL: u64 = 8;

enum Log {
    Syslog,
    File(PathBuf),
    Stderr,
}

struct Daemon {
    directory: PathBuf,
    log: Log,
    level: u64,
    tabs: Vec<Tab>,
    running: Vec<Running>,
    /// The directory's modification time when all crontabs were last read.
    read_at_mtime: Option<SystemTime>,
}

/// The jobs of one user.
struct Tab {
    user: String,
    jobs: Vec<Job>,
}

/// A job that has not ended.
struct Running {
    pid: i32,
    user: String,
    job: Job,
    /// The mail's recipient, and the job's output.
    mail: Option<(String, File)>,
}

fn crond(cx: &mut Context<'_>) -> Result<Status> {
    let mut daemon = Daemon {
        directory: PathBuf::from(DIRECTORY),
        log: Log::Syslog,
        level: NORMAL,
        tabs: Vec::new(),
        running: Vec::new(),
        read_at_mtime: None,
    };
    let mut foreground = false;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'f' => foreground = true,
            'b' => foreground = false,
            'S' => daemon.log = Log::Syslog,
            'L' => daemon.log = Log::File(arguments.value().into()),
            'c' => daemon.directory = arguments.value().into(),
            'd' => {
                daemon.level = number::unsigned(&arguments.value())?;
                (daemon.log, foreground) = (Log::Stderr, true);
            }
            'l' => daemon.level = number::unsigned(&arguments.value())?,
            _ => return Err(arguments.unhandled(option)),
        }
    }
    arguments.operands_between(0, 0)?;

    // In the background, the daemon changes its working directory to `/`.
    let absolute =
        |path: &Path| std::path::absolute(path).map_err(|error| Error::path(path, error));
    daemon.directory = absolute(&daemon.directory)?;
    if let Log::File(path) = &mut daemon.log {
        *path = absolute(path.as_path())?;
    }
    std::fs::read_dir(&daemon.directory).map_err(|error| Error::path(&daemon.directory, error))?;
    daemon::run(cx, foreground, &mut |cx| daemon.serve(cx))
}

impl Daemon {
    /// Logs a message, unless its level is below the configured one.
    fn say(&self, cx: &mut Context<'_>, level: u64, text: &str) {
        if level < self.level {
            return;
        }
        match &self.log {
            Log::Syslog => {
                let tag = format!("crond[{}]", std::process::id());
                syslog::send(syslog::CRON | syslog::INFO, &tag, text.as_bytes());
            }
            Log::File(path) => {
                let file = std::fs::OpenOptions::new().append(true).create(true).open(path);
                if let Ok(mut file) = file {
                    // A failure of the log has nowhere to be reported.
                    writeln!(file, "crond: {text}").ok();
                }
            }
            Log::Stderr => cx.warn(&Error::message(text)),
        }
    }

    fn serve(&mut self, cx: &mut Context<'_>) -> Result<Status> {
        let events = Events::new()?;
        let version = isobox_applet::VERSION;
        let level = self.level;
        self.say(cx, NORMAL, &format!("crond (isobox {version}) started, log level {level}"));
        let _pid = PidFile::of_service("crond");
        self.read_all(cx);
        if is_first_start() {
            self.start_due(cx, None);
        }
        let mut last = time::now().0;
        loop {
            let (now, nanos) = time::now();
            let left = 60_000 - (now.rem_euclid(60) * 1000 + i64::from(nanos / 1_000_000));
            let left = Duration::from_millis(u64::try_from(left).unwrap_or(0) + 1);
            let (signal, _) = events.wait(&[], Some(left))?;
            match signal {
                Some(daemon::TERM | daemon::INT | daemon::QUIT) => return Ok(Status::SUCCESS),
                Some(daemon::CHLD) => self.reap(cx),
                Some(daemon::HUP) => self.read_all(cx),
                _ => {}
            }
            let now = time::now().0;
            if now.div_euclid(60) == last.div_euclid(60) {
                continue;
            }
            self.refresh(cx);
            if !(0..=3600).contains(&(now - last)) {
                let minutes = (now - last) / 60;
                self.say(cx, NORMAL, &format!("time disparity of {minutes} minutes detected"));
            }
            for minute in minutes_between(last, now) {
                self.start_due(cx, Some(&Civil::local(minute, 0)));
            }
            last = now;
        }
    }

    /// Reads what has changed since the last minute.
    fn refresh(&mut self, cx: &mut Context<'_>) {
        let update = self.directory.join(UPDATE);
        // The file is usually missing. If it is unreadable, no change is lost: creating or removing
        // it changes the directory's modification time, and then all crontabs are read.
        let names = std::fs::read_to_string(&update).unwrap_or_default();
        // If the file stays, the tables are only read once more.
        std::fs::remove_file(&update).ok();
        if self.directory_mtime() != self.read_at_mtime {
            return self.read_all(cx);
        }
        for name in names.lines().filter_map(|line| line.split_whitespace().next()) {
            self.read(cx, name);
        }
    }

    /// Returns `None` if the directory cannot be reached. That differs from the time of the last
    /// successful read, so `read_all` runs and logs the error.
    fn directory_mtime(&self) -> Option<SystemTime> {
        std::fs::metadata(&self.directory).and_then(|status| status.modified()).ok()
    }

    fn read_all(&mut self, cx: &mut Context<'_>) {
        self.tabs.clear();
        // Usually there is no such file.
        std::fs::remove_file(self.directory.join(UPDATE)).ok();
        self.read_at_mtime = self.directory_mtime();
        if let Err(error) = self.read_directory(cx) {
            // This makes `refresh` try again.
            self.read_at_mtime = None;
            let text = format!("can't read '{}': {}", self.directory.display(), errno_text(&error));
            self.say(cx, NORMAL, &text);
        }
    }

    fn read_directory(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        for entry in std::fs::read_dir(&self.directory)? {
            let entry = entry?;
            // Names with a dot are temporary files and notes.
            if let Some(name) = entry.file_name().to_str().filter(|name| !name.contains('.')) {
                self.read(cx, name);
            }
        }
        Ok(())
    }

    /// Reads one user's jobs in place of those that are known.
    fn read(&mut self, cx: &mut Context<'_>, name: &str) {
        self.tabs.retain(|tab| tab.user != name);
        let is_plain_name = !name.contains(['/', '.']);
        let user = match find_user(name) {
            Ok(user) if is_plain_name => user,
            _ => return self.say(cx, VERBOSE, &format!("ignoring file '{name}' (no such user)")),
        };
        let bytes = match self.load(cx, name, &user) {
            Ok(Some(bytes)) => bytes,
            Ok(None) => return,
            // The crontab has been removed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return,
            Err(error) => {
                let text = format!("can't read '{name}': {}", errno_text(&error));
                return self.say(cx, NORMAL, &text);
            }
        };

        let (jobs, problems) = parse(&String::from_utf8_lossy(&bytes));
        for problem in problems {
            self.say(cx, NORMAL, &format!("user {name}: {problem}"));
        }
        self.tabs.push(Tab { user: name.to_owned(), jobs });
    }

    /// Returns a crontab's text, or logs why its jobs must not run and returns `None`.
    fn load(&self, cx: &mut Context<'_>, name: &str, user: &User) -> io::Result<Option<Vec<u8>>> {
        let file = File::open(self.directory.join(name))?;
        let status = file.metadata()?;

        // An unprivileged daemon runs only its own user's jobs, from a file that this user or root owns.
        let own_uid = rustix::process::geteuid().as_raw();
        if own_uid != 0 && user.uid != own_uid {
            self.say(cx, NORMAL, &format!("ignoring file '{name}' (crond runs as another user)"));
            return Ok(None);
        }
        if ![0, own_uid].contains(&status.uid()) || !status.is_file() {
            let owner = if own_uid == 0 { "root" } else { name };
            self.say(cx, NORMAL, &format!("ignoring file '{name}' (not owned by {owner})"));
            return Ok(None);
        }

        let mut bytes = Vec::new();
        file.take(MAX_CRONTAB_BYTES).read_to_end(&mut bytes)?;
        if status.len() > MAX_CRONTAB_BYTES {
            // The limit may fall within a line, and a part of a command must not run.
            bytes.truncate(bytes.iter().rposition(|byte| *byte == b'\n').unwrap_or(0));
            let text = format!("user {name}: ignoring the lines after {MAX_CRONTAB_BYTES} bytes");
            self.say(cx, NORMAL, &text);
        }
        Ok(Some(bytes))
    }

    /// Starts the jobs of a minute, or with `None` the `@reboot` jobs.
    fn start_due(&mut self, cx: &mut Context<'_>, time: Option<&Civil>) {
        let is_due = |job: &Job| match (&job.schedule, time) {
            (Some(schedule), Some(time)) => schedule.includes(time),
            (None, None) => true,
            _ => false,
        };
        let due: Vec<(String, Job)> = self
            .tabs
            .iter()
            .flat_map(|tab| tab.jobs.iter().map(|job| (&tab.user, job)))
            .filter(|(_, job)| is_due(job))
            .map(|(user, job)| (user.clone(), job.clone()))
            .collect();
        for (user, job) in due {
            let command = &job.command;
            // As in BusyBox, only a line's own run holds it up. Another may have the same command.
            let same = |other: &Running| other.user == user && other.job == job;
            if self.running.iter().any(same) {
                self.say(cx, NORMAL, &format!("user {user}: process already running: {command}"));
                continue;
            }
            match start(cx, &user, &job) {
                Ok(running) => {
                    let pid = running.pid;
                    self.say(cx, NORMAL, &format!("USER {user} pid {pid:>3} cmd {command}"));
                    self.running.push(running);
                }
                Err(error) => self.say(cx, NORMAL, &format!("user {user}: {error}")),
            }
        }
    }

    /// Forgets jobs that have ended, and mails what they wrote.
    fn reap(&mut self, cx: &mut Context<'_>) {
        while let Some(ended) = daemon::reap(None, false) {
            let Some(at) = self.running.iter().position(|job| job.pid == ended.pid) else {
                continue;
            };
            let done = self.running.swap_remove(at);
            let Some((to, mut output)) = done.mail else { continue };
            let header_bytes = mail_header(&to, &done.job.command).len() as u64;
            if let Err(error) = mail_output(cx, &done.user, &mut output, header_bytes) {
                self.say(cx, NORMAL, &format!("can't send mail to {to}: {error}"));
            }
        }
    }
}

/// Tells whether the `@reboot` jobs are due. The first daemon after a boot creates a marker file in
/// `/var/run`, which each boot empties. A daemon that may not write there runs them at every start.
fn is_first_start() -> bool {
    let own_uid = rustix::process::geteuid();
    let suffix = if own_uid.is_root() { String::new() } else { format!(".{}", own_uid.as_raw()) };
    match File::create_new(format!("/var/run/crond.reboot{suffix}")) {
        Ok(_) => true,
        Err(error) => error.kind() != io::ErrorKind::AlreadyExists,
    }
}

fn start(cx: &mut Context<'_>, name: &str, job: &Job) -> Result<Running> {
    let user = find_user(name)?;
    let shell = job.variable("SHELL").unwrap_or("/bin/sh").to_owned();
    let mail = match job.variable("MAILTO").filter(|to| !to.is_empty()) {
        Some(to) => {
            let output = memfd_create("cron", MemfdFlags::CLOEXEC)
                .map_err(|errno| Error::doing("can't capture", "the output", errno))?;
            let mut output = File::from(output);
            output.write_all(mail_header(to, &job.command).as_bytes()).map_err(Error::output)?;
            Some((to.to_owned(), output))
        }
        None => None,
    };
    let mut variables = cx.variables.all();
    for (name, value) in [("HOME", &user.home), ("SHELL", &shell)] {
        identity::set(&mut variables, name, value);
    }
    for (name, value) in &job.variables {
        identity::set(&mut variables, name, value);
    }
    for variable in ["LOGNAME", "USER"] {
        identity::set(&mut variables, variable, name);
    }
    let words = [OsString::from(shell), "-c".into(), OsString::from(&job.command)];
    let output = mail.as_ref().map(|(_, output)| output);
    let pid = daemon::start(cx, &words, Some(variables), &mut |cx| {
        // If this fails, the job still runs, in the daemon's process group.
        rustix::process::setpgid(None, None).ok();
        if let Some(output) = output {
            daemon::redirect(output, &[1, 2])?;
        }
        enter_account(cx, &user)
    })?;
    Ok(Running { pid, user: name.to_owned(), job: job.clone(), mail })
}

fn mail_header(to: &str, command: &str) -> String {
    format!("To: {to}\nSubject: cron: {command}\n\n")
}

fn find_user(name: &str) -> Result<User> {
    let user = users::users().into_iter().find(|user| user.name == name);
    user.ok_or_else(|| Error::message(format!("can't get uid for {name}")))
}

/// Switches to the user, and to the user's home directory.
fn enter_account(cx: &mut Context<'_>, user: &User) -> Result<()> {
    // Only root may set its groups, and any other daemon is that user already.
    let own_uid = rustix::process::geteuid();
    if own_uid.is_root() || own_uid.as_raw() != user.uid {
        identity::become_user(user)?;
    }
    if let Err(errno) = rustix::process::chdir(user.home.as_str()) {
        cx.warn(&Error::doing("can't change directory to", &user.home, errno));
        rustix::process::chdir("/").map_err(|errno| Error::path("/", errno))?;
    }
    Ok(())
}

/// Sends `mail`, unless the job has written nothing after its header.
fn mail_output(cx: &mut Context<'_>, name: &str, mail: &mut File, header_bytes: u64) -> Result<()> {
    let unreadable = |error: io::Error| Error::doing("can't read", "the output", error);
    if mail.metadata().map_err(unreadable)?.len() <= header_bytes {
        return Ok(());
    }
    mail.rewind().map_err(unreadable)?;
    send_mail(cx, name, mail)
}

fn send_mail(cx: &mut Context<'_>, name: &str, text: &File) -> Result<()> {
    let user = find_user(name)?;
    let words = ["sendmail", "-ti"].map(OsString::from);
    daemon::start(cx, &words, None, &mut |cx| {
        daemon::redirect(text, &[0])?;
        enter_account(cx, &user)
    })?;
    Ok(())
}

/// Opens a file that only its owner may read.
pub(super) fn create_private(path: &Path) -> Result<File> {
    let flags = OFlags::RDWR | OFlags::CREATE | OFlags::TRUNC | OFlags::CLOEXEC | OFlags::NOFOLLOW;
    let file = rustix::fs::open(path, flags, Mode::RUSR | Mode::WUSR);
    file.map(File::from).map_err(|errno| Error::path(path, errno))
}
