//! An operation's state, and the lines of its events.

use isopod_app::{Author, Place};
use isopod_compose::jobs::Run;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Problem;

/// A change that the server has stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Operation {
    /// The ID that its sender has chosen.
    pub id: String,
    /// The application.
    pub application: String,
    /// Its sender, its command, and the time at which it was accepted.
    pub author: Author,
    /// Whether it only plans the change.
    #[serde(default)]
    pub is_dry_run: bool,
    /// Its result, once it has ended.
    pub verdict: Option<Verdict>,
}

/// The result of an operation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Verdict {
    /// The cause of a failure. It is `null` after a success.
    pub problem: Option<Problem>,
    /// The place where the application was found.
    pub place: Option<Place>,
    /// The run that `run_job` has started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run: Option<Run>,
}

/// One line of an operation's events.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Event {
    /// Its number, from 1. A stream is resumed after one.
    pub number: u64,
    /// Its kind.
    pub kind: EventKind,
    /// Its text for people.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub text: String,
    /// The result, in the last event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verdict: Option<Verdict>,
}

/// The kind of an [`Event`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    /// A worker has taken the operation. There is one more after each interruption.
    Started,
    /// Another command has the application.
    Waiting,
    /// A step, with its line feed.
    Progress,
    /// A problem that does not stop the operation.
    Warning,
    /// Text for standard output, such as the plan of a dry run, with its line feed.
    Output,
    /// The limit of the events is reached, and only the verdict follows.
    Gap,
    /// The last event.
    Verdict,
    /// Any other text for standard error, with its line feed.
    #[serde(other)]
    Notice,
}

impl From<Problem> for Verdict {
    fn from(problem: Problem) -> Self {
        Self { problem: Some(problem), ..Self::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Code;

    #[test]
    fn a_newer_servers_event_keeps_its_text_and_its_failure() {
        let line = r#"{"number": 3, "kind": "forked", "text": "Fork 2\n", "fork": 2,
            "verdict": {"problem": {"code": "out_of_forks", "message": "no"}, "age": 1}}"#;
        let event: Event = serde_json::from_str(line).unwrap();

        assert_eq!((event.kind, event.text.as_str()), (EventKind::Notice, "Fork 2\n"));
        assert_eq!(event.verdict.unwrap().problem, Some(Problem::new(Code::Failed, "no")));
    }
}
