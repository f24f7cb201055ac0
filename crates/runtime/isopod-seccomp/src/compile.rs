//! Lays a filter out: architecture first, then a balanced tree over the numbers of calls.
//!
//! Numbers that are next to each other and share a decision are one range, so the tree has as
//! many leaves as there are changes of decision. A call costs about log2 of that in
//! comparisons. (For calls that are always allowed, Linux 5.11 and later does not even run the
//! program: it keeps a bitmap.)

use std::collections::BTreeMap;

use isopod_oci::runtime::LinuxSeccomp;

use crate::action::ENOSYS;
use crate::assemble::{Assembler, Label};
use crate::program::MAX_INSTRUCTIONS;
use crate::rules::{ARM_PRIVATE, Checked, Condition, Decision, check};
use crate::search::{Range, search};
use crate::syscalls::X32_BIT;
use crate::values::{self, Values};
use crate::{Action, Arch, Error, Program, flags};

/// `-1` is what a tracer sets to skip a call: the default decides, and no range swallows it.
const SKIPPED: u32 = u32::MAX;

/// The decision for one system call, as it is compiled.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Answer {
    decision: Decision,
    /// Whether its arguments have 64 bits, where that matters.
    wide: bool,
}

impl Answer {
    fn new(decision: Decision, wide: bool) -> Self {
        let wide = wide && matches!(decision, Decision::FirstOf(_));
        Self { decision, wide }
    }

    fn always(action: Action) -> Self {
        Self::new(Decision::Always(action), false)
    }
}

/// Compiles a profile for a kernel of the architecture `native`.
///
/// The semantics are those of runc with libseccomp:
/// - the native architecture is always part of the filter; calls of architectures that are not
///   kill the thread;
/// - names that an architecture lacks are left out ([`Program::ignored`] lists those that none
///   has);
/// - an unconditional rule outweighs conditional ones for the same call; among conditional ones
///   the first that matches decides; several conditions on the same argument are alternatives;
/// - where the default action refuses, calls with numbers above all that the profile mentions
///   fail with `ENOSYS`, so that programs fall back to older calls.
pub fn compile(profile: &LinuxSeccomp, native: Arch) -> Result<Program, Error> {
    let checked = check(profile)?;
    let mut archs = vec![native];
    // Architectures that this kernel cannot run are left out.
    for name in &profile.architectures {
        match Arch::parse(name)? {
            Some(arch) if native.family().contains(&arch) && !archs.contains(&arch) => {
                archs.push(arch);
            }
            _ => {}
        }
    }
    let flags = flags::parse(&profile.flags, checked.wants_listener)?;

    // The assembler works backwards, so the trees come before the dispatch that leads to them.
    let mut assembler = Assembler::default();
    let bad_arch = assembler.answer(Action::KillThread);
    let mut entries = Vec::new();
    // x32 shares the audit architecture of x86_64, and differs only in a bit of the call number.
    for &arch in archs.iter().rev().filter(|&&arch| arch != Arch::X32) {
        let x32 = archs.contains(&Arch::X32);
        let ranges = ranges(&checked, arch, x32);
        let tree = search(&mut assembler, &ranges, &mut |assembler, answer| {
            decide(assembler, answer, checked.default)
        });
        let entry = assembler.load_number(tree);
        entries.push((arch.audit(), entry));
    }

    let mut dispatch = bad_arch;
    for (audit, entry) in entries {
        dispatch = assembler.word_is(audit, entry, dispatch);
    }
    let entry = assembler.load_arch(dispatch);

    if assembler.len() > MAX_INSTRUCTIONS {
        return Err(Error::TooLong { instructions: assembler.len(), max: MAX_INSTRUCTIONS });
    }
    let instructions = assembler.finish(entry);
    Ok(Program::new(instructions, flags, checked.wants_listener, checked.ignored(&archs)))
}

/// Returns the ranges that cover every call number of `arch`, including x32's for x86_64.
fn ranges(checked: &Checked<'_>, arch: Arch, x32: bool) -> Vec<Range<Answer>> {
    let mut ranges = Vec::new();
    let (decisions, newest) = checked.decisions(arch);
    // Where the table of an architecture ends and something else begins.
    let end = match arch {
        Arch::X86_64 => X32_BIT,
        Arch::Arm => ARM_PRIVATE,
        _ => SKIPPED,
    };
    push_table(&mut ranges, checked, arch, 0, &decisions, newest, end);
    match arch {
        Arch::X86_64 if x32 => {
            let (decisions, newest) = checked.decisions(Arch::X32);
            push_table(&mut ranges, checked, Arch::X32, X32_BIT, &decisions, newest, SKIPPED);
        }
        Arch::X86_64 => {
            let leads_to = Answer::always(Action::KillThread);
            ranges.push(Range { start: X32_BIT, leads_to });
        }
        Arch::Arm => push_table(&mut ranges, checked, arch, ARM_PRIVATE, &decisions, None, SKIPPED),
        _ => {}
    }

    ranges.push(Range { start: SKIPPED, leads_to: Answer::always(checked.default) });

    // Of two ranges with the same start the later one wins, and equal neighbours are merged.
    let mut merged: Vec<Range<Answer>> = Vec::with_capacity(ranges.len());
    for range in ranges {
        if merged.last().is_some_and(|last| last.start == range.start) {
            merged.pop();
        }
        if merged.last().is_none_or(|last| last.leads_to != range.leads_to) {
            merged.push(range);
        }
    }
    merged
}

/// Appends the ranges of one table, `[begin, end)`.
fn push_table(
    ranges: &mut Vec<Range<Answer>>,
    checked: &Checked<'_>,
    arch: Arch,
    begin: u32,
    decisions: &BTreeMap<u32, Decision>,
    newest: Option<u32>,
    end: u32,
) {
    let wide = arch.is_64_bit();
    let mut push = |start, decision| {
        if start < end {
            ranges.push(Range { start, leads_to: Answer::new(decision, wide) });
        }
    };

    let default = Decision::Always(checked.default);
    push(begin, default.clone());
    for (&number, decision) in decisions.range(begin..end) {
        push(number, decision.clone());
        push(number + 1, default.clone());
    }

    // The profile's author cannot have known a newer call, so it looks unimplemented.
    if let Some(newest) = newest
        && !checked.default.is_permissive()
    {
        push(newest + 1, Decision::Always(Action::Errno(ENOSYS)));
    }
}

/// Assembles the tests of one call's arguments, and returns their entry.
fn decide(assembler: &mut Assembler, answer: &Answer, default: Action) -> Label {
    let alternatives = match &answer.decision {
        Decision::Always(action) => return assembler.answer(*action),
        Decision::FirstOf(alternatives) => alternatives,
    };

    let default = assembler.answer(default);
    alternatives.chunk_by(values::alike).rev().fold(default, |otherwise, alternatives| {
        match Values::of(alternatives, answer.wide) {
            Some(values) => {
                let yes = assembler.answer(alternatives[0].1);
                assembler.has_value(&values, answer.wide, yes, otherwise)
            }
            None => alternatives.iter().rev().fold(otherwise, |otherwise, (conditions, action)| {
                all_of(assembler, conditions, answer.wide, *action, otherwise)
            }),
        }
    })
}

/// Assembles code that returns `action` if all conditions hold, and else jumps to `otherwise`.
fn all_of(
    assembler: &mut Assembler,
    conditions: &[Condition],
    wide: bool,
    action: Action,
    otherwise: Label,
) -> Label {
    let mut yes = assembler.answer(action);
    for condition in conditions.iter().rev() {
        yes = assembler.condition(*condition, wide, yes, otherwise);
    }
    yes
}
