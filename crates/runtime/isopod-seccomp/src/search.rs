//! Finds out which of several ranges the loaded word lies in, with few comparisons.
//!
//! Loading a program costs the kernel time for every instruction, at each start of a container.

use crate::assemble::{Assembler, Label};

/// Single values of a group that are compared one after the other.
const ODD_ONES: usize = 2;

/// Words from `start` to the next range's start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Range<T> {
    pub(crate) start: u32,
    pub(crate) leads_to: T,
}

/// A balanced tree over ranges, of which the first starts at 0. `code` makes what is done in one.
pub(crate) fn search<T: PartialEq>(
    assembler: &mut Assembler,
    ranges: &[Range<T>],
    code: &mut dyn FnMut(&mut Assembler, &T) -> Label,
) -> Label {
    tree(assembler, &groups(ranges), code)
}

/// Neighbours that lead to the same place but for single values between them: each of those takes
/// one comparison, where two borders would take two.
fn groups<T: PartialEq>(mut ranges: &[Range<T>]) -> Vec<&[Range<T>]> {
    let mut groups = Vec::new();
    while let Some(first) = ranges.first() {
        let odd_ones = ranges[1..]
            .chunks_exact(2)
            .take(ODD_ONES)
            .take_while(|pair| {
                pair[0].start.checked_add(1) == Some(pair[1].start)
                    && pair[1].leads_to == first.leads_to
            })
            .count();
        let (group, rest) = ranges.split_at(1 + 2 * odd_ones);
        groups.push(group);
        ranges = rest;
    }
    groups
}

fn tree<T>(
    assembler: &mut Assembler,
    groups: &[&[Range<T>]],
    code: &mut dyn FnMut(&mut Assembler, &T) -> Label,
) -> Label {
    if let [group] = groups {
        let others = code(assembler, &group[0].leads_to);
        return group[1..].chunks_exact(2).rev().fold(others, |otherwise, pair| {
            let odd_one = code(assembler, &pair[0].leads_to);
            assembler.word_is(pair[0].start, odd_one, otherwise)
        });
    }
    let (left, right) = groups.split_at(groups.len() / 2);
    let right_tree = tree(assembler, right, code);
    let left_tree = tree(assembler, left, code);
    assembler.word_at_least(right[0][0].start, right_tree, left_tree)
}
