//! Matching by automata of `regex-automata`.
//!
//! They prefer the first alternative; POSIX wants the longest match. Both begin at the same place,
//! the leftmost one where anything matches. So the place is found first, and then, where the two
//! can differ, a lazily built automaton that knows no preference finds the longest end from there.

use std::cell::RefCell;

use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::meta;
use regex_automata::nfa::thompson::{self, NFA};
use regex_automata::util::captures::Captures;
use regex_automata::{Anchored, Input, MatchKind};
use regex_syntax::hir::{
    Capture, Class, ClassBytes, ClassBytesRange, ClassUnicode, ClassUnicodeRange, Hir, Look,
    Repetition,
};

use crate::Span;
use crate::ast::{Assert, Ast, Greed, Node};
use crate::class::Set;
use crate::error::Error;

/// The largest automaton, in bytes of memory.
const SIZE_MAX: usize = 64 << 20;

/// A compiled expression that is matched without backtracking.
#[derive(Debug)]
pub(crate) struct Automaton {
    /// The matcher that finds where a match begins.
    leftmost: meta::Regex,
    /// The matcher that finds the longest match's end, where greedy matching may fall short.
    longest: Option<Longest>,
    /// The matchers that find the groups within the longest match.
    whole: Option<Whole>,
}

/// The expression, anchored to end where the longest match does.
#[derive(Debug)]
struct Whole {
    /// The variant that ends at the end of the text.
    at_end: meta::Regex,
    /// The variant that ends one byte earlier, for assertions that must see the byte after the
    /// match.
    before_last: Option<meta::Regex>,
}

/// A lazy DFA that prefers no alternative, and so runs on to the longest match.
#[derive(Debug)]
struct Longest {
    dfa: DFA,
    /// The states that have been built so far.
    cache: RefCell<Cache>,
}

impl Automaton {
    /// Compiles an expression, with POSIX's longest-match rule if `longest`.
    pub(crate) fn new(ast: &Ast, utf8: bool, longest: bool) -> Result<Self, Error> {
        let hir = hir(&ast.root, utf8);
        let leftmost = build(&hir)?;
        if !longest || ast.root.greedy_is_longest() {
            return Ok(Self { leftmost, longest: None, whole: None });
        }

        let config = thompson::Config::new().utf8(false).nfa_size_limit(Some(SIZE_MAX));
        let nfa = thompson::Compiler::new().configure(config.clone()).build_from_hir(&hir);
        let whole = if ast.groups == 0 { None } else { Some(Whole::new(ast, &hir)?) };
        Ok(Self { leftmost, longest: Some(Longest::new(nfa.map_err(too_big)?)?), whole })
    }

    pub(crate) fn is_match(&self, text: &[u8]) -> bool {
        self.leftmost.is_match(text)
    }

    /// Returns the earliest position at which a match ends.
    pub(crate) fn first_end(&self, text: &[u8], start: usize) -> Option<usize> {
        let input = Input::new(text).range(start..).earliest(true);
        self.leftmost.search_half(&input).map(|half| half.offset())
    }

    /// Finds the first match from `start` on.
    pub(crate) fn find_at(&self, text: &[u8], start: usize) -> Option<Span> {
        let found = self.leftmost.search(&Input::new(text).range(start..))?;
        let end = match &self.longest {
            Some(longest) => longest.end(text, found.start()).unwrap_or(found.end()),
            None => found.end(),
        };
        Some((found.start(), end))
    }

    /// Finds the first match from `start` on, with its groups.
    pub(crate) fn groups_at(&self, text: &[u8], start: usize) -> Option<Vec<Option<Span>>> {
        if self.longest.is_none() {
            return groups(&self.leftmost, &Input::new(text).range(start..));
        }

        // Find the longest match, and then match again on the text cut off at its end.
        let (first, end) = self.find_at(text, start)?;
        let mut groups = match &self.whole {
            None => vec![None],
            Some(Whole { before_last: Some(regex), .. }) if end < text.len() => {
                groups(regex, &Input::new(&text[..=end]).range(first..).anchored(Anchored::Yes))?
            }
            Some(Whole { at_end, .. }) => {
                groups(at_end, &Input::new(&text[..end]).range(first..).anchored(Anchored::Yes))?
            }
        };
        groups[0] = Some((first, end));
        Some(groups)
    }
}

impl Whole {
    fn new(ast: &Ast, hir: &Hir) -> Result<Self, Error> {
        let looks = ast.root.any(&|node| matches!(node, Node::Assert(_)));
        let any = || Hir::class(Class::Bytes(ClassBytes::new([ClassBytesRange::new(0, u8::MAX)])));
        let ending = |more: Option<Hir>| {
            let parts = std::iter::once(hir.clone()).chain(more).chain([Hir::look(Look::End)]);
            build(&Hir::concat(parts.collect()))
        };
        Ok(Self {
            at_end: ending(None)?,
            before_last: looks.then(|| ending(Some(any()))).transpose()?,
        })
    }
}

fn groups(regex: &meta::Regex, input: &Input<'_>) -> Option<Vec<Option<Span>>> {
    let mut captures = regex.create_captures();
    regex.search_captures(input, &mut captures);
    spans(&captures)
}

fn spans(captures: &Captures) -> Option<Vec<Option<Span>>> {
    captures
        .is_match()
        .then(|| captures.iter().map(|span| span.map(|span| (span.start, span.end))).collect())
}

impl Longest {
    fn new(nfa: NFA) -> Result<Self, Error> {
        let config = DFA::config()
            .match_kind(MatchKind::All)
            .cache_capacity(8 << 20)
            .skip_cache_capacity_check(true);
        let dfa = DFA::builder().configure(config).build_from_nfa(nfa).map_err(too_big)?;
        let cache = RefCell::new(dfa.create_cache());
        Ok(Self { dfa, cache })
    }

    /// Returns the end of the longest match that begins at `start`.
    fn end(&self, text: &[u8], start: usize) -> Option<usize> {
        let input = Input::new(text).range(start..).anchored(Anchored::Yes);
        let found = self.dfa.try_search_fwd(&mut self.cache.borrow_mut(), &input);
        found.ok().flatten().map(|half| half.offset())
    }
}

fn build(hir: &Hir) -> Result<meta::Regex, Error> {
    let config = meta::Config::new().utf8_empty(false).nfa_size_limit(Some(SIZE_MAX));
    meta::Builder::new().configure(config).build_from_hir(hir).map_err(too_big)
}

fn too_big<E>(_: E) -> Error {
    Error::new(0, "Regular expression too big")
}

/// Translates a tree into `regex-syntax`'s representation.
fn hir(node: &Node, utf8: bool) -> Hir {
    match node {
        Node::Empty => Hir::empty(),
        Node::Byte(byte) => Hir::literal([*byte]),
        Node::Set(set) => Hir::class(class(set, utf8)),
        Node::Assert(assert) => Hir::look(look(*assert)),
        Node::Group(index, node) => {
            Hir::capture(Capture { index: *index, name: None, sub: Box::new(hir(node, utf8)) })
        }
        Node::Concat(nodes) => Hir::concat(nodes.iter().map(|node| hir(node, utf8)).collect()),
        Node::Alternate(nodes) => {
            Hir::alternation(nodes.iter().map(|node| hir(node, utf8)).collect())
        }
        Node::Repeat { node, min, max, greed } => Hir::repetition(Repetition {
            min: *min,
            max: *max,
            greedy: *greed == Greed::Greedy,
            sub: Box::new(hir(node, utf8)),
        }),
        Node::Backref { .. } | Node::Look { .. } | Node::Atomic(_) | Node::Keep => {
            unreachable!("left to the program that backtracks")
        }
    }
}

/// Translates a set into a class of characters, or else of bytes.
fn class(set: &Set, utf8: bool) -> Class {
    if utf8 {
        let ranges = set.ranges().iter().filter_map(|&(first, last)| {
            // Surrogates are not characters, so move each end of the range out of them.
            let first = char::from_u32(first).unwrap_or('\u{e000}');
            let last = char::from_u32(last).unwrap_or('\u{d7ff}');
            (first <= last).then(|| ClassUnicodeRange::new(first, last))
        });
        return Class::Unicode(ClassUnicode::new(ranges));
    }

    let byte = |code: u32| u8::try_from(code).unwrap_or(u8::MAX);
    let ranges = set.ranges().iter().map(|&(a, b)| ClassBytesRange::new(byte(a), byte(b)));
    Class::Bytes(ClassBytes::new(ranges))
}

fn look(assert: Assert) -> Look {
    match assert {
        Assert::TextStart => Look::Start,
        Assert::TextEnd => Look::End,
        Assert::LineStart => Look::StartLF,
        Assert::LineEnd => Look::EndLF,
        Assert::WordBoundary => Look::WordAscii,
        Assert::NotWordBoundary => Look::WordAsciiNegate,
        Assert::WordStart => Look::WordStartAscii,
        Assert::WordEnd => Look::WordEndAscii,
        Assert::NotWordBefore => Look::WordStartHalfAscii,
        Assert::NotWordAfter => Look::WordEndHalfAscii,
        Assert::TextEndNewline => unreachable!("left to the program that backtracks"),
    }
}
