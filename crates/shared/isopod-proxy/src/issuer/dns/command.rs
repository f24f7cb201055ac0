//! A program of the user's, called as lego's `exec` provider calls it: `PROGRAM present NAME. VALUE`
//! and `PROGRAM cleanup NAME. VALUE`. The verbs for addresses are `list`, `add` and `remove`.

use std::io::Read;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use super::{Api, Change, Kind, Record, Settings};
use crate::Cause;

const TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const OUTPUT_BYTES_MAX: u64 = 16 << 10;

pub(super) struct Program(PathBuf);

impl Program {
    pub(super) fn parse(settings: &mut Settings) -> Result<Self, String> {
        let path = PathBuf::from(settings.require("command")?);
        path.is_absolute().then_some(Self(path)).ok_or("command is not an absolute path".into())
    }

    /// Runs it, and waits for its success. Its output may hold its secrets, so none goes to a log or to
    /// `proxy ls`.
    pub(super) fn run(&self, words: &[&str], stdout: Stdio) -> Result<Child, Cause> {
        let (program, verb) = (self.0.display(), words[0]);
        let mut command = Command::new(&self.0);
        command.args(words).stdin(Stdio::null()).stdout(stdout).stderr(Stdio::null());
        let mut child =
            command.spawn().map_err(|error| format!("cannot run {program}: {error}"))?;

        let began = Instant::now();
        while began.elapsed() < TIMEOUT {
            match child.try_wait()? {
                Some(status) if status.success() => return Ok(child),
                Some(status) => return Err(format!("{program} {verb} ended with {status}").into()),
                None => std::thread::sleep(POLL_INTERVAL),
            }
        }
        child.kill()?;
        child.wait()?;
        Err(format!("{program} {verb} did not end within {TIMEOUT:?}").into())
    }
}

impl Api for Program {
    fn change(&self, _zone: &str, record: &Record, change: Change) -> Result<(), Cause> {
        let verb = match (record.kind, change) {
            (Kind::Txt, Change::Add) => "present",
            (Kind::Txt, Change::Remove) => "cleanup",
            (Kind::A | Kind::Aaaa, Change::Add) => "add",
            (Kind::A | Kind::Aaaa, Change::Remove) => "remove",
        };
        self.run(&[verb, &format!("{}.", record.name), &record.value], Stdio::null()).map(drop)
    }

    fn addresses(&self, _zone: &str, name: &str, kind: Kind) -> Result<Vec<String>, Cause> {
        // A list of addresses fits the pipe's buffer, so it is read after the program's end.
        let child = self.run(&["list", &format!("{name}."), kind.name()], Stdio::piped())?;
        let output = child.stdout.ok_or("it has no output")?;
        // A process that it has left behind may hold the pipe open.
        rustix::io::ioctl_fionbio(&output, true)?;
        let mut text = String::new();
        output.take(OUTPUT_BYTES_MAX).read_to_string(&mut text)?;
        Ok(text.split_whitespace().map(str::to_owned).collect())
    }
}
