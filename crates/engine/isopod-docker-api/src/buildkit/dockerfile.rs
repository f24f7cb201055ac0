//! The Dockerfile and what belongs to it, fetched from the client.

use super::options::Options;
use super::report::Report;
use bytes::BytesMut;
use isopod_buildkit::{FileKind, Selection, Session, SessionError};
use isopod_dockerfile::{Dockerfile, IgnoreList, Kind, MountKind, parse_mount};
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

/// The largest such file.
const FILE_BYTES: u64 = 16 << 20;

/// Symbolic links that may lead to a file.
const LINKS: usize = 8;

/// A Dockerfile that has arrived.
#[derive(Debug, Default)]
pub(super) struct Definition {
    /// Its name, as the client says it.
    pub(super) name: String,
    pub(super) text: String,
    /// The patterns to exclude from the context.
    pub(super) exclude: Vec<String>,
    /// Ids of the secrets that its steps may use.
    pub(super) secrets: BTreeSet<String>,
    /// Names of the ssh agents that its steps may use.
    pub(super) agents: BTreeSet<String>,
}

/// Files by path: their content, or where they lead to.
#[derive(Debug, Default)]
struct Texts(BTreeMap<String, Result<String, String>>);

impl Definition {
    /// Fetches it, and the `.dockerignore` that counts.
    pub(super) async fn fetch(
        options: &Options,
        files: &Session,
        context: &Session,
        report: &Report<'_>,
    ) -> Result<Self, Status> {
        let name = options.filename.clone();
        let step = report.begin(&format!("[internal] load build definition from {name}")).await;
        let own_ignore = format!("{name}.dockerignore");
        let wanted = [name.clone(), own_ignore.clone(), name.to_lowercase()];
        let texts = Texts::fetch(files, &options.dockerfile_directory, &wanted).await;
        let texts = texts.map_err(|error| Status::unknown(error.to_string()))?;
        let text = texts.get(&name).or_else(|| {
            let usual = name == "Dockerfile" || name.ends_with("/Dockerfile");
            texts.get(&name.to_lowercase()).filter(|_| usual)
        });
        let Some(text) = text.map(str::to_owned) else {
            let message =
                format!("failed to read dockerfile: open {name}: no such file or directory");
            report.end(step, Some(&message)).await;
            return Err(Status::unknown(message));
        };
        report.count(&step, "transferring dockerfile:", text.len() as u64, true).await;
        report.end(step, None).await;

        let step = report.begin("[internal] load .dockerignore").await;
        let ignore = match texts.get(&own_ignore) {
            Some(own) => own.to_owned(),
            None => {
                let wanted = [".dockerignore".to_owned()];
                let texts = Texts::fetch(context, &options.context_directory, &wanted).await;
                let texts = texts.map_err(|error| Status::unknown(error.to_string()))?;
                texts.get(".dockerignore").unwrap_or_default().to_owned()
            }
        };
        report.count(&step, "transferring context:", ignore.len() as u64, true).await;
        report.end(step, None).await;
        let ignore =
            IgnoreList::parse(&ignore).map_err(|error| Status::unknown(error.to_string()))?;
        let secrets = mounts(&name, &text, MountKind::Secret);
        let agents = mounts(&name, &text, MountKind::Ssh);
        Ok(Self { name, text, exclude: ignore.patterns(), secrets, agents })
    }
}

/// Returns the patterns of a directory's `.dockerignore`.
pub(super) async fn ignore_patterns(
    session: &Session,
    directory: &str,
) -> std::io::Result<Vec<String>> {
    let texts = Texts::fetch(session, directory, &[".dockerignore".to_owned()]).await;
    let texts = texts.map_err(std::io::Error::other)?;
    let ignore = IgnoreList::parse(texts.get(".dockerignore").unwrap_or_default());
    Ok(ignore.map_err(std::io::Error::other)?.patterns())
}

/// Returns the IDs that one kind of mount needs. An unparsable Dockerfile has none, and the build
/// reports its error.
fn mounts(name: &str, text: &str, kind: MountKind) -> BTreeSet<String> {
    let Ok(file) = Dockerfile::parse(name, text) else { return BTreeSet::new() };
    let instructions = file.stages.iter().flat_map(|stage| &stage.instructions);
    let mounts = instructions.flat_map(|instruction| match &instruction.kind {
        Kind::Run(run) => run.mounts.as_slice(),
        _ => &[],
    });
    let mounts = mounts.filter_map(|mount| parse_mount(mount).ok());
    mounts.filter(|mount| mount.kind == kind).map(|mount| mount.given_as().to_owned()).collect()
}

impl Texts {
    async fn fetch(
        session: &Session,
        directory: &str,
        paths: &[String],
    ) -> Result<Self, SessionError> {
        let selection = Selection { follow: paths.to_vec(), ..Selection::of(directory) };
        let mut files = session.files(&selection).await?;
        let mut texts = BTreeMap::new();
        while let Some(file) = files.next().await? {
            let text = match file.kind {
                FileKind::Symlink(target) => Err(target),
                FileKind::Regular if file.size <= FILE_BYTES => {
                    let mut bytes = BytesMut::new();
                    while let Some(piece) = files.data().await? {
                        bytes.extend_from_slice(&piece);
                    }
                    let text = isopod_base::text::decode_with_comments(&bytes)
                        .map_err(|error| SessionError::Unread(file.path.clone(), error.into()))?;
                    Ok(text.into_owned())
                }
                _ => continue,
            };
            texts.insert(file.path, text);
        }
        Ok(Self(texts))
    }

    /// A file's text, by symbolic links too.
    fn get(&self, path: &str) -> Option<&str> {
        let mut path = within_root("", path);
        for _ in 0..LINKS {
            match self.0.get(&path)? {
                Ok(text) => return Some(text),
                Err(target) => {
                    let above = path.rsplit_once('/').map_or("", |(above, _)| above);
                    path = within_root(above, target);
                }
            }
        }
        None
    }
}

/// Resolves a path against a directory, and returns it relative to the root.
fn within_root(directory: &str, path: &str) -> String {
    isopod_base::path::resolve(directory, path).trim_start_matches('/').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_lead_to_texts() {
        let texts = [
            ("Dockerfile", Err("sub/../files/app")),
            ("files/app", Err("./real")),
            ("files/real", Ok("FROM scratch")),
            ("round", Err("round")),
            ("gone", Err("/nowhere")),
        ];
        let texts = texts
            .map(|(path, text)| (path.to_owned(), text.map(str::to_owned).map_err(str::to_owned)));
        let texts = Texts(texts.into());
        assert_eq!(texts.get("Dockerfile"), Some("FROM scratch"));
        assert_eq!(texts.get("./files/app"), Some("FROM scratch"));
        assert_eq!(texts.get("round"), None);
        assert_eq!(texts.get("gone"), None);
    }

    #[test]
    fn mounts_are_found() {
        let text = "FROM a\nRUN --mount=type=secret,id=x --mount=type=cache,id=y,target=/c true\n";
        let found = |text, kind| mounts("Dockerfile", text, kind).into_iter().collect::<Vec<_>>();
        assert_eq!(found(text, MountKind::Secret), ["x"]);
        assert!(found(text, MountKind::Ssh).is_empty());
        assert_eq!(found("FROM a\nRUN --mount=type=ssh true\n", MountKind::Ssh), ["default"]);
        let text = "FROM a\nRUN --mount=type=secret,target=/run/token true\n";
        assert_eq!(found(text, MountKind::Secret), ["token"]);
        assert!(found("FORM a", MountKind::Secret).is_empty());
    }
}
