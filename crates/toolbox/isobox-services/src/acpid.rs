//! `acpid`: runs scripts when a power button is pressed or a lid is closed.

use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::io::Read;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, syslog};
use rustix::fs::{Mode, OFlags};

use crate::daemon::{self, Events};

/// The `acpid` applet, which runs programs on ACPI events.
pub(crate) const ACPID: Applet = Applet::new(
    "acpid",
    acpid,
    "[-df] [-c CONFDIR] [-l LOGFILE] [-a ACTIONFILE] [-M MAPFILE] [-e PROC_EVENT_FILE] [-p \
     PIDFILE]\n\n\
     Run handlers for ACPI events\n\n\
     \t-d\tSend the log to stderr (implies -f)\n\
     \t-f\tRun in foreground\n\
     \t-c DIR\tConfig directory [/etc/acpi]\n\
     \t-e FILE\t/proc event file [/dev/input/event*]\n\
     \t-l FILE\tLog file [/var/log/acpid.log]\n\
     \t-p FILE\tPid file [/var/run/acpid.pid]\n\
     \t-a FILE\tAction file [/etc/acpid.conf]\n\
     \t-M FILE\tMap file [/etc/acpi.map]\n\n\
     The options -g, -m, -s, -S and -v have no effect",
)
.at(Place::Sbin);

const SPEC: Spec = Spec::new("c:de:fl:a:M:p:g:m:s:S:v", "");

/// Type, code and value of an input event, and its name as the kernel's ACPI file has it.
type Meaning = (u16, u16, i32, String);

struct Tables {
    meanings: Vec<Meaning>,
    /// A part of the name, and the script.
    actions: Vec<(String, String)>,
}

/// The size of `struct input_event` on 64-bit machines.
const EVENT: usize = 24;

fn acpid(cx: &mut Context<'_>) -> Result<Status> {
    let mut debug = false;
    let mut foreground = false;
    let mut source = None;
    let mut paths = [
        ('c', OsString::from("/etc/acpi")),
        ('l', "/var/log/acpid.log".into()),
        ('a', "/etc/acpid.conf".into()),
        ('M', "/etc/acpi.map".into()),
        ('p', "/var/run/acpid.pid".into()),
    ];
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'd' => debug = true,
            'f' => foreground = true,
            'e' => source = Some(arguments.value()),
            'c' | 'l' | 'a' | 'M' | 'p' | 'g' | 'm' | 's' | 'S' | 'v' => {
                let value = arguments.value();
                if let Some(path) = paths.iter_mut().find(|(letter, _)| *letter == option) {
                    path.1 = value;
                }
            }
            _ => return Err(arguments.unhandled(option)),
        }
    }
    arguments.operands_between(0, 0)?;
    let [directory, log, actions, map, pid] = paths.map(|(_, path)| path);
    let tables = Tables::read(Path::new(&actions), Path::new(&map))?;
    let devices = open_devices(source.as_ref())?;
    if !debug {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::APPEND;
        let log = cx.open_with(&log, flags, Mode::from_raw_mode(0o666))?;
        // A daemon's own streams are silent; this one is for its scripts.
        let log = File::from(log);
        return daemon::run(cx, foreground, &mut |cx| {
            daemon::redirect(&log, &[1, 2])?;
            tables.serve(cx, &directory, &pid, &devices, source.is_some())
        });
    }
    tables.serve(cx, &directory, &pid, &devices, source.is_some())
}

fn open_devices(source: Option<&OsString>) -> Result<Vec<File>> {
    let open = |path: &Path| {
        let flags = OFlags::NONBLOCK.bits() as i32;
        OpenOptions::new().read(true).custom_flags(flags).open(path)
    };
    if let Some(path) = source {
        return Ok(vec![open(Path::new(path)).map_err(|error| Error::path(path, error))?]);
    }
    let mut devices = Vec::new();
    loop {
        let path = format!("/dev/input/event{}", devices.len());
        match open(Path::new(&path)) {
            Ok(device) => devices.push(device),
            Err(error) if devices.is_empty() => return Err(Error::path(path, error)),
            Err(_) => return Ok(devices),
        }
    }
}

impl Tables {
    fn read(actions: &Path, map: &Path) -> Result<Self> {
        let lines = |path: &Path, fields: usize| -> Result<Option<Vec<Vec<String>>>> {
            let Ok(text) = std::fs::read_to_string(path) else { return Ok(None) };
            let mut found = Vec::new();
            for (number, line) in text.lines().enumerate() {
                let line = line.split('#').next().unwrap_or_default().trim();
                let mut words = Vec::new();
                let mut rest = line;
                while words.len() + 1 < fields
                    && let Some((word, after)) = rest.split_once(char::is_whitespace)
                {
                    words.push(word.to_owned());
                    rest = after.trim_start();
                }
                words.push(rest.to_owned());
                if line.is_empty() {
                    continue;
                }
                if words.len() < fields {
                    let text = format!(
                        "{}: line {}: {fields} fields expected",
                        path.display(),
                        number + 1
                    );
                    return Err(Error::message(text));
                }
                found.push(words);
            }
            Ok(Some(found))
        };
        let bad = |word: &str| isobox_applet::number::invalid(word.as_ref());
        let meanings = match lines(map, 6)? {
            // Names of type and code are for people.
            Some(lines) => lines
                .into_iter()
                .map(|line| {
                    let kind = u16::from_str_radix(line[1].trim_start_matches("0x"), 16);
                    Ok((
                        kind.map_err(|_| bad(&line[1]))?,
                        line[3].parse().map_err(|_| bad(&line[3]))?,
                        line[4].parse().map_err(|_| bad(&line[4]))?,
                        line[5].clone(),
                    ))
                })
                .collect::<Result<_>>()?,
            None => vec![
                (1, 116, 1, "button/power PWRF 00000080".to_owned()),
                (1, 116, 1, "button/power PWRB 00000080".to_owned()),
                (5, 0, 1, "button/lid LID0 00000080".to_owned()),
            ],
        };
        let actions = match lines(actions, 2)? {
            Some(lines) => {
                lines.into_iter().map(|line| (line[0].clone(), line[1].clone())).collect()
            }
            None => [("PWRF", "PWRF/00000080"), ("LID0", "LID/00000080")]
                .map(|(key, action)| (key.to_owned(), action.to_owned()))
                .to_vec(),
        };
        Ok(Self { meanings, actions })
    }

    /// The script for an event.
    fn action(&self, is_meant: impl Fn(&Meaning) -> bool) -> Option<&str> {
        let name = &self.meanings.iter().find(|meaning| is_meant(meaning))?.3;
        let action = self.actions.iter().find(|(key, _)| name.contains(key.as_str()));
        Some(action.map_or(name.as_str(), |(_, action)| action))
    }

    fn serve(
        &self,
        cx: &mut Context<'_>,
        directory: &OsString,
        pid: &OsString,
        devices: &[File],
        text: bool,
    ) -> Result<Status> {
        rustix::process::chdir(directory).map_err(|errno| Error::path(directory, errno))?;
        let events = Events::new()?;
        let pid = pid.to_string_lossy();
        daemon::write_pid(&pid)?;
        let files: Vec<BorrowedFd<'_>> = devices.iter().map(AsFd::as_fd).collect();
        loop {
            let (signal, ready) = events.wait(&files, None)?;
            while daemon::reap(None, false).is_some() {}
            if matches!(signal, Some(daemon::TERM | daemon::INT | daemon::QUIT)) {
                // A stale PID file is harmless.
                std::fs::remove_file(&*pid).ok();
                return Ok(Status::SUCCESS);
            }
            for (mut device, _) in devices.iter().zip(ready).filter(|(_, ready)| *ready) {
                let mut buffer = [0; EVENT * 16];
                let length = device.read(&mut buffer).unwrap_or(0);
                let bytes = &buffer[..length];
                if length == 0 && text {
                    // A file that has ended stays readable for ever.
                    std::thread::sleep(std::time::Duration::from_secs(1));
                }
                if text {
                    // `button/power PWRB 00000080 00000000`: the last field counts the events.
                    for line in String::from_utf8_lossy(bytes).lines() {
                        let name = line.rsplit_once(' ').map_or(line, |(name, _)| name);
                        self.run(cx, self.action(|meaning| meaning.3.starts_with(name)));
                    }
                    continue;
                }
                for event in bytes.chunks_exact(EVENT) {
                    let number = |at: usize| u16::from_ne_bytes([event[at], event[at + 1]]);
                    let value = i32::from_ne_bytes([event[20], event[21], event[22], event[23]]);
                    let kind = number(16);
                    let code = number(18);
                    let action = self
                        .action(|meaning| (meaning.0, meaning.1, meaning.2) == (kind, code, value));
                    self.run(cx, action);
                }
            }
        }
    }

    /// Runs the script, or all scripts of a directory.
    fn run(&self, cx: &mut Context<'_>, action: Option<&str>) {
        let Some(action) = action else { return };
        syslog::send(syslog::DAEMON | syslog::INFO, "acpid", action.as_bytes());
        cx.warn(&Error::message(action));
        let path = format!("./{action}");
        let words = match std::fs::metadata(&path) {
            Ok(status) if status.is_dir() => vec!["run-parts".into(), path.into()],
            Ok(_) => vec![OsString::from(path)],
            Err(error) => return cx.warn(&Error::path(action, error)),
        };
        if let Err(error) = daemon::start(cx, &words, None, &mut |_| Ok(())) {
            cx.warn(&error);
        }
    }
}
