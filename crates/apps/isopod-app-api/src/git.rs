//! The documents about an application's repository on a Git host, whose webhooks deploy it.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A kind of Git host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum GitHost {
    /// GitHub, or GitHub Enterprise Server.
    GitHub,
    /// GitLab.
    GitLab,
    /// Gitea or Forgejo.
    Gitea,
}

/// The repository that an application is deployed from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct GitLink {
    /// The kind of its host.
    pub host: GitHost,
    /// Its address over HTTPS.
    pub url: String,
    /// The branch that production runs. In a request, the default is the repository's own.
    #[serde(default)]
    pub branch: Option<String>,
    /// The compose files, from the top of the repository, if they do not have a usual name there.
    #[serde(default)]
    pub files: Vec<String>,
    /// The most previews that the application may have. With 0, pull requests get none.
    pub preview_limit: u16,
}

/// The request for a link. It has a secret, and so no `Debug`.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewGitLink {
    /// The repository.
    pub link: GitLink,
    /// A token of the host, which reads the repository and its pull requests, and sets statuses.
    pub token: String,
}

/// The settings for the repository's webhook.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct Webhook {
    /// The address for its deliveries.
    pub url: String,
    /// The secret that signs them. It stays the same until the link is removed.
    pub secret: String,
}

/// The terms of `fetch`. The application's name says which branch or pull request is meant.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Fetch {
    /// The full ID of the commit that a member has read, without which a guest's code does not run.
    pub approved: Option<String>,
    /// The reason for the look at the repository.
    pub occasion: Occasion,
}

/// A reason for `fetch`, which decides on the commits that it leaves alone.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Occasion {
    /// A person asks, and gets the newest commit in any case.
    #[default]
    Command,
    /// A webhook asks. A commit that has been released is left alone, so that a rollback holds.
    Delivery,
    /// The server makes up for lost deliveries. It also leaves alone a commit that it has tried.
    Poll,
}

impl std::fmt::Display for GitHost {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::GitHub => "GitHub",
            Self::GitLab => "GitLab",
            Self::Gitea => "Gitea",
        })
    }
}
