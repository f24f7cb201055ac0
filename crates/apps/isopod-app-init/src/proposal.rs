//! The changes that `init` proposes: it gathers them, shows them, and writes them.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_base::files;
use isopod_compose::{ComposeError, FILE_NAMES, LoadOptions, Project, normalize_name};

use crate::advice::{Advice, File, Front};
use crate::console::{Console, added};
use crate::disk::{self, DEFAULT_MODE, Overlay, PRIVATE_MODE};
use crate::draft::Draft;
use crate::edit::{Edit, add_name};
use crate::project::{IGNORE_FILE, NewProject};
use crate::template::{Conversion, SECRETS_FILE};

const STORE: &str = "isopod env set --no-release";

/// The changes to a project's directory.
#[derive(Default)]
pub(crate) struct Proposal {
    pub(crate) draft: Draft,
    /// The origin of a compose file that is made here. It is shown whole, and not step by step.
    origin: Option<String>,
    /// The files beside the compose file.
    files: Vec<NewFile>,
    host_access: Vec<String>,
    pub(crate) notes: Vec<String>,
    /// The commands that must come before the first deployment.
    preparations: Vec<String>,
    /// Whether the compose file's layout has refused a change.
    pub(crate) is_incomplete: bool,
}

struct NewFile {
    path: PathBuf,
    text: String,
    reason: String,
    is_secret: bool,
}

impl Proposal {
    pub(crate) fn new(draft: Draft) -> Self {
        Self { draft, ..Self::default() }
    }

    /// Takes the files of a project that has no compose file yet.
    pub(crate) fn start_from(&mut self, project: NewProject) -> Result<()> {
        let NewProject { origin, compose, others, notes } = project;
        for (name, text) in others {
            let path = self.draft.directory().join(&name);
            let present = path.symlink_metadata().ok();
            let may_write = present.is_none_or(|it| it.is_file() && name == IGNORE_FILE);
            ensure!(may_write, "{} exists already: move it away", path.display());
            let reason = format!("for {origin}");
            self.files.push(NewFile { path, text, reason, is_secret: name == SECRETS_FILE });
        }
        self.draft.text = compose;
        self.origin = Some(origin);
        self.notes.extend(notes);
        Ok(())
    }

    pub(crate) fn start_from_template(&mut self, conversion: Conversion) -> Result<()> {
        let Conversion { project, host_access, required } = conversion;
        if project.others.contains_key(SECRETS_FILE) {
            let path = self.draft.directory().join(".gitignore");
            let mut text = files::read_text(&path)?.unwrap_or_default();
            text += if text.is_empty() || text.ends_with('\n') { "" } else { "\n" };
            self.add_file(path, format!("{text}{SECRETS_FILE}\n"), "keep the secrets out of Git");
            self.preparations.push(format!("{STORE} --password <{SECRETS_FILE}"));
            self.notes.push(format!(
                "keep {SECRETS_FILE} for the passwords that you sign in with: the server never shows them"
            ));
        }
        self.preparations.extend(required.iter().map(|name| format!("{STORE} {name} <FILE")));
        self.host_access = host_access;
        self.start_from(project)
    }

    pub(crate) fn add_file(&mut self, path: PathBuf, text: String, reason: &str) {
        self.files.push(NewFile { path, text, reason: reason.to_owned(), is_secret: false });
    }

    pub(crate) fn parse(&self) -> Result<File> {
        isopod_yaml::from_str(&self.draft.text)
            .with_context(|| self.draft.path.display().to_string())
    }

    /// Makes the changes that the guides ask for, and notes what only a person can do.
    pub(crate) fn follow_guides(&mut self, front: Option<&Front>) -> Result<()> {
        let file = self.parse()?;
        self.apply(file.advise(front));
        if file.name.is_none() {
            self.pin_name();
        }

        let Draft { path, absorbed, .. } = &self.draft;
        for file in absorbed {
            self.notes.push(format!("delete {} once {} has it", file.display(), path.display()));
        }
        self.notes.extend(override_notes(self.draft.directory(), absorbed));

        if let Err(error) = load(path, &self.draft.text).and_then(|it| it.generated_variables()) {
            self.notes.push(format!("correct {}", isopod_base::chain(&error)));
        }
        Ok(())
    }

    /// Makes the edits, and notes those that the layout does not allow.
    pub(crate) fn apply(&mut self, Advice { edits, notes }: Advice) {
        self.notes.extend(notes);

        let mut refused = Vec::<Edit>::new();
        for edit in edits {
            // A service's later edits may need its earlier ones: its ports go only if it has its domain.
            let follows_refusal = refused.iter().any(|it| it.service == edit.service);
            match edit.apply(&self.draft.text).filter(|_| !follows_refusal) {
                Some(edited) => self.draft.change(Some(&edit.service), edit.reason, edited),
                None => refused.push(edit),
            }
        }
        self.notes.extend(refused.iter().map(describe));
        self.is_incomplete = !refused.is_empty();
    }

    /// Writes the project's present name into its file, or else leaves that as a note.
    fn pin_name(&mut self) {
        let reason = "be the same application in every clone, whatever its directory is called";
        let Draft { path, text, .. } = &self.draft;
        let Some(edited) = present_name(path, text).and_then(|name| add_name(text, &name)) else {
            return self.notes.push(format!("give the project a `name` by hand: {reason}"));
        };
        if is_below_repository(path) {
            self.notes.push(
                "`name` is that of a subdirectory: if it says little, change it before the first \
                 deployment, since another name is another application"
                    .to_owned(),
            );
        }
        self.draft.change(None, reason, edited);
    }

    pub(crate) fn show(&self, console: &mut Console<'_>) -> std::io::Result<()> {
        let Draft { path, text, steps, .. } = &self.draft;
        match &self.origin {
            Some(origin) => {
                console.show(&format!("{}: for {origin}", path.display()), &added(text))?
            }
            None => steps.iter().try_for_each(|(heading, lines)| console.show(heading, lines))?,
        }
        for NewFile { path, text, reason, is_secret } in &self.files {
            let mut lines = added(text);
            for line in lines.iter_mut().filter(|_| *is_secret) {
                *line = format!("{}=<generated>", line.split('=').next().unwrap_or_default());
            }
            console.show(&format!("{}: {reason}", path.display()), &lines)?;
        }

        // The access to the host comes last, where the question follows it.
        for (heading, lines) in
            [("Left to you", &self.notes), ("Access to the host", &self.host_access)]
        {
            if !lines.is_empty() {
                console.show(heading, lines)?;
            }
        }
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.files.is_empty() && !self.changes_compose_file()
    }

    /// Writes the files, and names the next commands.
    pub(crate) fn write(&self, console: &mut Console<'_>) -> Result<()> {
        let mut write = |path: &Path, text: &str, mode| -> Result<()> {
            disk::write(path, text, mode)
                .with_context(|| format!("cannot write {}", path.display()))?;
            Ok(console.say(&format!("Wrote {}.", path.display()))?)
        };
        // The compose file comes last, so that a failure leaves no project that lacks a file.
        for NewFile { path, text, is_secret, .. } in &self.files {
            write(path, text, if *is_secret { PRIVATE_MODE } else { DEFAULT_MODE })?;
        }
        if self.changes_compose_file() {
            let Draft { path, text, absorbed, .. } = &self.draft;
            write(path, text, disk::mode_of_copy(absorbed)?)?;
        }

        console.say("Store any API key with `isopod env set`. To deploy:")?;
        let commands = self.preparations.iter().map(String::as_str);
        for command in commands.chain(["isopod up --acme-server letsencrypt"]) {
            console.say(&format!("  {command}"))?;
        }
        Ok(())
    }

    fn changes_compose_file(&self) -> bool {
        self.draft.before.as_ref() != Some(&self.draft.text)
    }
}

/// Loads the project that has `text` as its compose file, without interpolation.
fn load(path: &Path, text: &str) -> Result<Project, ComposeError> {
    let directory = real_directory(path);
    let file = directory.join(path.file_name().unwrap_or_default());
    let overrides = override_names().map(|name| directory.join(name)).find(|path| path.exists());
    let options = LoadOptions {
        directory,
        files: [file.clone()].into_iter().chain(overrides).collect(),
        no_interpolate: true,
        ..LoadOptions::default()
    };
    let variables = std::env::vars_os()
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let source =
        Overlay { files: [(file, text.to_owned())].into(), variables: variables.collect() };
    Ok(isopod_compose::load(&source, &options)?.0)
}

/// Returns the absolute directory of a file. That of a template may not exist yet.
fn real_directory(file: &Path) -> PathBuf {
    let file = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
    let directory = file.parent().unwrap_or(&file);
    directory.canonicalize().unwrap_or_else(|_| directory.to_owned())
}

/// Returns the name that a project without `name` has from its directory, unless that is overridden.
fn present_name(path: &Path, text: &str) -> Option<String> {
    // A name from `.env`, a variable or an override may be only this checkout's. Written into the
    // file, it would rename the application for all others.
    let name = normalize_name(&real_directory(path).file_name()?.to_string_lossy());
    let is_overridden = load(path, text).is_ok_and(|project| project.name != name);
    (!name.is_empty() && !is_overridden).then_some(name)
}

/// Reports whether a file is in a subdirectory of a Git repository, such as `docker`.
fn is_below_repository(file: &Path) -> bool {
    let Ok(file) = std::path::absolute(file) else { return false };
    let depth = file.ancestors().skip(1).position(|directory| directory.join(".git").exists());
    depth.is_some_and(|depth| depth > 0)
}

/// Returns a note for each override file, such as `compose.override.yaml`, that the draft leaves out.
fn override_notes(directory: &Path, absorbed: &[PathBuf]) -> Vec<String> {
    // A file that cannot be examined costs only its note.
    let is_absorbed = |name: &str| absorbed.iter().any(|file| file.ends_with(name));
    let present =
        override_names().filter(|name| directory.join(name).exists() && !is_absorbed(name));
    present.map(|name| format!("{name} is deployed too, and was not examined")).collect()
}

fn override_names() -> impl Iterator<Item = String> {
    // Each name ends in `.yaml` or `.yml`, and `.override` goes before that.
    FILE_NAMES.iter().map(|name| name.replace(".y", ".override.y"))
}

fn describe(Edit { service, field, value, reason }: &Edit) -> String {
    match value {
        Some(value) => format!("{service}: give it `{field}: {value}` by hand: {reason}"),
        None => format!("{service}: remove `{field}` by hand: {reason}"),
    }
}
