//! `linux.memoryPolicy`: the NUMA memory policy (`set_mempolicy(2)`).

use isopod_oci::runtime::{Linux, LinuxMemoryPolicy};
use serde::{Deserialize, Serialize};

use super::process::numbers;
use crate::error::{Error, Result};

/// Modes in the order of their numbers (`mempolicy.h`).
const MODES: [&str; 7] = [
    "MPOL_DEFAULT",
    "MPOL_PREFERRED",
    "MPOL_BIND",
    "MPOL_INTERLEAVE",
    "MPOL_LOCAL",
    "MPOL_PREFERRED_MANY",
    "MPOL_WEIGHTED_INTERLEAVE",
];
/// Modes that name no nodes.
const WITHOUT_NODES: [&str; 2] = ["MPOL_DEFAULT", "MPOL_LOCAL"];
const FLAGS: [(&str, i32); 3] = [
    ("MPOL_F_STATIC_NODES", 1 << 15),
    ("MPOL_F_RELATIVE_NODES", 1 << 14),
    ("MPOL_F_NUMA_BALANCING", 1 << 13),
];
/// The most NUMA nodes that a kernel can be built for.
const NODES: usize = 1024;

/// The arguments of the system call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemoryPolicy {
    /// Mode and flags.
    pub mode: i32,
    /// One bit for each node.
    pub nodes: Vec<u64>,
}

pub(super) fn plan(linux: &Linux) -> Result<Option<MemoryPolicy>> {
    linux.memory_policy.as_ref().map(translate).transpose()
}

fn translate(policy: &LinuxMemoryPolicy) -> Result<MemoryPolicy> {
    let refuse = |name: &str, reason: String| {
        Err(Error::config(format!("linux.memoryPolicy.{name}"), reason))
    };

    let Some(mode) = MODES.iter().position(|known| *known == policy.mode) else {
        return refuse("mode", format!("invalid memory policy mode {:?}", policy.mode));
    };
    let mut mode = mode as i32;
    for flag in &policy.flags {
        match FLAGS.iter().find(|(known, _)| known == flag) {
            Some((_, bit)) => mode |= bit,
            None => return refuse("flags", format!("invalid memory policy flag {flag:?}")),
        }
    }

    let nodes = match policy.nodes.trim() {
        "" => Vec::new(),
        list => match numbers(list, NODES) {
            Some(nodes) => nodes,
            None => return refuse("nodes", format!("invalid memory policy node in {list:?}")),
        },
    };
    if WITHOUT_NODES.contains(&policy.mode.as_str()) && !nodes.is_empty() {
        let count = nodes.len();
        return refuse("nodes", format!("{} mode requires 0 nodes but got {count}", policy.mode));
    }

    let mut mask = vec![0; if nodes.is_empty() { 0 } else { NODES / 64 }];
    nodes.iter().for_each(|node| mask[node / 64] |= 1 << (node % 64));
    Ok(MemoryPolicy { mode, nodes: mask })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policy(mode: &str, nodes: &str, flags: &[&str]) -> LinuxMemoryPolicy {
        let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
        LinuxMemoryPolicy { mode: mode.into(), nodes: nodes.into(), flags }
    }

    #[test]
    fn names_become_arguments() {
        let bind = translate(&policy("MPOL_BIND", "0,2-3", &["MPOL_F_STATIC_NODES"]));
        let bind = bind.expect("valid");
        assert_eq!((bind.mode, bind.nodes[0]), (2 | 1 << 15, 0b1101));
        assert!(translate(&policy("MPOL_DEFAULT", "", &[])).expect("valid").nodes.is_empty());
        for (mode, nodes, flag) in [
            ("", "0", "MPOL_F_STATIC_NODES"),
            ("BIND", "0", "MPOL_F_STATIC_NODES"),
            ("MPOL_BIND", "0", "STATIC"),
            ("MPOL_BIND", "0-9876543210", "MPOL_F_STATIC_NODES"),
            ("MPOL_DEFAULT", "0-7", "MPOL_F_STATIC_NODES"),
        ] {
            assert!(translate(&policy(mode, nodes, &[flag])).is_err(), "{mode} {nodes} {flag}");
        }
    }
}
