//! The samples, and their bytes in the file of a day. No IO.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeMap;

use isopod_app_api::timeline::TimelineEvent;
use isopod_base::varint;
use isopod_log_archive::frames::{self, put_field, take_field};

use crate::{DAY_S, MINUTE_S};

/// The name under which the events of the whole server are stored. No application has it.
pub const SITE: &str = "";
/// The most that one application's samples of a day can take.
pub(crate) const DAY_BYTES_MAX: usize = 64 << 20;
/// About half a day of 50 applications.
const BATCH_BYTES_MAX: usize = 4 << 20;

const COUNTED: u8 = 1;
const TRAFFIC: u8 = 2;
const USAGE: u8 = 3;
const SIZE: u8 = 4;
const EVENT: u8 = 5;
const FAILURES: u8 = 6;
const CLIENT_ERRORS: u8 = 7;
/// The kinds of failed requests that one sample keeps of an application. A scanner invents any number.
const FAILURE_KINDS_MAX: usize = 10;

/// Returns the name under which a node stores its share of a cluster's application.
#[must_use]
pub fn name_on_cluster(namespace: &str, project: &str) -> String {
    format!("{namespace}/{project}")
}

/// One measurement. Several of one minute add up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sample<'a> {
    /// The responses were counted, so a domain without a sample had none.
    Counted,
    /// The responses on a domain since the last sample.
    Traffic {
        /// The domain.
        domain: &'a str,
        /// The number of failures.
        errors: u64,
        /// The number of responses in each class of latency, by the class's upper bound in milliseconds.
        latencies: Vec<(u64, u64)>,
    },
    /// The number of responses on a domain to which the application gave a status from 400 to 499.
    ClientErrors(&'a str, u64),
    /// The description of some failed requests, and their number.
    Failures(&'a str, u64),
    /// A service's use of resources.
    Usage(&'a str, Usage),
    /// The size of a volume.
    Size {
        /// Its name.
        volume: &'a str,
        /// Its size.
        bytes: u64,
    },
    /// An event.
    Event(TimelineEvent),
}

/// The use of resources by a service's containers since the last sample.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The time since the last sample, by a clock that does not jump.
    pub span_ms: u64,
    /// Their CPU time.
    pub cpu_ms: u64,
    /// Their present memory.
    pub memory_kib: u64,
    /// Their restarts.
    pub restarts: u64,
}

/// Samples that are not stored yet.
#[derive(Debug, Default)]
pub struct Batch {
    /// The entries, by day and application.
    pub(crate) days: BTreeMap<i64, BTreeMap<String, Vec<u8>>>,
    pub(crate) bytes: usize,
}

/// Some entries of one application in a frame.
pub(crate) struct Section<'a> {
    pub(crate) application: &'a str,
    pub(crate) is_compressed: bool,
    pub(crate) bytes: &'a [u8],
}

/// A stored sample.
pub(crate) struct Entry<'a> {
    /// All of its bytes.
    pub(crate) bytes: &'a [u8],
    /// Its second of the day.
    pub(crate) second: i64,
    kind: u8,
    text: &'a [u8],
    numbers: &'a [u8],
}

impl Batch {
    /// Adds a sample. A batch that could not be stored for hours keeps its first samples, which show how
    /// the trouble began.
    pub fn push(&mut self, application: &str, time_s: i64, sample: &Sample<'_>) {
        if self.bytes >= BATCH_BYTES_MAX || matches!(sample, Sample::ClientErrors(_, 0)) {
            return;
        }
        let day = self.days.entry(time_s.div_euclid(DAY_S)).or_default();
        let entries = day.entry(application.to_owned()).or_default();
        let length = entries.len();
        sample.encode(time_s.rem_euclid(DAY_S).cast_unsigned(), entries);
        self.bytes += entries.len() - length;
    }

    /// Adds an event, at its own time.
    pub fn push_event(&mut self, application: &str, event: TimelineEvent) {
        self.push(application, event.time_s, &Sample::Event(event));
    }

    /// Adds the most frequent kinds of some failed requests. Each is an application's name, a time and a
    /// description.
    pub fn push_failures<'a>(&mut self, all: impl IntoIterator<Item = (&'a str, i64, &'a str)>) {
        let mut minutes = BTreeMap::<_, BTreeMap<_, (i64, u64)>>::new();
        for (application, time_s, text) in all {
            let kinds = minutes.entry((application, time_s.div_euclid(MINUTE_S))).or_default();
            kinds.entry(text).or_insert((time_s, 0)).1 += 1;
        }
        for ((application, _), kinds) in minutes {
            let mut kinds = Vec::from_iter(kinds);
            kinds.sort_by_key(|(_, (_, count))| Reverse(*count));
            for (text, (time_s, count)) in kinds.into_iter().take(FAILURE_KINDS_MAX) {
                self.push(application, time_s, &Sample::Failures(text, count));
            }
        }
    }
}

impl<'a> Sample<'a> {
    pub(crate) fn encode(&self, second: u64, output: &mut Vec<u8>) {
        let (kind, text, numbers): (u8, Cow<'_, str>, Vec<u64>) = match self {
            Self::Counted => (COUNTED, "".into(), Vec::new()),
            Self::Traffic { domain, errors, latencies } => {
                let classes = latencies.iter().flat_map(|(bound_ms, count)| [*bound_ms, *count]);
                (TRAFFIC, (*domain).into(), std::iter::once(*errors).chain(classes).collect())
            }
            Self::ClientErrors(domain, count) => (CLIENT_ERRORS, (*domain).into(), vec![*count]),
            Self::Failures(text, count) => (FAILURES, (*text).into(), vec![*count]),
            Self::Usage(service, Usage { span_ms, cpu_ms, memory_kib, restarts }) => {
                (USAGE, (*service).into(), vec![*span_ms, *cpu_ms, *memory_kib, *restarts])
            }
            Self::Size { volume, bytes } => (SIZE, (*volume).into(), vec![*bytes]),
            Self::Event(event) => {
                let json = serde_json::to_string(event).expect("an event is plain data");
                (EVENT, json.into(), Vec::new())
            }
        };

        let mut packed = Vec::new();
        numbers.into_iter().for_each(|number| varint::put(&mut packed, number));
        output.push(kind);
        varint::put(output, second);
        put_field(output, text.as_bytes());
        put_field(output, &packed);
    }

    /// Returns `None` for a kind of a newer isopod, which may also add numbers at the end.
    fn decode(kind: u8, text: &'a [u8], mut numbers: &[u8]) -> Option<Self> {
        let text = str::from_utf8(text).ok()?;
        let mut next = || varint::take(&mut numbers).ok();
        Some(match kind {
            COUNTED => Self::Counted,
            TRAFFIC => {
                let errors = next()?;
                let latencies = std::iter::from_fn(|| Some((next()?, next()?))).collect();
                Self::Traffic { domain: text, errors, latencies }
            }
            CLIENT_ERRORS => Self::ClientErrors(text, next()?),
            FAILURES => Self::Failures(text, next()?),
            USAGE => Self::Usage(
                text,
                Usage { span_ms: next()?, cpu_ms: next()?, memory_kib: next()?, restarts: next()? },
            ),
            SIZE => Self::Size { volume: text, bytes: next()? },
            EVENT => Self::Event(serde_json::from_str(text).ok()?),
            _ => return None,
        })
    }
}

impl<'a> Section<'a> {
    pub(crate) fn encode(&self, payload: &mut Vec<u8>) {
        put_field(payload, self.application.as_bytes());
        payload.push(self.is_compressed.into());
        put_field(payload, self.bytes);
    }

    /// Returns the sections in the file of a day.
    pub(crate) fn all_in(file: &'a [u8]) -> impl Iterator<Item = Self> {
        frames::decode(file).flat_map(|mut payload| {
            std::iter::from_fn(move || {
                let application = str::from_utf8(take_field(&mut payload)?).ok()?;
                let is_compressed = *payload.split_off_first()? != 0;
                Some(Self { application, is_compressed, bytes: take_field(&mut payload)? })
            })
        })
    }

    /// Returns the bytes of its entries. Behind a right checksum, only a forged section has none.
    pub(crate) fn entries(&self) -> Cow<'a, [u8]> {
        match self.is_compressed {
            true => frames::decompress(self.bytes, DAY_BYTES_MAX).unwrap_or_default().into(),
            false => self.bytes.into(),
        }
    }
}

impl<'a> Entry<'a> {
    /// Returns the entries in the bytes of a section.
    pub(crate) fn all_in(mut rest: &'a [u8]) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || {
            let start = rest;
            let kind = *rest.split_off_first()?;
            let second = u32::try_from(varint::take(&mut rest).ok()?).ok()?.into();
            let text = take_field(&mut rest)?;
            let numbers = take_field(&mut rest)?;
            Some(Self { bytes: &start[..start.len() - rest.len()], kind, second, text, numbers })
        })
    }

    pub(crate) fn sample(&self) -> Option<Sample<'a>> {
        Sample::decode(self.kind, self.text, self.numbers)
    }

    /// Returns the content of a [`Sample::Failures`], and spares all other kinds their decoding.
    pub(crate) fn failures(&self) -> Option<(&'a str, u64)> {
        match (self.kind == FAILURES).then(|| self.sample())? {
            Some(Sample::Failures(text, count)) => Some((text, count)),
            _ => None,
        }
    }
}
