//! `build`: sends the request, shows what happens, takes the result where it is wanted.

use std::io::Write;
use std::rc::Rc;

use anyhow::{Context, Result, bail};
use http::Method;
use isopod_docker_types::{BUILD_EVENT_ID, BuildEvent, JsonMessage};
use isopod_dockerfile::transfer::{CALL_ID, Call};

use super::bundle;
use super::cache::{self, Place};
use super::display::{Display, Mode};
use super::inputs::{Inputs, Source};
use super::output::{self, Kind, Output};
use super::request;
use super::transfer::{self, Uploader};
use crate::args::Parsed;
use crate::container::Unpack;
use crate::image::{all_credentials, load_directory, push_image};
use crate::output::{Out, stderr, stdout};
use crate::session::Session;
use isopod_client::{JsonLines, Payload};

/// The result of a build.
struct Built {
    id: String,
    names: Vec<String>,
}

pub(super) async fn build(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let outputs: Vec<Output> =
        flags.list("output").iter().map(|text| output::parse(text)).collect::<Result<_>>()?;
    let tags = flags.list("tag");
    if flags.on("push") && tags.is_empty() {
        bail!("--push requires --tag");
    }
    let platforms = output::platforms(flags.list("platform"));
    if platforms.len() > 1 && outputs.iter().any(|output| output.kind == Kind::Tar) {
        bail!("--output type=tar holds one platform: use type=local or type=oci");
    }
    let is_files = |output: &Output| matches!(output.kind, Kind::Tar | Kind::Local);
    let is_attested = request::attestations(&flags)?.values().any(|options| options != "false");
    if is_attested && outputs.iter().any(is_files) {
        writeln!(stderr(), "WARNING: attestations are attached only to image outputs")?;
    }
    let from = places(&flags, "cache-from")?;
    let to = places(&flags, "cache-to")?;
    let mode = mode(&flags)?;
    let inputs = Inputs::read(&flags)?;
    let (mut cache_from, mut loaded) = (Vec::new(), Vec::new());
    for (place, _) in from {
        match place {
            Place::Inline => {}
            Place::Image(name) => cache_from.push(name),
            Place::Directory(path) => loaded.extend(load_directory(&session, &path).await?),
        }
    }
    cache_from.extend(loaded.iter().cloned());
    let kept: Vec<CacheTarget> = to.into_iter().enumerate().map(CacheTarget::new).collect();
    let mut path = request::path(&flags, &inputs, &cache_from, &kept, session.proxy_variables()?)?;
    let mut headers = vec![("X-Registry-Config", all_credentials(&session).await?)];
    if matches!(inputs.source, Source::Directory(_) | Source::Nothing) {
        headers.push(("Content-Type", bundle::CONTENT_TYPE.to_owned()));
    }
    let (body, uploader) = if transfer::is_possible(&session, &inputs).await {
        path += &transfer::parameters(&inputs)?;
        let (body, uploader) = transfer::start(&inputs)?;
        (body, Some(uploader))
    } else {
        (bundle::pack(&inputs)?, None)
    };
    let Some(mut built) =
        follow(&session, &path, &headers, body, uploader, mode, progress_output(&flags)).await?
    else {
        if !flags.on("check") {
            bail!("the engine aborted the build; see its log");
        }
        writeln!(stdout(), "Check complete, no warnings found.")?;
        return Ok(0);
    };
    for image in loaded.iter().filter(|image| **image != built.id) {
        output::forget(&session, image).await?;
    }
    for output in &outputs {
        output::write(&session, &built.id, &built.names, &platforms, output).await?;
    }
    for kept in &kept {
        export_cache(&session, &built, kept).await?;
    }
    if flags.on("push") {
        for tag in tags {
            push_image(&session, tag, mode == Mode::Quiet).await?;
        }
        let options = output::image_options(flags.list("output"), flags.list("annotation"))?;
        if platforms.len() > 1 || !options.is_empty() {
            // The build reported a manifest or index, to which compressing for the push may have
            // given another digest.
            let image = session.client.images().inspect(&tags[0]).await?;
            let digest = image.repo_digests.iter().find_map(|name| name.split_once('@'));
            built.id = digest.map_or(image.id.as_str(), |(_, digest)| digest).to_owned();
        }
    }
    if let Some(file) = flags.get("iidfile").filter(|file| !file.is_empty()) {
        std::fs::write(file, &built.id).with_context(|| format!("write {file}"))?;
    }
    let kept = outputs.is_empty() || outputs.iter().any(|output| output.kind == Kind::Image);
    if tags.is_empty() && !kept {
        output::forget(&session, &built.id).await?;
    } else if mode == Mode::Quiet && !flags.on("no-image-id") {
        writeln!(stdout(), "{}", built.id).context("write to standard output")?;
    }
    Ok(0)
}

fn places(flags: &Parsed, flag: &str) -> Result<Vec<(Place, bool)>> {
    flags.list(flag).iter().map(|text| cache::parse(flag, text)).collect()
}

/// `docker build` prints its progress on standard error, and Compose on standard output.
fn progress_output(flags: &Parsed) -> Out {
    if flags.on("progress-on-stdout") { stdout() } else { stderr() }
}

fn mode(flags: &Parsed) -> Result<Mode> {
    if flags.on("quiet") {
        return Ok(Mode::Quiet);
    }
    match flags.text("progress").as_str() {
        "" | "auto" if progress_output(flags).is_terminal() => Ok(Mode::Terminal),
        "" | "auto" | "plain" => Ok(Mode::Plain),
        "tty" => Ok(Mode::Terminal),
        "quiet" => Ok(Mode::Quiet),
        other => bail!("invalid progress mode {other:?}: expected auto, plain, tty or quiet"),
    }
}

/// Sends the request, and shows what happens until it is over.
async fn follow(
    session: &Session,
    path: &str,
    headers: &[(&str, String)],
    body: Payload,
    mut uploader: Option<Uploader>,
    mode: Mode,
    out: Out,
) -> Result<Option<Built>> {
    let response = session.client.stream(Method::POST, path, headers, body).await?;
    let mut documents = JsonLines::new(response.into_body());
    let mut display = Display::new(mode, out);
    let mut built = None;
    let tick = std::time::Duration::from_millis(250);
    loop {
        let document = tokio::select! {
            biased;
            Some(report) = async { uploader.as_mut()?.reports.recv().await } => {
                display.note(&report.context("ERROR: cannot transfer the build context")?)?;
                continue;
            }
            document = documents.next() => document?,
            // Clocks go on while nothing happens.
            () = tokio::time::sleep(tick), if mode == Mode::Terminal => {
                display.draw(false)?;
                continue;
            }
        };
        let Some(document) = document else { break };
        let message: JsonMessage = serde_json::from_str(document.get())
            .context("invalid progress message from the engine")?;
        if !message.error.is_empty() {
            if mode != Mode::Quiet {
                write!(stderr(), "{}", display.failure()).context("write progress")?;
            }
            bail!("ERROR: failed to solve: {}", message.error);
        }
        if let Some(uploader) = uploader.as_mut().filter(|_| message.id == CALL_ID) {
            let call = message.aux.and_then(Call::from_json);
            uploader.answer(call.context("invalid request for files from the engine")?).await;
            continue;
        }
        if message.id != BUILD_EVENT_ID {
            display.pull(&message)?;
            continue;
        }
        let event: BuildEvent = serde_json::from_value(message.aux.unwrap_or_default())
            .context("invalid progress message from the engine")?;
        display.event(&event)?;
        if let BuildEvent::Built(id, names) = event {
            built = Some(Built { id, names });
        }
    }
    Ok(built)
}

/// A place where the cache is to be kept.
pub(super) struct CacheTarget {
    place: Place,
    /// Name of the image of the whole cache, if that is wanted. Otherwise the steps are listed in the
    /// image itself.
    pub(super) whole: Option<String>,
}

impl CacheTarget {
    fn new((number, (place, all)): (usize, (Place, bool))) -> Self {
        let whole = all.then(|| match &place {
            Place::Image(name) => name.clone(),
            _ => format!("isopod-build-cache:{}-{number}", std::process::id()),
        });
        Self { place, whole }
    }
}

/// Keeps the cache where others can take it over.
async fn export_cache(session: &Session, built: &Built, kept: &CacheTarget) -> Result<()> {
    let Some(name) = &kept.whole else {
        return export_steps(session, built, &kept.place).await;
    };
    let exported = match &kept.place {
        Place::Directory(directory) => {
            let image = session.client.images().inspect(name).await?;
            export_directory(session, &image.id, directory).await
        }
        _ => push_image(session, name, true).await,
    };
    let removed = session.client.images().remove(name, false).await;
    exported?;
    Ok(removed.map(drop)?)
}

async fn export_steps(session: &Session, built: &Built, place: &Place) -> Result<()> {
    match place {
        Place::Inline => Ok(()),
        Place::Image(name) => {
            session.client.images().tag(&built.id, name).await?;
            push_image(session, name, true).await
        }
        Place::Directory(path) => export_directory(session, &built.id, path).await,
    }
}

/// Writes an image to a directory, as an OCI layout.
async fn export_directory(session: &Session, image: &str, path: &str) -> Result<()> {
    let archive = Output {
        kind: Kind::Archive,
        destination: format!("{path}.isopod-{}", std::process::id()),
    };
    let outcome = output::write(session, image, &[], &[], &archive).await;
    let unpacked = outcome.and_then(|()| unpack(&archive.destination, path));
    // The archive is temporary, and missing if the export failed.
    let _ = std::fs::remove_file(&archive.destination);
    unpacked
}

/// Puts the files of an archive in a directory.
fn unpack(archive: &str, directory: &str) -> Result<()> {
    let file = std::fs::File::open(archive).with_context(|| format!("open {archive}"))?;
    std::fs::create_dir_all(directory).with_context(|| format!("create {directory}"))?;
    let unpack = Unpack { directory: directory.into(), packed_as: ".".into(), name: ".".into() };
    unpack.run(file).map(drop).with_context(|| format!("write the cache to {directory}"))
}
