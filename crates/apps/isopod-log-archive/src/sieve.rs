//! A quick scan for the lines that a pattern without words may match.
//!
//! Without a literal to look for, a regular expression takes a dependent step for each byte. Most such
//! patterns have a run of classes, as in `\d{4}-\d\d`, which the shift-or algorithm finds eight bytes a step.

use regex_syntax::hir::{Class, Hir, HirKind};

const STEP_BYTES: usize = 8;
/// The state has a bit for each position of the run, and one for each further byte of a step.
const RUN_MAX: usize = 64 - STEP_BYTES;
/// A shorter run is in most lines.
const RUN_MIN: usize = 5;
/// A class with more members, such as `.`, rules out next to nothing.
const NARROW_MAX: u32 = 100;

/// The ASCII bytes that a position accepts, a bit for each.
type Members = u128;

/// The longest run of classes that every match of a pattern has.
#[derive(Clone, Debug)]
pub(crate) struct Sieve {
    /// For each byte, a bit for each position that refuses it.
    refusals: Box<[u64; 256]>,
    /// The state's bits of which one is clear if the run has ended within a step.
    ends: u64,
}

impl Sieve {
    pub(crate) fn of(pattern: &Hir) -> Option<Self> {
        let mut runs = vec![Vec::new()];
        collect_runs(pattern, &mut runs);
        let worth = |run: &[Members]| run.iter().filter(|it| it.count_ones() <= NARROW_MAX).count();
        let runs = runs.iter().map(|run| &run[..run.len().min(RUN_MAX)]);
        let run = runs.max_by_key(|run| worth(run)).filter(|run| worth(run) >= RUN_MIN)?;

        let mut refusals = Box::new([0; 256]);
        for (position, members) in run.iter().enumerate() {
            for byte in (0..128).filter(|byte| members >> byte & 1 == 0) {
                refusals[byte] |= 1 << position;
            }
        }
        Some(Self { refusals, ends: 0xff << (run.len() - 1) })
    }

    /// Returns an offset in the first line that may match, or in one before it.
    pub(crate) fn find(&self, text: &[u8]) -> Option<usize> {
        let (steps, rest) = text.as_chunks::<STEP_BYTES>();
        let refusal =
            |step: &[u8; STEP_BYTES], at: usize| self.refusals[usize::from(step[at])] << (7 - at);
        let mut state = u64::MAX;
        for (index, it) in steps.iter().enumerate() {
            // This is written out, since a build for size unrolls no loop.
            let first = refusal(it, 0) | refusal(it, 1) | refusal(it, 2) | refusal(it, 3);
            let second = refusal(it, 4) | refusal(it, 5) | refusal(it, 6) | refusal(it, 7);
            state = state << STEP_BYTES | first | second;
            // Any other character has several bytes, and so does not fit a position.
            let is_ascii = u64::from_ne_bytes(*it) & 0x8080_8080_8080_8080 == 0;
            if !state & self.ends != 0 || !is_ascii {
                return Some(index * STEP_BYTES);
            }
        }
        (!rest.is_empty()).then(|| text.len() - rest.len())
    }
}

/// Continues the last run with a pattern. A part whose length varies begins another.
fn collect_runs(pattern: &Hir, runs: &mut Vec<Vec<Members>>) {
    let last = runs.len() - 1;
    match pattern.kind() {
        HirKind::Empty | HirKind::Look(_) => {}
        HirKind::Literal(literal) => runs[last].extend(literal.0.iter().copied().map(only)),
        HirKind::Class(_) => runs[last].extend(members_of(pattern)),
        HirKind::Capture(group) => collect_runs(&group.sub, runs),
        HirKind::Concat(parts) => parts.iter().for_each(|part| collect_runs(part, runs)),
        HirKind::Alternation(_) => runs.push(Vec::new()),
        HirKind::Repetition(repetition) => {
            let count = (repetition.min as usize).min(RUN_MAX);
            let members = members_of(&repetition.sub);
            let copies = members.map_or_else(Vec::new, |members| vec![members; count]);
            runs[last].extend(&copies);
            // `\d{2,}` both begins and ends with two digits.
            if members.is_none() || repetition.max != Some(count as u32) {
                runs.push(copies);
            }
        }
    }
}

/// Returns the members of a pattern that matches one character.
fn members_of(pattern: &Hir) -> Option<Members> {
    let add = |members: Members, byte: u8| members | only(byte);
    match pattern.kind() {
        HirKind::Literal(literal) if literal.0.len() == 1 => Some(only(literal.0[0])),
        HirKind::Class(Class::Bytes(class)) => {
            Some(class.iter().flat_map(|range| range.start()..=range.end()).fold(0, add))
        }
        HirKind::Class(Class::Unicode(class)) => {
            let ascii = class.iter().flat_map(|range| range.start()..=range.end().min('\x7f'));
            Some(ascii.map(|character| character as u8).fold(0, add))
        }
        _ => None,
    }
}

fn only(byte: u8) -> Members {
    Members::checked_shl(1, byte.into()).unwrap_or(0)
}
