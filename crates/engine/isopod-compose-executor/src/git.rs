//! A project's Git repository, through the user's own `git` and its credentials.
//!
//! `isopod up URL` and the dashboard deploy from it. The builder has its own client, which must
//! not see the user's configuration.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use isopod_http::Url;
use tokio::process::Command;

const TIMEOUT: Duration = Duration::from_secs(600);
/// Other transports, such as `ext`, run commands.
const PROTOCOLS: &str = "https:http:ssh:git:file";
/// A credential helper that answers from the environment, which other users cannot read.
const LOGIN_HELPER: &str = r#"!f() { printf 'username=%s\npassword=%s\n' "$ISOPOD_GIT_USERNAME" "$ISOPOD_GIT_PASSWORD"; }; f"#;

/// A repository cannot be fetched or checked out.
#[derive(Debug, thiserror::Error)]
pub enum GitError {
    /// The URL is missing or malformed.
    #[error("the repository's URL is invalid: {0}")]
    Url(&'static str),
    /// The reference is a refspec or a pattern.
    #[error("{0:?} is not the name of a branch or tag")]
    Reference(String),
    /// The commit is not one that [`Repository::fetch`] has returned.
    #[error("{0:?} is not the full ID of a commit")]
    Commit(String),
    /// `git` is not installed, or a directory cannot be created.
    #[error("cannot {action}: {cause}")]
    Io {
        /// The operation.
        action: String,
        /// The system's error.
        cause: io::Error,
    },
    /// `git` was killed because it took too long.
    #[error("git did not finish within {} s", TIMEOUT.as_secs())]
    Timeout,
    /// `git` failed with this message.
    #[error("{0}")]
    Failed(String),
}

type Result<T> = std::result::Result<T, GitError>;

/// A place in a repository, written `URL[#REFERENCE[:DIRECTORY]]` as in a build context.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GitSource {
    /// The repository's address, as `git` takes it.
    pub url: String,
    /// A branch, tag or commit. Empty for the default branch.
    pub reference: String,
    /// The project's directory. Empty for the top.
    pub directory: String,
}

impl GitSource {
    /// Parses an operand. Returns `None` for the name of a service or a local directory.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (url, fragment) = text.split_once('#').unwrap_or((text, ""));
        let is_scp_like = url
            .split_once(':')
            .is_some_and(|(authority, _)| authority.contains('@') && !authority.contains('/'));
        if !(url.contains("://") || is_scp_like) || Path::new(text).exists() {
            return None;
        }

        let (reference, directory) = fragment.split_once(':').unwrap_or((fragment, ""));
        Some(Self {
            url: url.to_owned(),
            reference: reference.to_owned(),
            directory: directory.trim_matches('/').to_owned(),
        })
    }

    /// Returns the URL without its login, which may be shown.
    #[must_use]
    pub fn public_url(&self) -> String {
        let Some((scheme, rest)) = self.url.split_once("://") else { return self.url.clone() };
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        format!("{scheme}://{}{path}", authority.rsplit('@').next().unwrap_or_default())
    }

    /// Returns the name of the directory that `git clone` would create.
    #[must_use]
    pub fn name(&self) -> String {
        let url = self.public_url();
        let path = url.trim_end_matches('/').trim_end_matches(".git").trim_end_matches('/');
        let name = path.rsplit(['/', ':']).next().unwrap_or_default().trim_start_matches('.');
        if name.is_empty() { "app" } else { name }.to_owned()
    }
}

/// A bare repository with the commits that have been fetched.
#[derive(Debug)]
pub struct Repository {
    directory: PathBuf,
    lock: Option<File>,
    has_history: bool,
}

impl Repository {
    /// Names the repository's directory, which the first fetch creates.
    #[must_use]
    pub fn new(directory: PathBuf) -> Self {
        Self { directory, lock: None, has_history: false }
    }

    /// Keeps a locked file open, also in each `git`, which may outlive this process.
    #[must_use]
    pub fn holding(self, lock: File) -> Self {
        Self { lock: Some(lock), ..self }
    }

    /// Fetches each commit with its ancestors.
    #[must_use]
    pub fn with_history(self) -> Self {
        Self { has_history: true, ..self }
    }

    /// Returns the commit that is checked out, if there is one.
    pub async fn head(&self) -> Option<String> {
        run(self.git().args(["rev-parse", "--verify", "HEAD^{commit}"])).await.ok()
    }

    /// Fetches the newest commit of a branch or tag, or else of the default branch. Returns its ID.
    pub async fn fetch(&self, url: &str, reference: &str) -> Result<String> {
        if url.is_empty() {
            return Err(GitError::Url("it is empty"));
        }
        if reference.contains([':', '*']) {
            return Err(GitError::Reference(reference.to_owned()));
        }
        let reference = if reference.is_empty() { "HEAD" } else { reference };

        run(self.git().args(["init", "--quiet", "--bare"])).await?;
        let mut git = self.git();
        let url = hide_login(&mut git, url)?;
        git.args(["fetch", "--quiet", "--no-tags"])
            .args((!self.has_history).then_some("--depth=1"));
        run(git.args(["--", &url, reference])).await?;

        let commit = run(self.git().args(["rev-parse", "FETCH_HEAD^{commit}"])).await?;
        // A reference keeps the commit for a rollback.
        run(self.git().args(["update-ref", &format!("refs/revisions/{commit}"), &commit])).await?;
        Ok(commit)
    }

    /// Writes a commit's files into `scratch/files`, and leaves those in use alone.
    pub async fn export(&self, commit: &str, scratch: &Path) -> Result<PathBuf> {
        let tree = scratch.join("files");
        std::fs::create_dir(&tree).map_err(|cause| GitError::Io {
            action: format!("create {}", tree.display()),
            cause,
        })?;

        let mut git = self.git();
        git.env("GIT_INDEX_FILE", scratch.join("index")).env("GIT_WORK_TREE", &tree);
        run(git.args(["read-tree", "--reset", "-u", checked(commit)?])).await?;
        Ok(tree)
    }

    /// Updates the files in use. Git refuses to overwrite what a container has written there.
    pub async fn check_out(&self, commit: &str, files: &Path) -> Result<()> {
        let mut git = self.git();
        // Ctrl+C must not leave the files half updated.
        git.env("GIT_WORK_TREE", files).current_dir(files).process_group(0);
        let words = ["checkout", "--quiet", "--no-overwrite-ignore", "--detach", checked(commit)?];
        run(git.args(words)).await.map(drop)
    }

    fn git(&self) -> Command {
        let mut git = Command::new("git");
        git.env("GIT_DIR", &self.directory)
            .env("GIT_ALLOW_PROTOCOL", PROTOCOLS)
            .env("GIT_TERMINAL_PROMPT", "0");
        let lock = self.lock.as_ref().and_then(|file| file.try_clone().ok());
        git.stdin(lock.map_or_else(Stdio::null, Stdio::from));
        git.env_remove("GIT_WORK_TREE").env_remove("GIT_INDEX_FILE");
        git
    }
}

/// Moves the user name and the password of an HTTP URL into Git's environment, and returns the rest.
/// Git repeats the URL on its helper's command line, so the remote's configuration would not hide it.
fn hide_login(git: &mut Command, text: &str) -> Result<String> {
    let (scheme, rest) = text.split_once("://").unwrap_or_default();
    let is_http = scheme.eq_ignore_ascii_case("https") || scheme.eq_ignore_ascii_case("http");
    if !is_http || !rest.contains('@') {
        return Ok(text.to_owned());
    }

    let (url, login) = Url::parse_with_login(text).map_err(|error| GitError::Url(error.reason))?;
    let Some((username, password)) = login else { return Ok(text.to_owned()) };
    if username.chars().chain(password.chars()).any(char::is_control) {
        return Err(GitError::Url("its login has a control character"));
    }

    // The settings apply to this origin only, so a redirect does not get the login.
    let section = format!("credential.{}://{}", url.scheme().as_str(), url.authority());
    if password.is_empty() {
        // The name is a token, or an account whose password the user's own helper has.
        git.arg(format!("--config-env={section}.username=ISOPOD_GIT_USERNAME"));
    } else {
        // An empty value turns the user's helpers off.
        git.arg("-c").arg(format!("{section}.helper="));
    }
    git.arg("-c").arg(format!("{section}.helper={LOGIN_HELPER}"));
    git.env("ISOPOD_GIT_USERNAME", username).env("ISOPOD_GIT_PASSWORD", password);
    Ok(url.to_string())
}

fn checked(commit: &str) -> Result<&str> {
    let is_id = commit.len() >= 40 && commit.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id.then_some(commit).ok_or_else(|| GitError::Commit(commit.to_owned()))
}

/// Runs a command, and returns its output.
async fn run(git: &mut Command) -> Result<String> {
    let output = git.kill_on_drop(true).output();
    let output = tokio::time::timeout(TIMEOUT, output).await.map_err(|_| GitError::Timeout)?;
    let output = output.map_err(|cause| GitError::Io { action: "run git".to_owned(), cause })?;

    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() {
        Ok(text(&output.stdout))
    } else {
        Err(GitError::Failed(text(&output.stderr)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operands_that_name_a_repository() {
        for (text, expected) in [
            ("https://me:secret@git.test/a/shop.git", "https://git.test/a/shop.git shop  "),
            ("https://git.test/@a/shop/#v1", "https://git.test/@a/shop/ shop v1 "),
            ("git@git.test:shop#a/b:/web/", "git@git.test:shop shop a/b web"),
            ("file:///srv/shop/.git#:web", "file:///srv/shop/.git shop  web"),
            ("ssh://secret@git.test/..", "ssh://git.test/.. app  "),
        ] {
            let source = GitSource::parse(text).expect(text);
            let parts = [source.public_url(), source.name(), source.reference, source.directory];
            assert_eq!(parts.join(" "), expected);
        }
        for text in ["web", "shop.git", "./me@home:a", "a#b://c", "a:b"] {
            assert_eq!(GitSource::parse(text), None, "{text}");
        }
    }

    #[test]
    fn a_login_is_only_in_the_environment() {
        for (given, expected, has_login) in [
            ("https://me:%73ecret@git.test:8443/a.git", "https://git.test:8443/a.git", true),
            ("https://secret@git.test/a.git", "https://git.test/a.git", true),
            ("https://git.test/@team/a.git", "https://git.test/@team/a.git", false),
            ("ssh://git@git.test/a.git", "ssh://git@git.test/a.git", false),
            ("git@git.test:a.git", "git@git.test:a.git", false),
        ] {
            let mut git = Command::new("git");
            assert_eq!(hide_login(&mut git, given).expect("a URL"), expected);

            let git = git.as_std();
            assert!(
                git.get_args().all(|word| !word.to_string_lossy().contains("ecret")),
                "{given}"
            );
            let has_secret =
                git.get_envs().any(|(_, value)| value.is_some_and(|it| it == "secret"));
            assert_eq!(has_secret, has_login, "{given}");
        }
        assert!(hide_login(&mut Command::new("git"), "https://me:a%0Ab@git.test/").is_err());
    }
}
