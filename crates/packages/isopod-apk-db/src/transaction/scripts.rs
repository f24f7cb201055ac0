//! Runs the scripts of packages and the commit hooks, and relays their output.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, Stdio};

use isopod_apk_format::{Control, Script, io_text};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::{CommitOptions, Database, Level};

/// The first argument with which this program executes itself, under the name `apk`, to run a
/// script inside a root. The program passes the remaining arguments to [`run_in_chroot`].
pub const CHROOT_ARGUMENT: &str = "--internal-chroot";

const PATH: &str = "/usr/sbin:/usr/bin:/sbin:/bin";
const SCRIPT_DIRECTORY: &str = "lib/apk/exec";
/// A longer line of a script's output is broken.
const LINE_LIMIT_BYTES: usize = 64 << 10;

/// Makes the current directory the root and executes a program there. Returns only on failure.
///
/// A root that has no `/dev` or `/proc` of its own gets the host's, for this program only.
#[must_use]
pub fn run_in_chroot(program: &std::ffi::OsStr, arguments: &[OsString]) -> io::Error {
    let failed = |step, error: io::Error| {
        io::Error::new(error.kind(), format!("{step}: {}", io_text(&error)))
    };
    if let Err(error) = super::namespace::enter() {
        return failed("unshare", error);
    }
    match std::os::unix::fs::chroot(".") {
        Ok(()) => Command::new(program).args(arguments).exec(),
        Err(error) => failed("chroot", error),
    }
}

impl Database<'_> {
    /// Runs one script of a package, if it has it; returns whether nothing failed.
    pub(super) fn run_script(
        &self,
        options: &CommitOptions,
        control: &Control,
        script: Script,
        arguments: &[&str],
    ) -> io::Result<bool> {
        let Some(body) = control.scripts.get(&script).filter(|_| !options.no_scripts) else {
            return Ok(true);
        };
        let name = format!("{}.{}", control.info, script.name());
        let indent = if script == Script::Trigger { "" } else { "  " };
        self.reporter.report(Level::Info, &format!("{indent}Executing {name}"));
        let directory = self.root.create_child(SCRIPT_DIRECTORY, 0o700)?;
        directory.create(&name, 0o755)?.write_all(body)?;
        let path = format!("{SCRIPT_DIRECTORY}/{name}");
        let mut command = self.command(options, &path, script.name());
        command.args(arguments).env("APK_PACKAGE", &*control.info.name);
        let succeeded = self.run(&mut command, &path, &format!("{indent}* "));
        directory.remove(&name)?;
        // The directory stays if it holds other files.
        let _ = self
            .root
            .child("lib/apk")
            .map(|parent| rustix::fs::unlinkat(parent, "exec", rustix::fs::AtFlags::REMOVEDIR));
        Ok(succeeded)
    }

    /// Runs the hooks of a stage until one fails; returns whether none did.
    pub(super) fn run_hooks(&self, options: &CommitOptions, stage: &str) -> bool {
        options.no_scripts
            || options.no_hooks
            || self.root.merged(&["etc/apk/commit_hooks.d", "lib/apk/commit_hooks.d"]).iter().all(
                |(name, path)| {
                    self.reporter.report(Level::Debug, &format!("Executing {name} {stage}"));
                    self.run(self.command(options, path, stage).arg(stage), path, "* ")
                },
            )
    }

    fn command(&self, options: &CommitOptions, path: &str, stage: &str) -> Command {
        let mut command = match std::env::current_exe() {
            _ if options.no_chroot || self.is_host_root() => Command::new(format!("./{path}")),
            own => {
                let mut command = Command::new(own.unwrap_or_else(|_| "apk".into()));
                command.arg0("apk").arg(CHROOT_ARGUMENT).arg(format!("/{path}"));
                command
            }
        };
        command.current_dir(&self.options.root).env_clear().env("PATH", PATH);
        if options.preserve_env {
            command.envs(
                std::env::vars_os().filter(|(key, _)| !key.as_encoded_bytes().starts_with(b"APK_")),
            );
        }
        command.env("APK_SCRIPT", stage);
        command
    }

    /// Runs a command, relays its output with `prefix`, and reports a failure under `name`.
    pub(super) fn run(&self, command: &mut Command, name: &str, prefix: &str) -> bool {
        let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let problem = match child.and_then(|child| self.relay(child, prefix)) {
            Ok(status) if status.success() => return true,
            Ok(status) => match status.code() {
                Some(code) => format!("exited with error {code}"),
                None => format!("killed by signal {}", status.signal().unwrap_or(0)),
            },
            Err(error) => io_text(&error),
        };
        self.reporter.report(Level::Error, &format!("{name}: {problem}"));
        false
    }

    /// Relays output until the child has exited. A daemon that it leaves behind is not waited for.
    fn relay(&self, mut child: Child, prefix: &str) -> io::Result<std::process::ExitStatus> {
        let pipes = [
            (child.stdout.take().map(OwnedFd::from), Level::Stdout),
            (child.stderr.take().map(OwnedFd::from), Level::Stderr),
        ];
        let mut streams: Vec<_> = pipes
            .into_iter()
            .filter_map(|(pipe, level)| Some((File::from(pipe?), level, Vec::new())))
            .collect();
        let emit = |level, line: &[u8]| {
            self.reporter.report(level, &format!("{prefix}{}", String::from_utf8_lossy(line)))
        };
        // A pipe holds at most this many reads, so that they drain what the child itself wrote.
        let mut reads_after_exit = 32;
        while !streams.is_empty() && reads_after_exit > 0 {
            let has_exited = child.try_wait()?.is_some();
            let mut fds: Vec<_> =
                streams.iter().map(|(pipe, ..)| PollFd::new(pipe, PollFlags::IN)).collect();
            let timeout = Timespec { tv_sec: 0, tv_nsec: if has_exited { 0 } else { 100_000_000 } };
            rustix::io::retry_on_intr(|| poll(&mut fds, Some(&timeout)))?;
            reads_after_exit -= u32::from(has_exited);
            let Some(ready) = fds.iter().position(|fd| !fd.revents().is_empty()) else {
                continue;
            };
            let (pipe, level, pending) = &mut streams[ready];
            let mut buffer = [0; 8192];
            let count = pipe.read(&mut buffer)?;
            pending.extend_from_slice(&buffer[..count]);
            while let Some(end) = pending.iter().position(|&byte| byte == b'\n') {
                emit(*level, &pending.drain(..=end).as_slice()[..end]);
            }
            if !pending.is_empty() && (count == 0 || pending.len() > LINE_LIMIT_BYTES) {
                emit(*level, &std::mem::take(pending));
            }
            if count == 0 {
                streams.remove(ready);
            }
        }
        streams
            .iter()
            .filter(|(.., pending)| !pending.is_empty())
            .for_each(|(_, level, pending)| emit(*level, pending));
        child.wait()
    }
}
