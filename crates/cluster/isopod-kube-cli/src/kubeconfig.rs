//! Writes the administrator's kubeconfig, and reads a user's.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_certificates::Issued;
use serde_json::{Value, json};

/// The file name in the data directory.
pub(crate) const FILE_NAME: &str = "kubeconfig";

pub(crate) fn write(path: &Path, mode: u32, server: &str, ca: &str, admin: &Issued) -> Result<()> {
    let config = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "default",
        "contexts": [{"name": "default", "context": {"cluster": "default", "user": "default"}}],
        "clusters": [{"name": "default", "cluster": {"server": server, "certificate-authority-data": STANDARD.encode(ca)}}],
        "users": [{"name": "default", "user": {
            "client-certificate-data": STANDARD.encode(&admin.certificate), "client-key-data": STANDARD.encode(&admin.key)}}],
    });
    let path = std::path::absolute(path)?;
    if let Some(parent) = path.parent() {
        std::fs::create_dir_all(parent)
            .with_context(|| format!("cannot create {}", parent.display()))?;
    }
    Ok(isopod_base::files::replace_volatile(
        &path,
        isopod_yaml::to_string(&config)?.as_bytes(),
        mode,
    )?)
}

/// The settings of one context. Certificates and keys are in PEM.
pub(crate) struct Access {
    pub(crate) server: String,
    pub(crate) namespace: String,
    pub(crate) ca: Option<Vec<u8>>,
    pub(crate) identity: Option<(Vec<u8>, Vec<u8>)>,
    pub(crate) token: Option<String>,
}

/// Reads the named file, the first one in `$KUBECONFIG`, `~/.kube/config`, or the local server's.
pub(crate) fn read(path: Option<&str>, context: Option<&str>) -> Result<Access> {
    let listed = std::env::var_os("KUBECONFIG").unwrap_or_default();
    let home = std::env::home_dir().map(|home| home.join(".kube/config"));
    let path = (path.map(PathBuf::from))
        .or_else(|| std::env::split_paths(&listed).find(|path| !path.as_os_str().is_empty()))
        .or(home.filter(|path| path.exists()))
        .unwrap_or_else(|| crate::host::default_data_directory().join(FILE_NAME));
    parse(&path, context).with_context(|| format!("cannot use the kubeconfig {}", path.display()))
}

fn parse(path: &Path, context: Option<&str>) -> Result<Access> {
    let config = isopod_yaml::parse_one(
        &std::fs::read_to_string(path)?,
        &isopod_yaml::Options::kubernetes(),
    )?
    .to_json()?;
    let find = |kind: &str, name: Option<&str>| {
        let mut all = config[format!("{kind}s")].as_array().into_iter().flatten();
        let found = all.find(|entry| entry["name"].as_str() == name).map(|entry| &entry[kind]);
        found.with_context(|| format!("it has no {kind} named {:?}", name.unwrap_or_default()))
    };
    let context = find("context", context.or(config["current-context"].as_str()))?;
    let (cluster, user) =
        (find("cluster", context["cluster"].as_str())?, find("user", context["user"].as_str())?);
    let content = |entry: &Value, name: &str| -> Result<Option<Vec<u8>>> {
        match (entry[format!("{name}-data")].as_str(), entry[name].as_str()) {
            (Some(data), _) => {
                STANDARD.decode(data).map(Some).with_context(|| format!("{name}-data"))
            }
            (None, Some(file)) => std::fs::read(path.with_file_name("").join(file))
                .map(Some)
                .with_context(|| file.to_owned()),
            (None, None) => Ok(None),
        }
    };
    let identity = content(user, "client-certificate")?.zip(content(user, "client-key")?);
    let token = user["token"].as_str().map(str::to_owned);
    if identity.is_none() && token.is_none() {
        bail!("its user has neither a client certificate nor a token");
    }
    Ok(Access {
        server: cluster["server"]
            .as_str()
            .context("its cluster has no server")?
            .trim_end_matches('/')
            .to_owned(),
        namespace: context["namespace"].as_str().unwrap_or("default").to_owned(),
        ca: content(cluster, "certificate-authority")?,
        identity,
        token,
    })
}
