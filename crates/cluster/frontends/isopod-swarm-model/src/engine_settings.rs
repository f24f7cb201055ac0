//! The settings of a task that Kubernetes has no field for. The engine's CRI server reads them.
//!
//! They are part of the pod template, so any change of their text for a spec that was valid before
//! replaces that service's tasks. New settings go into the assignment.

use serde::Serialize;
use serde_json::{Value, json};

use crate::json::without_nulls;
use crate::spec::{
    BindOptions, Driver, Healthcheck, ImageOptions, Mount, MountType, Pairs, TmpfsOptions, Ulimit,
    VolumeOptions,
};

/// The content of [`crate::labels::SETTINGS`].
#[derive(Serialize)]
pub(crate) struct Settings<'a> {
    pub(crate) service: ServiceIdentity<'a>,
    pub(crate) log: Value,
    /// The members that [`crate::container::translate`] returns.
    #[serde(flatten)]
    pub(crate) container: Value,
}

/// The `.Service` of templates.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ServiceIdentity<'a> {
    #[serde(rename = "ID")]
    pub(crate) id: &'a str,
    pub(crate) name: &'a str,
    pub(crate) labels: Pairs,
}

impl Settings<'_> {
    /// Returns the text, with sorted keys.
    pub(crate) fn encode(&self) -> String {
        without_nulls(json!(self)).to_string()
    }
}

/// Returns a value, or null if it is its type's default.
pub(crate) fn stated<T: Default + PartialEq + Serialize>(value: &T) -> Value {
    if *value == T::default() { Value::Null } else { json!(value) }
}

pub(crate) fn health_check(check: &Healthcheck) -> Value {
    let Healthcheck { test, interval, timeout, start_period, start_interval, retries } = check;
    json!({
        "test": stated(test),
        "interval_ns": stated(interval),
        "timeout_ns": stated(timeout),
        "start_period_ns": stated(start_period),
        "start_interval_ns": stated(start_interval),
        "retries": stated(retries),
    })
}

pub(crate) fn ulimit(Ulimit { name, hard, soft }: &Ulimit) -> Value {
    json!({"name": name, "soft": soft, "hard": hard})
}

pub(crate) fn log(Driver { name, options }: &Driver) -> Value {
    match name.as_str() {
        // The node rotates these logs, and validation reports their options.
        "" | "json-file" | "local" => json!({"driver": "json-file"}),
        _ => json!({"driver": name, "options": stated(options)}),
    }
}

pub(crate) fn mount(mount: &Mount) -> Value {
    let Mount {
        r#type,
        source,
        target,
        read_only,
        consistency: _, // As in Docker, it has a meaning only on macOS.
        bind_options,
        volume_options,
        tmpfs_options,
        image_options,
    } = mount;
    let BindOptions {
        propagation,
        non_recursive,
        create_mountpoint,
        read_only_non_recursive,
        read_only_force_recursive,
    } = bind_options;
    let VolumeOptions { no_copy, labels, subpath, driver_config } = volume_options;
    let Driver { name: driver, options: driver_options } = driver_config;
    let TmpfsOptions { size_bytes, mode, options } = tmpfs_options;
    let ImageOptions { subpath: image_subpath } = image_options;

    json!({
        "kind": match r#type {
            MountType::Volume => "Volume",
            MountType::Tmpfs => "Tmpfs",
            MountType::Image => "Image",
            // Validation refuses the last two.
            MountType::Bind | MountType::Npipe | MountType::Cluster => "Bind",
        },
        "source": stated(source),
        "target": stated(target),
        "read_only": stated(read_only),
        "propagation": stated(propagation),
        "non_recursive": stated(non_recursive),
        "create_mountpoint": stated(create_mountpoint),
        "read_only_non_recursive": stated(read_only_non_recursive),
        "read_only_force_recursive": stated(read_only_force_recursive),
        "no_copy": stated(no_copy),
        "volume_labels": stated(labels),
        "volume_driver": stated(driver),
        "volume_options": stated(driver_options),
        "subpath": stated(if subpath.is_empty() { image_subpath } else { subpath }),
        "tmpfs_size_bytes": stated(size_bytes),
        "tmpfs_mode": stated(mode),
        "tmpfs_options": Vec::from_iter(options.iter().map(|words| words.join("="))),
    })
}
