//! The resource types of the `isopod` provider, as calls to the Docker Engine API.

use http::Method;
use isopod_client::{Client, ClientError, Payload, image_path, query, segment};
use isopod_infra_model::{AttributeSchema as Attribute, Schema};
use isopod_infra_values::{Type, Value, json::encode};
use serde_json::{Value as Json, json};

use crate::{BuiltinError, text, with};

pub(crate) struct Engine {
    pub client: Client,
    pub runtime: tokio::runtime::Runtime,
}

pub(crate) fn schemas() -> [(&'static str, Schema); 4] {
    let text = || Attribute::optional(Type::String);
    let list = || Attribute::optional(Type::list(Type::String));
    let map = || Attribute::optional(Type::map(Type::String));
    let schema = |more: Vec<(&str, Attribute)>| {
        Schema::new(
            [
                ("id", Attribute::computed(Type::String)),
                ("name", Attribute::required(Type::String)),
            ]
            .into_iter()
            .chain(more),
            [],
        )
    };
    [
        ("isopod_image", schema(vec![("platform", text())])),
        ("isopod_volume", schema(vec![("labels", map()), ("options", map())])),
        (
            "isopod_network",
            schema(vec![
                ("labels", map()),
                ("internal", Attribute::optional(Type::Bool)),
                ("subnet", Attribute { computed: true, ..text() }),
            ]),
        ),
        (
            "isopod_container",
            schema(vec![
                ("image", Attribute::required(Type::String)),
                ("command", list()),
                ("entrypoint", list()),
                ("env", map()),
                ("labels", map()),
                ("ports", list()),
                ("volumes", list()),
                ("network", text()),
                ("restart", text()),
                ("user", text()),
                ("working_dir", text()),
                ("running", Attribute { computed: true, ..Attribute::optional(Type::Bool) }),
            ]),
        ),
    ]
}

fn path(kind: &str, id: &str) -> String {
    match kind {
        "isopod_image" => format!("/images/{}", image_path(id)),
        _ => format!("/{}s/{}", kind.trim_start_matches("isopod_"), segment(id)),
    }
}

fn field(json: &Json) -> Value {
    json.as_str().map_or(Value::Null(Type::String), Value::from)
}

impl Engine {
    fn post(&self, path: &str, body: &Json) -> Result<Json, ClientError> {
        self.runtime.block_on(self.client.json(Method::POST, path, Payload::json(body)?))
    }

    fn call(&self, method: Method, path: &str) -> Result<(), ClientError> {
        self.runtime.block_on(self.client.call(method, path, Payload::Empty))
    }

    fn inspect(&self, kind: &str, id: &str) -> Result<Option<Json>, ClientError> {
        let suffix = if matches!(kind, "isopod_image" | "isopod_container") { "/json" } else { "" };
        match self.runtime.block_on(self.client.get(&(path(kind, id) + suffix))) {
            Err(error) if error.is_not_found() => Ok(None),
            other => other.map(Some),
        }
    }

    /// Returns the object with the attributes that can change outside, or null if it is gone.
    pub(crate) fn read(&self, kind: &str, object: &Value) -> Result<Value, BuiltinError> {
        let Some(found) =
            self.inspect(kind, text(object, if kind == "isopod_image" { "name" } else { "id" }))?
        else {
            return Ok(Value::Null(object.ty()));
        };
        let name = found["Name"]
            .as_str()
            .map_or_else(|| object.get("name").clone(), |name| name.trim_start_matches('/').into());
        let id = field(found.get("Id").unwrap_or(&found["Name"]));
        Ok(with(
            object,
            [
                ("id", id),
                ("name", name),
                ("running", (found["State"]["Running"] == true).into()),
                ("subnet", field(&found["IPAM"]["Config"][0]["Subnet"])),
            ],
        ))
    }

    pub(crate) fn import(
        &self,
        kind: &str,
        id: &str,
        empty: &Value,
    ) -> Result<Value, BuiltinError> {
        if kind == "isopod_container" {
            return Err(BuiltinError::Unsupported(
                "containers cannot be imported; remove the container and apply",
            ));
        }
        self.read(kind, &with(empty, [("id", id.into()), ("name", id.into())]))
    }

    pub(crate) fn create(&self, kind: &str, planned: &Value) -> Result<Value, BuiltinError> {
        let (given, name): (Json, _) =
            (serde_json::from_str(&encode(planned))?, text(planned, "name"));
        match kind {
            "isopod_image" => self.ensure_image(name, text(planned, "platform"))?,
            "isopod_volume" if self.inspect(kind, name)?.is_some() => {
                return Err(BuiltinError::Exists(format!("the volume {name}")));
            }
            "isopod_volume" => drop(self.post(
                "/volumes/create",
                &json!({"Name": name, "Labels": given["labels"], "DriverOpts": given["options"]}),
            )?),
            "isopod_network" => {
                let addressing =
                    given["subnet"].as_str().map(|subnet| json!({"Config": [{"Subnet": subnet}]}));
                self.post("/networks/create", &json!({"Name": name, "CheckDuplicate": true, "Labels": given["labels"], "Internal": given["internal"] == true, "IPAM": addressing}))?;
            }
            _ => {
                self.ensure_image(text(planned, "image"), "")?;
                let created = self.post(
                    &format!("/containers/create{}", query(&[("name", name)])),
                    &container_request(&given)?,
                )?;
                return Ok(with(planned, [("id", field(&created["Id"]))]));
            }
        }
        self.read(kind, &with(planned, [("id", name.into())]))
    }

    fn ensure_image(&self, name: &str, platform: &str) -> Result<(), ClientError> {
        if self.inspect("isopod_image", name)?.is_some() {
            return Ok(());
        }
        self.runtime.block_on(async {
            self.client.images().pull(name, platform, "").await?.finish().await.map(drop)
        })
    }

    pub(crate) fn set_running(&self, container: &Value) -> Result<(), BuiltinError> {
        let action =
            if container.get("running").as_bool() == Some(true) { "start" } else { "stop" };
        match self.call(
            Method::POST,
            &format!("{}/{action}", path("isopod_container", text(container, "id"))),
        ) {
            Err(error) if error.status() != Some(304) => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Removes an object. An image stays, because other containers may use it.
    pub(crate) fn delete(&self, kind: &str, object: &Value) -> Result<(), BuiltinError> {
        let path = path(kind, text(object, "id"));
        let removed = match kind {
            "isopod_image" => Ok(()),
            "isopod_container" => {
                // The stop is a courtesy. The forced removal reports any real failure.
                self.call(Method::POST, &format!("{path}/stop")).ok();
                self.call(Method::DELETE, &format!("{path}?force=1&v=1"))
            }
            _ => self.call(Method::DELETE, &path),
        };
        match removed {
            Err(error) if !error.is_not_found() => Err(error.into()),
            _ => Ok(()),
        }
    }
}

fn container_request(given: &Json) -> Result<Json, BuiltinError> {
    let mut exposed = json!({});
    let mut bindings = json!({});
    for port in given["ports"].as_array().into_iter().flatten().filter_map(Json::as_str) {
        let mut parts = port.rsplitn(3, ':');
        let inner = parts.next().unwrap_or_default();
        let host_port = parts.next().unwrap_or_default();
        let address = parts.next().unwrap_or_default();
        let (number, protocol) = inner.split_once('/').unwrap_or((inner, "tcp"));
        let key = format!(
            "{}/{protocol}",
            number.parse::<u16>().map_err(|_| BuiltinError::ContainerPort(port.to_string()))?
        );
        let binding = json!({"HostIp": address.trim_matches(['[', ']']), "HostPort": host_port});
        bindings[&key] =
            bindings[&key].as_array().into_iter().flatten().cloned().chain([binding]).collect();
        exposed[key] = json!({});
    }
    let env: Vec<String> = given["env"]
        .as_object()
        .into_iter()
        .flatten()
        .map(|(name, value)| format!("{name}={}", value.as_str().unwrap_or_default()))
        .collect();
    let text = |name: &str| given[name].as_str().unwrap_or_default();
    Ok(json!({
        "Image": given["image"], "Cmd": given["command"], "Entrypoint": given["entrypoint"], "Env": env, "Labels": given["labels"], "User": text("user"), "WorkingDir": text("working_dir"), "ExposedPorts": exposed,
        "HostConfig": {"Binds": given["volumes"], "PortBindings": bindings, "NetworkMode": text("network"), "RestartPolicy": {"Name": text("restart")}},
    }))
}
