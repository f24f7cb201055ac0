//! Finds a template in a catalogue, which is a directory or a Git repository.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use isopod_command::suggest;

use crate::repository::Repository;

/// The catalogues that are searched if none is named, each with a name that stands for its URL.
const PUBLIC: [(&str, &str); 2] = [
    ("coolify", "https://github.com/coollabsio/coolify"),
    ("dokploy", "https://github.com/Dokploy/templates"),
];
/// The directories in which those repositories keep their templates.
const DIRECTORIES: [&str; 2] = ["templates/compose", "blueprints"];

/// An HTTP host that has been silent for so long is given up.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// A template's files.
pub(super) enum Source {
    /// A compose file with settings in its first comments.
    Coolify { compose: String },
    /// A compose file, and the document of its template.toml.
    Dokploy { compose: String, settings: serde_json::Value },
}

/// Returns a template from the first catalogue that has it.
pub(super) fn find(name: &str, catalogs: &[String]) -> Result<Source> {
    let public = PUBLIC.map(|(name, _)| name.to_owned());
    let catalogs = if catalogs.is_empty() { &public[..] } else { catalogs };

    let mut known = Vec::new();
    for catalog in catalogs {
        let clone = clone_if_remote(catalog, SILENCE_MAX)
            .with_context(|| format!("cannot fetch {catalog}"))?;
        let root = clone.as_ref().map_or(Path::new(catalog), tempfile::TempDir::path);
        let templates = open(root)?;
        let names = Vec::from_iter(templates.files.iter().filter_map(|path| name_of(path)));
        ensure!(!names.is_empty(), "{catalog} has no template in Coolify's or Dokploy's format");

        if let Some(path) = templates.files.iter().find(|path| name_of(path) == Some(name)) {
            return read(&templates, path);
        }
        known.extend(names.into_iter().map(str::to_owned));
    }

    let similar = suggest(name, known.iter().map(String::as_str));
    let advice = similar.map(|other| format!(": did you mean {other}?")).unwrap_or_default();
    bail!("there is no template {name:?} in {}{advice}", catalogs.join(" or "))
}

/// Opens the directory of templates, which is a catalogue's usual subdirectory or else its root.
fn open(root: &Path) -> Result<Repository> {
    // A link could lead anywhere on this machine.
    let is_directory = |relative: &&str| {
        let mut steps = Path::new(relative).ancestors().filter(|it| !it.as_os_str().is_empty());
        steps.all(|step| root.join(step).symlink_metadata().is_ok_and(|it| it.is_dir()))
    };
    Repository::open(&root.join(DIRECTORIES.into_iter().find(is_directory).unwrap_or_default()))
}

/// Returns the name of the template that a file defines.
fn name_of(path: &str) -> Option<&str> {
    let endings = ["/template.toml", ".yaml", ".yml"];
    endings.iter().find_map(|ending| path.strip_suffix(ending)).filter(|name| !name.contains('/'))
}

fn read(templates: &Repository, path: &str) -> Result<Source> {
    let text = |path: &str| templates.text(path)?.with_context(|| format!("{path} is missing"));
    Ok(match path.strip_suffix("template.toml") {
        Some(directory) => Source::Dokploy {
            compose: text(&format!("{directory}docker-compose.yml"))?,
            settings: templates.document(path)?,
        },
        None => Source::Coolify { compose: text(path)? },
    })
}

/// Fetches the templates of a Git repository's default branch. A directory needs no copy.
fn clone_if_remote(catalog: &str, silence_max: Duration) -> Result<Option<tempfile::TempDir>> {
    let public = PUBLIC.iter().find(|(name, _)| *name == catalog);
    let url = match public {
        Some((_, url)) => url,
        None if Path::new(catalog).is_dir() => return Ok(None),
        None => catalog,
    };
    ensure!(url.contains(':'), "it is neither a directory nor a Git URL");

    // Coolify's repository has the whole program, so only these directories are downloaded.
    let clone = tempfile::tempdir()?;
    let path = clone.path();
    let git = |arguments: &[&str]| git(path, arguments, silence_max);
    git(&["clone", "--quiet", "--depth=1", "--filter=blob:none", "--sparse", "--", url, "."])?;
    git(&[&["sparse-checkout", "set"], &DIRECTORIES[..]].concat())?;
    if !DIRECTORIES.iter().any(|directory| path.join(directory).exists()) {
        git(&["sparse-checkout", "disable"])?;
    }
    Ok(Some(clone))
}

fn git(directory: &Path, arguments: &[&str], silence_max: Duration) -> Result<()> {
    let mut command = Command::new("git");
    // In a hook these name the caller's own repository, which must stay as it is.
    for name in ["GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE"] {
        command.env_remove(name);
    }
    // A host asks for a login if the URL is mistyped, and the dashboard has nobody to answer.
    command.env("GIT_TERMINAL_PROMPT", "0").env("GIT_ALLOW_PROTOCOL", "file:git:http:https:ssh");
    command.env("GIT_HTTP_LOW_SPEED_LIMIT", "1");
    command.env("GIT_HTTP_LOW_SPEED_TIME", silence_max.as_secs().to_string());
    let output =
        command.args(arguments).current_dir(directory).output().context("cannot run git")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::{self, Read, Write};
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_silent_host_is_given_up() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/catalog", listener.local_addr().unwrap());
        std::thread::spawn(move || -> io::Result<u64> {
            let (mut stream, _) = listener.accept()?;
            stream.read_exact(&mut [0])?;
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
            io::copy(&mut stream, &mut io::sink())
        });

        let error = clone_if_remote(&url, Duration::from_secs(1)).unwrap_err().to_string();
        assert!(error.contains("too slow"), "{error}");
    }

    #[test]
    fn git_runs_no_helper_for_another_transport() {
        let error = clone_if_remote("helper::catalog", SILENCE_MAX).unwrap_err().to_string();
        assert!(error.contains("transport 'helper' not allowed"), "{error}");
    }
}
