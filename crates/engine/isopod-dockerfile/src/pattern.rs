//! Patterns of names: Go's `filepath.Match`, `.dockerignore`, and shell patterns of `${x#pat}`.
//!
//! Matched by following all possibilities at once, so that no pattern takes more time than its
//! length times the name's.

/// A pattern that cannot be understood.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("syntax error in pattern {pattern:?}: {reason}")]
pub struct PatternError {
    /// The pattern.
    pub pattern: String,
    /// The fault.
    pub reason: &'static str,
}

/// A compiled pattern.
#[derive(Debug, Clone)]
pub struct Pattern {
    nodes: Vec<Node>,
}

#[derive(Debug, Clone)]
enum Node {
    One(char),
    NotSlash,
    Any,
    Class {
        negated: bool,
        ranges: Vec<(char, char)>,
    },
    /// Go on here and there.
    Split(usize, usize),
}

impl Pattern {
    /// A pattern as `filepath.Match` of Go takes it: `*` and `?` do not match `/`.
    pub fn glob(text: &str) -> Result<Self, PatternError> {
        compile(text, Style::Glob)
    }

    /// A pattern of `.dockerignore`: `**` matches any number of directories.
    pub fn ignore(text: &str) -> Result<Self, PatternError> {
        compile(text, Style::Ignore)
    }

    /// A shell pattern: `*` and `?` match everything.
    pub fn shell(text: &str) -> Result<Self, PatternError> {
        compile(text, Style::Shell)
    }

    /// Whether all of `text` matches.
    #[must_use]
    pub fn matches(&self, text: &str) -> bool {
        let mut run = Run::new(self);
        for c in text.chars() {
            if !run.step(self, c) {
                return false;
            }
        }
        run.accepts(self)
    }

    /// Lengths in bytes of the beginnings of `text` that match, ascending.
    #[must_use]
    pub fn prefixes(&self, text: &str) -> Vec<usize> {
        let mut run = Run::new(self);
        let mut found = Vec::new();
        if run.accepts(self) {
            found.push(0);
        }
        for (at, c) in text.char_indices() {
            if !run.step(self, c) {
                break;
            }
            if run.accepts(self) {
                found.push(at + c.len_utf8());
            }
        }
        found
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Style {
    Glob,
    Ignore,
    Shell,
}

fn compile(text: &str, style: Style) -> Result<Pattern, PatternError> {
    let bad = |reason| PatternError { pattern: text.to_owned(), reason };
    let mut nodes = Vec::new();
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '*' => {
                let mut deep = style == Style::Shell;
                if style == Style::Ignore && chars.peek() == Some(&'*') {
                    while chars.peek() == Some(&'*') {
                        chars.next();
                    }
                    deep = true;
                    if chars.peek() == Some(&'/') {
                        chars.next();
                        // (.*/)?
                        let start = nodes.len();
                        nodes.push(Node::Split(start + 1, start + 4));
                        nodes.push(Node::Split(start + 2, start + 3));
                        nodes.push(Node::Any);
                        nodes.push(Node::One('/'));
                        continue;
                    }
                    if chars.peek().is_some() {
                        // (.*/)? before the rest of the name
                        let start = nodes.len();
                        nodes.push(Node::Split(start + 1, start + 4));
                        nodes.push(Node::Split(start + 2, start + 3));
                        nodes.push(Node::Any);
                        nodes.push(Node::One('/'));
                        let start = nodes.len();
                        nodes.push(Node::Split(start + 1, start + 2));
                        nodes.push(Node::NotSlash);
                        continue;
                    }
                }
                let start = nodes.len();
                nodes.push(Node::Split(start + 1, start + 2));
                nodes.push(if deep { Node::Any } else { Node::NotSlash });
            }
            '?' => {
                nodes.push(if style == Style::Shell { Node::Any } else { Node::NotSlash });
            }
            '[' if style != Style::Shell => {
                nodes.push(class(&mut chars).map_err(bad)?);
            }
            '\\' => {
                let next = chars.next().ok_or_else(|| bad("it ends in a backslash"))?;
                nodes.push(Node::One(next));
            }
            other => nodes.push(Node::One(other)),
        }
    }
    Ok(Pattern { nodes })
}

/// Reads a class such as `[a-z]` or `[^a]`, after its bracket. Unlike in a shell, `!` does not
/// negate it, either in Go's `filepath.Match` or in moby/patternmatcher.
fn class(chars: &mut std::iter::Peekable<std::str::Chars<'_>>) -> Result<Node, &'static str> {
    const OPEN: &str = "a [ is not closed";
    let negated = chars.next_if_eq(&'^').is_some();

    let mut ranges = Vec::new();
    while ranges.is_empty() || chars.next_if_eq(&']').is_none() {
        let low = class_member(chars).ok_or(OPEN)?;
        let mut ahead = chars.clone();
        let is_range = ahead.next() == Some('-') && ahead.next() != Some(']');
        let high = if is_range {
            chars.next();
            class_member(chars).ok_or(OPEN)?
        } else {
            low
        };
        ranges.push((low, high));
    }
    Ok(Node::Class { negated, ranges })
}

/// Reads a character of a class, which may be escaped.
fn class_member(chars: &mut impl Iterator<Item = char>) -> Option<char> {
    match chars.next()? {
        '\\' => chars.next(),
        other => Some(other),
    }
}

/// The places in a pattern where a name may be.
struct Run {
    at: Vec<bool>,
}

impl Run {
    fn new(pattern: &Pattern) -> Self {
        let mut run = Self { at: vec![false; pattern.nodes.len() + 1] };
        add(&mut run.at, &pattern.nodes, 0);
        run
    }

    fn accepts(&self, pattern: &Pattern) -> bool {
        self.at[pattern.nodes.len()]
    }

    /// Takes one character; whether there is any hope left.
    fn step(&mut self, pattern: &Pattern, c: char) -> bool {
        let mut next = vec![false; self.at.len()];
        let mut alive = false;
        for (index, node) in pattern.nodes.iter().enumerate() {
            if !self.at[index] {
                continue;
            }
            let fits = match node {
                Node::One(one) => *one == c,
                Node::NotSlash => c != '/',
                Node::Any => true,
                // As in Go, a class can match a slash.
                Node::Class { negated, ranges } => {
                    ranges.iter().any(|&(low, high)| low <= c && c <= high) != *negated
                }
                Node::Split(..) => false,
            };
            if fits {
                alive = true;
                let to = if repeats(&pattern.nodes, index) { index - 1 } else { index + 1 };
                add(&mut next, &pattern.nodes, to);
            }
        }
        self.at = next;
        alive
    }
}

/// Whether the node is what a split just before it repeats.
fn repeats(nodes: &[Node], index: usize) -> bool {
    index > 0
        && matches!(nodes[index], Node::Any | Node::NotSlash)
        && matches!(nodes[index - 1], Node::Split(body, after) if body == index && after == index + 1)
}

fn add(at: &mut [bool], nodes: &[Node], index: usize) {
    if at[index] {
        return;
    }
    at[index] = true;
    if let Some(Node::Split(one, other)) = nodes.get(index) {
        add(at, nodes, *one);
        add(at, nodes, *other);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn globs() {
        for (pattern, text, expected) in [
            ("*.go", "a.go", true),
            ("*.go", "a/b.go", false),
            ("a?c", "abc", true),
            ("a?c", "a/c", false),
            ("[a-c]x", "bx", true),
            ("[^a-c]x", "bx", false),
            ("[^a-c]x", "dx", true),
            ("\\*", "*", true),
            ("a*b*c", "aXbYc", true),
            ("a*b*c", "aXbY", false),
            ("", "", true),
            ("*", "", true),
        ] {
            let compiled = Pattern::glob(pattern).expect(pattern);
            assert_eq!(compiled.matches(text), expected, "{pattern} {text}");
        }
        assert!(Pattern::glob("[a").is_err());
        assert!(Pattern::glob("a\\").is_err());
    }

    #[test]
    fn classes_are_those_of_go() {
        for (pattern, text, expected) in [
            ("[!a]", "a", true),
            ("[!a]", "!", true),
            ("[!a]", "b", false),
            ("[a\\-c]", "-", true),
            ("[a\\-c]", "b", false),
            ("[\\]a]", "]", true),
            ("[a-cx-z]", "y", true),
            ("a[^x]b", "a/b", true),
        ] {
            for compile in [Pattern::glob, Pattern::ignore] {
                let compiled = compile(pattern).expect(pattern);
                assert_eq!(compiled.matches(text), expected, "{pattern} {text}");
            }
        }
    }

    #[test]
    fn deep_patterns() {
        for (pattern, text, expected) in [
            ("**/x", "x", true),
            ("**/x", "a/b/x", true),
            ("**/x", "ax", false),
            ("a/**", "a/b/c", true),
            ("a/**", "a", false),
            ("a/**/b", "a/b", true),
            ("a/**/b", "a/x/y/b", true),
            ("**", "a/b", true),
            ("**.md", "a/b.md", true),
            ("*/x", "a/b/x", false),
            ("a/*/x", "a/b/x", true),
        ] {
            let compiled = Pattern::ignore(pattern).expect(pattern);
            assert_eq!(compiled.matches(text), expected, "{pattern} {text}");
        }
    }

    #[test]
    fn prefixes_of_shell_patterns() {
        let pattern = Pattern::shell("*/").expect("valid");
        assert_eq!(pattern.prefixes("a/b/c"), [2, 4]);
        // Takes no exponential time.
        let many = Pattern::shell(&"*a".repeat(50)).expect("valid");
        assert!(!many.matches(&"a".repeat(49)));
    }
}
