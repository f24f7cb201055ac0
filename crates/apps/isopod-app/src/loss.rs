//! The harm that a change would do, to which somebody must consent.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// One thing that a change would destroy, expose or undo.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct Loss {
    /// Its stable name, `CLASS:SUBJECT`, by which it is accepted.
    pub id: String,
    /// What would happen, and how to avoid it.
    pub text: String,
}

/// The kind of a [`Loss`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossClass {
    /// Data is deleted.
    Delete,
    /// Data loses its last user, or a service leaves it for another place.
    Abandon,
    /// Data gets a writer of another application.
    Share,
    /// A database gets a new major version, for which the application is stopped.
    Upgrade,
    /// The application is removed.
    Stop,
    /// A port that should be private is open to the network.
    Expose,
    /// The commit lacks the one that runs.
    Older,
    /// The project is not the one that the application was made from.
    OtherProject,
    /// A file or a variable comes from another source than last time.
    Input,
}

impl Loss {
    /// Creates a loss.
    #[must_use]
    pub fn new(class: LossClass, subject: &str, text: String) -> Self {
        Self { id: format!("{class}:{subject}"), text }
    }

    /// Reports whether consents cover it. The classes that lose no data can be accepted as a whole.
    #[must_use]
    pub fn is_accepted(&self, consents: &BTreeSet<String>) -> bool {
        let is_whole_class =
            |class: LossClass| class.has(&self.id) && consents.contains(&class.to_string());
        consents.contains(&self.id)
            || [LossClass::Older, LossClass::Input, LossClass::Stop].into_iter().any(is_whole_class)
    }
}

impl LossClass {
    /// Reports whether a consent gives away data, which only an admin may do.
    #[must_use]
    pub fn needs_admin(consent: &str) -> bool {
        [Self::Delete, Self::Share, Self::OtherProject, Self::Upgrade]
            .iter()
            .any(|class| class.has(consent))
    }

    /// Reports whether a loss's name, or a consent, is of this class.
    #[must_use]
    pub fn has(self, id: &str) -> bool {
        id.split(':').next() == Some(&self.to_string())
    }
}

impl fmt::Display for LossClass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Delete => "delete",
            Self::Abandon => "abandon",
            Self::Share => "share",
            Self::Upgrade => "upgrade",
            Self::Stop => "stop",
            Self::Expose => "expose",
            Self::Older => "older",
            Self::OtherProject => "other-project",
            Self::Input => "input",
        })
    }
}
