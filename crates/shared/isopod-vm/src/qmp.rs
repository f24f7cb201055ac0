//! A client of the QEMU Machine Protocol.

use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};

use crate::Error;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

/// A connection to a machine's monitor. QEMU serves one connection at a time.
#[derive(Debug)]
pub struct Qmp {
    stream: BufReader<UnixStream>,
    path: PathBuf,
}

impl Qmp {
    /// Connects and negotiates. Each reply may take a minute.
    pub fn connect(path: &Path) -> Result<Self, Error> {
        let stream = UnixStream::connect(path).map_err(Error::io("connect to", path))?;
        let mut qmp = Self { stream: BufReader::new(stream), path: path.to_owned() };
        qmp.set_timeout(DEFAULT_TIMEOUT)?;
        qmp.receive()?;
        qmp.execute("qmp_capabilities", json!({}))?;
        Ok(qmp)
    }

    /// Sets how long each reply may take.
    pub fn set_timeout(&mut self, timeout: Duration) -> Result<(), Error> {
        let result = self.stream.get_ref().set_read_timeout(Some(timeout));
        result.map_err(Error::io("configure", &self.path))
    }

    /// Runs a command and returns its result. Events are skipped.
    pub fn execute(&mut self, command: &str, arguments: Value) -> Result<Value, Error> {
        let request = format!("{}\n", json!({ "execute": command, "arguments": arguments }));
        let sent = self.stream.get_mut().write_all(request.as_bytes());
        sent.map_err(Error::io("write to", &self.path))?;
        loop {
            let mut message = self.receive()?;
            if let Some(result) = message.get_mut("return") {
                return Ok(result.take());
            }
            if let Some(description) = message["error"]["desc"].as_str() {
                let command = command.to_owned();
                let message = description.to_owned();
                return Err(Error::Refused { command, message });
            }
        }
    }

    /// Returns the run state, such as `running` or `paused`.
    pub fn status(&mut self) -> Result<String, Error> {
        let reply = self.execute("query-status", json!({}))?;
        Ok(reply["status"].as_str().unwrap_or_default().to_owned())
    }

    fn receive(&mut self) -> Result<Value, Error> {
        let mut line = String::new();
        let message = self.stream.read_line(&mut line).and_then(|length| match length {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(serde_json::from_str(&line)?),
        });
        message.map_err(Error::io("read from", &self.path))
    }
}
