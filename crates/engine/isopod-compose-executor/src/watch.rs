//! Applies changes of source files to running containers, as `develop.watch` says.
//!
//! Files are polled by their metadata once a second, which works on every file system.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine;
use http::Method;
use isopod_client::{Payload, query, segment};
use isopod_compose::{Node, Plan, Project, Service, Step, UpOptions};
use isopod_docker_types::{ExecCreateRequest, PathStat};
use isopod_dockerfile::IgnoreList;
use isopod_tar::Writer;

use crate::error::{Error, Result};
use crate::event::Event;
use crate::execute::Executor;
use crate::images::{self, ImageSource};
use crate::observe::{Labeled, containers, text};
use crate::{archive, hooks, plan_up};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The most files that one rule watches.
const MAX_FILES: usize = 50_000;
/// Version control, and the temporary files of editors.
const ALWAYS_IGNORED: [&str; 6] = [".git", "*~", ".*.sw?", ".#*", "*___jb_tmp___", "*___jb_old___"];

/// The watch rules of some services, with the files as they were last seen.
pub struct Watcher<'a> {
    rules: Vec<Rule<'a>>,
}

/// One entry of `develop.watch`.
struct Rule<'a> {
    service: &'a Service,
    node: &'a Node,
    path: PathBuf,
    action: String,
    ignore: IgnoreList,
    /// The files to watch. Empty means all.
    include: IgnoreList,
    /// The build context and its `.dockerignore`.
    context: Option<(PathBuf, IgnoreList)>,
    files: Files,
}

type Files = BTreeMap<PathBuf, Stamp>;

/// The metadata by which a change shows.
#[derive(PartialEq, Eq)]
enum Stamp {
    /// A directory's times change with its entries, which are watched themselves.
    Directory { mode: u32 },
    /// A file or a symbolic link. The inode shows one that was replaced with its time preserved.
    File { mode: u32, size: u64, inode: u64, modified: (i64, i64) },
}

impl Stamp {
    /// Returns `None` for sockets, pipes and devices.
    fn of(metadata: &Metadata) -> Option<Self> {
        let mode = metadata.mode();
        if metadata.is_dir() {
            return Some(Self::Directory { mode });
        }
        let modified = (metadata.mtime(), metadata.mtime_nsec());
        let file = Self::File { mode, size: metadata.len(), inode: metadata.ino(), modified };
        (metadata.is_file() || metadata.is_symlink()).then_some(file)
    }

    /// Reports whether a directory has taken the place of a file. If that was a symbolic link, the
    /// container's copy has to go, or files would be written through it.
    fn displaces(&self, old: &Self) -> bool {
        matches!((self, old), (Self::Directory { .. }, Self::File { .. }))
    }
}

impl<'a> Watcher<'a> {
    /// Checks the rules of the named services, or of all, and records the state of their files.
    pub fn new(project: &'a Project, named: &[String]) -> Result<Self> {
        let services = project
            .services
            .values()
            .filter(|service| named.is_empty() || named.contains(&service.name));
        let rules = services.flat_map(|service| {
            service.items("develop.watch").iter().map(move |node| Rule::new(service, node))
        });
        let rules = rules.collect::<Result<Vec<_>>>()?;
        if rules.is_empty() {
            return Err(Error::Failed(
                "none of the selected services has a develop.watch section".to_owned(),
            ));
        }
        Ok(Self { rules })
    }

    /// Watches until the future is dropped. A failed action is a warning.
    pub async fn run(
        mut self,
        executor: &Executor<'_>,
        source: &impl ImageSource,
    ) -> Result<Infallible> {
        for rule in &self.rules {
            let is_on = |field| rule.node.get(field).and_then(Node::as_bool) == Some(true);
            if rule.action.starts_with("sync") && (is_on("initial_sync") || is_on("x-initialSync"))
            {
                for container in rule.containers(executor).await? {
                    rule.copy(executor, &container, &Vec::from_iter(rule.files.keys().cloned()))
                        .await?;
                }
            }
            executor.reporter.report(Event::Watch(&format!(
                "Watching {} for {}",
                rule.path.display(),
                rule.service.name
            )));
        }
        executor.reporter.report(Event::Watch("Watch enabled"));
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            for rule in &mut self.rules {
                let now = rule.scan()?;
                let changed: Vec<PathBuf> = now
                    .iter()
                    .filter(|(path, state)| rule.files.get(*path) != Some(state))
                    .map(|(path, _)| path.clone())
                    .collect();
                let removed: Vec<PathBuf> = rule
                    .files
                    .iter()
                    .filter(|(path, old)| now.get(*path).is_none_or(|new| new.displaces(old)))
                    .map(|(path, _)| path.clone())
                    .collect();
                rule.files = now;
                if changed.is_empty() && removed.is_empty() {
                    continue;
                }
                if let Err(error) = rule.apply(executor, source, &changed, &removed).await {
                    executor.warn(format!("{}: {}", rule.service.name, isopod_base::chain(&error)));
                }
            }
        }
    }
}

impl<'a> Rule<'a> {
    fn new(service: &'a Service, node: &'a Node) -> Result<Self> {
        let fail = |reason: String| {
            Error::Failed(format!(
                "{}: services.{}.develop.watch: {reason}",
                node.place, service.name
            ))
        };
        let action = text(node, "action");
        let required: &[&str] = match action.as_str() {
            "sync+exec" => &["path", "target", "exec.command"],
            "sync" | "sync+restart" => &["path", "target"],
            _ => &["path", "action"],
        };
        if let Some(field) = required.iter().find(|field| node.at(field).is_none()) {
            return Err(fail(format!("missing field {field:?}")));
        }
        if action == "rebuild" && service.at("build").is_none() {
            return Err(fail("rebuild needs a build section".to_owned()));
        }
        let patterns = |field: &str, extra: &[&str]| {
            let listed = node
                .get(field)
                .map(Node::items)
                .unwrap_or_default()
                .iter()
                .filter_map(Node::as_str);
            let all: Vec<String> = listed.chain(extra.iter().copied()).map(at_any_depth).collect();
            IgnoreList::new(&all).map_err(|error| fail(format!("{field}: {error}")))
        };
        let context = service.text("build.context").map(PathBuf::from).and_then(|context| {
            let text = isopod_base::text::read(context.join(".dockerignore")).ok()?;
            Some((context, IgnoreList::parse(&text).ok()?))
        });
        let (ignore, include) = (patterns("ignore", &ALWAYS_IGNORED)?, patterns("include", &[])?);
        let mut rule = Self {
            service,
            node,
            path: text(node, "path").into(),
            action,
            ignore,
            include,
            context,
            files: Files::new(),
        };
        rule.files = rule.scan()?;
        Ok(rule)
    }

    fn scan(&self) -> Result<Files> {
        let mut files = Files::new();
        let mut pending = vec![self.path.clone()];
        while let Some(path) = pending.pop() {
            let is_root = path == self.path;
            let Ok(metadata) = (if is_root { path.metadata() } else { path.symlink_metadata() })
            else {
                continue;
            };
            if !is_root && !self.is_watched(&path, metadata.is_dir()) {
                continue;
            }
            if metadata.is_dir() {
                pending.extend(
                    std::fs::read_dir(&path)
                        .into_iter()
                        .flatten()
                        .flatten()
                        .map(|entry| entry.path()),
                );
            }
            // The target itself is the container's. So is a directory that is entered only because a
            // pattern may match below it: deleting it would take files that are not watched.
            let is_synced = !metadata.is_dir() || !is_root && self.is_watched(&path, false);
            if let Some(stamp) = Stamp::of(&metadata).filter(|_| is_synced) {
                files.insert(path, stamp);
            }
            if files.len() > MAX_FILES {
                return Err(Error::Failed(format!(
                    "{}: more than {MAX_FILES} files to watch: add ignore patterns",
                    self.path.display()
                )));
            }
        }
        Ok(files)
    }

    fn is_watched(&self, path: &Path, is_directory: bool) -> bool {
        let matches = |list: &IgnoreList, root: &Path| {
            path.strip_prefix(root).is_ok_and(|relative| {
                let relative = relative.to_string_lossy();
                list.excludes(&relative) && (!is_directory || list.skips_all_below(&relative))
            })
        };
        !matches(&self.ignore, &self.path)
            && !self.context.as_ref().is_some_and(|(root, list)| matches(list, root))
            && (is_directory || self.include.is_empty() || matches(&self.include, &self.path))
    }

    async fn containers(&self, executor: &Executor<'_>) -> Result<Vec<String>> {
        let all = containers(executor.client, &executor.project.name).await?;
        Ok(all
            .iter()
            .filter(|container| container.service() == self.service.name)
            .map(|container| container.name().to_owned())
            .collect())
    }

    async fn apply(
        &self,
        executor: &Executor<'_>,
        source: &impl ImageSource,
        changed: &[PathBuf],
        removed: &[PathBuf],
    ) -> Result<()> {
        let (service, count) = (&self.service.name, changed.len() + removed.len());
        let note = |text: String| executor.reporter.report(Event::Watch(&text));
        note(format!("{service}: {count} changed: {}", self.action));

        // The further notes are in docker compose's words, for which programs wait.
        if self.action == "rebuild" {
            note(format!("Rebuilding service(s) [{service:?}] after changes were detected..."));
            images::build(executor, self.service, source).await?;
            note(format!("service(s) [{service:?}] successfully built"));

            let running =
                self.containers(executor).await?.len().max(1).try_into().unwrap_or(u32::MAX);
            let options = UpOptions {
                services: vec![service.clone()],
                scale: [(service.clone(), running)].into(),
                no_deps: true,
                ..UpOptions::default()
            };
            return executor.execute(&plan_up(executor, &options, false).await?).await;
        }
        for container in self.containers(executor).await? {
            if self.action.starts_with("sync") {
                // Removing comes first, because a directory may have become a file.
                for paths in removed.chunks(500) {
                    let words = ["rm", "-rf", "--"]
                        .map(str::to_owned)
                        .into_iter()
                        .chain(paths.iter().map(|path| self.target(path)));
                    let request = ExecCreateRequest {
                        cmd: words.collect(),
                        user: "0".to_owned(),
                        ..ExecCreateRequest::default()
                    };
                    if let Err(error) = hooks::run(executor, service, &container, &request).await {
                        executor.warn(format!("{service}: cannot delete files: {error}"));
                    }
                }
                self.copy(executor, &container, changed).await?;
            }
            if let Some(exec) = self.node.get("exec").filter(|_| self.action.ends_with("exec")) {
                hooks::run(executor, service, &container, &hooks::request(exec)).await?;
            }
            if self.action.ends_with("restart") {
                executor
                    .execute(&Plan { steps: vec![(Step::Restart(container), Vec::new())] })
                    .await?;
            }
        }
        if self.action.ends_with("restart") {
            note(format!("service(s) [{service:?}] restarted"));
        }
        Ok(())
    }

    /// Returns a file's path in the container.
    fn target(&self, path: &Path) -> String {
        let target = text(self.node, "target");
        match path.strip_prefix(&self.path) {
            Ok(relative) if relative != Path::new("") => {
                format!("{}/{}", target.trim_end_matches('/'), relative.display())
            }
            _ => target,
        }
    }

    async fn copy(
        &self,
        executor: &Executor<'_>,
        container: &str,
        paths: &[PathBuf],
    ) -> Result<()> {
        let mut writer = Writer::new(Vec::new());
        let mut absent: Option<&Path> = None;
        for path in paths {
            let metadata =
                if *path == self.path { path.metadata() } else { path.symlink_metadata() };
            // A file that is gone by now is deleted after the next scan.
            let Ok(metadata) = metadata else { continue };
            let target = isopod_base::path::clean(&self.target(path));

            // An entry for a directory would replace the container's link of that name, such as
            // `/var/run`. Without one, the files below go where the link leads. Paths are sorted,
            // so those below a directory that the container lacks follow it, and need no request.
            if metadata.is_dir() && absent.is_none_or(|parent| !path.starts_with(parent)) {
                match stat(executor, container, &target).await {
                    Some(stat) if !stat.link_target.is_empty() => continue,
                    Some(_) => {}
                    None => absent = Some(path),
                }
            }

            archive::append(
                &mut writer,
                Path::new(target.trim_start_matches('/')),
                path,
                &metadata,
            )
            .map_err(Error::io(format!("archive {}", path.display())))?;
        }

        let bytes = writer.finish().map_err(Error::io("archive the changed files"))?;
        Ok(executor
            .client
            .containers()
            .upload(container, "/", Payload::read_from(std::io::Cursor::new(bytes)))
            .await?)
    }
}

/// Describes a path of a container. Any failure counts as its absence: the upload that follows reports
/// an engine or a container that is gone.
async fn stat(executor: &Executor<'_>, container: &str, path: &str) -> Option<PathStat> {
    let route = format!("/containers/{}/archive{}", segment(container), query(&[("path", path)]));
    let response = executor.client.stream(Method::HEAD, &route, &[], Payload::Empty).await.ok()?;
    let header = response.headers().get("X-Docker-Container-Path-Stat")?;
    let json = base64::engine::general_purpose::STANDARD.decode(header.as_bytes()).ok()?;
    serde_json::from_slice(&json).ok()
}

/// Makes a pattern without a directory match at any depth.
fn at_any_depth(pattern: &str) -> String {
    let anchored = pattern.trim_end_matches('/').contains('/') || pattern.starts_with('!');
    if anchored { pattern.to_owned() } else { format!("**/{pattern}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns() {
        for (path, pattern, expected) in [
            ("a/node_modules/x.js", "node_modules/", true),
            ("x.tmp", "*.tmp", true),
            ("a/x.tmp", "*.tmp", true),
            ("docs/a/b", "./docs/*", true),
            ("a/docs/b", "docs/*", false),
            ("a/x.js", "*.tmp", false),
            ("node", "node_modules", false),
        ] {
            let list = IgnoreList::new(&[at_any_depth(pattern)]).expect("a valid pattern");
            assert_eq!(list.excludes(path), expected, "{path} {pattern}");
        }
    }
}
