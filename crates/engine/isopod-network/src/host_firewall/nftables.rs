//! Exemptions in the `FORWARD` chain of iptables-nft.
//!
//! The rules use only interface names, addresses, a counter and a comment. iptables-nft refuses to list or
//! save a table that holds an expression it would not have written itself.

use super::{Exemption, MARKER, Target};
use crate::error::Result;
use crate::nft::ruleset::{self, Chain};
use crate::nft::{Batch, Direction, IPV6, Rule};

/// Updates the exemptions in a base chain, in one transaction.
pub(super) fn update(chain: &Chain, target: &Target<'_>) -> Result<()> {
    let stored = ruleset::rules(chain.family, &chain.table, Some(&chain.name))?;
    let rules: Vec<_> =
        stored.iter().map(|rule| Exemption::from_comment(&rule.find_text(MARKER)?)).collect();
    let edit = target.plan(&rules, chain.drops_by_default, chain.family == IPV6);
    if edit.append.is_empty() && edit.delete.is_empty() {
        return Ok(());
    }
    let mut batch = Batch::new(chain.family, &chain.table);
    for &position in &edit.delete {
        batch.delete_rule(&chain.name, stored[position].handle);
    }
    for exemption in &edit.append {
        batch.add_rule(&chain.name, &rule(exemption));
    }
    match batch.commit(&format!("update chain {chain}")) {
        // The chain's owner changed it meanwhile, which triggers the next update.
        Err(error) if error.errno() == Some(libc::ENOENT) => Ok(()),
        outcome => Ok(outcome?),
    }
}

fn rule(exemption: &Exemption) -> Rule {
    let mut rule = Rule::new();
    let ends =
        [(Direction::Source, exemption.input()), (Direction::Destination, exemption.output())];
    for (direction, bridge) in ends {
        rule = match (bridge, exemption.cidr()) {
            (None, _) => rule,
            (_, Some(cidr)) => rule.in_subnet(direction, cidr),
            (Some(bridge), None) => rule.interface(direction, bridge),
        };
    }
    rule.counter().accept().comment(exemption.to_string())
}
