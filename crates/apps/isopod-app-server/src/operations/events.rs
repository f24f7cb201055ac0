//! An operation's events: JSON lines that one worker at a time appends, and any client reads.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::Stream;
use isopod_app_api::{Code, Event, EventKind, Problem, Verdict};

use super::{EVENTS_FILE, Stored};
use crate::LIMITS;

/// An idle stream gets an empty line this often, by which both ends notice a dead connection.
const HEARTBEAT: Duration = Duration::from_secs(15);
const POLL_MIN: Duration = Duration::from_millis(1);
const POLL_MAX: Duration = Duration::from_millis(50);

/// The right to append events.
pub(crate) struct Writer {
    file: File,
    count: u64,
    bytes: usize,
    has_gap: bool,
    /// The workers that have taken the operation so far.
    pub(crate) starts: usize,
    pub(crate) verdict: Option<Verdict>,
}

impl Writer {
    /// Waits until no other process writes. Blocks.
    pub(crate) fn lock(stored: &Stored) -> io::Result<Self> {
        let mut file =
            File::options().read(true).append(true).open(stored.path.join(EVENTS_FILE))?;
        file.lock()?;

        // A writer that was killed may have left half of a line, which no reader has passed on.
        let lines = complete_lines(&mut file, 0)?;
        file.set_len(lines.len() as u64)?;
        let events = parse(&lines)?;
        Ok(Self {
            file,
            count: events.len() as u64,
            bytes: lines.len(),
            has_gap: events.iter().any(|it| it.kind == EventKind::Gap),
            starts: events.iter().filter(|it| it.kind == EventKind::Started).count(),
            verdict: events.into_iter().find_map(|it| it.verdict),
        })
    }

    /// Appends an event. Past the limit, only the starts of workers are still kept.
    pub(crate) fn push(&mut self, kind: EventKind, text: &str) -> io::Result<()> {
        let fits = !self.has_gap && self.bytes + text.len() <= LIMITS.event_bytes;
        if fits || kind == EventKind::Started {
            return self.append(kind, text, None);
        }
        if std::mem::replace(&mut self.has_gap, true) {
            return Ok(());
        }
        let text = format!(
            "the output is over {} KiB, and the rest is not shown",
            LIMITS.event_bytes >> 10
        );
        self.append(EventKind::Gap, &text, None)
    }

    /// Appends the last event, and ends the operation. That frees room if the event has none.
    pub(crate) fn finish(&mut self, stored: &Stored, verdict: &Verdict) -> io::Result<()> {
        let appended = self.append(EventKind::Verdict, "", Some(verdict));
        stored.end()?;
        appended.or_else(|_| self.append(EventKind::Verdict, "", Some(verdict)))
    }

    fn append(&mut self, kind: EventKind, text: &str, verdict: Option<&Verdict>) -> io::Result<()> {
        let event = Event {
            number: self.count + 1,
            kind,
            text: text.to_owned(),
            verdict: verdict.cloned(),
        };
        let line = line_of(&event);
        if let Err(error) = self.file.write_all(&line) {
            self.file.set_len(self.bytes as u64)?;
            return Err(error);
        }
        self.count += 1;
        self.bytes += line.len();
        Ok(())
    }
}

/// Returns an operation's verdict, once it has one.
pub(crate) fn verdict(stored: &Stored) -> io::Result<Option<Verdict>> {
    let lines = complete_lines(&mut File::open(stored.path.join(EVENTS_FILE))?, 0)?;
    Ok(parse(&lines)?.pop().and_then(|last| last.verdict))
}

/// Returns the lines of the events after a number, up to the verdict.
pub(crate) fn follow(
    stored: Stored,
    after: u64,
) -> io::Result<impl Stream<Item = io::Result<Bytes>>> {
    let file = File::open(stored.path.join(EVENTS_FILE))?;
    let reader =
        Reader { _attached: stored.attach()?, stored, file, offset: 0, after, has_ended: false };
    Ok(futures_util::stream::try_unfold(reader, |mut reader| async move {
        Ok(reader.next().await?.map(|lines| (lines, reader)))
    }))
}

struct Reader {
    stored: Stored,
    _attached: File,
    file: File,
    offset: u64,
    after: u64,
    has_ended: bool,
}

impl Reader {
    async fn next(&mut self) -> io::Result<Option<Bytes>> {
        let began = Instant::now();
        while !self.has_ended {
            // This is read first, since the verdict is written before the operation ends.
            let had_ended = self.stored.has_ended();
            let lines = complete_lines(&mut self.file, self.offset)?;
            self.offset += lines.len() as u64;
            let mut events = parse(&lines)?;

            self.has_ended = events.iter().any(|it| it.verdict.is_some());
            if had_ended && !self.has_ended && began.elapsed() > HEARTBEAT / 2 {
                let problem =
                    Problem::new(Code::Failed, "the outcome is unknown: see `isopod releases`");
                let verdict = Some(problem.into());
                events.push(Event {
                    number: u64::MAX,
                    kind: EventKind::Verdict,
                    text: String::new(),
                    verdict,
                });
                self.has_ended = true;
            }

            events.retain(|event| event.number > self.after);
            if !events.is_empty() {
                return Ok(Some(Vec::from_iter(events.iter().flat_map(line_of)).into()));
            }
            if began.elapsed() > HEARTBEAT {
                return Ok(Some(Bytes::from_static(b"\n")));
            }
            // A quick operation is seen at once, and a slow one costs little.
            tokio::time::sleep((began.elapsed() / 16).clamp(POLL_MIN, POLL_MAX)).await;
        }
        Ok(None)
    }
}

fn complete_lines(file: &mut File, offset: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(offset))?;
    file.read_to_end(&mut bytes)?;
    bytes.truncate(bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1));
    Ok(bytes)
}

fn parse(lines: &[u8]) -> io::Result<Vec<Event>> {
    Ok(serde_json::Deserializer::from_slice(lines).into_iter().collect::<Result<_, _>>()?)
}

fn line_of(event: &Event) -> Vec<u8> {
    let mut line = serde_json::to_vec(event).expect("an event is plain data");
    line.push(b'\n');
    line
}
