//! The lines that an application's last releases have printed. They may quote a container's log, so
//! they are apart from the record.

use serde::{Deserialize, Serialize};

use crate::record::Release;

// Together, these limits keep the serialized `Outputs` below the 1 MiB of a Kubernetes Secret.
const RELEASES_MAX: usize = 10;
const TEXT_BYTES_MAX: usize = 32 << 10;

/// The outputs of releases, the oldest first.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Outputs(Vec<Output>);

#[derive(Clone, Serialize, Deserialize)]
struct Output {
    number: u64,
    /// The release's time, since numbers begin again after `down` or a restore.
    time: String,
    text: String,
}

/// The end of a text that grows. The last lines matter most, since they have the outcome.
#[derive(Clone, Default)]
pub struct Transcript(String);

impl Outputs {
    /// Returns the output of a release, if it is kept.
    #[must_use]
    pub fn of(&self, release: &Release) -> Option<&str> {
        let is_own = |it: &&Output| it.number == release.number && it.time == release.author.time;
        self.0.iter().find(is_own).map(|output| output.text.as_str())
    }

    /// Stores the output of a release, unless it has one. A later `up` that changes nothing
    /// therefore leaves the original output in place.
    pub fn add(&mut self, release: &Release, Transcript(text): Transcript) {
        if self.of(release).is_none() {
            self.0.push(Output { number: release.number, time: release.author.time.clone(), text });
            self.0.drain(..self.0.len().saturating_sub(RELEASES_MAX));
        }
    }
}

impl Transcript {
    /// Appends text, without the control characters that could steer its reader's terminal.
    ///
    /// ```
    /// use isopod_app::{Outputs, Release, Transcript};
    ///
    /// let mut transcript = Transcript::default();
    /// transcript.push(&"é".repeat(100_000));
    /// transcript.push("\x07done\n");
    /// let mut outputs = Outputs::default();
    /// outputs.add(&Release::default(), transcript);
    ///
    /// let text = outputs.of(&Release::default()).unwrap();
    /// assert!(text.len() <= 32 << 10 && text.ends_with("édone\n"));
    /// ```
    pub fn push(&mut self, text: &str) {
        self.0.extend(text.chars().filter(|c| !c.is_control() || matches!(c, '\n' | '\t')));
        let surplus = self.0.len().saturating_sub(TEXT_BYTES_MAX);
        self.0.drain(..self.0.ceil_char_boundary(surplus));
    }
}
