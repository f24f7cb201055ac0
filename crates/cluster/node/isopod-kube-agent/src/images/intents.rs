//! A file for each pull with a login whose result has not been recorded.
//!
//! A marker is named after the image's ID, which is known only after the pull. If the agent stops
//! or the pod is deleted in between, the intent shows that the unmarked image is not public.

use std::path::PathBuf;
use std::{fs, io};

use isopod_base::{files, hex, id};
use isopod_cri::v1;
use serde::{Deserialize, Serialize};

use super::reference::{full_name, is_local};

pub(super) struct Intents(pub(super) PathBuf);

#[derive(Serialize, Deserialize)]
struct Intent {
    reference: String,
    /// The image that had this name before the pull.
    previous_id: Option<String>,
}

impl Intents {
    /// Records that a pull begins. Returns a file of its own, so that a failed pull can withdraw
    /// its intent and leave those of other pods.
    pub(super) fn record(
        &self,
        reference: &str,
        previous: Option<&v1::Image>,
    ) -> io::Result<PathBuf> {
        let previous_id = previous.map(|image| image.id.clone());
        let intent = Intent { reference: reference.to_owned(), previous_id };
        let path = self.0.join(hex::encode(id::random_bytes::<8>())).with_extension("json");

        fs::create_dir_all(&self.0)?;
        files::replace(&path, &serde_json::to_vec(&intent)?, 0o600).map_err(io::Error::other)?;
        Ok(path)
    }

    /// Returns whether an unfinished pull may have brought an image.
    pub(super) fn covers(&self, image: &v1::Image) -> io::Result<bool> {
        Ok(self.list()?.iter().any(|(_, intent)| intent.covers(image)))
    }

    /// Removes all intents for a name, once the result of a pull has been recorded.
    pub(super) fn clear(&self, reference: &str) -> io::Result<()> {
        for (path, intent) in self.list()? {
            if intent.reference == reference {
                crate::remove_file(&path);
            }
        }
        Ok(())
    }

    fn list(&self) -> io::Result<Vec<(PathBuf, Intent)>> {
        let mut intents = Vec::new();
        for path in files::list(&self.0)? {
            let is_temporary = path.extension().is_none_or(|it| it != "json");
            if is_temporary {
                continue;
            }
            match fs::read(&path) {
                Ok(bytes) => intents.push((path, serde_json::from_slice(&bytes)?)),
                // Another pod's pull has just ended.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(intents)
    }
}

impl Intent {
    /// Compares with all of an image's names, because a pod may ask for it by digest or by ID.
    fn covers(&self, image: &v1::Image) -> bool {
        let has_name = match self.reference.split_once('@') {
            Some((_, digest)) => image.repo_digests.iter().any(|name| name.ends_with(digest)),
            None => image.repo_tags.iter().any(|tag| full_name(tag) == full_name(&self.reference)),
        };
        let is_new = self.previous_id.as_ref() != Some(&image.id);
        has_name && is_new && !is_local(image, &self.reference)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image(id: &str) -> v1::Image {
        v1::Image {
            id: id.into(),
            repo_tags: vec!["docker.io/library/web:1".into()],
            repo_digests: vec!["docker.io/library/web@sha256:ab".into()],
            ..Default::default()
        }
    }

    #[test]
    fn an_intent_covers_only_a_new_image_of_its_name() {
        let directory = tempfile::tempdir().unwrap();
        let intents = Intents(directory.path().join("intents"));
        for (reference, id, expected) in [
            ("web:1", "new", true),
            ("web:2@sha256:ab", "new", true),
            ("web:1", "old", false),
            ("web:2", "new", false),
            ("web@sha256:cd", "new", false),
        ] {
            assert!(!intents.covers(&image(id)).unwrap());
            intents.record(reference, Some(&image("old"))).unwrap();
            assert_eq!(intents.covers(&image(id)).unwrap(), expected, "{reference} {id}");
            intents.clear(reference).unwrap();
        }
    }

    #[test]
    fn other_pulls_leave_an_intent_in_place() {
        let directory = tempfile::tempdir().unwrap();
        let intents = Intents(directory.path().into());
        intents.record("web:1", None).unwrap();

        fs::remove_file(intents.record("web:1", None).unwrap()).unwrap();
        intents.clear("web:2").unwrap();
        assert!(intents.covers(&image("new")).unwrap());
    }
}
