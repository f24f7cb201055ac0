//! The engine's progress messages for pulls, pushes and loads.

use anyhow::{Context, Result, bail};
use hyper::body::Incoming;
use isopod_client::JsonLines;
use isopod_command::output::{Progress, Update};
use isopod_docker_types::JsonMessage;
use serde_json::value::RawValue;

/// Shows a stream of progress messages; `aside` gets the documents that are meant for programs.
/// An error in the stream is the error of the whole.
pub(crate) async fn show_progress(
    body: Incoming,
    mut progress: Option<Progress>,
    mut aside: impl FnMut(&RawValue),
) -> Result<()> {
    let mut documents = JsonLines::new(body);
    while let Some(document) = documents.next().await? {
        let message: JsonMessage = serde_json::from_str(document.get())
            .context("the engine's progress message is not as expected")?;
        if let Some(error) = &message.error_detail
            && !error.message.is_empty()
        {
            bail!("{}", error.message);
        }
        if !message.error.is_empty() {
            bail!("{}", message.error);
        }
        if message.aux.is_some() {
            aside(&document);
            continue;
        }
        if let Some(progress) = &mut progress {
            progress.show(&update(&message)).context("write progress")?;
        }
    }
    Ok(())
}

fn update(message: &JsonMessage) -> Update<'_> {
    let detail = message.progress_detail.as_ref();
    Update {
        id: &message.id,
        status: &message.status,
        current: detail.map_or(0, |detail| detail.current),
        total: detail.map_or(0, |detail| detail.total),
        units: detail.map_or("", |detail| &detail.units),
        progress: &message.progress,
        stream: &message.stream,
    }
}
