//! Finds the compose file that `init` works on, or makes one from those of `--file`.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_base::files::read_text;
use isopod_command::Parsed;
use isopod_compose::FILE_NAMES;

use crate::edit::Edited;
use crate::merge::merge;

/// A compose file, and the changes to it so far.
#[derive(Default)]
pub(crate) struct Draft {
    pub(crate) path: PathBuf,
    /// The file's present content, if it exists.
    pub(crate) before: Option<String>,
    pub(crate) text: String,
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
        let before = read_text(&path)?;
        if before.is_none() && named.is_empty() {
            check_no_outer_project(&path)?;
        }

        let text = before.clone().unwrap_or_default();
        let mut draft = Self { path, before, text, ..Self::default() };
        if let Some((first, others)) = named.split_first() {
            draft.start_from(first)?;
            others.iter().try_for_each(|other| draft.take_in(other))?;
        }
        Ok(draft)
    }

    pub(crate) fn directory(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }

    /// Reports whether the project has a compose file, under any name.
    pub(crate) fn has_text(&self) -> bool {
        self.before.is_some() || !self.absorbed.is_empty()
    }

    /// Takes an edit of one service, or of the whole file.
    pub(crate) fn change(&mut self, service: Option<&str>, reason: &str, edited: Edited) {
        let service = service.map(|name| format!(", {name}")).unwrap_or_default();
        self.steps.push((format!("{}{service}: {reason}", self.path.display()), edited.difference));
        self.text = edited.text;
    }

    /// Returns a note if the directory has a compose file that commands do not find.
    pub(crate) fn other_project(&self) -> Option<String> {
        find_other_project(self.directory())
            .map(|advice| format!("to use your own compose file, {advice}"))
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
    let text = if path.is_file() { read_text(&path)?.unwrap_or_default() } else { String::new() };
    Ok(std::env::var_os(NAME).is_some() || text.lines().any(sets_it))
}

/// Reads a file that the user has named, and checks its syntax while the lines are still its own.
fn read_named(path: &Path) -> Result<String> {
    let text = read_text(path)?.with_context(|| format!("{} does not exist", path.display()))?;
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

/// Returns the error for a directory without a project.
pub(crate) fn no_project(directory: &Path) -> String {
    let advice = find_other_project(directory).unwrap_or_else(|| {
        "run this in the project's directory, write a Dockerfile, or name a --template".to_owned()
    });
    format!("found no compose file, no Dockerfile and no language that `init` knows: {advice}")
}

/// Returns the way to a compose file of another name, or in a subdirectory, that may be meant.
fn find_other_project(directory: &Path) -> Option<String> {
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
    if let Some(name) = names.iter().find(is_variant) {
        let path = directory.join(name);
        return Some(format!(
            "name the file that you want, as in `isopod init -f {}`",
            path.display()
        ));
    }
    let name = names.iter().find(has_project)?;
    Some(format!("run this in {}, which has a compose file", directory.join(name).display()))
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
