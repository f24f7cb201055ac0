//! The scenarios that are written out, each with the promise that it checks.

use crate::Actor::{self, Dashboard, LimitedKey, Root, Sudo};
use crate::Command::{self, BrokenUp, Rollback, Scale, Set, SetPassword, Stop, Up};
use crate::Sender::{Archive, Colleague, Laptop, Push};
use crate::model::Record;
use crate::{History, Project, Step};

/// Returns the scenarios.
#[must_use]
pub fn scenarios() -> Vec<History> {
    let plain = Project { has_data_path: true, has_edits: true, ..Project::default() };
    vec![
        // Every sender has the same data, images and logins, and a failure changes nothing.
        scenario(
            "senders",
            Project { has_overlay: true, has_private_image: true, has_build: true, ..plain },
            vec![
                (Sudo, Up(1, Laptop), "1,,"),
                (Root, Rollback, "1,,"),
                (Dashboard, Set("GREETING", "hello".into()), "1,hello,"),
                (Root, Up(2, Colleague), "2,hello,"),
                (LimitedKey, Up(3, Push), "3,hello,"),
                (Sudo, BrokenUp(4, Archive), "3,hello,"),
                (Root, Rollback, "3,hello,"),
            ],
        ),
        // A rollback passes over a new password, and other changes keep the code that runs.
        scenario(
            "changes",
            plain,
            vec![
                (Root, Up(1, Archive), "1,,"),
                (LimitedKey, Up(2, Archive), "2,,"),
                (Sudo, SetPassword("first".into()), "2,,first"),
                (LimitedKey, Rollback, "1,,first"),
                (Root, Scale(2), "1,,first"),
                (Root, Stop, "1,,first"),
                (Root, Set("WEB_MODE", "exit".into()), "1,,first"),
                (Root, Set("GREETING", "hello".into()), "1,hello,first"),
            ],
        ),
    ]
}

/// Each command goes through the next server. The pages that are written out also check the model.
fn scenario(name: &str, project: Project, lines: Vec<(Actor, Command, &str)>) -> History {
    let mut record = Record::default();
    let step = |(server, (actor, command, page))| {
        let expected = record.apply(&command);
        assert_eq!(expected.page.as_deref(), Some(page), "{name}: {command:?}");
        Step { command, actor, server, expected }
    };
    History {
        name: name.to_owned(),
        project,
        steps: lines.into_iter().enumerate().map(step).collect(),
    }
}
