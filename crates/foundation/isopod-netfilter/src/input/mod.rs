//! Judges whether the loaded nftables rules let a stranger connect to a local TCP port.
//!
//! The rules are run on an imagined first packet, so it does not matter whether firewalld, ufw,
//! iptables-nft or `nft` wrote them. The judgement errs towards "open": a condition that is not
//! understood may hold, and a port counts as open if a rule opens it to any source. Only a source
//! that is trusted with every port, such as a VPN, does not make a port public.

mod conditions;
mod xtables;

use std::collections::BTreeMap;

use crate::Result;
use crate::ruleset::{self, Chain, StoredRule};
use crate::{INET, IPV4, IPV6};
use conditions::{Doubts, Verdict};

/// The kernel allows jumps this deep.
const MAX_JUMPS: usize = 16;

/// A stranger's attempt to open a TCP connection to this machine.
#[derive(Clone, Copy, Debug)]
pub struct Connection<'a> {
    /// Whether it uses IPv6.
    pub is_v6: bool,
    /// The destination port.
    pub port: u16,
    /// The name of the interface on which it arrives.
    pub interface: &'a str,
    /// That interface's index.
    pub interface_index: u32,
}

/// Returns the first input chain that drops or rejects the connection.
pub fn blocking_chain(connection: &Connection<'_>) -> Result<Option<Chain>> {
    let family = if connection.is_v6 { IPV6 } else { IPV4 };
    let applies = |chain: &Chain| chain.is_input && [INET, family].contains(&chain.family);

    for base in ruleset::chains()?.into_iter().filter(applies) {
        let mut walk = Walk { base: &base, connection, outcomes: BTreeMap::new() };
        let is_blocked = match walk.chain(&base.name, Doubts::default(), MAX_JUMPS)? {
            Outcome::Blocked => true,
            Outcome::Undecided => base.drops_by_default,
            Outcome::Accepted => false,
        };
        if is_blocked {
            return Ok(Some(base));
        }
    }
    Ok(None)
}

/// The result of a chain, from the worst for the connection to the best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Blocked,
    Undecided,
    Accepted,
}

/// The packet's way through one base chain and the chains that it jumps to.
struct Walk<'a> {
    base: &'a Chain,
    connection: &'a Connection<'a>,
    /// Chains that have been judged. A firewall jumps to one chain from many rules.
    outcomes: BTreeMap<(String, Doubts), Outcome>,
}

impl Walk<'_> {
    /// Returns the best outcome that a chain may have. `earlier` are the doubts of the jumps to it.
    fn chain(&mut self, name: &str, earlier: Doubts, jumps_left: usize) -> Result<Outcome> {
        let key = (name.to_owned(), earlier);
        if let Some(outcome) = self.outcomes.get(&key) {
            return Ok(*outcome);
        }
        let rules = ruleset::rules(self.base.family, &self.base.table, Some(name))?;
        let outcome = self.rules(&rules, earlier, jumps_left)?;
        self.outcomes.insert(key, outcome);
        Ok(outcome)
    }

    fn rules(
        &mut self,
        rules: &[StoredRule],
        earlier: Doubts,
        jumps_left: usize,
    ) -> Result<Outcome> {
        let mut best = Outcome::Blocked;

        for rule in rules {
            let Some((own, verdict)) = conditions::run(rule, self.base, self.connection)? else {
                continue;
            };
            let doubts = earlier.and(own);
            let is_private = doubts.is_for_some_sources && !doubts.names_port;

            let outcome = match &verdict {
                Verdict::Block => Outcome::Blocked,
                Verdict::Accept if is_private => Outcome::Blocked,
                Verdict::Accept => Outcome::Accepted,
                Verdict::Return => Outcome::Undecided,
                Verdict::Jump(_) | Verdict::Goto(_) if jumps_left == 0 => Outcome::Accepted,
                Verdict::Jump(chain) | Verdict::Goto(chain) => {
                    self.chain(chain, doubts, jumps_left - 1)?
                }
            };

            let comes_back = outcome == Outcome::Undecided && matches!(verdict, Verdict::Jump(_));
            if comes_back {
                continue;
            }
            if own.is_certain() {
                return Ok(best.max(outcome));
            }
            // Some packets take this rule, and the others go on.
            if outcome == Outcome::Accepted || !is_private {
                best = best.max(outcome);
            }
        }
        Ok(best.max(Outcome::Undecided))
    }
}
