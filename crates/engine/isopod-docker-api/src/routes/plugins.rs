//! Managed plugins.

use crate::call::{Call, Reply};
use crate::error::{ApiError, ApiResult};
use crate::routes::images::progress;
use http::{HeaderValue, StatusCode};
use isopod_docker_types as wire;
use isopod_engine::{ManagedPlugin, Privilege, ProgressStream, PullPlugin};
use serde_json::json;

/// `GET /plugins`.
pub(crate) async fn list(call: Call) -> ApiResult<Reply> {
    let filters = call.query.filters(&["capability", "enabled"])?;
    let plugins = call.api.engine.plugins.list(&filters)?;
    Reply::ok(&Vec::from_iter(plugins.iter().map(|plugin| document(plugin))))
}

/// `GET /plugins/{name}/json`.
pub(crate) async fn inspect(call: Call) -> ApiResult<Reply> {
    let plugin = call.api.engine.plugins.inspect(&call.name)?;
    Reply::ok(&document(&plugin))
}

/// `GET /plugins/privileges`.
pub(crate) async fn privileges(call: Call) -> ApiResult<Reply> {
    let remote = call.query.text("remote").unwrap_or_default();
    let auth = call.registry_auth()?;
    let privileges = call.api.engine.plugins.privileges(&remote, auth.as_ref()).await?;

    let convert = |Privilege { name, description, values }| wire::PluginPrivilege {
        name,
        description,
        value: values,
    };
    Reply::ok(&Vec::from_iter(privileges.into_iter().map(convert)))
}

/// `POST /plugins/pull`.
pub(crate) async fn pull(mut call: Call) -> ApiResult<Reply> {
    let request = pull_request(&mut call).await?;
    let alias = call.query.text("name");
    let (name, steps) = call.api.engine.plugins.pull(request, alias.as_deref()).await?;
    named_progress(&name, steps).await
}

/// `POST /plugins/{name}/upgrade`.
pub(crate) async fn upgrade(mut call: Call) -> ApiResult<Reply> {
    let request = pull_request(&mut call).await?;
    let (name, steps) = call.api.engine.plugins.upgrade(&call.name, request).await?;
    named_progress(&name, steps).await
}

/// `POST /plugins/create`.
pub(crate) async fn create(call: Call) -> ApiResult<Reply> {
    let api = call.api.clone();
    let name = call.query.text("name").unwrap_or_default();
    api.engine.plugins.create(&name, call.stream_body()).await?;
    Reply::no_content()
}

/// `POST /plugins/{name}/enable`.
pub(crate) async fn enable(call: Call) -> ApiResult<Reply> {
    let timeout_s = call.query.number("timeout")?.unwrap_or(0);
    call.api.engine.plugins.enable(call.name, timeout_s).await?;
    Reply::empty(StatusCode::OK)
}

/// `POST /plugins/{name}/disable`.
pub(crate) async fn disable(call: Call) -> ApiResult<Reply> {
    call.api.engine.plugins.disable(call.name, call.query.switch("force")).await?;
    Reply::empty(StatusCode::OK)
}

/// `POST /plugins/{name}/set`.
pub(crate) async fn set(mut call: Call) -> ApiResult<Reply> {
    let assignments: Option<Vec<String>> = call.json().await?;
    call.api.engine.plugins.set(call.name, assignments.unwrap_or_default()).await?;
    Reply::no_content()
}

/// `DELETE /plugins/{name}`.
pub(crate) async fn remove(call: Call) -> ApiResult<Reply> {
    call.api.engine.plugins.remove(call.name, call.query.switch("force")).await?;
    Reply::empty(StatusCode::OK)
}

/// `POST /plugins/{name}/push`.
pub(crate) async fn push(call: Call) -> ApiResult<Reply> {
    call.api.engine.plugins.inspect(&call.name)?;
    Err(ApiError::not_implemented("isopod does not push plugins: publish them with Docker"))
}

/// Reads the request of a pull or an upgrade. The body lists the privileges that the user grants.
async fn pull_request(call: &mut Call) -> ApiResult<PullPlugin> {
    // Go writes an empty list as `null`.
    let granted: Option<Vec<wire::PluginPrivilege>> = call.json().await?;
    let convert = |wire::PluginPrivilege { name, description, value }| Privilege {
        name,
        description,
        values: value,
    };

    Ok(PullPlugin {
        remote: call.query.text("remote").unwrap_or_default(),
        privileges: granted.into_iter().flatten().map(convert).collect(),
        auth: call.registry_auth()?,
    })
}

/// Streams a pull's progress. Clients take the plugin's name from a header, to enable it next.
async fn named_progress(name: &str, steps: ProgressStream) -> ApiResult<Reply> {
    let name = HeaderValue::from_str(name).expect("a reference has only visible ASCII");
    let mut reply = progress(steps).await?;
    if let Reply::Http(response) = &mut reply {
        response.headers_mut().insert("Docker-Plugin-Name", name);
    }
    Ok(reply)
}

fn document(plugin: &ManagedPlugin) -> wire::Plugin {
    let settings = plugin.settings();
    wire::Plugin {
        config: json!(plugin.config),
        enabled: plugin.enabled,
        id: plugin.id.clone(),
        name: plugin.name.clone(),
        plugin_reference: plugin.reference.clone(),
        settings: json!({
            "Args": settings.args.value,
            "Devices": settings.linux.devices,
            "Env": settings.environment(),
            "Mounts": settings.mounts,
        }),
    }
}
