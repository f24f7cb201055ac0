//! The calls of a Git host's API. Gitea and Forgejo follow GitHub's in all that is needed here.

use anyhow::{Context, Result, anyhow, ensure};
use isopod_app::PullRequest;
use isopod_app_api::{Code, GitHost, Problem};
use isopod_aws::http::{Answer, Http};
use isopod_base::percent;
use isopod_http::{Scheme, Url};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::json;

use super::Linked;

/// GitHub refuses a longer description of a status.
const DESCRIPTION_CHARACTERS_MAX: usize = 140;

/// A repository on its host.
pub(crate) struct Host {
    kind: GitHost,
    /// The address of the repository in the API.
    api: String,
    /// The address from which Git fetches, with the token as its login.
    pub(crate) remote: String,
    token: String,
}

/// A pull request as it is now.
pub(crate) struct Pull {
    pub(crate) request: PullRequest,
    pub(crate) is_open: bool,
    /// Its branch is in this repository, unless it is a guest's.
    pub(crate) head: Head,
}

/// A commit, and the branch that it was found on.
pub(crate) struct Head {
    pub(crate) branch: String,
    pub(crate) commit: String,
}

/// The state of a commit's status.
#[derive(Clone, Copy)]
pub(crate) enum State {
    Waiting,
    Running,
    Success,
    Failure,
}

#[derive(Deserialize)]
pub(super) struct GitHubPull {
    number: u64,
    state: String,
    head: Side,
    base: Side,
}

#[derive(Deserialize)]
struct Side {
    #[serde(rename = "ref")]
    branch: String,
    sha: String,
    /// A fork that has been deleted is `null`.
    repo: Option<RepositoryId>,
}

#[derive(PartialEq, Deserialize)]
struct RepositoryId {
    id: u64,
}

#[derive(Deserialize)]
pub(super) struct GitLabPull {
    iid: u64,
    state: String,
    source_branch: String,
    source_project_id: Option<u64>,
    target_project_id: u64,
    /// Only the API has it.
    #[serde(default)]
    sha: Option<String>,
    /// Only a delivery has it.
    #[serde(default)]
    pub(super) action: String,
}

impl Host {
    pub(crate) fn of(Linked { link, token, .. }: &Linked) -> Result<Self> {
        let invalid = |message: &str| Problem::new(Code::Invalid, message);
        let advice = "expected a repository such as https://github.com/team/shop, without a login";
        ensure!(!link.url.contains(['@', '?', '#']), invalid(advice));
        let url = Url::parse(&link.url).map_err(|_| invalid(advice))?;
        let is_local = matches!(url.host(), "localhost" | "127.0.0.1");
        ensure!(url.scheme() == Scheme::Https || is_local, invalid("the token needs https://"));
        let is_word = !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic());
        ensure!(is_word, invalid("the token is empty, or has a blank"));

        let (scheme, authority) = (url.scheme().as_str(), url.authority());
        let path = url.target().trim_end_matches('/').trim_end_matches(".git");
        // Gitea may be served below a path, and GitLab has groups within groups.
        let start = path.rmatch_indices('/').nth(1).ok_or_else(|| invalid(advice))?.0;
        let (prefix, name) = path.split_at(start);
        let api = match link.host {
            GitHost::GitHub if authority == "github.com" => {
                format!("https://api.github.com/repos{name}")
            }
            GitHost::GitHub => format!("{scheme}://{authority}/api/v3/repos{name}"),
            GitHost::Gitea => format!("{scheme}://{authority}{prefix}/api/v1/repos{name}"),
            GitHost::GitLab => {
                format!(
                    "{scheme}://{authority}/api/v4/projects/{}",
                    percent::encode(&path[1..], b"")
                )
            }
        };
        // Every host takes a token as the password of any name.
        let login = format!("x-access-token:{}", percent::encode(token, b""));
        let remote = format!("{scheme}://{login}@{authority}{path}.git");
        Ok(Self { kind: link.host, api, remote, token: token.clone() })
    }

    pub(crate) async fn default_branch(&self) -> Result<String> {
        #[derive(Deserialize)]
        struct Repository {
            default_branch: String,
        }
        Ok(self.get::<Repository>("").await?.default_branch)
    }

    /// Fails unless the repository has a branch.
    pub(crate) async fn check_branch(&self, branch: &str) -> Result<()> {
        let path = match self.kind {
            GitHost::GitLab => format!("/repository/branches/{}", percent::encode(branch, b"")),
            GitHost::GitHub | GitHost::Gitea => {
                format!("/branches/{}", percent::encode(branch, b"/"))
            }
        };
        self.get::<IgnoredAny>(&path).await.map(drop)
    }

    pub(crate) async fn pull(&self, number: u64) -> Result<Pull> {
        Ok(match self.kind {
            GitHost::GitLab => {
                let path = format!("/merge_requests/{number}");
                self.get::<GitLabPull>(&path).await?.into_pull()
            }
            GitHost::GitHub | GitHost::Gitea => {
                let path = format!("/pulls/{number}");
                self.get::<GitHubPull>(&path).await?.into_pull()
            }
        })
    }

    /// Gives a commit a status under the name `context`, with a link if there is one.
    pub(crate) async fn set_status(
        &self,
        Head { branch, commit }: &Head,
        context: &str,
        state: State,
        description: &str,
        link: Option<String>,
    ) -> Result<()> {
        let is_gitlab = self.kind == GitHost::GitLab;
        let word = match state {
            State::Running if is_gitlab => "running",
            State::Waiting | State::Running => "pending",
            State::Success => "success",
            State::Failure if is_gitlab => "failed",
            State::Failure => "failure",
        };
        let description = String::from_iter(description.chars().take(DESCRIPTION_CHARACTERS_MAX));
        let mut status = json!({"state": word, "context": context, "description": description});
        if let Some(link) = link {
            status["target_url"] = link.into();
        }
        // Without it, GitLab does not find a commit that only a fork has.
        if is_gitlab {
            status["ref"] = branch.as_str().into();
        }

        let path = format!("/statuses/{}", percent::encode(commit, b""));
        let answer = self.send("POST", &path, status.to_string().into()).await?;
        // GitLab refuses to repeat an unfinished state.
        if is_gitlab && answer.status == 400 && matches!(state, State::Waiting | State::Running) {
            return Ok(());
        }
        answer.success().map(drop).map_err(|error| anyhow!(error))
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        let document = self.send("GET", path, Vec::new()).await?.json();
        document
            .map_err(|error| anyhow!(error))
            .with_context(|| format!("cannot read {}{path}", self.api))
    }

    async fn send(&self, method: &'static str, path: &str, body: Vec<u8>) -> Result<Answer> {
        let url = format!("{}{path}", self.api);
        let headers = [
            ("authorization".to_owned(), format!("Bearer {}", self.token)),
            ("content-type".to_owned(), "application/json".to_owned()),
        ];

        let send = move || Http::new(None, None, false)?.send(method, &url, &headers, &body);
        let answer = tokio::task::spawn_blocking(send).await?;
        answer
            .map_err(|error| anyhow!(error))
            .with_context(|| format!("cannot reach {}", self.kind))
    }
}

impl GitHubPull {
    pub(super) fn into_pull(self) -> Pull {
        let Self { number, state, head, base } = self;
        let is_guest = head.repo.is_none() || head.repo != base.repo;
        let request = PullRequest { number, is_guest };
        Pull {
            request,
            is_open: state == "open",
            head: Head { branch: head.branch, commit: head.sha },
        }
    }
}

impl GitLabPull {
    pub(super) fn into_pull(self) -> Pull {
        let is_guest = self.source_project_id != Some(self.target_project_id);
        Pull {
            request: PullRequest { number: self.iid, is_guest },
            // It is locked while it is being merged.
            is_open: matches!(self.state.as_str(), "opened" | "locked"),
            head: Head { branch: self.source_branch, commit: self.sha.unwrap_or_default() },
        }
    }
}

#[cfg(test)]
mod tests {
    use isopod_app_api::{GitLink, NewGitLink};

    use super::*;

    #[test]
    fn a_repositorys_address_leads_to_its_api_or_is_refused() {
        for (host, url, expected) in [
            (GitHost::GitHub, "https://github.com/a/b.git", "https://api.github.com/repos/a/b"),
            (GitHost::GitHub, "https://git.test/a/b/", "https://git.test/api/v3/repos/a/b"),
            (
                GitHost::Gitea,
                "https://git.test:3000/x/a/b",
                "https://git.test:3000/x/api/v1/repos/a/b",
            ),
            (
                GitHost::GitLab,
                "https://git.test/x/a/b",
                "https://git.test/api/v4/projects/x%2Fa%2Fb",
            ),
            (GitHost::Gitea, "http://git.test/a/b", "the token needs https://"),
            (GitHost::GitHub, "https://github.com/a", "expected a repository"),
            (GitHost::GitHub, "git@github.com:a/b.git", "expected a repository"),
            (GitHost::GitHub, "https://me:secret@github.com/a/b", "expected a repository"),
        ] {
            let link = GitLink {
                host,
                url: url.into(),
                branch: None,
                files: Vec::new(),
                preview_limit: 0,
            };
            let found = Host::of(&NewGitLink { link, token: "t".into() }.into());
            let text = found.map_or_else(|error| error.to_string(), |it| it.api);
            assert!(text.starts_with(expected), "{url}: {text}");
        }
    }
}
