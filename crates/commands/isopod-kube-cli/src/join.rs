//! The flags and files that joining agents and servers have in common.

use std::path::Path;

use anyhow::{Context, Result, anyhow, ensure};
use isopod_base::files;
use isopod_command::{Dialect, Flag, Kind, Parsed, Problem, Syntax, text};
use isopod_http::{Scheme, Url};
use isopod_kube_join::{Settings, Token, state};

use crate::process::split;

/// The flags that hold for the whole cluster. A joining machine inherits those that it is not given.
const CLUSTER_FLAGS: &[&str] = &[
    "certificate-lifetime",
    "cluster-cidr",
    "cluster-dns",
    "cluster-domain",
    "disable",
    "disable-kube-proxy",
    "disable-network-policy",
    "flannel-backend",
    "flannel-external-ip",
    "service-cidr",
    "service-node-port-range",
];

pub(crate) const FLAGS: &[Flag] = &[
    text("token", 't', "Token of the cluster ($ISOPOD_TOKEN, $K3S_TOKEN)"),
    text("token-file", ' ', "File that holds the token ($ISOPOD_TOKEN_FILE, $K3S_TOKEN_FILE)"),
];

/// Returns the token of the flag `name`, or of `NAME-file`. A machine that has joined can do
/// without the file, whatever has become of its disk.
pub(crate) fn token(flags: &Parsed, name: &str, has_joined: bool) -> Result<Option<Token>> {
    if let Some(text) = flags.get(name) {
        return Ok(Some(text.parse().with_context(|| format!("--{name}"))?));
    }
    match flags.get(&format!("{name}-file")).map(Path::new) {
        Some(path) if !has_joined || path.exists() => read_token(path).map(Some),
        _ => Ok(None),
    }
}

pub(crate) fn read_token(path: &Path) -> Result<Token> {
    let context = || format!("cannot use the token file {}", path.display());
    let text = isopod_base::text::read(path).with_context(context)?;
    text.parse().with_context(context)
}

/// Returns the URL of `--server`.
pub(crate) fn server_url(flags: &Parsed) -> Result<Option<String>> {
    let Some(text) = flags.get("server").filter(|text| !text.is_empty()) else { return Ok(None) };
    let url = Url::parse(text).ok().filter(|url| url.scheme() == Scheme::Https);
    ensure!(url.is_some(), "--server: {text:?} is not a URL such as https://192.0.2.1:6443");
    Ok(Some(text.trim_end_matches('/').to_owned()))
}

/// Reads the secret that ties the node's name to this machine, which it creates once.
pub(crate) fn node_password(data: &Path) -> Result<String> {
    let path = data.join("node-password");
    if !state::exists(&path)? {
        files::replace(&path, isopod_base::id::full().as_bytes(), 0o600)?;
    }
    let text = std::fs::read_to_string(&path);
    Ok(text.with_context(|| format!("cannot read {}", path.display()))?.trim().to_owned())
}

/// Returns the cluster's flags that were given.
pub(crate) fn given_settings(flags: &Parsed) -> Settings {
    let given = CLUSTER_FLAGS.iter().filter(|name| flags.given(name));
    given.map(|name| (name.to_string(), split(flags, name))).collect()
}

/// Returns all of the cluster's flags, with the defaults of `tables` for those not given.
pub(crate) fn settings(flags: &Parsed, tables: &[&[Flag]]) -> Result<Settings> {
    let mut settings = given_settings(flags);
    let dns = crate::children::cluster_dns(flags)?;
    settings.insert("cluster-dns".into(), dns.iter().map(ToString::to_string).collect());
    for flag in tables.iter().copied().flatten().filter(|flag| CLUSTER_FLAGS.contains(&flag.long)) {
        let default = if matches!(flag.kind, Kind::Bool) { "false" } else { flag.default };
        let values = Some(default.to_owned()).filter(|default| !default.is_empty());
        settings.entry(flag.long.into()).or_insert_with(|| values.into_iter().collect());
    }
    // Agents restart when the settings change, which an upgrade alone must not cause.
    if !crate::network::is_wireguard(flags) {
        settings.remove("flannel-external-ip");
    }
    Ok(settings)
}

/// Returns the flags, with the cluster's values for those that were not given.
pub(crate) fn inherit(
    flags: &Parsed,
    tables: &[&'static [Flag]],
    settings: &Settings,
) -> Result<Parsed> {
    let inherited = |name: &str| {
        let is_inherited = !flags.given(name) && CLUSTER_FLAGS.contains(&name);
        settings.get(name).filter(|_| is_inherited).cloned()
    };
    replace_values(flags, tables, inherited)
        .map_err(|problem| anyhow!("this version cannot use the cluster's settings: {problem:?}"))
}

/// Returns a copy of the flags, in which one of them has `value` if that is given.
pub(crate) fn with_value(
    flags: &Parsed,
    tables: &[&'static [Flag]],
    flag: &str,
    value: Option<&str>,
) -> Result<Parsed> {
    let replaced = |name: &str| value.filter(|_| name == flag).map(|value| vec![value.to_owned()]);
    replace_values(flags, tables, replaced).map_err(|problem| anyhow!("--{flag}: {problem:?}"))
}

fn replace_values(
    flags: &Parsed,
    tables: &[&'static [Flag]],
    replacement: impl Fn(&str) -> Option<Vec<String>>,
) -> Result<Parsed, Problem> {
    let mut words = Vec::new();
    for name in tables.iter().copied().flatten().map(|flag| flag.long) {
        let values = replacement(name).unwrap_or_else(|| flags.list(name).to_vec());
        words.extend(values.iter().map(|value| format!("--{name}={value}")));
    }
    isopod_command::parse(Syntax::new(Dialect::Pflag), tables, &words, true)
}
