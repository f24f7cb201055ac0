//! `svlogd`: writes standard input into directories of logs that do not grow for ever.

use std::ffi::OsString;
use std::fs::{File, OpenOptions, Permissions};
use std::io::Write;
use std::os::fd::AsFd;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use isobox_applet::time::{self, Civil};
use isobox_applet::{Applet, Context, Error, Result, Spec, Status, number};
use rustix::fs::{FlockOperation, flock};

use super::status::label;
use crate::daemon::{self, Events};

/// The `svlogd` applet, which writes and rotates a service's log.
pub(crate) const SVLOGD: Applet = Applet::new(
    "svlogd",
    svlogd,
    "[-tttv] [-r C] [-R CHARS] [-l MATCHLEN] [-b BUFLEN] DIR...\n\n\
     Append standard input to a rotating log in each DIR\n\n\
     \t-r C\tReplace non-printable characters with C\n\
     \t-R CHARS\tMore characters to replace with C (default _)\n\
     \t-t\tTimestamp with @tai64n\n\
     \t-tt\tTimestamp with yyyy-mm-dd_hh:mm:ss.sssss\n\
     \t-ttt\tTimestamp with yyyy-mm-ddThh:mm:ss.sssss\n\
     \t-v\tVerbose\n\n\
     DIR/config file modifies behavior:\n\
     sSIZE - rotate at SIZE bytes (default 1000000, 0: never)\n\
     nNUM - keep at most NUM old logs\n\
     NNUM - min number files to retain\n\
     tSEC - rotate the log after SEC seconds\n\
     !PROG - filter each rotated log through PROG\n\
     +,-PATTERN - include, exclude matching lines in the log\n\
     E,ePATTERN - select which lines are copied to stderr",
);

const SPEC: Spec = Spec::new("r:R:l:b:tv", "");
/// A longer line is written in pieces.
const LONGEST: usize = 64 * 1024;

#[derive(Default)]
struct Options {
    replacement: Option<u8>,
    replaced: Vec<u8>,
    stamps: u8,
    verbose: bool,
}

/// A directory with `current`, `lock`, `config` and old logs.
struct Directory {
    path: PathBuf,
    _lock: File,
    current: File,
    size: u64,
    largest: u64,
    kept: usize,
    kept_at_least: usize,
    period: Option<Duration>,
    since: Instant,
    processor: Option<String>,
    /// Patterns with `+`, `-`, `e` or `E` in front.
    rules: Vec<Vec<u8>>,
}

fn svlogd(cx: &mut Context<'_>) -> Result<Status> {
    let mut options = Options::default();
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'r' => match arguments.value().as_encoded_bytes() {
                [one] => options.replacement = Some(*one),
                _ => return Err(Error::usage("-r takes one character")),
            },
            'R' => options.replaced = arguments.value().into_encoded_bytes(),
            't' => options.stamps += 1,
            'v' => options.verbose = true,
            // Lines of any length are matched whole.
            'l' | 'b' => drop(number::unsigned(&arguments.value())?),
            _ => return Err(arguments.unhandled(option)),
        }
    }
    if !options.replaced.is_empty() {
        options.replacement.get_or_insert(b'_');
    }
    let paths = arguments.operands_between(1, usize::MAX)?;
    let events = Events::new()?;
    let mut directories = open_all(cx, &paths)?;
    let mut line = Vec::new();
    let mut buffer = vec![0; LONGEST];
    let mut ended = false;
    while !ended {
        let next =
            directories.iter().filter_map(|one| one.period?.checked_sub(one.since.elapsed()));
        let (signal, ready) =
            events.wait(&[cx.stdin], Some(next.min().unwrap_or(Duration::from_secs(2700))))?;
        match signal {
            Some(daemon::HUP) => {
                directories.clear();
                directories = open_all(cx, &paths)?;
            }
            Some(daemon::ALRM) => rotate_all(cx, &mut directories, &options, |_| true)?,
            // What has been sent is written first.
            Some(daemon::TERM) => ended = true,
            _ => {}
        }
        rotate_all(cx, &mut directories, &options, |one| {
            one.period.is_some_and(|period| one.since.elapsed() >= period)
        })?;
        if !ready[0] {
            continue;
        }
        let length = isobox_applet::read(cx.stdin, &mut buffer).map_err(Error::read)?;
        ended |= length == 0;
        for piece in buffer[..length].split_inclusive(|&byte| byte == b'\n') {
            line.extend_from_slice(piece);
            if piece.ends_with(b"\n") || line.len() >= LONGEST {
                write_line(cx, &mut directories, &options, &mut line)?;
            }
        }
    }
    if !line.is_empty() {
        line.push(b'\n');
        write_line(cx, &mut directories, &options, &mut line)?;
    }
    for directory in &directories {
        // The execute bit marks a log as complete, so it is set only after the flush.
        let current = &directory.current;
        let complete = Permissions::from_mode(0o744);
        if let Err(error) = current.sync_all().and_then(|()| current.set_permissions(complete)) {
            cx.warn(&Error::doing("can't finish", directory.path.join("current"), error));
        }
    }
    Ok(Status::SUCCESS)
}

fn open_all(cx: &mut Context<'_>, paths: &[OsString]) -> Result<Vec<Directory>> {
    let mut all = Vec::new();
    for path in paths {
        match Directory::open(Path::new(path)) {
            Ok(directory) => all.push(directory),
            Err(error) => cx.warn(&error),
        }
    }
    if all.is_empty() { Err(Error::message("no functional log directories")) } else { Ok(all) }
}

fn rotate_all(
    cx: &mut Context<'_>,
    all: &mut [Directory],
    options: &Options,
    due: fn(&Directory) -> bool,
) -> Result<()> {
    for directory in all.iter_mut().filter(|directory| due(directory)) {
        directory.rotate(cx, options)?;
    }
    Ok(())
}

fn write_line(
    cx: &mut Context<'_>,
    directories: &mut [Directory],
    options: &Options,
    line: &mut Vec<u8>,
) -> Result<()> {
    if let Some(replacement) = options.replacement {
        for byte in line.iter_mut().filter(|byte| **byte != b'\n') {
            if !(32..127).contains(byte) || options.replaced.contains(byte) {
                *byte = replacement;
            }
        }
    }
    let (seconds, nanos) = time::now();
    let stamp = match options.stamps {
        0 => String::new(),
        1 => label((seconds, nanos)) + " ",
        stamps => {
            let format =
                if stamps == 2 { "%Y-%m-%d_%H:%M:%S.%5N " } else { "%Y-%m-%dT%H:%M:%S.%5N " };
            Civil::utc(seconds, nanos).format(format)
        }
    };
    let text = line.strip_suffix(b"\n").unwrap_or(line);
    let whole = [stamp.as_bytes(), line].concat();
    for directory in directories {
        let mut selected = true;
        let mut shown = false;
        for rule in directory.rules.iter().filter(|rule| matches(&rule[1..], text)) {
            match rule[0] {
                b'+' => selected = true,
                b'-' => selected = false,
                sign => shown = sign == b'e',
            }
        }
        if shown {
            cx.write_stderr(&whole);
        }
        if selected {
            directory.write(cx, &whole)?;
        }
        if directory.largest > 0 && directory.size >= directory.largest {
            directory.rotate(cx, options)?;
        }
    }
    line.clear();
    Ok(())
}

/// Whether a pattern is the whole text: `*` goes up to the next character of the pattern, `+` over
/// one or more of it.
fn matches(pattern: &[u8], mut text: &[u8]) -> bool {
    let mut pattern = pattern.iter();
    while let Some(&character) = pattern.next() {
        match character {
            b'*' => match pattern.as_slice().first() {
                None => return true,
                Some(&next) => match memchr::memchr(next, text) {
                    Some(at) => text = &text[at..],
                    None => return false,
                },
            },
            b'+' => {
                let Some(&next) = pattern.next() else { return false };
                let count = text.iter().take_while(|&&byte| byte == next).count();
                if count == 0 {
                    return false;
                }
                text = &text[count..];
            }
            character => match text.split_first() {
                Some((&first, rest)) if first == character => text = rest,
                _ => return false,
            },
        }
    }
    text.is_empty()
}

impl Directory {
    fn open(path: &Path) -> Result<Self> {
        let fail = |name: &str| {
            let path = path.join(name);
            move |error: std::io::Error| Error::path(path, error)
        };
        let append = |name: &str| {
            let mut options = OpenOptions::new();
            options.append(true).create(true).mode(0o600).open(path.join(name))
        };
        let lock = append("lock").map_err(fail("lock"))?;
        flock(&lock, FlockOperation::NonBlockingLockExclusive)
            .map_err(|errno| fail("lock")(errno.into()))?;
        let current = append("current").map_err(fail("current"))?;
        let status = current.metadata().map_err(fail("current"))?;
        let mut directory = Self {
            path: path.to_owned(),
            _lock: lock,
            current,
            size: status.len(),
            largest: 1_000_000,
            kept: 10,
            kept_at_least: 10,
            period: None,
            since: Instant::now(),
            processor: None,
            rules: Vec::new(),
        };
        directory.configure(&std::fs::read(path.join("config")).unwrap_or_default())?;
        // It was not closed as it should be: what is in it may be half a line.
        if status.len() > 0 && status.permissions().mode() & 0o100 == 0 {
            directory.put_away("u").map_err(fail("current"))?;
        }
        let readable = Permissions::from_mode(0o644);
        directory.current.set_permissions(readable).map_err(fail("current"))?;
        Ok(directory)
    }

    fn configure(&mut self, text: &[u8]) -> Result<()> {
        const SIZES: &[(&str, u64)] = &[("k", 1024), ("m", 1024 * 1024)];
        const TIMES: &[(&str, u64)] = &[("m", 60), ("h", 3600)];
        for line in text.split(|&byte| byte == b'\n').filter(|line| !line.is_empty()) {
            let value = String::from_utf8_lossy(&line[1..]).into_owned();
            let value = OsString::from(value);
            let count = |value: &OsString| number::unsigned(value).map(|count| count as usize);
            match line[0] {
                b's' => self.largest = number::with_suffix(&value, SIZES)?,
                b'n' => self.kept = count(&value)?,
                b'N' => self.kept_at_least = count(&value)?,
                b't' => {
                    let seconds = number::with_suffix(&value, TIMES)?;
                    self.period = (seconds > 0).then(|| Duration::from_secs(seconds));
                }
                b'!' => self.processor = value.into_string().ok().filter(|text| !text.is_empty()),
                b'+' | b'-' | b'e' | b'E' => self.rules.push(line.to_vec()),
                _ => {}
            }
        }
        Ok(())
    }

    /// Writes all of it. On a full disk old logs go; if there are none to spare, it waits.
    fn write(&mut self, cx: &mut Context<'_>, mut text: &[u8]) -> Result<()> {
        while !text.is_empty() {
            match self.current.write(text) {
                Ok(length) => {
                    text = &text[length..];
                    self.size += length as u64;
                }
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
                Err(error) => {
                    let full = error.kind() == std::io::ErrorKind::StorageFull;
                    cx.warn(&Error::doing("can't write to", self.path.join("current"), error));
                    let old = self.old_logs();
                    let made_room = full
                        && old.len() > self.kept_at_least
                        && std::fs::remove_file(&old[0]).is_ok();
                    if !made_room {
                        std::thread::sleep(Duration::from_secs(3));
                    }
                }
            }
        }
        Ok(())
    }

    /// Old logs, the oldest first.
    fn old_logs(&self) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(&self.path).into_iter().flatten();
        let mut old: Vec<PathBuf> = entries
            .filter_map(|entry| Some(entry.ok()?.path()))
            .filter(|path| {
                let name = path.file_name().unwrap_or_default().as_encoded_bytes();
                name.len() == 27 && name[0] == b'@' && name[26] != b't'
            })
            .collect();
        isobox_applet::order::sort(&mut old);
        old
    }

    /// Renames `current` to its time and begins a new one; returns the old one's new name.
    fn put_away(&mut self, ending: &str) -> std::io::Result<PathBuf> {
        self.current.sync_all()?;
        self.current.set_permissions(Permissions::from_mode(0o744))?;
        let mut moment = time::now();
        let mut name = self.path.join(format!("{}.{ending}", label(moment)));
        while name.exists() {
            moment.1 += 1;
            name = self.path.join(format!("{}.{ending}", label(moment)));
        }
        std::fs::rename(self.path.join("current"), &name)?;
        let mut options = OpenOptions::new();
        self.current =
            options.append(true).create(true).mode(0o644).open(self.path.join("current"))?;
        self.size = 0;
        Ok(name)
    }

    fn rotate(&mut self, cx: &mut Context<'_>, options: &Options) -> Result<()> {
        self.since = Instant::now();
        if self.size == 0 {
            return Ok(());
        }
        let ending = if self.processor.is_some() { "u" } else { "s" };
        let name = self.put_away(ending).map_err(|error| Error::path(&self.path, error))?;
        if options.verbose {
            cx.warn(&Error::about("rotated to", &name));
        }
        let old = self.old_logs();
        if self.kept > 0 && old.len() > self.kept {
            for path in &old[..old.len() - self.kept] {
                // An old log that stays only takes space.
                std::fs::remove_file(path).ok();
            }
        }
        match self.processor.clone() {
            Some(processor) => self.process(cx, &processor, &name),
            None => Ok(()),
        }
    }

    /// Runs an old log through a program, which may keep a state from one to the next.
    fn process(&self, cx: &mut Context<'_>, processor: &str, name: &Path) -> Result<()> {
        let fail = |error| Error::path(name, error);
        let state = self.path.join("state");
        let new_state = self.path.join("newstate");
        let output = name.with_extension("t");
        let files = [
            File::open(name).map_err(fail)?.as_fd().try_clone_to_owned().map_err(fail)?,
            File::create(&output).map_err(fail)?.into(),
            OpenOptions::new()
                .read(true)
                .append(true)
                .create(true)
                .open(&state)
                .map_err(fail)?
                .into(),
            File::create(&new_state).map_err(fail)?.into(),
        ];
        let words = ["/bin/sh", "-c", processor].map(OsString::from);
        let directory = &self.path;
        let pid = daemon::start(cx, &words, None, &mut |_| {
            rustix::process::chdir(directory).map_err(|errno| Error::path(directory, errno))?;
            for (file, number) in files.iter().zip([0, 1, 4, 5]) {
                daemon::redirect(file, &[number])?;
            }
            Ok(())
        })?;
        if daemon::reap(Some(pid), true).is_none_or(|ended| ended.code != Some(0)) {
            // The processor's failure is the error to report, not this clean-up.
            std::fs::remove_file(&output).ok();
            cx.warn(&Error::about("processor failed, keeping", name));
            return Ok(());
        }
        std::fs::rename(&output, name.with_extension("s")).map_err(fail)?;
        std::fs::remove_file(name).map_err(fail)?;
        std::fs::rename(&new_state, &state).map_err(fail)
    }
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn patterns_are_those_of_runit() {
        for (pattern, text, expected) in [
            ("*", "anything", true),
            ("abc", "abc", true),
            ("abc", "abcd", false),
            ("a*c", "abbc", true),
            ("*: error*", "x: error 5", true),
            ("+ab", "aaab", true),
            ("+ab", "b", false),
            ("", "", true),
        ] {
            assert_eq!(matches(pattern.as_bytes(), text.as_bytes()), expected, "{pattern} {text}");
        }
    }
}
