//! Attaching to containers.

use super::{LogService, Portion};
use crate::error::{Error, Result};
use crate::streams::{Attached, OutputStream, Pending};
use crate::{AttachContainer, ReadLogs, Status};
use isopod_base::lock;
use isopod_supervisor::protocol::{Attach, Reply, Request};

impl LogService {
    /// Attaches to the streams of a container. One that does not run yet may be attached to:
    /// the streams begin when it is started.
    pub async fn attach_container(&self, name: &str, options: AttachContainer) -> Result<Attached> {
        let container = self.containers.find(name)?;
        let record = container.record();
        match record.state.status {
            Status::Paused => {
                return Err(Error::conflict(format_args!(
                    "container {name} is paused, unpause the container before attach"
                )));
            }
            Status::Restarting => {
                return Err(Error::conflict(format_args!(
                    "container {name} is restarting, wait until the container is running"
                )));
            }
            _ => {}
        }

        let tty = record.config.tty;
        let attach = Attach {
            exec: None,
            stdin: options.stdin && record.config.open_stdin,
            stdout: options.stdout,
            stderr: options.stderr && !tty,
        };

        let mut log_bytes = None;
        let mut attached = if !options.stream {
            Attached { tty, output: OutputStream::over(), input: None }
        } else if record.state.status.is_alive() {
            let link = container.running_link()?;
            let with_input = attach.stdin;
            let (control, reply) = link.request(&Request::Attach(attach)).await?;
            let Reply::Attached { log_bytes: bytes } = reply else {
                return Err(Error::internal("unexpected reply from the supervisor"));
            };
            log_bytes = Some(bytes);
            Attached::over(control, tty, with_input, record.config.stdin_once)
        } else {
            let (pending, output, input) = Pending::new(attach, record.config.stdin_once);
            let mut waiting = lock(&container.waiting);
            waiting.retain(|pending| !pending.is_gone());
            waiting.push(pending);
            Attached { tty, output, input }
        };

        attached.output = attached.output.heard_by(container.audience.subscribe());
        if options.logs {
            let read =
                ReadLogs { stdout: options.stdout, stderr: options.stderr, ..ReadLogs::default() };
            let portion = log_bytes.map_or(Portion::All, Portion::First);
            attached.output = attached.output.after_log(self.read_log(&container, read, portion)?);
        }

        self.containers.emit(&container, "attach", &[]);
        Ok(attached)
    }

    /// Reports that a client left a container, or one of its exec sessions, by the detach keys.
    pub fn note_detach(&self, container: &str, exec: Option<&str>) {
        let Ok(container) = self.containers.find(container) else { return };
        match exec {
            None => self.containers.emit(&container, "detach", &[]),
            Some(id) => {
                self.containers.emit(&container, "exec_detach", &[("execID", id.to_owned())]);
            }
        }
    }

    /// Sets the size of a container's terminal.
    pub async fn resize_container(&self, name: &str, height: u16, width: u16) -> Result<()> {
        let container = self.containers.find(name)?;
        let link = container.running_link()?;
        link.request(&Request::Resize { exec: None, height, width }).await?;
        let size = [("height", height.to_string()), ("width", width.to_string())];
        self.containers.emit(&container, "resize", &size);
        Ok(())
    }
}
