//! Resolves the images, networks, secrets and configs that a service names.

use anyhow::{Context, Result};
use http::Method;
use isopod_client::{Payload, image_path};
use isopod_command::Parsed;
use serde_json::{Value, json};

pub(crate) use super::lists::capability;
use crate::api::{self, Json, Session, at, notice};

/// Sets a spec's image. If it `resolves`, the registry's digest makes all nodes run the same one.
pub(crate) async fn set_image(
    session: &Session,
    flags: &Parsed,
    spec: &mut Value,
    image: &str,
    resolves: bool,
) {
    let has_tag = image.rsplit('/').next().is_some_and(|last| last.contains([':', '@']));
    let mut image = if has_tag { image.to_owned() } else { format!("{image}:latest") };
    if resolves {
        match distribution(session, flags, &image).await {
            Ok(found) => {
                if !image.contains('@') {
                    image = format!("{image}@{}", found["Descriptor"]["digest"].text());
                }
                // Nodes report variants of ARM that no image lists, so those match by the OS alone.
                let platform = |it: &Value| json!({"OS": it["os"], "Architecture": if it["architecture"] == "arm" { "" } else { it["architecture"].text() }});
                *at(spec, "TaskTemplate.Placement.Platforms") =
                    found["Platforms"].items().iter().map(platform).collect();
            }
            Err(_) => notice(format!(
                "The registry did not give the digest of {image}, so nodes may run different versions of it."
            )),
        }
    }
    *at(spec, "TaskTemplate.ContainerSpec.Image") = image.into();
}

async fn distribution(session: &Session, flags: &Parsed, image: &str) -> Result<Value> {
    let mut headers = Vec::new();
    if flags.on("with-registry-auth") {
        headers.push(("X-Registry-Auth", session.registry_auth(image).await?));
    }
    let path = format!("/distribution/{}/json", image_path(image));
    let bytes = session.client().fetch(Method::GET, &path, &headers, Payload::Empty).await?;
    Ok(serde_json::from_slice(&bytes)?)
}

/// Returns the ID that the swarm has for a network.
pub(crate) async fn network_id(session: &Session, name: &str) -> Result<String> {
    let path = format!("/networks/{}?scope=swarm", isopod_client::segment(name));
    Ok(session.client().get::<Value>(&path).await?["Id"].text().to_owned())
}

/// Parses the octal mode of a secret or config.
pub(crate) fn mode(digits: &str) -> Result<u32> {
    u32::from_str_radix(digits.trim_start_matches("0o"), 8)
        .ok()
        .with_context(|| format!("invalid mode {digits:?}"))
}

/// Returns a reference to a `Secret` or a `Config`. The fields that `file` lacks get their defaults.
pub(crate) async fn file(
    session: &Session,
    kind: &str,
    name: &str,
    mut file: Value,
) -> Result<Value> {
    let noun = kind.to_lowercase();
    let candidates = api::list(session, &format!("{noun}s"), &[format!("name={name}")]).await?;
    let found = candidates.iter().find(|it| it.name() == name);
    let found = found.with_context(|| format!("{noun} not found: {name}"))?;
    for (field, default) in
        [("Name", json!(name)), ("UID", json!("0")), ("GID", json!("0")), ("Mode", json!(0o444))]
    {
        if file[field].is_null() {
            file[field] = default;
        }
    }
    Ok(json!({"File": file, format!("{kind}ID"): found["ID"], format!("{kind}Name"): name}))
}
