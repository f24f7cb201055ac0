//! The page's folder for each application: its files, the last draft of a compose project, and the
//! recent revisions of manifests. A compose project's history is the site's.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Component, Path, PathBuf};

use isopod_base::files::{self, FileError};
use isopod_base::stored;
use isopod_compose_executor::git::Repository;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::reply::Failure;

const FORMAT: u32 = 1;
const RECORD: &str = "application.json";
const DRAFT: &str = "draft.json";
pub(super) const REPOSITORY: &str = "repository.git";
const REVISIONS_MAX: usize = 20;
const NAME_BYTES_MAX: usize = 63;

/// The kind of an application's definition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Format {
    /// A compose file, for the engine.
    Compose,
    /// Kubernetes manifests, for the cluster.
    Manifests,
}

/// A place in a Git repository.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct GitSource {
    pub(crate) url: String,
    /// A branch or a tag; empty for the default branch.
    pub(crate) reference: String,
    /// The compose file, or the file or folder of manifests.
    pub(crate) path: String,
    /// The commit that was previewed; empty for the newest.
    pub(crate) commit: String,
}

/// One version of an application.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Draft {
    pub(crate) name: String,
    pub(crate) format: Format,
    /// The definition. With `git`, it is read from there.
    #[serde(default)]
    pub(crate) text: String,
    pub(crate) git: Option<GitSource>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Revision {
    pub(crate) number: u64,
    pub(crate) time: String,
    /// False if the command failed, or has not ended.
    pub(crate) has_succeeded: bool,
    pub(crate) draft: Draft,
    /// For a compose project: the number of its release, which is found again for each list.
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    pub(crate) release: Option<u64>,
}

#[derive(Deserialize)]
struct Record {
    revisions: Vec<Revision>,
}

#[derive(Deserialize)]
struct LastDraft {
    draft: Draft,
}

/// An application, which may not have been deployed yet.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Application {
    pub(crate) name: String,
    /// The oldest first. A compose project has them only from before isopod 0.4.
    pub(crate) revisions: Vec<Revision>,
    /// The compose project that was last previewed.
    draft: Option<Draft>,
    /// The reason why the revisions of a compose project are not imported.
    pub(crate) problem: Option<String>,
    #[serde(skip)]
    pub(crate) folder: PathBuf,
}

impl Draft {
    /// Returns the path of the definition within the application's files.
    pub(crate) fn definition(&self) -> Result<&Path, Failure> {
        let path = match (&self.git, self.format) {
            (Some(git), _) if !git.path.is_empty() => Path::new(&git.path),
            (Some(_), Format::Manifests) => Path::new("."),
            (None, Format::Manifests) => Path::new("manifests.yaml"),
            (_, Format::Compose) => Path::new("compose.yaml"),
        };
        let is_inside =
            path.components().all(|it| matches!(it, Component::Normal(_) | Component::CurDir));
        is_inside
            .then_some(path)
            .ok_or_else(|| Failure::refused("the path must be inside the repository"))
    }
}

impl Application {
    pub(crate) fn open(root: &Path, name: &str) -> Result<Self, Failure> {
        let is_allowed =
            |it: char| it.is_ascii_lowercase() || it.is_ascii_digit() || "-_".contains(it);
        if name.is_empty()
            || name.len() > NAME_BYTES_MAX
            || name.starts_with(['-', '_'])
            || !name.chars().all(is_allowed)
        {
            return Err(Failure::refused(format!(
                "the name {name:?} is invalid: use lower-case letters, digits, - and _, and begin with a letter or digit"
            )));
        }

        let folder = root.join(name);
        let revisions = read::<Record>(&folder.join(RECORD))?.map_or(Vec::new(), |it| it.revisions);
        let draft = read::<LastDraft>(&folder.join(DRAFT))?.map(|it| it.draft);
        Ok(Self { name: name.to_owned(), revisions, draft, problem: None, folder })
    }

    /// Returns the applications that have a revision or a draft.
    pub(crate) fn all(root: &Path) -> Result<Vec<Self>, Failure> {
        let mut names = files::names(root)?;
        names.retain(|name| [RECORD, DRAFT].iter().any(|it| root.join(name).join(it).exists()));
        names.iter().map(|name| Self::open(root, name)).collect()
    }

    /// Returns the directory against which the definition's relative paths are resolved.
    pub(crate) fn files(&self) -> PathBuf {
        self.folder.join("files")
    }

    /// Returns the bare repository with the commits that have been previewed.
    pub(crate) fn repository(&self) -> Repository {
        Repository::new(self.folder.join(REPOSITORY))
    }

    /// Creates its folders. Definitions hold passwords, so other users may not enter.
    pub(crate) fn prepare(&self) -> Result<(), FileError> {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&self.folder);
        created
            .and_then(|()| fs::create_dir_all(self.files()))
            .map_err(FileError::at("create", &self.folder))
    }

    /// Reports whether the page has previewed or deployed it before.
    pub(crate) fn is_known(&self) -> bool {
        self.draft.is_some() || !self.revisions.is_empty()
    }

    /// Keeps a draft for the editor.
    pub(crate) fn remember(&self, draft: &Draft) -> Result<(), FileError> {
        let file = serde_json::json!({"version": FORMAT, "draft": draft});
        files::replace(&self.folder.join(DRAFT), file.to_string().as_bytes(), 0o600)
    }

    /// Records an attempt before it begins, so that a crash leaves a trace of it.
    pub(crate) fn begin(&mut self, draft: Draft) -> Result<(), FileError> {
        let number = self.revisions.last().map_or(1, |last| last.number + 1);
        let time = isopod_base::times::Timestamp::now().rfc3339();
        self.revisions.push(Revision { number, time, has_succeeded: false, draft, release: None });

        // However many attempts fail, the last good revision stays.
        if self.revisions.len() > REVISIONS_MAX {
            let last_good = self.revisions.iter().rposition(|revision| revision.has_succeeded);
            self.revisions.remove(usize::from(last_good == Some(0)));
        }
        self.save()
    }

    pub(crate) fn succeed(&mut self) -> Result<(), FileError> {
        self.revisions.last_mut().into_iter().for_each(|last| last.has_succeeded = true);
        self.save()
    }

    fn save(&self) -> Result<(), FileError> {
        let record = serde_json::json!({"version": FORMAT, "revisions": self.revisions});
        files::replace(&self.folder.join(RECORD), record.to_string().as_bytes(), 0o600)
    }
}

/// Reads one of a folder's files, if it exists.
fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, Failure> {
    Ok(stored::read(path, FORMAT)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn draft(path: &str) -> Draft {
        let git = Some(GitSource { path: path.into(), ..GitSource::default() });
        Draft { name: "shop".into(), format: Format::Compose, text: String::new(), git }
    }

    #[test]
    fn names_and_paths_stay_inside() {
        for name in ["", "..", "a/b", "-x", "Shop"] {
            assert!(Application::open(Path::new("/nonexistent"), name).is_err(), "{name}");
        }
        for (path, is_valid) in
            [("", true), ("./a/b.yaml", true), ("/etc/x", false), ("a/../..", false)]
        {
            assert_eq!(draft(path).definition().is_ok(), is_valid, "{path}");
        }
    }

    #[test]
    fn a_record_of_version_1_opens() {
        let root = tempfile::tempdir().expect("a directory");
        let record = r#"{"version":1,"revisions":[{"number":4,"time":"2026-11-02T10:00:00Z","hasSucceeded":true,
            "draft":{"name":"shop","format":"compose","text":"","git":{"url":"","reference":"","path":"a.yaml","commit":""}}}]}"#;
        fs::create_dir(root.path().join("shop")).expect("a folder");
        fs::write(root.path().join("shop").join(RECORD), record).expect("a file");

        let revisions = Application::all(root.path()).expect("a list").remove(0).revisions;
        assert_eq!((revisions[0].number, &revisions[0].draft), (4, &draft("a.yaml")));
    }

    #[test]
    fn the_last_good_revision_outlives_failures() {
        let root = tempfile::tempdir().expect("a directory");
        let mut application = Application::open(root.path(), "shop").expect("a name");
        application.prepare().expect("folders");
        application.begin(draft("good")).and_then(|()| application.succeed()).expect("a record");
        (0..REVISIONS_MAX).for_each(|_| application.begin(draft("bad")).expect("a record"));

        let revisions = Application::all(root.path()).expect("a list").remove(0).revisions;
        assert_eq!(
            (revisions.len(), &revisions[0].draft, revisions[1].number),
            (20, &draft("good"), 3)
        );

        fs::write(application.folder.join(RECORD), r#"{"version": 2}"#).expect("a file");
        let refusal = Application::open(root.path(), "shop").expect_err("a newer format");
        assert!(refusal.to_json().to_string().contains("newer isopod"));
    }
}
