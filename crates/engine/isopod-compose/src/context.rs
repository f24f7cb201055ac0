//! State that the stages of loading share: warnings, and the bound on expansion.

use std::collections::HashSet;

use crate::error::{ComposeError, Result, Warning};
use crate::node::{Kind, Node, Place};

/// Memory that variables, port ranges, `extends` and `include` may produce in one project.
const EXPANSION_LIMIT_BYTES: usize = 256 << 20;

#[derive(Default)]
pub(crate) struct Context {
    /// Variables are not interpolated, so a value that contains one cannot be checked.
    pub(crate) keep_variables: bool,
    pub(crate) warnings: Vec<Warning>,
    seen: HashSet<String>,
    spent_bytes: usize,
}

impl Context {
    /// Records a warning, unless one with the same message exists.
    pub(crate) fn warn(&mut self, place: &Place, message: String) {
        if self.seen.insert(message.clone()) {
            self.warnings.push(Warning { place: Some(place.clone()), message });
        }
    }

    /// Counts produced bytes against the limit.
    pub(crate) fn spend(&mut self, bytes: usize) -> std::result::Result<(), String> {
        self.spent_bytes += bytes;
        if self.spent_bytes > EXPANSION_LIMIT_BYTES {
            return Err(format!(
                "the project expands to more than {} MiB",
                EXPANSION_LIMIT_BYTES >> 20
            ));
        }
        Ok(())
    }

    /// Counts a copied or generated node against the limit.
    pub(crate) fn charge(&mut self, node: &Node, field: &str) -> Result<()> {
        self.spend(weight(node)).map_err(|reason| ComposeError::field(&node.place, field, reason))
    }
}

fn weight(node: &Node) -> usize {
    size_of::<Node>()
        + match &node.kind {
            Kind::Text(text) => text.len(),
            Kind::List(items) => items.iter().map(weight).sum(),
            Kind::Map(entries) => entries
                .iter()
                .map(|(name, value)| size_of::<String>() + name.len() + weight(value))
                .sum(),
            _ => 0,
        }
}
