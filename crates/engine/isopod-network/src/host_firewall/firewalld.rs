//! Binds our bridges and pod CIDRs to firewalld's `trusted` zone, in its runtime configuration.
//!
//! firewalld ends its forward chain with a reject rule and may own its table exclusively, so rules
//! cannot be appended there. It is recognised by its rules rather than on D-Bus: an engine in
//! another network namespace must not reconfigure the host's firewalld.

use super::{MARKER, Target, find_program, run};
use crate::error::{Error, Result};
use crate::nft::ruleset::{self, Chain};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

const ZONE: &str = "--zone=trusted";
/// Pause after a failure: `firewall-cmd` takes seconds to find that the daemon is not running.
const RETRY_AFTER: Duration = Duration::from_secs(30);

/// The bridges that firewalld knows.
#[derive(Debug, Default)]
pub(super) struct Bindings {
    bridges: BTreeSet<String>,
    failed_at: Option<Instant>,
}

/// Returns a chain of firewalld's filter table, with its nftables or its iptables backend.
pub(crate) fn find(chains: &[Chain]) -> Option<&Chain> {
    chains.iter().find(|chain| {
        (chain.table == "firewalld" && chain.is_forward) || chain.name == "FORWARD_direct"
    })
}

pub(crate) fn program() -> Result<PathBuf> {
    find_program("firewall-cmd").ok_or_else(|| {
        Error::NotFound("firewalld is active, but firewall-cmd is not installed".into())
    })
}

/// Takes an `interface` or a `source` out of our zone.
pub(super) fn unbind(kind: &str, value: &str) -> Result<()> {
    change_binding(&format!("--remove-{kind}={value}"))
}

/// Changes our zone. This fails if the administrator chose another zone, and that choice should
/// stand, so a failure is only logged.
fn change_binding(option: &str) -> Result<()> {
    if let Err(error) = run(&program()?, &[ZONE, option]) {
        tracing::warn!(option, %error, "firewalld did not change the zone `trusted`");
    }
    Ok(())
}

impl Bindings {
    pub(super) fn update(&mut self, chains: &[Chain], target: &Target<'_>) -> Result<()> {
        let Some(chain) = find(chains) else {
            self.failed_at = None;
            return Ok(());
        };
        if self.failed_at.is_some_and(|time| time.elapsed() < RETRY_AFTER) {
            return Ok(());
        }
        let outcome = self.bind(chain, target);
        self.failed_at = outcome.is_err().then(Instant::now);
        outcome
    }

    fn bind(&mut self, chain: &Chain, target: &Target<'_>) -> Result<()> {
        let current: BTreeSet<_> = target.zones.iter().map(|zone| zone.bridge.clone()).collect();
        let previous = std::mem::replace(&mut self.bridges, current);
        for bridge in previous.difference(&self.bridges) {
            unbind("interface", bridge)?;
        }
        let mut rules = ruleset::rules(chain.family, &chain.table, None)?;
        rules.retain(|rule| rule.find_text(MARKER).is_none());
        // A bridge that any rule names is in a zone already, perhaps the administrator's choice.
        let is_bound = |bridge: &str| {
            rules.iter().any(|rule| rule.find_text(&format!("{bridge}\0")).is_some())
        };
        // A reload drops the sources together with the bridge.
        if previous != self.bridges || !self.bridges.iter().all(|bridge| is_bound(bridge)) {
            for cidr in target.cluster.into_iter().flatten() {
                change_binding(&format!("--add-source={cidr}"))?;
            }
        }
        for bridge in self.bridges.iter().filter(|bridge| !is_bound(bridge)) {
            run(&program()?, &[ZONE, &format!("--add-interface={bridge}")])?;
        }
        Ok(())
    }
}
