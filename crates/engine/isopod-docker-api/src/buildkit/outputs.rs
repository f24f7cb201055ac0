//! Where the result of a build goes: into the engine's store, or to the client.

use super::exporters::{Form, Outputs};
use super::layouts::send_blobs;
use super::report::Report;
use super::solve::{Response, Solve};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use isopod_buildkit::{File, FileKind, Session, SessionError};
use isopod_engine::Engine;
use isopod_oci::image::Platform;
use isopod_tar::{Entry, Kind};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

impl Solve<'_> {
    /// Sends the client what it wants to have, and forgets an image that nobody does.
    pub(super) async fn hand_over(
        &self,
        image: &str,
        names: &[String],
        platforms: &[Platform],
        outputs: &Outputs,
        session: Option<&Session>,
        response: &mut Response,
    ) -> Result<(), Status> {
        let report = Report(self.build);
        let mut outcome = Ok(());
        for &(place, form) in &outputs.sent {
            let session = session.ok_or_else(no_session)?;
            let (step, what) = match form {
                Form::Archive => ("exporting to client tarball", "sending tarball"),
                Form::Directory => ("exporting to client directory", "copying files"),
                Form::Image => ("exporting to image archive", "sending tarball"),
                Form::Layout => ("exporting to OCI layout", "sending manifest"),
            };
            let step = report.begin(step).await;
            let sent = match form {
                Form::Archive => self.send_archive(image, platforms, place, session).await,
                Form::Directory => {
                    let splits = outputs.splits_platforms.unwrap_or(platforms.len() > 1);
                    self.send_directory(image, platforms, splits, place, session).await
                }
                Form::Layout => self.send_layout(image, session, response).await,
                Form::Image => self.send_image(image, names, place, session).await,
            };
            if let Ok(bytes) = &sent {
                report.count(&step, what, *bytes, true).await;
            }
            report.end(step, sent.as_ref().err().map(Status::message)).await;
            outcome = outcome.and(sent.map(drop));
        }
        if !outputs.stored && !self.is_linked {
            forget(&self.api.engine, image).await;
        }
        outcome
    }

    async fn send_archive(
        &self,
        image: &str,
        platforms: &[Platform],
        place: usize,
        session: &Session,
    ) -> Result<u64, Status> {
        if platforms.len() > 1 {
            return Err(Status::unimplemented(
                "the tar output holds one platform: use type=local or type=oci",
            ));
        }
        let files = self.api.engine.images.image_files(image, None).await.map_err(failed)?;
        session.send_archive(place, ReceiverStream::new(files.archive())).await.map_err(interrupted)
    }

    async fn send_image(
        &self,
        image: &str,
        names: &[String],
        place: usize,
        session: &Session,
    ) -> Result<u64, Status> {
        let saved = if names.is_empty() { vec![image.to_owned()] } else { names.to_vec() };
        let archive = self.api.engine.images.save_images(saved, None, 0).await.map_err(failed)?;
        session.send_archive(place, ReceiverStream::new(archive)).await.map_err(interrupted)
    }

    async fn send_layout(
        &self,
        image: &str,
        session: &Session,
        response: &mut Response,
    ) -> Result<u64, Status> {
        let images = Arc::clone(self.api.engine.images.store());
        let target = send_blobs(images, image, session, "export", false).await?;
        let descriptor = serde_json::to_vec(&target).expect("plain data");
        response.insert("containerimage.descriptor".to_owned(), STANDARD.encode(descriptor));
        Ok(target.size)
    }

    /// Sends the files. With `splits`, each platform gets a directory, such as `linux_arm64`.
    async fn send_directory(
        &self,
        image: &str,
        platforms: &[Platform],
        splits: bool,
        place: usize,
        session: &Session,
    ) -> Result<u64, Status> {
        let engine = &self.api.engine;
        let mut trees = BTreeMap::new();
        if !splits && platforms.len() > 1 {
            return Err(Status::unimplemented("platform-split=false needs a single platform"));
        }
        if splits {
            let host = [isopod_images::platform::host()];
            for platform in if platforms.is_empty() { &host } else { platforms } {
                let name = isopod_images::platform::format(platform).replace('/', "_");
                let files = engine.images.image_files(image, Some(platform.clone())).await;
                trees.insert(name, files.map_err(failed)?);
            }
        } else {
            trees.insert(
                String::new(),
                engine.images.image_files(image, None).await.map_err(failed)?,
            );
        }
        let mut list = Vec::new();
        for (directory, files) in &trees {
            let entries = files.list().await.map_err(failed)?;
            list.extend(below(directory, entries).into_iter().filter_map(file));
        }
        let read = |file: &File| {
            let whole = ("", file.path.as_str());
            let (directory, path) = file.path.split_once('/').filter(|_| splits).unwrap_or(whole);
            ReceiverStream::new(trees[directory].read(path))
        };
        session.send_files(place, list, read).await.map_err(interrupted)
    }
}

/// Moves entries into a directory, unless its name is empty.
fn below(directory: &str, mut entries: Vec<Entry>) -> Vec<Entry> {
    if directory.is_empty() {
        return entries;
    }
    let prefixed = |path: &[u8]| [directory.as_bytes(), b"/", path].concat();
    for entry in &mut entries {
        entry.path = prefixed(&entry.path);
        if entry.kind == Kind::HardLink {
            entry.link = prefixed(&entry.link);
        }
    }
    entries.insert(0, Entry::plain(directory.as_bytes(), Kind::Directory, 0o755));
    entries
}

/// Removes an image that was only built to be sent or built on, unless it has a name.
pub(super) async fn forget(engine: &Arc<Engine>, image: &str) {
    let named =
        engine.images.inspect(image, None).await.is_ok_and(|it| !it.summary.repo_tags.is_empty());
    if !named && let Err(error) = engine.remove_image(image, false, true).await {
        tracing::debug!(image, error = %error.full_message(), "cannot remove an intermediate image");
    }
}

fn failed(error: isopod_engine::Error) -> Status {
    Status::unknown(error.full_message())
}

fn interrupted(error: SessionError) -> Status {
    Status::unknown(error.to_string())
}

pub(super) fn no_session() -> Status {
    Status::failed_precondition("the build has no session: expected one for the client's files")
}

/// Describes a file to a client. Devices are for containers.
fn file(entry: Entry) -> Option<File> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let link = text(&entry.link);
    let kind = match entry.kind {
        Kind::File => FileKind::Regular,
        Kind::HardLink => FileKind::HardLink(link),
        Kind::Symlink => FileKind::Symlink(link),
        Kind::Directory => FileKind::Directory,
        Kind::Fifo => FileKind::Pipe,
        _ => return None,
    };
    let (seconds, nanos) = entry.mtime;
    Some(File {
        path: text(&entry.path).trim_end_matches('/').to_owned(),
        kind,
        mode: entry.mode,
        size: entry.size,
        modified: seconds.saturating_mul(1_000_000_000).saturating_add(i64::from(nanos)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_become_files() {
        let directory = Entry::plain(b"a/b/", Kind::Directory, 0o1777);
        let directory = file(directory).expect("a client may have it");
        assert_eq!((directory.path.as_str(), directory.mode), ("a/b", 0o1777));
        assert_eq!(file(Entry::plain(b"null", Kind::Char, 0o666)), None);
    }
}
