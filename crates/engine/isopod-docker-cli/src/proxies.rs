//! The `proxies` of Docker's `config.json`, which become variables of containers and arguments of
//! builds.

use std::collections::BTreeMap;

use anyhow::Result;
use isopod_docker_types::ContainerCreateRequest;
use serde::Deserialize;

use crate::session::Session;

/// Keys of an entry, with their variables.
const VARIABLES: [(&str, &str); 5] = [
    ("httpProxy", "HTTP_PROXY"),
    ("httpsProxy", "HTTPS_PROXY"),
    ("ftpProxy", "FTP_PROXY"),
    ("noProxy", "NO_PROXY"),
    ("allProxy", "ALL_PROXY"),
];

#[derive(Default, Deserialize)]
#[serde(default)]
struct Config {
    /// By the engine's address, or `default`.
    proxies: Option<BTreeMap<String, serde_json::Value>>,
}

impl Config {
    fn variables(&self, host: &str) -> Vec<(String, String)> {
        let entry = self.proxies.as_ref().and_then(|all| all.get(host).or(all.get("default")));
        let mut variables = Vec::new();
        for (key, name) in VARIABLES {
            let value = entry.and_then(|entry| entry[key].as_str()).filter(|it| !it.is_empty());
            if let Some(value) = value {
                variables
                    .extend([name.to_owned(), name.to_lowercase()].map(|it| (it, value.into())));
            }
        }
        variables
    }
}

impl Session {
    /// Returns the proxy variables for this engine, each in upper and lower case.
    pub(crate) fn proxy_variables(&self) -> Result<Vec<(String, String)>> {
        Ok(self.read_config::<Config>()?.variables(&self.client.endpoint.to_string()))
    }

    /// Returns the request with the proxy variables that it does not set itself.
    pub fn with_proxies(&self, body: &ContainerCreateRequest) -> Result<ContainerCreateRequest> {
        let mut body = body.clone();
        add_missing(&mut body.config.env, self.proxy_variables()?);
        Ok(body)
    }
}

fn add_missing(environment: &mut Vec<String>, variables: Vec<(String, String)>) {
    for (name, value) in variables {
        if !environment.iter().any(|entry| entry.split('=').next() == Some(&name)) {
            environment.push(format!("{name}={value}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_engines_entry_replaces_the_default_and_flags_win() {
        let config: Config = serde_json::from_str(
            r#"{"proxies": {"default": {"httpProxy": "a", "noProxy": ""},
                            "tcp://far:2376": {"allProxy": "b"}}}"#,
        )
        .unwrap();
        for (host, given, expected) in [
            ("unix:///s", "A=1", "A=1 HTTP_PROXY=a http_proxy=a"),
            ("unix:///s", "http_proxy=", "http_proxy= HTTP_PROXY=a"),
            ("tcp://far:2376", "A=1", "A=1 ALL_PROXY=b all_proxy=b"),
        ] {
            let mut environment = vec![given.to_owned()];
            add_missing(&mut environment, config.variables(host));
            assert_eq!(environment.join(" "), expected);
        }
    }
}
