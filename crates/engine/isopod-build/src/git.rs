//! Git repositories as sources: fetched by the `git` program, as docker does it.

use crate::cancel::Cancel;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

/// The interval between checks for git's exit.
const GLANCE: Duration = Duration::from_millis(20);

/// The maximum length of git's final output that is reported.
const WORDS_BYTES: i64 = 4096;

/// Git's environment: no prompts, none of the host's settings, keys or paths, and a timeout for a
/// silent server.
const SETTINGS: [(&str, &str); 7] = [
    ("GIT_TERMINAL_PROMPT", "0"),
    ("GIT_CONFIG_NOSYSTEM", "1"),
    ("GIT_CONFIG_GLOBAL", "/dev/null"),
    ("GIT_ALLOW_PROTOCOL", "git:http:https:ssh"),
    ("GIT_SSH_COMMAND", "ssh -F none -o BatchMode=yes -o IdentityFile=none"),
    ("GIT_HTTP_LOW_SPEED_LIMIT", "1000"),
    ("GIT_HTTP_LOW_SPEED_TIME", "60"),
];

/// A repository, and what is wanted of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Repository {
    /// Its address, as git takes it.
    pub url: String,
    /// Branch, tag or commit; the default branch if it is empty.
    pub reference: String,
    /// The directory that counts as its root; empty for the whole.
    pub directory: String,
}

/// Options for fetching a repository.
#[derive(Debug, Clone, Copy)]
pub struct Fetch<'a> {
    /// Whether its history comes along, in `.git`.
    pub keep_git_dir: bool,
    /// The socket of an agent that has the keys for ssh.
    pub agent: Option<&'a Path>,
    /// Ends it early.
    pub cancel: &'a Cancel,
}

/// An error fetching a repository.
#[derive(Debug, thiserror::Error)]
pub enum GitError {
    /// There is no such program.
    #[error("git is not installed: it is needed to fetch repositories")]
    Missing,
    /// It could not be run, or what it fetched not be moved.
    #[error("{0}")]
    Io(&'static str, #[source] io::Error),
    /// It failed.
    #[error("git {step}: {words}")]
    Failed {
        /// Its subcommand.
        step: String,
        /// Git's error output.
        words: String,
    },
    /// The repository does not have the directory.
    #[error("the repository has no directory {0:?}")]
    Directory(String),
    /// The build was given up.
    #[error("the build was cancelled")]
    Cancelled,
}

impl Repository {
    /// Reads `https://host/name.git#reference:directory`, and the other forms that docker takes for
    /// the address of a repository. `None` for other addresses.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (address, fragment) = text.split_once('#').unwrap_or((text, ""));
        let is_web = address.starts_with("http://") || address.starts_with("https://");
        let own = ["git@", "git://", "ssh://"].iter().any(|begin| address.starts_with(begin));
        let url = if address.starts_with("github.com/") {
            format!("https://{address}")
        } else if own || is_web && address.ends_with(".git") {
            address.to_owned()
        } else {
            return None;
        };
        let (reference, directory) = fragment.split_once(':').unwrap_or((fragment, ""));
        let directory = directory.trim_matches('/').to_owned();
        Some(Self { url, reference: reference.to_owned(), directory })
    }

    /// Puts the files into a directory that does not exist yet. Beside it, a directory of the same
    /// name with `.git` at its end is used meanwhile.
    pub fn fetch(&self, into: &Path, how: Fetch<'_>) -> Result<(), GitError> {
        let clone = into.with_extension("git");
        let fetched = self.clone_to(&clone, how).and_then(|()| {
            if !how.keep_git_dir {
                let git_dir = std::fs::remove_dir_all(clone.join(".git"));
                git_dir.map_err(|error| GitError::Io("remove the .git directory", error))?;
            }
            // No link in the repository leads out of it.
            let whole = clone.canonicalize().map_err(|e| GitError::Io("find the clone", e))?;
            let wanted = clone.join(&self.directory).canonicalize().ok();
            let wanted = wanted.filter(|path| path.is_dir() && path.starts_with(&whole));
            let wanted = wanted.ok_or_else(|| GitError::Directory(self.directory.clone()))?;
            std::fs::rename(wanted, into).map_err(|error| GitError::Io("move the files", error))
        });
        if clone.exists() {
            // What remains goes with the build's temporary directory.
            let _ = std::fs::remove_dir_all(&clone);
        }
        fetched
    }

    /// Fetches as little as the server lets one: a server may give single commits only by name.
    fn clone_to(&self, clone: &Path, how: Fetch<'_>) -> Result<(), GitError> {
        let reference = if self.reference.is_empty() { "HEAD" } else { &self.reference };
        if self.reference.starts_with('-') || self.url.contains("://-") {
            let words = format!("invalid Git reference {}", self.reference);
            return Err(GitError::Failed { step: "fetch".to_owned(), words });
        }
        std::fs::create_dir(clone).map_err(|error| GitError::Io("create a directory", error))?;
        let git = |args: &[&str]| run(clone, args, how);
        git(&["init", "--quiet"])?;
        git(&["remote", "add", "origin", &self.url])?;
        match git(&["fetch", "--quiet", "--depth=1", "--no-tags", "origin", reference]) {
            Ok(()) => git(&["checkout", "--quiet", "FETCH_HEAD"])?,
            // A plain web server has no shallow fetch, and its branches do not say which is HEAD.
            Err(GitError::Failed { .. }) if reference == "HEAD" => {
                git(&["fetch", "--quiet", "--no-tags", "origin", "HEAD"])?;
                git(&["checkout", "--quiet", "FETCH_HEAD"])?;
            }
            Err(GitError::Failed { .. }) => {
                git(&["fetch", "--quiet", "--tags", "origin"])?;
                git(&["checkout", "--quiet", reference])?;
            }
            Err(other) => return Err(other),
        }
        if clone.join(".gitmodules").is_file() {
            git(&["submodule", "--quiet", "update", "--init", "--recursive", "--depth=1"])?;
        }
        Ok(())
    }
}

/// Runs git in a directory, and tells what it said if it fails.
fn run(directory: &Path, args: &[&str], how: Fetch<'_>) -> Result<(), GitError> {
    let io = |what| move |error| GitError::Io(what, error);
    let path = directory.with_extension("words");
    let options = File::options().read(true).write(true).create_new(true).open(&path);
    let mut words = options.map_err(io("make a file for git's messages"))?;
    // Only the descriptor is needed; a name that stays goes with the clone.
    let _ = std::fs::remove_file(&path);
    let mut command = Command::new("git");
    command
        .args([OsStr::new("-C"), directory.as_os_str()])
        .args(args)
        .envs(SETTINGS)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(words.try_clone().map_err(io("share a file"))?)
        // What it starts ends with it.
        .process_group(0);
    for inherited in ["GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "SSH_AUTH_SOCK"] {
        command.env_remove(inherited);
    }
    command.envs(how.agent.map(|agent| ("SSH_AUTH_SOCK", agent)));
    let status = wait(command, how.cancel)?;
    if status.success() {
        return Ok(());
    }
    let mut said = Vec::new();
    // Without git's messages, the error still names the step.
    let _ = words.seek(SeekFrom::End(0)).and_then(|length| {
        words.seek(SeekFrom::Start(length.saturating_sub(WORDS_BYTES as u64)))?;
        words.read_to_end(&mut said)
    });
    let words = String::from_utf8_lossy(&said).trim().replace('\n', "; ");
    Err(GitError::Failed { step: args[0].to_owned(), words })
}

fn wait(mut command: Command, cancel: &Cancel) -> Result<ExitStatus, GitError> {
    let mut child = command.spawn().map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => GitError::Missing,
        _ => GitError::Io("run git", error),
    })?;
    loop {
        if let Some(status) = child.try_wait().map_err(|e| GitError::Io("wait for git", e))? {
            return Ok(status);
        }
        if cancel.is_cancelled() {
            // Killing and waiting fail only if git has ended already.
            let group = i32::try_from(child.id()).ok().and_then(rustix::process::Pid::from_raw);
            let _ = group.map(|group| {
                rustix::process::kill_process_group(group, rustix::process::Signal::KILL)
            });
            let _ = child.wait();
            return Err(GitError::Cancelled);
        }
        std::thread::sleep(GLANCE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_repositories() {
        for (text, url, reference, directory) in [
            ("https://h/a.git", "https://h/a.git", "", ""),
            ("https://h/a.git#v1", "https://h/a.git", "v1", ""),
            ("http://h/a.git#v1:/sub/dir/", "http://h/a.git", "v1", "sub/dir"),
            ("https://h/a.git#:sub", "https://h/a.git", "", "sub"),
            ("git@h:a/b#main", "git@h:a/b", "main", ""),
            ("git://h/a", "git://h/a", "", ""),
            ("ssh://git@h/a", "ssh://git@h/a", "", ""),
            ("github.com/a/b#c", "https://github.com/a/b", "c", ""),
        ] {
            let expected = Repository {
                url: url.to_owned(),
                reference: reference.to_owned(),
                directory: directory.to_owned(),
            };
            assert_eq!(Repository::parse(text), Some(expected), "{text}");
        }
        for text in ["https://h/a.tar.gz", "https://github.com/a/b", "a.git", "/a/b.git", "."] {
            assert_eq!(Repository::parse(text), None, "{text}");
        }
    }

    #[test]
    fn a_reference_is_no_option() {
        let place = tempfile::tempdir().expect("a temporary directory");
        let cancel = Cancel::new().expect("a descriptor");
        let hostile = Repository::parse("https://127.0.0.1:1/a.git#--upload-pack=x");
        let how = Fetch { keep_git_dir: false, agent: None, cancel: &cancel };
        let fetched = hostile.expect("an address").fetch(&place.path().join("a"), how);
        assert!(fetched.expect_err("it is refused").to_string().contains("--upload-pack=x"));
        assert_eq!(place.path().read_dir().expect("ours").count(), 0);
    }
}
