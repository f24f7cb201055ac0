//! A blocking client of the local engine, and the facts about its objects that both
//! backups and restores need.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf, Bytes};
use http::Method;
use isopod_client::api::{ContainerList, OutputStream};
use isopod_client::{Client, Endpoint, Frames, JsonLines, PLAIN_PORT, Payload, next_piece};
use isopod_docker_types::{
    ContainerInspect, ContainerSummary, ExecCreateRequest, ExecStartRequest, Info, JsonMessage,
    MountPoint, Volume,
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::runtime::Runtime;

use crate::settings::{Settings, variable};

pub(crate) const PROJECT_LABEL: &str = "com.docker.compose.project";
pub(crate) const CONFIG_FILES_LABEL: &str = "com.docker.compose.project.config_files";
pub(crate) const CONFIG_HASH_LABEL: &str = "com.docker.compose.config-hash";
pub(crate) const WORKING_DIR_LABEL: &str = "com.docker.compose.project.working_dir";
pub(crate) const SERVICE_LABEL: &str = "com.docker.compose.service";
const ONE_OFF_LABEL: &str = "com.docker.compose.oneoff";
pub(crate) const TASK_LABEL: &str = "com.docker.swarm.task";
/// Marks a volume that holds one release's copy of its project's files. The value is the project.
pub(crate) const COPY_LABEL: &str = "io.isopod.compose.files";
/// Marks the objects of `isopod backup verify`.
pub(crate) const TRIAL_LABEL: &str = "isopod.io/backup-trial";
/// The paths that every machine has, or fills itself at each boot.
const SYSTEM_PATHS: [&str; 12] = [
    "/dev",
    "/etc/localtime",
    "/etc/timezone",
    "/lib/modules",
    "/proc",
    "/run",
    "/sys",
    "/tmp/.X11-unix",
    "/usr/lib/modules",
    "/usr/share/zoneinfo",
    "/var/lock",
    "/var/run",
];
/// The socket of a release worker. The worker starts its children in the socket's directory.
pub(crate) const WORKER_ENDPOINT: &str = "unix:///proc/self/cwd/engine.sock";
pub(crate) const SOCKETS: &str = "/isopod/sockets";
/// A backup command that prints nothing for this long is taken to hang.
const SILENCE_LIMIT: Duration = Duration::from_secs(3600);
const QUOTED_ERROR_BYTES: usize = 1000;
/// The wait for a command's exit code after its output has ended, a minute in all.
const EXIT_POLLS: u32 = 600;
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(crate) struct Engine {
    pub(crate) client: Arc<Client>,
    pub(crate) runtime: Arc<Runtime>,
    containers: Arc<Mutex<ContainerList>>,
}

/// The place of a volume's data.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Storage {
    Directory(PathBuf),
    /// A tmpfs.
    Memory,
    /// A plugin, a network share or a block device.
    External,
}

/// A reader of the pieces that a function returns.
struct Pieces<F> {
    next: F,
    current: Bytes,
    has_ended: bool,
}

impl Engine {
    /// Connects as the other commands do, which starts the engine unless a foreign socket is named.
    pub(crate) fn connect(settings: &Settings) -> Result<Self> {
        let uses_docker_host =
            variable("ISOPOD_HOST").is_none() && variable("DOCKER_HOST").is_some();
        let is_foreign = settings.host.is_some() || uses_docker_host;
        Self::at(Self::endpoint(settings)?, !is_foreign)
    }

    /// Like [`Engine::connect`], but starts no engine.
    pub(crate) fn attach(settings: &Settings) -> Result<Self> {
        Self::at(Self::endpoint(settings)?, false)
    }

    /// Returns the socket that `--host`, `ISOPOD_HOST` or `DOCKER_HOST` names, in this order.
    fn endpoint(settings: &Settings) -> Result<Endpoint> {
        let from_environment = || variable("ISOPOD_HOST").or_else(|| variable("DOCKER_HOST"));
        match settings.host.clone().or_else(from_environment) {
            Some(host) => Ok(Endpoint::parse(&host, PLAIN_PORT)?),
            None => Ok(Endpoint::default_socket()),
        }
    }

    pub(crate) fn at(endpoint: Endpoint, may_start: bool) -> Result<Self> {
        ensure!(
            matches!(endpoint, Endpoint::Unix(_)),
            "{endpoint} is not a local engine; run the command on the engine's machine"
        );
        // A worker thread keeps the connections going while other threads read from them.
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let client = Client::new(endpoint, may_start, None).into();
        Ok(Self { client, runtime: runtime.into(), containers: Arc::default() })
    }

    /// Returns whether this is the engine on the default socket, which the machine's settings configure.
    pub(crate) fn is_default(&self) -> bool {
        self.client.endpoint.to_string() == Endpoint::default_socket().to_string()
    }

    /// Returns a client of the site's API.
    pub(crate) fn site(&self) -> isopod_app_client::Client<'_> {
        isopod_app_client::Client::new(async || {
            Ok(Box::new(self.client.dial().await?) as Box<dyn isopod_app_client::Stream>)
        })
    }

    pub(crate) fn run<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(future)
    }

    pub(crate) fn info(&self) -> Result<Info> {
        Ok(self.run(self.client.info())?)
    }

    pub(crate) fn data_root(&self) -> Result<PathBuf> {
        Ok(resolved(self.info()?.docker_root_dir))
    }

    /// Returns those of the present containers that pass a test. Only the changes since the last call
    /// are transferred, since a backup asks several times for each application.
    pub(crate) fn select_containers(
        &self,
        is_wanted: impl Fn(&ContainerSummary) -> bool,
    ) -> Result<Vec<ContainerSummary>> {
        let mut list = isopod_base::lock(&self.containers);
        self.run(list.refresh(&self.client))?;
        Ok(list.all().iter().filter(|it| is_wanted(it)).cloned().collect())
    }

    pub(crate) fn find_container(&self, name: &str) -> Result<Option<ContainerInspect>> {
        Ok(isopod_client::api::optional(self.run(self.client.containers().inspect(name)))?)
    }

    /// Returns the ID of the image that a name refers to.
    pub(crate) fn find_image(&self, name: &str) -> Result<Option<String>> {
        let image = isopod_client::api::optional(self.run(self.client.images().inspect(name)))?;
        Ok(image.map(|image| image.id))
    }

    /// Streams an image as `docker save` writes it, but without its `omitted_layers` lowest layers.
    pub(crate) fn save_image(
        &self,
        names: &[String],
        omitted_layers: usize,
    ) -> io::Result<Box<dyn Read + Send>> {
        let omitted_layers = omitted_layers.to_string();
        let mut query = Vec::from_iter(names.iter().map(|name| ("names", name.as_str())));
        query.push(("omitLayers", &omitted_layers));
        let path = format!("/images/get{}", isopod_client::query(&query));
        let response = self.run(self.client.stream(Method::GET, &path, &[], Payload::Empty));

        let mut body = response.map_err(io::Error::other)?.into_body();
        let engine = self.clone();
        Ok(pieces(move || Ok(engine.run(next_piece(&mut body))?)))
    }

    pub(crate) fn load_image(&self, archive: impl Read + Send + 'static) -> Result<()> {
        self.run(async {
            let payload = Payload::read_from(archive);
            let response = self.client.stream(Method::POST, "/images/load", &[], payload).await?;
            let mut lines = JsonLines::new(response.into_body());
            while let Some(line) = lines.next().await? {
                let message: JsonMessage = serde_json::from_str(line.get())?;
                let failure = message.error_detail.map_or(message.error, |detail| detail.message);
                ensure!(failure.is_empty(), "{failure}");
            }
            Ok(())
        })
    }

    /// Streams a command's standard output. The stream fails at its end unless the command succeeds.
    pub(crate) fn exec(
        &self,
        container: &str,
        command: Vec<String>,
    ) -> Result<Box<dyn Read + Send>> {
        let request = ExecCreateRequest {
            cmd: command,
            attach_stdout: true,
            attach_stderr: true,
            ..ExecCreateRequest::default()
        };
        let id = self.run(self.client.execs().create(container, &request))?;
        let mut output = self.run(self.client.execs().start(&id, false))?;

        let engine = self.clone();
        let mut errors = Vec::new();
        Ok(pieces(move || {
            engine.run(async {
                loop {
                    let piece = tokio::time::timeout(SILENCE_LIMIT, output.next()).await;
                    match piece.context("the command printed nothing for an hour")?? {
                        Some((OutputStream::Stdout, bytes)) => return Ok(Some(bytes)),
                        Some((OutputStream::Stderr, bytes)) => {
                            keep_tail(&mut errors, &bytes);
                        }
                        None => return engine.check_exit(&id, &errors).await.map(|()| None),
                    }
                }
            })
        }))
    }

    /// Runs a command that reads `input`. Fails unless it succeeds.
    pub(crate) fn exec_with_input(
        &self,
        container: &str,
        command: Vec<String>,
        mut input: Box<dyn Read + Send>,
    ) -> Result<()> {
        let request = ExecCreateRequest {
            cmd: command,
            attach_stdin: true,
            attach_stdout: true,
            attach_stderr: true,
            ..ExecCreateRequest::default()
        };
        let id = self.run(self.client.execs().create(container, &request))?;
        let start = Payload::json(&ExecStartRequest::default())?;
        let connection = self.run(self.client.hijack(&format!("/exec/{id}/start"), start))?;
        let (output, mut sink) = tokio::io::split(connection);

        // The output is read meanwhile, or a command that prints much would stop reading.
        let errors = self.runtime.spawn(last_errors(output));
        let mut buffer = vec![0; 64 << 10];
        let mut sent = Ok(());
        while sent.is_ok() && !errors.is_finished() {
            match input.read(&mut buffer)? {
                0 => break,
                count => sent = self.run(sink.write_all(&buffer[..count])),
            }
        }
        // A command that has ended has closed the connection already.
        self.run(sink.shutdown()).ok();

        // A command that exits with unread input resets the connection. Its exit code explains more
        // than that write error, so it is checked first.
        let errors = self.run(errors)?;
        self.run(self.check_exit(&id, &errors))?;
        sent.context("the command has not read all of its input")
    }

    async fn check_exit(&self, exec: &str, errors: &[u8]) -> Result<()> {
        // The output can end just before the engine has the exit code.
        for _ in 0..EXIT_POLLS {
            let state = self.client.execs().inspect(exec).await?;
            match state.exit_code {
                Some(0) if !state.running => return Ok(()),
                Some(code) if !state.running => {
                    let errors = String::from_utf8_lossy(errors);
                    bail!("the command exited with {code}: {}", errors.trim().replace('\n', " "));
                }
                _ => tokio::time::sleep(EXIT_POLL_INTERVAL).await,
            }
        }
        bail!("the command's output ended while it was still running")
    }
}

/// Reads an exec's output until it ends or breaks, and returns the end of its standard error.
async fn last_errors(mut output: impl AsyncRead + Unpin) -> Vec<u8> {
    const STDERR: u8 = 2;
    let mut frames = Frames::default();
    let mut buffer = vec![0; 16 << 10];
    let mut errors = Vec::new();
    while let Ok(count @ 1..) = output.read(&mut buffer).await {
        frames.push(&buffer[..count]);
        while let Ok(Some((stream, bytes))) = frames.next_frame() {
            if stream == STDERR {
                keep_tail(&mut errors, &bytes);
            }
        }
    }
    errors
}

/// Appends to a command's standard error, of which only the end is quoted in a message.
fn keep_tail(errors: &mut Vec<u8>, bytes: &[u8]) {
    errors.extend_from_slice(bytes);
    errors.drain(..errors.len().saturating_sub(QUOTED_ERROR_BYTES));
}

fn pieces(next: impl FnMut() -> Result<Option<Bytes>> + Send + 'static) -> Box<dyn Read + Send> {
    Box::new(Pieces { next, current: Bytes::new(), has_ended: false })
}

impl<F: FnMut() -> Result<Option<Bytes>>> Read for Pieces<F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() && !self.has_ended {
            match (self.next)().map_err(io::Error::other)? {
                Some(piece) => self.current = piece,
                None => self.has_ended = true,
            }
        }
        let count = buffer.len().min(self.current.len());
        self.current.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}

pub(crate) fn name_of(container: &ContainerInspect) -> &str {
    container.name.trim_start_matches('/')
}

pub(crate) fn summary_name(container: &ContainerSummary) -> &str {
    container.names.first().unwrap_or(&container.id).trim_start_matches('/')
}

/// Returns whether labels are those of a container of `compose run`.
pub(crate) fn is_one_off(labels: &BTreeMap<String, String>) -> bool {
    labels.get(ONE_OFF_LABEL).is_some_and(|it| it.eq_ignore_ascii_case("true"))
}

pub(crate) fn is_system_path(path: &Path) -> bool {
    // Disks with the user's data are mounted below /run/media.
    !path.starts_with("/run/media") && SYSTEM_PATHS.iter().any(|system| path.starts_with(system))
}

pub(crate) fn storage_of(volume: &Volume) -> Storage {
    let option = |name| volume.options.get(name).map_or("", String::as_str);
    let is_bind = option("o").split(',').any(|option| option == "bind" || option == "rbind");

    match option("device") {
        _ if volume.driver != "local" => Storage::External,
        // Its directory may have been moved to a larger disk, and replaced by a link.
        "" => Storage::Directory(resolved(&volume.mountpoint)),
        device if is_bind => Storage::Directory(resolved(device)),
        _ if option("type") == "tmpfs" => Storage::Memory,
        _ => Storage::External,
    }
}

/// Returns a path without symbolic links. A path that cannot be resolved, such as the target of a
/// restore that is yet to be made, is returned unchanged: its use then meets the same error.
pub(crate) fn resolved(path: impl Into<PathBuf>) -> PathBuf {
    let path = path.into();
    path.canonicalize().unwrap_or(path)
}

/// Returns whether something is mounted on `path`. A path that cannot be inspected counts as not
/// mounted, since the data of a mount would be out of reach there too.
pub(crate) fn is_mounted(path: &Path) -> bool {
    std::fs::File::open("/").is_ok_and(|root| isopod_archive::is_mount_point(root, path))
}

/// Returns the volumes that neither `Binds` nor `Mounts` of a container names, such as anonymous ones.
pub(crate) fn unnamed_volumes(container: &ContainerInspect) -> impl Iterator<Item = &MountPoint> {
    let host = &container.host_config;
    container.mounts.iter().filter(move |mount| {
        let is_named = host.binds.iter().any(|bind| bind.split(':').next() == Some(&mount.name))
            || host.mounts.iter().any(|named| named.source == mount.name);
        mount.kind == "volume" && !is_named
    })
}

/// Returns whether a mount gives a container some of the files at `path`, or the volume `name`.
pub(crate) fn reaches(mount: &MountPoint, path: &Path, volume: Option<&str>) -> bool {
    match mount.kind.as_str() {
        "volume" => Some(mount.name.as_str()) == volume,
        "bind" => resolved(&mount.source).starts_with(path),
        _ => false,
    }
}

/// Returns whether a mount binds a directory above `path`. A monitor that binds `/` does not count.
pub(crate) fn surrounds(mount: &MountPoint, path: &Path) -> bool {
    if mount.kind != "bind" {
        return false;
    }
    let source = resolved(&mount.source);
    source.parent().is_some() && path.starts_with(source)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_storage_of_volumes() {
        let directory = |path: &str| Storage::Directory(path.into());
        for (driver, options, expected) in [
            ("local", &[][..], directory("/own")),
            ("local", &[("size", "1g")], directory("/own")),
            ("local", &[("o", "ro,bind"), ("device", "/no/such")], directory("/no/such")),
            ("local", &[("type", "tmpfs"), ("device", "tmpfs")], Storage::Memory),
            ("local", &[("type", "nfs"), ("device", ":/export")], Storage::External),
            ("rclone", &[], Storage::External),
        ] {
            let volume = Volume {
                driver: driver.into(),
                mountpoint: "/own".into(),
                options: options
                    .iter()
                    .map(|(key, value)| ((*key).into(), (*value).into()))
                    .collect(),
                ..Volume::default()
            };
            assert_eq!(storage_of(&volume), expected, "{options:?}");
        }
    }
}
