//! k3s's `--etcd-s3*` flags, which the server and the snapshot commands share.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use isopod_command::{Flag, Parsed, boolean, text};
use isopod_kube_operations::snapshot::s3::{PREFIX, Settings, Source};

const SWITCH: &str = "etcd-s3";

/// The flags that describe a bucket.
pub(super) const BUCKET: &[Flag] = &[
    boolean(SWITCH, ' ', "Use snapshots in S3"),
    text("etcd-s3-access-key", ' ', "Access key for S3 ($AWS_ACCESS_KEY_ID)"),
    text("etcd-s3-bucket", ' ', "Bucket for snapshots"),
    text("etcd-s3-bucket-lookup-type", ' ', "Addressing of the bucket: auto, dns or path"),
    text("etcd-s3-endpoint", ' ', "S3 server, as HOST[:PORT] (default: s3.amazonaws.com)"),
    text("etcd-s3-endpoint-ca", ' ', "File with the CAs of the S3 server"),
    text("etcd-s3-folder", ' ', "Folder in the bucket"),
    boolean("etcd-s3-insecure", ' ', "Reach S3 by HTTP, without TLS"),
    text("etcd-s3-proxy", ' ', "Proxy for S3, or none (default: $HTTPS_PROXY)"),
    text("etcd-s3-region", ' ', "Region of the bucket (default: us-east-1)"),
    text("etcd-s3-secret-key", ' ', "Secret key for S3 ($AWS_SECRET_ACCESS_KEY)"),
    text("etcd-s3-session-token", ' ', "Session token for S3 ($AWS_SESSION_TOKEN)"),
    boolean("etcd-s3-skip-ssl-verify", ' ', "Do not verify the S3 server's certificate"),
    text("etcd-s3-timeout", ' ', "Time limit of one operation on S3 (default: 5m)"),
];

pub(super) const SECRET: Flag =
    text("etcd-s3-config-secret", ' ', "Secret in kube-system with the settings for S3");

pub(super) const RETENTION: Flag =
    text("etcd-s3-retention", ' ', "Snapshots to keep in S3 (default: as many as on the disk)");

/// The other names that `k3s etcd-snapshot` has for its flags.
pub(crate) const ALIASES: &[(&str, &str)] = &[
    ("etcd-snapshot-retention", "snapshot-retention"),
    ("s3", SWITCH),
    ("s3-access-key", "etcd-s3-access-key"),
    ("s3-bucket", "etcd-s3-bucket"),
    ("s3-bucket-lookup-type", "etcd-s3-bucket-lookup-type"),
    ("s3-config-secret", "etcd-s3-config-secret"),
    ("s3-endpoint", "etcd-s3-endpoint"),
    ("s3-endpoint-ca", "etcd-s3-endpoint-ca"),
    ("s3-folder", "etcd-s3-folder"),
    ("s3-insecure", "etcd-s3-insecure"),
    ("s3-proxy", "etcd-s3-proxy"),
    ("s3-region", "etcd-s3-region"),
    ("s3-retention", "etcd-s3-retention"),
    ("s3-secret-key", "etcd-s3-secret-key"),
    ("s3-session-token", "etcd-s3-session-token"),
    ("s3-skip-ssl-verify", "etcd-s3-skip-ssl-verify"),
    ("s3-timeout", "etcd-s3-timeout"),
];

/// Checks a server's flags, and returns a note about those that have no effect.
pub(crate) fn review(flags: &Parsed) -> Result<Option<String>> {
    let has_secret = secret_name(flags).is_some();
    let Some(source) = of_server(flags)? else {
        let is_given = has_secret || !values(flags).is_empty() || flags.given(RETENTION.long);
        return Ok(is_given.then(|| format!("--{PREFIX}* has no effect without --{SWITCH}")));
    };

    retention(flags)?;
    let is_overridden = has_secret && matches!(source, Source::Flags(_));
    Ok(is_overridden.then(|| format!("--{} has no effect beside other flags for S3", SECRET.long)))
}

/// Returns the origin of a server's settings, or `None` without `--etcd-s3`. As in k3s, the flags
/// win over a Secret.
pub(super) fn of_server(flags: &Parsed) -> Result<Option<Source>> {
    if !flags.on(SWITCH) {
        return Ok(None);
    }
    let values = values(flags);
    Ok(Some(match secret_name(flags) {
        Some(name) if values.is_empty() => Source::Secret(name),
        _ => Source::Flags(Settings::from_flags(values)?.into()),
    }))
}

/// Returns the origin of a command's own settings, or `None` if it has none.
pub(super) fn of_command(flags: &Parsed) -> Result<Option<Source>> {
    let values = values(flags);
    let source = match secret_name(flags) {
        None if values.is_empty() => return Ok(None),
        None => Source::Flags(Settings::from_flags(values)?.into()),
        Some(name) => {
            ensure!(values.is_empty(), "--{} excludes the other flags for S3", SECRET.long);
            Source::Secret(name)
        }
    };
    ensure!(!flags.off(SWITCH), "--{SWITCH}=false excludes the other flags for S3");
    Ok(Some(source))
}

/// Returns the value of `--etcd-s3`, if it is given.
pub(super) fn switch(flags: &Parsed) -> Option<bool> {
    flags.given(SWITCH).then(|| flags.on(SWITCH))
}

/// Returns the value of `--etcd-s3-retention`, if it is given.
pub(super) fn retention(flags: &Parsed) -> Result<Option<usize>> {
    let number = flags.get(RETENTION.long).filter(|text| !text.is_empty()).map(str::parse);
    number.transpose().map_err(|_| anyhow::anyhow!("--{} must be a number", RETENTION.long))
}

fn secret_name(flags: &Parsed) -> Option<String> {
    flags.get(SECRET.long).filter(|name| !name.is_empty()).map(String::from)
}

/// Returns the flags that describe a bucket, by their names without the prefix.
fn values(flags: &Parsed) -> BTreeMap<String, String> {
    let entry = |flag: &Flag| {
        let value =
            flags.get(flag.long).filter(|value| !value.is_empty() && !flags.off(flag.long))?;
        Some((flag.long.strip_prefix(PREFIX)?.to_owned(), value.to_owned()))
    };
    BUCKET.iter().filter_map(entry).collect()
}
