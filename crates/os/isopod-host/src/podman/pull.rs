//! `--retry` and `--retry-delay`: pulls that are repeated after a failure.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result};
use isopod_base::Backoff;

use super::{Flag, docker};
use crate::Exit;
use crate::host::Host;

/// podman's default for `--retry`.
const DEFAULT_RETRIES: u32 = 3;
/// Without `--retry-delay`, the first delay, which then doubles, and the longest.
const FIRST_DELAY: Duration = Duration::from_secs(2);
const MAX_DELAY: Duration = Duration::from_secs(300);
/// podman's exit status for its own failures.
const FAILURE: i32 = 125;

/// The repetitions of a pull.
pub(super) struct Retry {
    count: u32,
    delay: Option<Duration>,
}

impl Retry {
    /// Removes both flags from a list. Returns `None` if it has neither.
    pub(super) fn take(flags: &mut Vec<Flag<'_>>) -> Result<Option<Self>> {
        let mut retry = None;
        for (flag, value) in
            flags.extract_if(.., |(flag, _)| matches!(*flag, "--retry" | "--retry-delay"))
        {
            let value = value.unwrap_or_default();
            let invalid = || format!("{flag} cannot be {value:?}");
            let retry = retry.get_or_insert(Self { count: DEFAULT_RETRIES, delay: None });
            if flag == "--retry" {
                retry.count = value.parse().with_context(invalid)?;
            } else {
                retry.delay =
                    Some(isopod_base::units::parse_duration(value).with_context(invalid)?);
            }
        }
        Ok(retry)
    }

    /// Runs `docker pull` until it succeeds, or the repetitions are used up.
    pub(super) fn pull(&self, host: &Host, flags: &[Flag<'_>], image: &str) -> Result<()> {
        for attempt in 0..=self.count {
            if attempt > 0 {
                let doubled = || Backoff::doubled(FIRST_DELAY, MAX_DELAY, attempt - 1);
                std::thread::sleep(self.delay.unwrap_or_else(doubled));
            }

            let mut pull = docker(host)?;
            pull.arg("pull");
            for (flag, value) in flags {
                pull.arg(flag).args(value);
            }
            // As podman does, this keeps the progress out of a container's output.
            pull.args(["--", image]).stdout(Stdio::from(std::io::stderr()));
            if pull.status()?.success() {
                return Ok(());
            }
        }
        Err(Exit(FAILURE).into())
    }
}
