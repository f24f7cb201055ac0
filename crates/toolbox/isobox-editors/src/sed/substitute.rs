//! `s`: the replacement of matches.

use isobox_applet::{Error, Result};
use isobox_regex::{Regex, Span};

use super::script::{Case, Part, Substitute};

/// Returns the substituted text, or `None` if nothing matched.
pub(crate) fn apply(
    substitute: &Substitute,
    regex: &Regex,
    text: &[u8],
    utf8: bool,
) -> Result<Option<Vec<u8>>> {
    let plain = match substitute.replacement.as_slice() {
        [] => Some(&[][..]),
        [Part::Text(text)] => Some(text.as_slice()),
        _ => None,
    };
    // Capturing groups is slower, so do it only if the replacement uses one.
    let needs_groups =
        substitute.replacement.iter().any(|part| matches!(part, Part::Group(group) if *group > 0));

    let mut result = Vec::new();
    let mut copied = 0;
    let mut at = 0;
    let mut count = 0;
    let mut replaced = false;
    let mut previous_end = None;

    while at <= text.len() {
        let found = match needs_groups {
            true => regex.groups_at(text, at).map(|groups| groups.and_then(whole)),
            false => regex.find_at(text, at).map(|span| span.map(|span| (span, Vec::new()))),
        };
        let found = found.map_err(|error| Error::message(error.to_string()))?;
        let Some((span @ (start, end), groups)) = found else { break };
        // An empty match directly after another match does not count.
        if start == end && previous_end == Some(start) {
            at = start + character_length(text, start, utf8);
            continue;
        }

        count += 1;
        previous_end = Some(end);
        if count >= substitute.first {
            result.extend_from_slice(&text[copied..start]);
            match plain {
                Some(plain) => result.extend_from_slice(plain),
                None => replace(&substitute.replacement, text, span, &groups, &mut result),
            }
            copied = end;
            replaced = true;
            if !substitute.global {
                break;
            }
        }

        at = if start == end { end + character_length(text, end, utf8) } else { end };
    }

    if !replaced {
        return Ok(None);
    }
    result.extend_from_slice(&text[copied..]);
    Ok(Some(result))
}

fn whole(groups: Vec<Option<Span>>) -> Option<(Span, Vec<Option<Span>>)> {
    let span = groups.first().copied().flatten()?;
    Some((span, groups))
}

fn character_length(text: &[u8], at: usize, utf8: bool) -> usize {
    if !utf8 {
        return 1;
    }
    let more = text.get(at + 1..).unwrap_or_default();
    1 + more.iter().take_while(|&&byte| (0x80..0xc0).contains(&byte)).count()
}

/// Appends the replacement for one match.
fn replace(parts: &[Part], text: &[u8], span: Span, groups: &[Option<Span>], result: &mut Vec<u8>) {
    let mut case = None;
    let mut next = None;
    for part in parts {
        let piece = match part {
            Part::Text(text) => text.as_slice(),
            Part::Group(0) => &text[span.0..span.1],
            Part::Group(group) => match groups.get(*group).copied().flatten() {
                Some((start, end)) => &text[start..end],
                None => continue,
            },
            Part::Case(Case::End) => {
                (case, next) = (None, None);
                continue;
            }
            Part::Case(one @ (Case::NextUpper | Case::NextLower)) => {
                next = Some(*one);
                continue;
            }
            Part::Case(all) => {
                case = Some(*all);
                continue;
            }
        };

        if case.is_none() && next.is_none() {
            result.extend_from_slice(piece);
        } else {
            convert(piece, case, &mut next, result);
        }
    }
}

fn convert(piece: &[u8], case: Option<Case>, next: &mut Option<Case>, result: &mut Vec<u8>) {
    for chunk in piece.utf8_chunks() {
        for character in chunk.valid().chars() {
            let text = match next.take().or(case) {
                Some(Case::Upper | Case::NextUpper) => character.to_uppercase().to_string(),
                Some(Case::Lower | Case::NextLower) => character.to_lowercase().to_string(),
                _ => character.to_string(),
            };
            result.extend_from_slice(text.as_bytes());
        }
        result.extend_from_slice(chunk.invalid());
    }
}
