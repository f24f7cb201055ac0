//! Version 4 of the state file.
//!
//! An unknown field is refused at every level. Keeping it would not do: it may guard an object, as
//! `skip_destroy` does, and OpenTofu adds such fields without changing the format's version.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD as BASE64, Engine};
use isopod_base::indent_json;
use isopod_infra_language::{Diagnostic, Result};
use isopod_infra_values::{Marks, Name, Step, Type, Value, json};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;
use serde_json::{Value as Json, json};

use crate::{
    Address, CheckResult, Key, LANGUAGE_VERSION, Mode, ModulePath, Object, ObjectId, Output,
    ProviderAddress, Resource, State, Target,
};

/// The part of the file that other configurations read. Unknown fields do not matter to them.
#[derive(Deserialize)]
struct Header {
    version: u64,
    #[serde(default)]
    terraform_version: String,
    #[serde(default)]
    outputs: Option<BTreeMap<Name, SharedOutput>>,
}

#[derive(Deserialize)]
struct SharedOutput {
    value: Box<RawValue>,
    r#type: Json,
    #[serde(default)]
    sensitive: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    version: u64,
    #[serde(default)]
    terraform_version: String,
    #[serde(default)]
    serial: u64,
    #[serde(default)]
    lineage: String,
    #[serde(default)]
    outputs: Option<BTreeMap<Name, FileOutput>>,
    #[serde(default)]
    resources: Option<Vec<FileResource>>,
    #[serde(default)]
    check_results: Option<Vec<CheckResult>>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct FileOutput {
    value: Box<RawValue>,
    r#type: Json,
    #[serde(default, skip_serializing_if = "is_false")]
    sensitive: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    deprecated: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct FileResource {
    #[serde(default, skip_serializing_if = "String::is_empty")]
    module: String,
    mode: Mode,
    r#type: Name,
    name: Name,
    /// Terraform 0.12 wrote the kind of the keys here, which the instances tell too.
    #[serde(default, rename = "each", skip_serializing)]
    _each: Option<String>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    provider: String,
    #[serde(default)]
    instances: Vec<FileInstance>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct FileInstance {
    #[serde(skip_serializing_if = "Key::is_none")]
    index_key: Key,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<Status>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deposed: Option<Name>,
    #[serde(skip_serializing_if = "Option::is_none")]
    provider: Option<String>,
    schema_version: i64,
    attributes: Option<Box<RawValue>>,
    sensitive_attributes: Option<Vec<Vec<FileStep>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    identity_schema_version: Option<Json>,
    #[serde(skip_serializing_if = "Option::is_none")]
    identity: Option<Json>,
    #[serde(skip_serializing_if = "String::is_empty")]
    private: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    dependencies: Arc<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    depends_on: Option<Json>,
    #[serde(skip_serializing_if = "is_false")]
    create_before_destroy: bool,
    #[serde(skip_serializing_if = "is_false")]
    skip_destroy: bool,
}

#[derive(PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Status {
    #[serde(rename = "")]
    Ready,
    Tainted,
}

/// A step of the path to a sensitive attribute.
#[derive(Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case", deny_unknown_fields)]
enum FileStep {
    GetAttr { value: Name },
    Index { value: FileKey },
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct FileKey {
    value: Json,
    r#type: Json,
}

fn is_false(flag: &bool) -> bool {
    !flag
}

fn invalid(why: String) -> Diagnostic {
    Diagnostic::error("Failed to load state", format!("The state file is not valid: {why}."))
}

fn check_version(version: u64) -> Result<()> {
    if version == 4 {
        return Ok(());
    }
    Err(invalid(format!("it has format version {version}, and only version 4 is supported")))
}

impl Header {
    fn parse(text: &str) -> Result<Self> {
        let header: Self =
            serde_json::from_str(text).map_err(|error| invalid(error.to_string()))?;
        check_version(header.version)?;
        Ok(header)
    }
}

impl File {
    fn parse(text: &str) -> Result<Self> {
        let error = match serde_json::from_str::<Self>(text) {
            Ok(file) => return check_version(file.version).map(|()| file),
            Err(error) => error,
        };

        // Damaged JSON, or another version of the format, is the better explanation.
        let writer = Header::parse(text)?.terraform_version;
        Err(Diagnostic::error(
            "Failed to load state",
            format!(
                "The state file holds something that isopod does not know: {error}. It may \
                 protect an object, so isopod leaves the state alone. The file was written by \
                 version \"{writer}\", and isopod follows OpenTofu {LANGUAGE_VERSION}. Upgrade \
                 isopod, or go on with the program that wrote the file."
            ),
        ))
    }
}

fn output_value(name: &str, value: &RawValue, ty: &Json) -> Result<Value> {
    Type::from_json(ty)
        .and_then(|ty| json::decode(value.get(), &ty).ok())
        .ok_or_else(|| invalid(format!("output \"{name}\" does not match its type")))
}

impl State {
    /// Reads only the outputs of a state file, with their marks. The rest may be of a newer release.
    pub fn parse_outputs(text: &str) -> Result<BTreeMap<Name, Value>> {
        let mut outputs = BTreeMap::new();
        if text.trim().is_empty() {
            return Ok(outputs);
        }
        for (name, output) in Header::parse(text)?.outputs.unwrap_or_default() {
            let value = output_value(&name, &output.value, &output.r#type)?;
            let marks = if output.sensitive { Marks::SENSITIVE } else { Marks::NONE };
            outputs.insert(name, value.marked(marks));
        }
        Ok(outputs)
    }

    /// Reads a state file. Empty text is an empty state.
    pub fn parse(text: &str) -> Result<Self> {
        if text.trim().is_empty() {
            return Ok(Self::default());
        }
        let file = File::parse(text)?;
        let mut state = Self {
            serial: file.serial,
            lineage: file.lineage,
            checks: file.check_results.unwrap_or_default(),
            ..Self::default()
        };
        for (name, output) in file.outputs.unwrap_or_default() {
            let FileOutput { value, r#type, sensitive, deprecated } = output;
            let value = output_value(&name, &value, &r#type)?;
            state.outputs.insert(name, Output { value, sensitive, deprecated });
        }
        let mut providers = HashMap::new();
        for stored in file.resources.unwrap_or_default() {
            let module = if stored.module.is_empty() {
                ModulePath::default()
            } else {
                stored.module.parse::<Target>()?.module
            };
            let resource = Resource { mode: stored.mode, kind: stored.r#type, name: stored.name };
            for instance in stored.instances {
                let id = ObjectId {
                    address: Address {
                        module: module.clone(),
                        resource: resource.clone(),
                        key: instance.index_key.clone(),
                    },
                    deposed: instance.deposed.clone(),
                };
                let text = instance.provider.as_ref().unwrap_or(&stored.provider);
                let provider = providers
                    .entry(text.clone())
                    .or_insert_with(|| ProviderAddress::parse(text))
                    .clone()
                    .ok_or_else(|| {
                        invalid(format!("{id} has the invalid provider address {text}"))
                    })?;
                let object = read_object(instance, provider).ok_or_else(|| {
                    invalid(format!("{id} lacks attributes or has malformed fields"))
                })?;
                if state.objects.insert(id.clone(), Arc::new(object)).is_some() {
                    return Err(invalid(format!("{id} appears twice")));
                }
            }
        }
        Ok(state)
    }

    /// Writes the state file.
    pub fn to_text(&self) -> String {
        indent_json(&serde_json::to_string(&self.to_file()).expect("all keys are strings"), "  ")
            + "\n"
    }

    fn to_file(&self) -> File {
        let objects: Vec<_> = self.objects.iter().collect();
        let resources = objects
            .chunk_by(|a, b| {
                a.0.address.resource == b.0.address.resource
                    && a.0.address.module == b.0.address.module
            })
            .map(|instances| {
                let Address { module, resource, .. } = &instances[0].0.address;
                let shared =
                    Some(&instances[0].1.provider).filter(|provider| provider.key.is_none());
                FileResource {
                    module: module.to_string(),
                    mode: resource.mode,
                    r#type: resource.kind.clone(),
                    name: resource.name.clone(),
                    _each: None,
                    provider: shared.map(ToString::to_string).unwrap_or_default(),
                    instances: instances
                        .iter()
                        .map(|(id, object)| write_object(id, object, shared.is_none()))
                        .collect(),
                }
            });
        let outputs = self.outputs.iter().map(|(name, output)| {
            (
                name.clone(),
                FileOutput {
                    value: raw(json::encode(&output.value)),
                    r#type: output.value.ty().to_json(),
                    sensitive: output.sensitive,
                    deprecated: output.deprecated.clone(),
                },
            )
        });
        File {
            version: 4,
            terraform_version: LANGUAGE_VERSION.into(),
            serial: self.serial,
            lineage: self.lineage.clone(),
            outputs: Some(outputs.collect()),
            resources: Some(resources.collect()),
            check_results: Some(self.checks.clone()).filter(|checks| !checks.is_empty()),
        }
    }
}

fn raw(text: String) -> Box<RawValue> {
    RawValue::from_string(text).expect("the text came from a JSON encoder or parser")
}

fn read_object(instance: FileInstance, provider: ProviderAddress) -> Option<Object> {
    let step = |step: &FileStep| match step {
        FileStep::GetAttr { value } => Some(Step::Attribute(value.clone())),
        FileStep::Index { value: FileKey { value: Json::String(key), .. } } => {
            Some(Step::Key(key.as_str().into()))
        }
        FileStep::Index { value } => value.value.as_u64().map(|index| Step::Index(index as usize)),
    };
    // A step into a set cannot be followed, so the whole set becomes sensitive.
    let mut sensitive: Vec<Vec<Step>> = instance
        .sensitive_attributes
        .unwrap_or_default()
        .iter()
        .map(|path| path.iter().map_while(step).collect())
        .collect();
    sensitive.sort();
    let other = [
        ("identity_schema_version", instance.identity_schema_version),
        ("identity", instance.identity),
        ("depends_on", instance.depends_on),
    ];
    Some(Object {
        provider,
        schema_version: instance.schema_version,
        attributes: json::compact(instance.attributes?.get()),
        sensitive,
        private: BASE64.decode(instance.private).ok()?,
        dependencies: instance.dependencies,
        create_before_destroy: instance.create_before_destroy,
        skip_destroy: instance.skip_destroy,
        tainted: instance.status == Some(Status::Tainted),
        other: other.into_iter().filter_map(|(name, value)| Some((name.into(), value?))).collect(),
    })
}

fn write_object(id: &ObjectId, object: &Object, with_provider: bool) -> FileInstance {
    let index = |value, ty: &str| FileStep::Index { value: FileKey { value, r#type: ty.into() } };
    let step = |step: &Step| match step {
        Step::Attribute(name) => FileStep::GetAttr { value: name.clone() },
        Step::Key(key) => index(json!(key), "string"),
        Step::Index(position) => index(json!(position), "number"),
    };
    FileInstance {
        index_key: id.address.key.clone(),
        status: object.tainted.then_some(Status::Tainted),
        deposed: id.deposed.clone(),
        provider: with_provider.then(|| object.provider.to_string()),
        schema_version: object.schema_version,
        attributes: Some(raw(object.attributes.clone())),
        sensitive_attributes: Some(
            object.sensitive.iter().map(|path| path.iter().map(step).collect()).collect(),
        ),
        identity_schema_version: object.other.get("identity_schema_version").cloned(),
        identity: object.other.get("identity").cloned(),
        private: BASE64.encode(&object.private),
        dependencies: object.dependencies.clone(),
        depends_on: object.other.get("depends_on").cloned(),
        create_before_destroy: object.create_before_destroy,
        skip_destroy: object.skip_destroy,
    }
}

impl Serialize for State {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_file().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for State {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(Box::<RawValue>::deserialize(deserializer)?.get())
            .map_err(serde::de::Error::custom)
    }
}
