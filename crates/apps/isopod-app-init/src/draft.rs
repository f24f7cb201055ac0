//! Finds the compose file that `init` works on, or makes one from a Dockerfile or from `--file`.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_command::Parsed;
use isopod_compose::FILE_NAMES;

use crate::command::added;
use crate::disk::read;
use crate::merge::merge;

/// The compose file of a directory that has only a Dockerfile.
const NEW_FILE: &str = "services:\n  web:\n    build: .\n";

/// A compose file before the guides' changes.
#[derive(Default)]
pub(crate) struct Draft {
    pub(crate) path: PathBuf,
    /// The file's present content, if it exists.
    pub(crate) before: Option<String>,
    pub(crate) text: String,
    /// The content of the Dockerfile, if the text is made for one.
    pub(crate) dockerfile: String,
    /// The steps from `before` to `text`, each a heading with the changed lines.
    pub(crate) steps: Vec<(String, Vec<String>)>,
    /// The named files that `text` replaces.
    pub(crate) absorbed: Vec<PathBuf>,
}

impl Draft {
    pub(crate) fn new(flags: &Parsed) -> Result<Self> {
        let named = Vec::from_iter(flags.list("file").iter().map(Path::new));
        let directory = match (named.first(), flags.operands.first()) {
            (Some(first), operand) => {
                ensure!(operand.is_none(), "name either a directory or files");
                // Compose resolves the relative paths of all files against the first one's directory.
                first.parent().unwrap_or(first)
            }
            (None, operand) => Path::new(operand.map_or("", String::as_str)),
        };

        let path = find_compose_file(directory);
        ensure!(
            !has_file_variable(directory)?,
            "COMPOSE_FILE would hide {}: take it out of your shell or .env, and name its files with -f",
            path.display()
        );
        let before = read(&path)?;
        if before.is_none() && named.is_empty() {
            check_no_outer_project(&path)?;
        }

        let text = before.clone().unwrap_or_default();
        let mut draft = Self { path, before, text, ..Self::default() };
        if let Some((first, others)) = named.split_first() {
            draft.start_from(first)?;
            others.iter().try_for_each(|other| draft.take_in(other))?;
        } else if draft.before.is_none() {
            draft.build_dockerfile(directory)?;
        }
        Ok(draft)
    }

    pub(crate) fn directory(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }

    fn start_from(&mut self, first: &Path) -> Result<()> {
        let text = read_named(first)?;
        if first.file_name() == self.path.file_name() {
            return Ok(());
        }
        ensure!(
            self.before.is_none(),
            "commands read {} in place of {}: remove it, or name it first to merge the two",
            self.path.display(),
            first.display()
        );

        self.text = text;
        self.add_step(&format!("copy {}, so that no command needs -f", first.display()), vec![]);
        self.absorbed.push(first.to_owned());
        Ok(())
    }

    fn take_in(&mut self, other: &Path) -> Result<()> {
        let is_target = std::path::absolute(other)? == std::path::absolute(&self.path)?;
        ensure!(!is_target, "name {} first, and only once", other.display());

        let merged = merge(&self.text, &read_named(other)?).with_context(|| {
            format!("merge {} into {} by hand", other.display(), self.path.display())
        })?;
        self.text = merged.text;
        self.add_step(&format!("take in {}", other.display()), merged.difference);
        self.absorbed.push(other.to_owned());
        Ok(())
    }

    fn build_dockerfile(&mut self, directory: &Path) -> Result<()> {
        let dockerfile = read(&directory.join("Dockerfile"))?;
        self.dockerfile = dockerfile.with_context(|| no_project(directory))?;
        NEW_FILE.clone_into(&mut self.text);
        self.add_step("build the Dockerfile", added(NEW_FILE));
        Ok(())
    }

    fn add_step(&mut self, reason: &str, lines: Vec<String>) {
        self.steps.push((format!("{}: {reason}", self.path.display()), lines));
    }
}

/// Reports whether the shell or the directory's `.env` chooses the compose files.
fn has_file_variable(directory: &Path) -> Result<bool> {
    const NAME: &str = "COMPOSE_FILE";
    let sets_it = |line: &str| {
        let target = line.split(['=', ':']).next().unwrap_or_default();
        target.split_whitespace().filter(|word| *word != "export").eq([NAME])
    };
    // A directory of this name is usually Python's virtual environment.
    let path = directory.join(".env");
    let text = if path.is_file() { read(&path)?.unwrap_or_default() } else { String::new() };
    Ok(std::env::var_os(NAME).is_some() || text.lines().any(sets_it))
}

/// Reads a file that the user has named, and checks its syntax while the lines are still its own.
fn read_named(path: &Path) -> Result<String> {
    let text = read(path)?.with_context(|| format!("{} does not exist", path.display()))?;
    isopod_yaml::from_str::<serde_json::Value>(&text)
        .with_context(|| path.display().to_string())?;
    Ok(text)
}

/// Returns the path of a directory's compose file, or else the path for a new one.
///
/// If the directory cannot be searched, reading the returned path reports that.
fn find_compose_file(directory: &Path) -> PathBuf {
    let mut paths = FILE_NAMES.iter().map(|name| directory.join(name));
    paths.find(|path| path.exists()).unwrap_or_else(|| directory.join("compose.yaml"))
}

/// Returns the error for a directory without a project. It names a file or a subdirectory that may be meant.
fn no_project(directory: &Path) -> String {
    // A directory that cannot be listed costs only the hint.
    let entries = std::fs::read_dir(directory.join(".")).into_iter().flatten().flatten();
    let mut names =
        Vec::from_iter(entries.filter_map(|entry| entry.file_name().into_string().ok()));
    // A hidden directory, such as `.devcontainer`, has the compose file of a tool.
    names.retain(|name| !name.starts_with('.'));
    names.sort();

    let is_variant = |name: &&String| {
        let is_yaml = [".yml", ".yaml"].iter().any(|end| name.ends_with(end));
        is_yaml && name.contains("compose") && !name.contains(".override.")
    };
    let has_project = |name: &&String| find_compose_file(&directory.join(name)).exists();
    let advice = if let Some(name) = names.iter().find(is_variant) {
        let path = directory.join(name);
        format!("name the file that you want, as in `isopod init -f {}`", path.display())
    } else if let Some(name) = names.iter().find(has_project) {
        format!("run this in {}, which has a compose file", directory.join(name).display())
    } else {
        "run this in the project's directory".to_owned()
    };
    format!("found no compose.yaml, docker-compose.yml or Dockerfile: {advice}")
}

/// Fails if a new compose file would hide the one that `up` finds in a parent directory.
fn check_no_outer_project(new: &Path) -> Result<()> {
    for parent in std::path::absolute(new)?.ancestors().skip(2) {
        // A file that this account cannot reach does not count, since `up` cannot load it either.
        let has_project = FILE_NAMES.iter().any(|name| parent.join(name).is_file());
        ensure!(
            !has_project,
            "this is part of the project in {}: run the command there",
            parent.display()
        );
    }
    Ok(())
}
