//! The `tag` log option: a Go template over the fields that dockerd offers.

use crate::container_store::Record;
use crate::error::{Error, Result};
use isopod_template::{Mode, Template, Value};
use serde_json::json;

/// Go's name for the template's data, which errors about unknown fields quote.
const TYPE_NAME: &str = "logger.Info";

/// Checks a template's syntax and field names. Other errors wait for the container's start, since
/// a valid template may fail on placeholder data.
pub(super) fn check(source: &str) -> Result<()> {
    parse(source)?;
    match tag(source, &Record::default()) {
        Err(error) if error.to_string().contains(TYPE_NAME) => Err(error),
        _ => Ok(()),
    }
}

/// Renders a container's tag.
pub(super) fn tag(source: &str, record: &Record) -> Result<String> {
    let short = |id: &str| id.get(..12).unwrap_or(id).to_owned();
    let command = record.command_line();
    let data = json!({
        "ID": short(&record.id),
        "FullID": record.id,
        "Name": record.name,
        "Command": command.join(" "),
        "ImageID": short(record.image_id.trim_start_matches("sha256:")),
        "ImageFullID": record.image_id,
        "ImageName": record.config.image,
        "DaemonName": "docker",
        "Hostname": hostname(),
        "Config": record.host.log.options,
        "ContainerID": record.id,
        "ContainerName": format!("/{}", record.name),
        "ContainerEntrypoint": command.first().map_or("", String::as_str),
        "ContainerArgs": command.get(1..).unwrap_or_default(),
        "ContainerImageID": record.image_id,
        "ContainerImageName": record.config.image,
        "ContainerCreated": record.created.map(|time| time.rfc3339_nanos()),
        "ContainerEnv": record.config.env,
        "ContainerLabels": record.config.labels,
        "ExtraAttributes": super::selected_attributes(record)?,
    });
    let data: Value = serde_json::from_value(data).map_err(|error| invalid(source, error))?;
    parse(source)?.render(&data, TYPE_NAME, Mode::Data).map_err(|error| invalid(source, error))
}

/// Returns the name of this host.
pub(super) fn hostname() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

fn parse(source: &str) -> Result<Template> {
    // In dockerd this is a method, and templates can only pass it nil.
    Template::parse(&source.replace(".ExtraAttributes nil", ".ExtraAttributes"))
        .map_err(|error| invalid(source, error))
}

fn invalid(source: &str, why: impl std::fmt::Display) -> Error {
    Error::invalid(format_args!("invalid value for log option tag: {source:?}: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_are_go_templates() {
        let mut record =
            Record { name: "Shop".into(), id: "0123456789abcdef".into(), ..Record::default() };
        record.config.image = "team/shop:1".into();
        record.config.labels.insert("com.example.tier".into(), "web".into());
        record.config.env.push("ZONE=b".into());
        record.host.log.options.insert("env".into(), "ZONE".into());
        for (source, expected) in [
            ("{{lower .Name}}/{{.ID}}", "shop/0123456789ab"),
            ("{{.ContainerName}} {{truncate .FullID 4}}", "/Shop 0123"),
            (r#"{{index .ContainerLabels "com.example.tier"}}"#, "web"),
            (r#"{{index (split .ImageName ":") 0}}"#, "team/shop"),
            ("{{with .ExtraAttributes nil}}{{.ZONE}}{{end}}", "b"),
            (r#"{{if index .ContainerLabels "absent"}}x{{else}}y{{end}}"#, "y"),
        ] {
            assert_eq!(tag(source, &record).expect(source), expected);
            check(source).expect(source);
        }
        assert!(check("{{.Bogus}}").is_err());
    }
}
