//! `/isopod/logs`: copies the logs of applications' containers to their archives, and reads those.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};

use http::StatusCode;
use isopod_app::{Application, DIRECTORY, Outcome, RECORD_FILE, Release};
use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_engine::{ContainerDetails, Engine, ListContainers, ReadLogs, StreamKind};
use isopod_log_archive::{
    Archive, Backlog, Block, ENGINE_DIRECTORY, GAP_NOTICE, Mask, Query, Source,
};

use crate::api::Api;
use crate::apps::{application_directory, internal, record};
use crate::body::Body;
use crate::call::{Call, Reply};
use crate::error::ApiResult;
use crate::masks::stored_values;

const PROJECT_LABEL: &str = "com.docker.compose.project";
const SERVICE_LABEL: &str = "com.docker.compose.service";
const NUMBER_LABEL: &str = "com.docker.compose.container-number";
const ONE_OFF_LABEL: &str = "com.docker.compose.oneoff";
const HASH_LABEL: &str = "com.docker.compose.config-hash";

/// The most lines that one copy takes. It spares a removal the reading of a huge file.
const LINES_MAX: usize = 1 << 20;
/// The ends of a log in which the last stored line is looked for. A position, unlike a search by time,
/// needs no reading of the whole log, and holds when the clock is set back.
const TAILS: [usize; 5] = [1, 1 << 8, 1 << 12, 1 << 16, LINES_MAX];
/// Lines that were printed at once have one time, and may still be on their way to the file.
const SETTLING_NS: i128 = 100_000_000;

/// The time of each container's last stored line, once it was looked up. Its lock allows one copy at a time.
#[derive(Debug, Default)]
pub(crate) struct Cursors(Mutex<HashMap<String, Arc<tokio::sync::Mutex<Option<Timestamp>>>>>);

/// The state of one copy of a container's new lines.
struct Copier<'a> {
    engine: &'a Engine,
    container: &'a ContainerDetails,
    name: &'a str,
    archive: Archive,
    source: Source,
    cursor: &'a mut Option<Timestamp>,
    /// Whether the container is about to be removed.
    is_last: bool,
    /// The blocks of a last copy, from the first on that could not be written.
    backlog: Option<Backlog>,
    /// It is read for the first new line.
    context: Option<Arc<Context>>,
}

/// What the application knows about a container's lines.
struct Context {
    mask: Mask,
    /// The releases that have the container's definition, each with its time and whether it has failed.
    releases: Vec<(u64, Timestamp, bool)>,
}

/// `GET /isopod/logs/{name}`: the lines of removed containers.
pub(crate) async fn read(call: Call) -> ApiResult<Reply> {
    let engine = &call.api.engine;
    application_directory(engine, &call.name)?;
    let archive = Archive::on_engine(&engine.config().data_root, &call.name);
    let skipped_ids =
        containers_of(engine, Some(&call.name)).await?.into_iter().map(|it| it.id).collect();
    let since = call.query.time("since")?;
    let until = call.query.time("until")?;
    let query = Query { since, until, skipped_ids, ..Query::default() };

    let text = blocking(move || archive.read(&query)).await;
    let text = text.map_err(|error| internal("read the stored logs", &error))?;
    let body = Body::produced(async move |output| output.send(text).await);
    Reply::with_body(StatusCode::OK, "application/octet-stream", body)
}

/// `POST /isopod/logs`: stores the new lines of the application `name`. Without that, it stores those
/// of all, and applies the archive's limits.
pub(crate) async fn update(call: Call) -> ApiResult<Reply> {
    let Api { engine, log_cursors, .. } = &*call.api;
    let name = call.query.get("name");
    let containers = containers_of(engine, name).await?;

    let mut result = Ok(());
    for container in &containers {
        result = result.and(store(&call.api, container, false).await.map(drop));
    }
    if name.is_none() {
        let ids = BTreeSet::from_iter(containers.iter().map(|container| &container.id));
        lock(&log_cursors.0).retain(|id, cursor| ids.contains(id) || Arc::strong_count(cursor) > 1);
        let data_root = engine.config().data_root.clone();
        result = result.and(blocking(move || tidy(&data_root)).await);
    }
    result.map_err(|error| internal("store the logs", &error))?;
    Reply::no_content()
}

/// Stores the rest of a container's log. A full disk must not fail the removal that frees it, so the
/// lines that do not fit are returned for [`after_removal`].
pub(crate) async fn before_removal(api: &Api, container: &ContainerDetails) -> Option<Backlog> {
    store(api, container, true).await.unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot keep the log of a removed container");
        None
    })
}

/// Stores the lines for which there was no space before the removal.
pub(crate) async fn after_removal(backlog: Backlog) {
    if let Err(error) = blocking(move || backlog.store(Timestamp::now())).await {
        tracing::warn!(%error, "cannot keep the log of a removed container");
    }
}

/// Stores a container's new lines, if it is one of an application's services. Only a last copy has a backlog.
async fn store(
    api: &Api,
    container: &ContainerDetails,
    is_last: bool,
) -> io::Result<Option<Backlog>> {
    let [name, service, number] =
        [PROJECT_LABEL, SERVICE_LABEL, NUMBER_LABEL].map(|name| label(container, name));
    let has_record =
        application_directory(&api.engine, name).is_ok_and(|it| it.join(RECORD_FILE).exists());
    // The output of `compose run` went to its user, and may be a dump or a secret.
    if !has_record || number.is_empty() || label(container, ONE_OFF_LABEL) == "True" {
        return Ok(None);
    }

    let archive = Archive::on_engine(&api.engine.config().data_root, name);
    let source = Source {
        service: service.to_owned(),
        container: format!("{service}-{number}"),
        id: container.id.clone(),
        release: None,
    };
    let cursor = Arc::clone(lock(&api.log_cursors.0).entry(container.id.clone()).or_default());
    let cursor = &mut *cursor.lock().await;
    let engine = &api.engine;
    let mut copier = Copier {
        engine,
        container,
        name,
        archive,
        source,
        cursor,
        is_last,
        backlog: None,
        context: None,
    };
    if let Err(error) = copier.run().await {
        if copier.backlog.is_none() {
            return Err(error);
        }
        tracing::warn!(%error, "cannot read the end of a removed container's log");
    }
    Ok(copier.backlog)
}

impl Copier<'_> {
    async fn run(&mut self) -> io::Result<()> {
        if self.cursor.is_none() && self.has_lines().await {
            let (archive, Source { service, id, .. }) = (self.archive.clone(), self.source.clone());
            *self.cursor = blocking(move || archive.last_time(&service, &id)).await?;
        }
        if let Some(last) = *self.cursor {
            for tail in TAILS {
                if self.copy(tail, Some(last)).await? {
                    return Ok(());
                }
            }
        }
        self.copy(LINES_MAX, None).await.map(drop)
    }

    /// The search for the cursor of a silent container would read all of its service's segments.
    async fn has_lines(&self) -> bool {
        match self.open(1).await {
            Some(mut lines) => lines.recv().await.is_some(),
            None => false,
        }
    }

    /// Returns `None` if the container is gone, or its log driver keeps nothing to read.
    async fn open(
        &self,
        tail: usize,
    ) -> Option<tokio::sync::mpsc::Receiver<isopod_engine::Result<isopod_engine::LogLine>>> {
        let options =
            ReadLogs { stdout: true, stderr: true, tail: Some(tail), ..ReadLogs::default() };
        self.engine.logs.container_logs(&self.container.id, options).await.ok().map(|log| log.lines)
    }

    /// Stores those of the last `tail` lines that follow the lines of the time `after`. Returns `false`
    /// if that time is not among them.
    async fn copy(&mut self, tail: usize, after: Option<Timestamp>) -> io::Result<bool> {
        let Some(mut lines) = self.open(tail).await else { return Ok(true) };
        let began = Timestamp::now();
        let mut has_gap = after.is_none() && self.cursor.is_some();
        let mut is_new = after.is_none();
        let mut block = Block::new(self.source.clone());

        while let Some(line) = lines.recv().await {
            let line = match line {
                Ok(line) => line,
                Err(error) => {
                    self.append(block).await?;
                    return Err(io::Error::other(error));
                }
            };
            let is_stored = Some(line.time) == after;
            is_new |= is_stored;
            if is_stored || !is_new {
                continue;
            }
            if !self.is_last && (began.nanos() - line.time.nanos()).abs() < SETTLING_NS {
                break;
            }

            let release = self.context().await?.release_at(line.time);
            // The cursor is a time, so a block must not end among the lines of one.
            let may_end = block.last_time() != Some(line.time);
            if release != block.source().release || (block.is_full() && may_end) {
                let next = Block::new(Source { release, ..self.source.clone() });
                self.append(std::mem::replace(&mut block, next)).await?;
            }
            if std::mem::take(&mut has_gap) {
                block.push(line.time, true, GAP_NOTICE);
            }
            block.push(line.time, line.stream == StreamKind::Stderr, &line.data);
        }
        self.append(block).await?;
        Ok(is_new)
    }

    async fn append(&mut self, block: Block) -> io::Result<()> {
        let Some(last) = block.last_time() else { return Ok(()) };
        if let Some(backlog) = &mut self.backlog {
            backlog.push(block);
            return Ok(());
        }

        let (archive, context) = (self.archive.clone(), self.context().await?);
        // A request that is dropped during the write must not leave a cursor from before it.
        *self.cursor = None;
        let write = move || Ok((archive.append(&block, &context.mask, Timestamp::now()), block));
        let (written, block) = blocking(write).await?;
        match written {
            Ok(()) => *self.cursor = Some(last),
            Err(error) if self.is_last => {
                tracing::debug!(%error, "a log waits for the removal of its container");
                let mask = self.context().await?.mask.clone();
                self.backlog.insert(Backlog::new(self.archive.clone(), mask)).push(block);
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    async fn context(&mut self) -> io::Result<Arc<Context>> {
        if let Some(context) = &self.context {
            return Ok(Arc::clone(context));
        }
        let (data_root, name) = (self.engine.config().data_root.clone(), self.name.to_owned());
        let read = move || Ok((record(&data_root, &name)?, stored_values(&data_root, &name)?));
        let (application, values) = blocking(read).await?;
        let mask = Mask::new(values.iter().flatten());

        let Application { releases, .. } = application.unwrap_or_default();
        let has_container = |release: &&Release| {
            release.services.get(&self.source.service).is_some_and(|service| {
                service.config_hash == label(self.container, HASH_LABEL)
                    && service.image_id == self.container.image_id
            })
        };
        let releases = releases.iter().filter(has_container).map(|release| {
            let time = Timestamp::parse(&release.author.time).unwrap_or_default();
            (release.number, time, release.outcome == Outcome::Failed)
        });
        let context = Arc::new(Context { mask, releases: releases.collect() });
        Ok(Arc::clone(self.context.insert(context)))
    }
}

impl Context {
    /// A container outlives the releases that leave it alone, and belongs to the last that has not failed.
    fn release_at(&self, time: Timestamp) -> Option<u64> {
        let begun = self.releases.iter().filter(|(_, began, _)| *began <= time);
        let last = begun.max_by_key(|(number, _, has_failed)| (!has_failed, *number));
        // The record adopts the containers of `compose up` after their start.
        last.or(self.releases.first()).map(|(number, ..)| *number)
    }
}

/// Deletes the logs of applications that were deleted, and those beyond the limits.
fn tidy(data_root: &Path) -> io::Result<()> {
    // No failure here may keep the limits from being applied.
    let deleted = delete_unneeded(data_root);
    isopod_log_archive::tidy(&data_root.join(ENGINE_DIRECTORY)).and(deleted)
}

fn delete_unneeded(data_root: &Path) -> io::Result<()> {
    let root = data_root.join(ENGINE_DIRECTORY);
    let names = crate::apps::names(data_root)?;
    for name in &names {
        Archive::on_engine(data_root, name).expire_earlier(Timestamp::now())?;
    }
    for entry in root.read_dir().into_iter().flatten() {
        let entry = entry?;
        let record = data_root.join(DIRECTORY).join(entry.file_name()).join(RECORD_FILE);
        if entry.file_type()?.is_dir() && !record.try_exists()? {
            isopod_base::files::ignore_missing(std::fs::remove_dir_all(entry.path()))?;
        }
    }
    Ok(())
}

/// Returns the containers of one project, or all, whether or not they run.
async fn containers_of(engine: &Engine, project: Option<&str>) -> ApiResult<Vec<ContainerDetails>> {
    let filter = project.map(|name| ("label".to_owned(), vec![format!("{PROJECT_LABEL}={name}")]));
    let options =
        ListContainers { all: true, filters: filter.into_iter().collect(), ..Default::default() };
    Ok(engine.inspector.containers(options).await?)
}

fn label<'a>(container: &'a ContainerDetails, name: &str) -> &'a str {
    container.config.labels.get(name).map_or("", String::as_str)
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stray_file_does_not_stop_the_tidying() {
        let data_root = tempfile::tempdir().unwrap();
        let root = data_root.path().join(ENGINE_DIRECTORY);
        std::fs::create_dir_all(root.join("deleted/web")).unwrap();
        std::fs::write(root.join("stray"), "").unwrap();

        tidy(data_root.path()).unwrap();
        assert!(!root.join("deleted").exists());
    }
}
