//! The images of a restore.

use anyhow::{Context, Result};
use isopod_client::ClientError;

use super::selection::Selection;
use super::{Outline, Session};
use crate::manifest::Image;
use crate::output::with_progress;

/// Describes the images that must be loaded, and returns them. `needed` has the image IDs of the
/// containers that the restore creates.
pub(super) fn plan<'a>(
    session: &Session<'a>,
    selection: &Selection,
    needed: &[&str],
    outline: &mut Outline,
) -> Result<Vec<&'a Image>> {
    let manifest = session.manifest;
    let pod_images = super::objects::images(session, selection)?;
    let mut images = Vec::new();

    for image in &manifest.images {
        let is_needed = selection.is_everything()
            || needed.contains(&image.id.as_str())
            || manifest.projects.values().any(|project| project.images.contains(&image.id))
            || pod_images.iter().any(|reference| image.is_called(reference));
        if !is_needed {
            continue;
        }

        let mut is_missing = session.engine.find_image(&image.id)?.is_none();
        let mut moved = Vec::new();
        let names = if session.options.keeps_image_names() { &[][..] } else { &image.names[..] };
        for name in names {
            match session.engine.find_image(name)? {
                None => is_missing = true,
                Some(id) if id != image.id => moved.push(name.as_str()),
                Some(_) => {}
            }
        }

        if !moved.is_empty() {
            outline.replace(format!("image/{}: the name is another image's now", moved.join(", ")));
        } else if is_missing {
            outline.step("load", image.name());
        } else {
            continue;
        }
        if is_missing {
            // Damage is reported when the image is loaded.
            let bytes = session.reader.disk_bytes(&image.saved_path()).unwrap_or(0);
            outline.needs.add(&session.engine_root, bytes);
        }
        images.push(image);
    }
    Ok(images)
}

/// Loads a saved image. For a copy or a rollback, tags that exist keep their present images.
pub(super) fn load(session: &Session<'_>, image: &Image) -> Result<()> {
    let engine = session.engine;

    // Loading moves the saved tags to the image, so their present images are noted first.
    let mut current = Vec::new();
    if session.options.keeps_image_names() {
        for tag in image.names.iter().filter(|name| !name.contains('@')) {
            current.extend(engine.find_image(tag)?.map(|id| (id, tag)));
        }
    }

    let name = image.name();
    // The engine may close an idle connection just as it is used, and the client cannot resend a stream.
    let send_or_repeat = || match send(session, image) {
        Err(error) if matches!(error.downcast_ref(), Some(ClientError::HungUp { .. })) => {
            send(session, image)
        }
        sent => sent,
    };
    with_progress(session.repository, &format!("Loading {name}"), send_or_repeat)
        .with_context(|| format!("cannot load {name}"))?;

    for (id, name) in current {
        let tagged = engine.run(engine.client.images().tag(&id, name));
        tagged.with_context(|| format!("cannot give {name} back to the image {id}"))?;
    }
    Ok(())
}

fn send(session: &Session<'_>, image: &Image) -> Result<()> {
    let (archive, mut sink) = std::io::pipe()?;
    let engine = session.engine;

    std::thread::scope(|scope| {
        let loading = scope.spawn(move || engine.load_image(archive));
        let copied = session.reader.copy(&image.saved_path(), &mut sink);
        drop(sink);
        let loaded = loading.join().expect("loading does not panic");

        // A broken pipe only means that the engine has stopped reading.
        match copied {
            Err(isopod_restic::Error::File { .. }) | Ok(()) => loaded,
            Err(error) => Err(error.into()),
        }
    })
}
