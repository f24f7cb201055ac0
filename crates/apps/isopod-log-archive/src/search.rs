//! The selection of the newest lines that a query matches.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io::{self, Write};
use std::sync::Arc;

use isopod_base::times::Timestamp;
use memchr::{memchr, memchr_iter, memrchr};
use regex::bytes::{Regex, RegexBuilder};

use crate::block::Stored;
use crate::filter::Required;
use crate::sieve::Sieve;
use crate::{CUT_NOTICE, Mask, Source, UnknownFormat, frames};

/// The texts of one search's result. Older matches give way.
const TEXT_BYTES_MAX: usize = 8 << 20;
/// A regular expression finds a text of this length faster than a [`Sieve`] does.
const WORD_BYTES_MIN: usize = 3;

/// A text or a regular expression that a line must contain.
#[derive(Clone, Debug)]
pub struct Pattern {
    regex: Regex,
    /// The same with its flags, in the syntax of [`Self::regex`].
    source: String,
    required: Required,
    sieve: Option<Sieve>,
    /// Whether it may have an anchor for the whole text, and so must be given each line alone.
    needs_single_lines: bool,
}

/// The lines to look for.
#[derive(Clone, Default)]
pub struct Query {
    /// The pattern, unless any line will do.
    pub pattern: Option<Pattern>,
    /// The services, or none for all.
    pub services: Vec<String>,
    /// The only release.
    pub release: Option<u64>,
    /// The earliest time.
    pub since: Option<Timestamp>,
    /// The latest time.
    pub until: Option<Timestamp>,
    /// The IDs of containers to leave out.
    pub skipped_ids: BTreeSet<String>,
    /// The number of newest matches, or `None` for as many as fit.
    pub limit: Option<usize>,
    /// It is applied before the pattern, so that a search cannot test a guess at a secret.
    pub mask: Mask,
}

/// A line that was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Match {
    /// Its origin.
    pub source: Arc<Source>,
    /// The time at which it was printed.
    pub time: Timestamp,
    /// Whether it went to standard error.
    pub is_stderr: bool,
    /// The text without its line feed.
    pub text: Vec<u8>,
    /// The numbers of its segment, block and line, which order the lines of one instant.
    place: [usize; 3],
}

/// The result of a search.
#[derive(Debug, Default)]
pub struct Matches {
    /// The lines, the oldest first once [`Self::finish`] was called.
    pub lines: Vec<Match>,
    /// The time of the newest match that was left out. Older lines need no look.
    pub cut_at: Option<Timestamp>,
}

impl Pattern {
    /// Returns the pattern of a text.
    ///
    /// # Errors
    /// Fails if the text is too long.
    pub fn literal(text: &str, ignores_case: bool) -> Result<Self, regex::Error> {
        let mut builder = RegexBuilder::new(&regex::escape(text));
        let regex = builder.case_insensitive(ignores_case).unicode(!text.is_ascii()).build()?;
        let flags = match (ignores_case, text.is_ascii()) {
            (true, true) => "(?i-u)",
            (true, false) => "(?i)",
            (false, _) => "",
        };
        Ok(Self::new(regex, flags, false))
    }

    /// Reads a regular expression, in the syntax of the crate `regex`.
    ///
    /// # Errors
    /// Fails if it is invalid or too large.
    pub fn regex(text: &str, ignores_case: bool) -> Result<Self, regex::Error> {
        let mut builder = RegexBuilder::new(text);
        let regex = builder.case_insensitive(ignores_case).multi_line(true).build()?;
        // After `(?-m)`, `^` and `$` are such anchors too. A wrong guess costs only time.
        let may_clear_flag = text.contains("(?") && text.contains('-');
        let needs_single_lines = may_clear_flag || text.contains(r"\A") || text.contains(r"\z");
        Ok(Self::new(regex, if ignores_case { "(?i)" } else { "" }, needs_single_lines))
    }

    /// Returns a regular expression that selects at least the lines that match once they are masked, if
    /// there is one. A node has no masks, and sends only those lines.
    ///
    /// The pattern itself will not do. `s3c|stored KEY` would find a line only if the value has `s3c`.
    #[must_use]
    pub fn for_unmasked_lines(&self, mask: &Mask) -> Option<String> {
        // Only a mask without values cannot produce the empty text.
        if !mask.may_produce(b"") {
            return Some(self.source.clone());
        }

        let escape = |byte: &u8| match byte.is_ascii_alphanumeric() {
            true => char::from(*byte).to_string(),
            false => format!("\\x{byte:02x}"),
        };
        let texts = self.required.alternatives(&|text| !mask.may_produce(text))?;
        let branches = texts.into_iter().map(|text| String::from_iter(text.iter().map(escape)));
        Some(format!("(?i-u){}", Vec::from_iter(branches).join("|")))
    }

    fn new(regex: Regex, flags: &str, needs_single_lines: bool) -> Self {
        let source = format!("{flags}{}", regex.as_str());
        let parsed = regex_syntax::ParserBuilder::new().utf8(false).build().parse(&source);
        let required = parsed.as_ref().map_or(Required::NOTHING, Required::of);
        let has_word = required.alternatives(&|text| text.len() >= WORD_BYTES_MIN).is_some();
        let sieve = parsed.ok().filter(|_| !has_word).as_ref().and_then(Sieve::of);
        Self { regex, source, required, sieve, needs_single_lines }
    }
}

impl Query {
    /// Reports whether it wants a service's lines.
    #[must_use]
    pub fn has_service(&self, name: &str) -> bool {
        self.services.is_empty() || self.services.iter().any(|service| service == name)
    }

    fn has_source(&self, source: &Source) -> bool {
        self.has_service(&source.service)
            && self.release.is_none_or(|release| source.release == Some(release))
            && !self.skipped_ids.contains(&source.id)
    }

    fn overlaps(&self, earliest: Timestamp, latest: Timestamp) -> bool {
        self.since.is_none_or(|since| latest >= since)
            && self.until.is_none_or(|until| earliest <= until)
    }

    fn is_match(&self, line: &[u8]) -> bool {
        self.pattern.as_ref().is_none_or(|pattern| pattern.regex.is_match(line))
    }

    /// Returns the lines of a text that match, each with its index.
    fn matching_lines<'a>(&self, text: &'a [u8]) -> Vec<(usize, &'a [u8])> {
        let mut lines = Vec::new();
        let pattern = self.pattern.as_ref().filter(|pattern| !pattern.needs_single_lines);
        let mut skipper = pattern.map(|pattern| &pattern.regex);
        let sieve = self.pattern.as_ref().and_then(|pattern| pattern.sieve.as_ref());
        let (mut rest, mut index) = (text, 0);
        while !rest.is_empty() {
            // One search over many lines is far quicker than one for each.
            let candidate = match (sieve, skipper) {
                (Some(sieve), _) => sieve.find(rest),
                (None, Some(regex)) => regex.find(rest).map(|found| {
                    // A pattern that runs past the ends of lines would read the rest again and again.
                    skipper = skipper.filter(|_| !found.as_bytes().contains(&b'\n'));
                    found.start()
                }),
                (None, None) => Some(0),
            };
            let Some(offset) = candidate else { break };
            let start = memrchr(b'\n', &rest[..offset]).map_or(0, |end| end + 1);
            index += memchr_iter(b'\n', &rest[..start]).count();
            rest = &rest[start..];

            let Some(end) = memchr(b'\n', rest) else { break };
            if self.is_match(&rest[..end]) {
                lines.push((index, &rest[..end]));
            }
            (rest, index) = (&rest[end + 1..], index + 1);
        }
        lines
    }
}

impl Matches {
    /// Adds the matches in the bytes of a segment. `number` is larger for a service's later ones.
    pub fn add_segment(&mut self, bytes: &[u8], number: usize, query: &Query) {
        let payloads = Vec::from_iter(frames::decode(bytes));
        for (index, payload) in payloads.into_iter().enumerate().rev() {
            // A block with a right checksum is readable, unless someone has forged it.
            if let Some(block) = Stored::decode(payload) {
                self.add_block(block, [number, index], query);
            }
        }
    }

    fn add_block(&mut self, block: Stored<'_>, place: [usize; 2], query: &Query) -> Option<()> {
        let time_of = |nanos: i64| Timestamp::from_nanos(nanos.into());
        let latest = time_of(block.head.latest_ns);
        // The filter knows the text as it was stored, without the masks of this search.
        let may_have =
            |text: &[u8]| block.filters.may_contain(text) || query.mask.may_produce(text);
        let may_match = |pattern: &Pattern| pattern.required.is_met(&may_have);
        let is_wanted = query.has_source(&block.head.source)
            && query.overlaps(time_of(block.head.earliest_ns), latest)
            && Some(latest) >= self.cut_at
            && query.pattern.as_ref().is_none_or(may_match);
        if !is_wanted {
            return None;
        }

        let stored = block.text()?;
        let text = query.mask.apply(&stored);
        let lines = query.matching_lines(&text);
        lines.first()?;
        let stamps = block.stamps()?;
        let source = Arc::new(block.head.source);
        for (index, line) in lines {
            let (time_ns, is_stderr) = *stamps.get(index)?;
            let place = [place[0], place[1], index];
            self.add(&source, (time_of(time_ns), is_stderr), line, place, query);
        }
        self.cut(query);
        Some(())
    }

    /// Adds the matches in a text for [`crate::parse`]. `release_at` gives the release of a time.
    ///
    /// # Errors
    /// Fails if the text has another format.
    pub fn add_text(
        &mut self,
        text: &[u8],
        release_at: impl Fn(Timestamp) -> Option<u64>,
        query: &Query,
    ) -> Result<(), UnknownFormat> {
        for (index, line) in crate::parse(text)?.into_iter().enumerate() {
            if line.text == CUT_NOTICE.as_bytes() {
                let is_relevant = query.has_service(line.service) && Some(line.time) >= query.since;
                let time = query.until.map_or(line.time, |until| until.min(line.time));
                self.cut_at = self.cut_at.max(is_relevant.then_some(time));
                continue;
            }
            let source = Arc::new(Source {
                service: line.service.to_owned(),
                container: line.container.to_owned(),
                id: String::new(),
                release: release_at(line.time),
            });
            let masked = query.mask.apply(line.text);
            if query.has_source(&source) && query.is_match(&masked) {
                self.add(&source, (line.time, line.is_stderr), &masked, [0, 0, index], query);
            }
        }
        Ok(())
    }

    /// Adds a line that is masked and has matched, if its time is wanted.
    fn add(
        &mut self,
        source: &Arc<Source>,
        (time, is_stderr): (Timestamp, bool),
        line: &[u8],
        place: [usize; 3],
        query: &Query,
    ) {
        if !query.overlaps(time, time) || Some(time) < self.cut_at {
            return;
        }
        let source = Arc::clone(source);
        self.lines.push(Match { source, time, is_stderr, text: line.to_vec(), place });
    }

    /// Adds the result of a search in other segments.
    pub(crate) fn merge(&mut self, other: Self) {
        self.lines.extend(other.lines);
        self.cut_at = self.cut_at.max(other.cut_at);
    }

    /// Applies the limits, and sorts the lines.
    #[must_use]
    pub fn finish(mut self, query: &Query) -> Self {
        // One part of a search may have been cut where another still has lines.
        self.lines.retain(|line| Some(line.time) >= self.cut_at);
        self.cut(query);
        self.lines.reverse();
        self
    }

    /// Appends the finished matches of one service as text for [`crate::parse`]. If it has more, the text
    /// begins with [`CUT_NOTICE`].
    ///
    /// # Errors
    /// Fails without memory.
    pub fn write_text(self, service: &str, text: &mut Vec<u8>) -> io::Result<()> {
        if let Some(time) = self.cut_at {
            text.extend(crate::header(service, service).bytes());
            writeln!(text, "{} stderr {CUT_NOTICE}", time.rfc3339_nanos())?;
        }

        let mut source = None;
        for line in self.lines {
            if source.as_ref() != Some(&line.source) {
                text.extend(crate::header(&line.source.service, &line.source.container).bytes());
            }
            let stream = if line.is_stderr { "stderr" } else { "stdout" };
            write!(text, "{} {stream} ", line.time.rfc3339_nanos())?;
            text.extend(line.text);
            text.push(b'\n');
            source = Some(line.source);
        }
        Ok(())
    }

    /// Keeps the newest lines that fit, the newest first.
    fn cut(&mut self, query: &Query) {
        self.lines.sort_by_key(|line| Reverse((line.time, line.place)));
        let mut bytes = 0;
        let fitting =
            self.lines.iter().take(query.limit.unwrap_or(usize::MAX)).take_while(|line| {
                bytes += line.text.len() + size_of::<Match>();
                bytes <= TEXT_BYTES_MAX
            });
        let count = fitting.count();
        self.cut_at = self.cut_at.max(self.lines.get(count).map(|line| line.time));
        self.lines.truncate(count);
    }
}
