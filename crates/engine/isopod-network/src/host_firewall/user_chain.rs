//! Docker's `DOCKER-USER` chain, in which administrators restrict access to published ports.
//!
//! As dockerd does, we create the chain and jump to it from the start of `FORWARD`. A jump that
//! exists stays where it is, since other programs also insist on being first. An empty chain whose
//! jump was flushed gets none until it has a rule: `iptables -X` after `iptables -F` must succeed.

use super::{find_program, legacy};
use crate::error::{Error, Result};
use crate::nft::ruleset::{self, CatchAll, Chain};
use crate::nft::{Batch, Hook, IPV4, IPV6, Rule};

pub(crate) const CHAIN: &str = "DOCKER-USER";
/// The comment of the jumps that we add.
pub(super) const COMMENT: &str = "isopod:user";
const TABLE: &str = "filter";
const FORWARD: &str = "FORWARD";

/// The variant of iptables that a rule is added with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Backend {
    Nftables,
    Legacy,
}

/// Returns the backend of the host's `iptables`, which is a link to `xtables-nft-multi` or to
/// `xtables-legacy-multi`.
fn installed_backend() -> Option<Backend> {
    let program = find_program("iptables")?.canonicalize().ok()?;
    match program.file_name()?.to_str()? {
        "xtables-nft-multi" => Some(Backend::Nftables),
        "xtables-legacy-multi" | "xtables-multi" => Some(Backend::Legacy),
        _ => None,
    }
}

/// Adds the missing chains and jumps in both address families, and returns the failures.
pub(super) fn update(chains: &[Chain]) -> Vec<Error> {
    let installed = installed_backend();
    let mut outcomes = Vec::new();

    for (family, v6) in [(IPV4, false), (IPV6, true)] {
        if installed == Some(Backend::Nftables) || has_chain(chains, family, CHAIN) {
            outcomes.push(update_nftables(chains, family));
        }
        let is_supported = !v6 || crate::links::has_ipv6();
        let is_in_use = legacy::families().any(|other| other == v6);
        if is_in_use || (installed == Some(Backend::Legacy) && is_supported) {
            outcomes.push(update_legacy(v6));
        }
    }
    outcomes.into_iter().filter_map(Result::err).collect()
}

fn has_chain(chains: &[Chain], family: u8, name: &str) -> bool {
    chains.iter().any(|chain| chain.family == family && chain.table == TABLE && chain.name == name)
}

fn has_jump(family: u8) -> Result<bool> {
    let jump = Some(CatchAll::Jump(CHAIN.to_owned()));
    Ok(ruleset::rules(family, TABLE, Some(FORWARD))?.iter().any(|rule| rule.catch_all() == jump))
}

fn has_rules(family: u8) -> Result<bool> {
    Ok(!ruleset::rules(family, TABLE, Some(CHAIN))?.is_empty())
}

fn update_nftables(chains: &[Chain], family: u8) -> Result<()> {
    if has_chain(chains, family, CHAIN) && (has_jump(family)? || !has_rules(family)?) {
        return Ok(());
    }

    let mut batch = Batch::new(family, TABLE);
    batch.add_table();
    if !has_chain(chains, family, FORWARD) {
        batch.add_chain(FORWARD, "filter", Hook::Forward, 0);
    }
    batch.add_regular_chain(CHAIN);
    batch.insert_rule(FORWARD, &Rule::new().counter().jump(CHAIN).comment(COMMENT.to_owned()));
    Ok(batch.commit(&format!("add the chain {CHAIN}"))?)
}

fn update_legacy(v6: bool) -> Result<()> {
    let forward = legacy::ForwardChain::read(v6)?;
    if forward.jumps_to(CHAIN) {
        return Ok(());
    }

    // iptables has no other way to ask whether a chain exists. If the listing failed for another
    // reason, the creation reports it.
    match forward.run(&["-S", CHAIN]) {
        Ok(listing) if !listing.contains("-A ") => return Ok(()),
        Ok(_) => {}
        Err(_) => drop(forward.run(&["-N", CHAIN])?),
    }
    change_legacy_jump(&forward, "-I")
}

fn change_legacy_jump(forward: &legacy::ForwardChain, operation: &str) -> Result<()> {
    forward.run(&[operation, FORWARD, "-m", "comment", "--comment", COMMENT, "-j", CHAIN]).map(drop)
}

/// Whether the chain has rules that no packet reaches.
pub(crate) fn is_bypassed() -> Result<bool> {
    for family in [IPV4, IPV6] {
        if has_rules(family)? && !has_jump(family)? {
            return Ok(true);
        }
    }
    // The check of the `FORWARD` chain reports a missing program.
    let mut readable = legacy::families().filter_map(|v6| legacy::ForwardChain::read(v6).ok());
    Ok(readable.any(|forward| {
        !forward.jumps_to(CHAIN) && forward.run(&["-S", CHAIN]).is_ok_and(|it| it.contains("-A "))
    }))
}

/// Deletes our jump. The chain goes too if it is empty, and so does a table with nothing else.
pub(super) fn remove_from_nftables(family: u8, jump_handle: u64) -> Result<()> {
    let mut batch = Batch::new(family, TABLE);
    batch.delete_rule(FORWARD, jump_handle);
    batch.commit(&format!("delete the jump to {CHAIN}"))?;
    if has_rules(family)? || has_jump(family)? {
        return Ok(());
    }

    let chains = ruleset::chains()?;
    let is_ours =
        |chain: &Chain| [FORWARD, CHAIN].contains(&chain.name.as_str()) && !chain.drops_by_default;
    let mut in_table = chains.iter().filter(|it| it.family == family && it.table == TABLE);

    let mut batch = Batch::new(family, TABLE);
    if in_table.all(is_ours) && ruleset::rules(family, TABLE, None)?.is_empty() {
        batch.delete_table();
    } else {
        batch.delete_chain(CHAIN);
    }
    match batch.commit(&format!("delete the chain {CHAIN}")) {
        // A rule of the administrator refers to it.
        Err(error) if error.errno() == Some(libc::EBUSY) => Ok(()),
        outcome => Ok(outcome?),
    }
}

/// Deletes our jump, and the chain if it is empty.
pub(super) fn remove_from_legacy(v6: bool) -> Result<()> {
    let forward = legacy::ForwardChain::read(v6)?;
    change_legacy_jump(&forward, "-D")?;
    // iptables refuses this for a chain that has rules or is referred to, which must stay.
    forward.run(&["-X", CHAIN]).ok();
    Ok(())
}
