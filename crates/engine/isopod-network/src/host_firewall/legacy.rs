//! Exemptions in the `FORWARD` chain of iptables-legacy.
//!
//! These tables can only be replaced whole, under a lock file, so we run the host's own program.

use super::{Exemption, Target, find_program, run, user_chain};
use crate::error::{Error, Result};
use std::path::PathBuf;

/// Seconds to wait for the xtables lock.
const LOCK_WAIT: &str = "5";

/// The `FORWARD` chain of one address family.
#[derive(Debug)]
pub(crate) struct ForwardChain {
    program: PathBuf,
    /// The output of `iptables -S FORWARD`.
    listing: String,
}

impl ForwardChain {
    pub(crate) fn read(v6: bool) -> Result<Self> {
        let program = program(v6)?;
        let listing = run(&program, &["-w", LOCK_WAIT, "-S", "FORWARD"])?;
        Ok(Self { program, listing })
    }

    pub(crate) fn drops_by_default(&self) -> bool {
        self.listing.lines().any(|line| line == "-P FORWARD DROP")
    }

    /// Whether a rule drops or rejects every packet that reaches it.
    pub(crate) fn has_catch_all(&self) -> bool {
        self.rules().any(|rule| rule == "-j DROP" || rule.starts_with("-j REJECT"))
    }

    /// Whether a rule sends every packet to a chain.
    pub(super) fn jumps_to(&self, chain: &str) -> bool {
        let ours = format!("-m comment --comment \"{}\" ", user_chain::COMMENT);
        self.rules().any(|rule| rule.trim_start_matches(&ours).strip_prefix("-j ") == Some(chain))
    }

    pub(super) fn has_comment(&self, comment: &str) -> bool {
        self.listing.contains(&format!("--comment \"{comment}\""))
    }

    /// Runs this family's program, and returns its output.
    pub(super) fn run(&self, arguments: &[&str]) -> Result<String> {
        run(&self.program, &[&["-w", LOCK_WAIT], arguments].concat())
    }

    fn rules(&self) -> impl Iterator<Item = &str> {
        self.listing.lines().filter_map(|line| line.strip_prefix("-A FORWARD")).map(str::trim)
    }

    pub(super) fn exemptions(&self) -> impl Iterator<Item = Exemption> {
        self.rules().filter_map(exemption)
    }

    pub(super) fn change(&self, operation: &str, exemption: &Exemption) -> Result<()> {
        let comment = exemption.to_string();
        let mut arguments = vec![operation, "FORWARD"];
        let [from, to] = if exemption.cidr().is_some() { ["-s", "-d"] } else { ["-i", "-o"] };
        arguments.extend(exemption.input().into_iter().flat_map(|bridge| [from, bridge]));
        arguments.extend(exemption.output().into_iter().flat_map(|bridge| [to, bridge]));
        arguments.extend(["-m", "comment", "--comment", &comment, "-j", "ACCEPT"]);
        self.run(&arguments).map(drop)
    }
}

/// Returns the address families (`true` is IPv6) that have a legacy `filter` table. Running
/// iptables-legacy for any other family would create one.
pub(crate) fn families() -> impl Iterator<Item = bool> {
    [false, true].into_iter().filter(|&v6| {
        let file = format!("/proc/thread-self/net/ip{}_tables_names", if v6 { "6" } else { "" });
        std::fs::read_to_string(file).is_ok_and(|names| names.lines().any(|name| name == "filter"))
    })
}

pub(super) fn update(v6: bool, target: &Target<'_>) -> Result<()> {
    let chain = ForwardChain::read(v6)?;
    let rules: Vec<_> = chain.rules().map(exemption).collect();
    let edit = target.plan(&rules, chain.drops_by_default(), v6);
    // Appending first leaves no gap when a rule moves: `-D` deletes the first of two equal rules.
    edit.append.iter().try_for_each(|exemption| chain.change("-A", exemption))?;
    let mut stale = edit.delete.iter().filter_map(|&position| rules[position].as_ref());
    stale.try_for_each(|exemption| chain.change("-D", exemption))
}

fn exemption(rule: &str) -> Option<Exemption> {
    let comment = rule.split(' ').skip_while(|word| *word != "--comment").nth(1)?;
    let comment = comment.strip_prefix('"').and_then(|c| c.strip_suffix('"')).unwrap_or(comment);
    let unescaped = comment.replace("\\\"", "\"").replace("\\'", "'").replace("\\\\", "\\");
    Exemption::from_comment(&unescaped)
}

/// Finds `iptables-legacy`, or an `iptables` that is the legacy variant.
fn program(v6: bool) -> Result<PathBuf> {
    let name = if v6 { "ip6tables" } else { "iptables" };
    let is_legacy = |program: &PathBuf| {
        run(program, &["--version"]).is_ok_and(|version| !version.contains("nf_tables"))
    };
    find_program(&format!("{name}-legacy"))
        .or_else(|| find_program(name).filter(is_legacy))
        .ok_or_else(|| {
            Error::NotFound(format!(
                "legacy {name} rules exist, but {name}-legacy is not installed"
            ))
        })
}
