//! `--etcd-arg`: Raft's timers, under the names that k3s passes to etcd.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use isopod_kube_join::RaftTiming;

/// Reads `NAME=MILLISECONDS` pairs. The store checks the two values against each other.
pub(crate) fn parse(arguments: &[String]) -> Result<RaftTiming> {
    let mut timing = RaftTiming::default();
    for argument in arguments {
        let (name, value) = argument.split_once('=').unwrap_or((argument, ""));
        let timer = match name.trim_start_matches("--") {
            "election-timeout" => &mut timing.election,
            "heartbeat-interval" => &mut timing.heartbeat,
            _ => bail!("--etcd-arg takes only election-timeout and heartbeat-interval, not {name}"),
        };
        let value_ms = value.parse().ok().filter(|ms| (1..=50_000).contains(ms));
        let invalid = || format!("--etcd-arg {argument}: expected 1 to 50000 milliseconds");
        *timer = Some(Duration::from_millis(value_ms.with_context(invalid)?));
    }
    Ok(timing)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_two_timers_are_accepted() -> Result<()> {
        let timing = parse(&["election-timeout=5000".into(), "--heartbeat-interval=500".into()])?;
        assert_eq!(timing.election, Some(Duration::from_secs(5)));
        assert_eq!(timing.heartbeat, Some(Duration::from_millis(500)));
        for invalid in ["election-timeout", "election-timeout=0", "election-timeout=5s", "name=a"] {
            assert!(parse(&[invalid.into()]).is_err(), "{invalid}");
        }
        Ok(())
    }
}
