//! A program of the user's, called as lego's `exec` provider calls it: `PROGRAM present NAME. VALUE`
//! and `PROGRAM cleanup NAME. VALUE`.

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use super::{Api, Change, Record, Settings};
use crate::Cause;

const TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct Program(PathBuf);

impl Program {
    pub(super) fn parse(settings: &mut Settings) -> Result<Self, String> {
        let path = PathBuf::from(settings.require("command")?);
        path.is_absolute().then_some(Self(path)).ok_or("command is not an absolute path".into())
    }
}

impl Api for Program {
    fn change(&self, _zone: &str, record: &Record, change: Change) -> Result<(), Cause> {
        let verb = if change == Change::Add { "present" } else { "cleanup" };
        let program = self.0.display();
        let mut command = Command::new(&self.0);
        command.args([verb, &format!("{}.", record.name), &record.value]);
        // Its output may hold its secrets, so none goes to a log or to `proxy ls`.
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let mut child =
            command.spawn().map_err(|error| format!("cannot run {program}: {error}"))?;

        let began = Instant::now();
        while began.elapsed() < TIMEOUT {
            match child.try_wait()? {
                Some(status) if status.success() => return Ok(()),
                Some(status) => return Err(format!("{program} {verb} ended with {status}").into()),
                None => std::thread::sleep(POLL_INTERVAL),
            }
        }
        child.kill()?;
        child.wait()?;
        Err(format!("{program} {verb} did not end within {TIMEOUT:?}").into())
    }
}
