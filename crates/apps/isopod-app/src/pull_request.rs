//! The previews of pull requests. No branch's label has two hyphens in a row, so their names are their own.

use crate::{PREVIEW_INFIX, parent_of};

const MEMBERS_INFIX: &str = "--pr--";
const GUESTS_INFIX: &str = "--guest--";

/// A pull request of an application's repository.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PullRequest {
    /// Its number on the Git host.
    pub number: u64,
    /// Whether it comes from another repository, so that anybody may have written its code.
    pub is_guest: bool,
}

impl PullRequest {
    /// Returns the pull request whose preview has this name.
    #[must_use]
    pub fn of(name: &str) -> Option<Self> {
        let (_, number) = name.rsplit_once(PREVIEW_INFIX)?;
        let (application, number) = (parent_of(name)?, number.parse().ok()?);
        let kinds = [false, true].map(|is_guest| Self { number, is_guest });
        kinds.into_iter().find(|it| it.preview_name(application) == name)
    }

    /// Returns the name of its preview.
    #[must_use]
    pub fn preview_name(self, application: &str) -> String {
        let infix = if self.is_guest { GUESTS_INFIX } else { MEMBERS_INFIX };
        format!("{application}{infix}{}", self.number)
    }
}

/// Returns the application whose variables and logins a preview or a fork gets. A guest gets none.
#[must_use]
pub fn inherits_from(name: &str) -> Option<&str> {
    let is_guest = PullRequest::of(name).is_some_and(|it| it.is_guest);
    parent_of(name).filter(|_| !is_guest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_guests_preview_inherits_nothing() {
        for (name, pull, giver) in [
            ("shop", None, None),
            ("shop--pr--12", Some((12, false)), Some("shop")),
            ("shop--guest--12", Some((12, true)), None),
            ("shop--guest-12", None, Some("shop")),
            ("shop--pr--012", None, Some("shop")),
            ("shop--fork--12", None, Some("shop")),
        ] {
            assert_eq!(PullRequest::of(name).map(|it| (it.number, it.is_guest)), pull, "{name}");
            assert_eq!(inherits_from(name), giver, "{name}");
        }
    }
}
