//! Which requests go through a proxy: `HTTP_PROXY`, `HTTPS_PROXY`, `NO_PROXY`.

use std::env;
use std::net::IpAddr;

use isopod_base::Cidr;

use crate::error::ConfigError;
use crate::message::basic_authorization;
use crate::url::{Scheme, Url, split_authority};

/// A proxy server.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Proxy {
    /// Where it listens.
    pub(crate) url: Url,
    /// Whether it speaks SOCKS5 instead of HTTP.
    pub(crate) socks: bool,
    /// User name and password.
    pub(crate) login: Option<(String, String)>,
}

impl Proxy {
    /// Returns the value of `Proxy-Authorization`.
    pub(crate) fn authorization(&self) -> Option<String> {
        self.login.as_ref().map(|(user, password)| basic_authorization(user, password))
    }
}

impl std::fmt::Debug for Proxy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Proxy({})", self.url)
    }
}

/// The proxies in use.
#[derive(Debug, Clone, Default)]
pub struct ProxySettings {
    http: Option<Result<Proxy, ConfigError>>,
    https: Option<Result<Proxy, ConfigError>>,
    exceptions: Vec<Exception>,
}

#[derive(Debug, Clone, PartialEq)]
enum Exception {
    All,
    Network(Cidr),
    Host { name: String, port: Option<u16>, subdomains_only: bool },
}

impl ProxySettings {
    /// Reads the environment; the lower-case names count when the upper-case ones are unset.
    pub fn from_environment() -> Result<Self, ConfigError> {
        Self::lenient_from_environment().checked()
    }

    /// Reads the environment. An unusable value fails only the requests that would use it.
    pub fn lenient_from_environment() -> Self {
        let read = |name: &str| {
            env::var(name)
                .or_else(|_| env::var(name.to_lowercase()))
                .ok()
                .filter(|value| !value.trim().is_empty())
        };
        Self::lenient(
            read("HTTP_PROXY").as_deref(),
            read("HTTPS_PROXY").as_deref(),
            read("NO_PROXY").as_deref(),
        )
    }

    /// From the values of the three variables.
    pub fn new(
        http: Option<&str>,
        https: Option<&str>,
        no_proxy: Option<&str>,
    ) -> Result<Self, ConfigError> {
        Self::lenient(http, https, no_proxy).checked()
    }

    /// Like [`Self::new`], but an unusable value fails only the requests that would use it.
    pub fn lenient(http: Option<&str>, https: Option<&str>, no_proxy: Option<&str>) -> Self {
        let exceptions = no_proxy.unwrap_or_default().split(',').filter_map(parse_exception);
        Self {
            http: http.map(|text| parse_proxy("HTTP_PROXY", text)),
            https: https.map(|text| parse_proxy("HTTPS_PROXY", text)),
            exceptions: exceptions.collect(),
        }
    }

    fn checked(self) -> Result<Self, ConfigError> {
        for proxy in [&self.http, &self.https].into_iter().flatten() {
            proxy.as_ref().map_err(Clone::clone)?;
        }
        Ok(self)
    }

    /// Returns whether requests for `url` go through a proxy.
    pub fn is_proxied(&self, url: &Url) -> bool {
        self.proxy_for(url).is_some()
    }

    /// The proxy for an address, if there is to be one. Loopback is always reached directly.
    pub(crate) fn proxy_for(&self, url: &Url) -> Option<Result<&Proxy, ConfigError>> {
        let proxy = match url.scheme() {
            Scheme::Http => self.http.as_ref(),
            Scheme::Https => self.https.as_ref(),
        }?;
        let host = url.host().to_ascii_lowercase();
        let address: Option<IpAddr> = host.parse().ok();
        let local = host == "localhost" || host.ends_with(".localhost");
        if local || address.is_some_and(|address| address.is_loopback()) {
            return None;
        }
        let excepted = self.exceptions.iter().any(|exception| match exception {
            Exception::All => true,
            Exception::Network(network) => address.is_some_and(|a| network.contains(a)),
            Exception::Host { name, port, subdomains_only } => {
                let parent = host.strip_suffix(name.as_str());
                port.is_none_or(|port| port == url.port())
                    && match parent {
                        Some("") => !subdomains_only,
                        Some(rest) => rest.ends_with('.') && address.is_none(),
                        None => false,
                    }
            }
        });
        (!excepted).then(|| proxy.as_ref().map_err(Clone::clone))
    }
}

fn parse_proxy(variable: &str, text: &str) -> Result<Proxy, ConfigError> {
    let text = text.trim();
    let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
    // Go resolves names at the proxy for both spellings, and so does this client.
    let socks = ["socks5", "socks5h"].iter().any(|name| scheme.eq_ignore_ascii_case(name));
    // The value may hold a password: it is not repeated.
    let fail = |reason: &str| ConfigError {
        what: variable.to_owned(),
        reason: format!("{reason}: expected (http|https|socks5)://[user:password@]host[:port]"),
    };
    let scheme = if socks { "http".to_owned() } else { scheme.to_ascii_lowercase() };
    if scheme != "http" && scheme != "https" {
        return Err(fail("unsupported proxy scheme"));
    }
    // Passwords are often pasted with reserved characters unescaped.
    let rest = match rest.rsplit_once('@') {
        Some((login, host)) => {
            let login = login.replace('/', "%2F").replace('?', "%3F").replace('#', "%23");
            format!("{}@{host}", login.replace('\\', "%5C"))
        }
        None => rest.to_owned(),
    };
    let (mut url, login) =
        Url::parse_with_login(&format!("{scheme}://{rest}")).map_err(|error| fail(error.reason))?;
    if socks && split_authority(&url.authority()).is_some_and(|(_, port)| port.is_none()) {
        url = Url::from_authority(Scheme::Http, &format!("{}:1080", url.authority()), "/")
            .map_err(|error| fail(error.reason))?;
    }
    Ok(Proxy { url, socks, login })
}

fn parse_exception(text: &str) -> Option<Exception> {
    let text = text.trim().to_ascii_lowercase();
    if text.is_empty() {
        return None;
    }
    if text == "*" {
        return Some(Exception::All);
    }
    if let Ok(network) = text.parse() {
        return Some(Exception::Network(network));
    }
    if let Ok(address) = text.parse::<IpAddr>() {
        return Some(Exception::Host {
            name: address.to_string(),
            port: None,
            subdomains_only: false,
        });
    }
    let name = text.strip_prefix('*').unwrap_or(&text);
    let subdomains_only = name.starts_with('.');
    let (name, port) = split_authority(name.trim_start_matches('.'))?;
    Some(Exception::Host { name, port, subdomains_only })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chooses_by_scheme_and_exceptions() {
        let settings = ProxySettings::new(
            Some("proxy:3128"),
            Some("http://u:p%40@proxy.example:8080/"),
            Some("a.example, .b.example,10.0.0.0/8,c.example:5000,*.d.example,192.168.1.1"),
        )
        .unwrap();
        let proxied = |url: &str| settings.proxy_for(&Url::parse(url).unwrap()).is_some();
        for url in [
            "http://x.example",
            "https://x.example",
            "http://b.example",
            "http://11.0.0.1",
            "http://c.example",
            "http://xa.example",
            "http://d.example",
            "http://192.168.1.2",
        ] {
            assert!(proxied(url), "{url}");
        }
        for url in [
            "http://a.example",
            "https://x.a.example",
            "http://x.b.example",
            "http://10.1.1.1",
            "http://c.example:5000",
            "http://localhost:5000",
            "http://127.0.0.2",
            "http://[::1]",
            "https://x.d.example",
            "http://192.168.1.1:5000",
        ] {
            assert!(!proxied(url), "{url}");
        }
        let proxy = settings.proxy_for(&Url::parse("https://x").unwrap()).unwrap().unwrap();
        assert_eq!(proxy.authorization().as_deref(), Some("Basic dTpwQA=="));
        let http = settings.proxy_for(&Url::parse("http://x").unwrap()).unwrap().unwrap();
        assert_eq!(http.url.to_string(), "http://proxy:3128/");
    }

    #[test]
    fn reads_proxy_urls() {
        for (text, address, socks, login) in [
            ("socks5://h", "h:1080", true, None),
            ("SOCKS5H://u:p@h:80/", "h:80", true, Some(("u", "p"))),
            ("corp\\ann:a/b#c@d@h:3128", "h:3128", false, Some(("corp\\ann", "a/b#c@d"))),
        ] {
            let proxy = parse_proxy("HTTP_PROXY", text).unwrap();
            let found = proxy.login.as_ref().map(|(user, password)| (&**user, &**password));
            assert_eq!((&*proxy.url.authority(), proxy.socks, found), (address, socks, login));
        }
    }

    #[test]
    fn an_unusable_proxy_fails_only_the_requests_that_need_it() {
        let settings = ProxySettings::lenient(None, Some("socks4://h"), None);
        assert!(settings.proxy_for(&Url::parse("https://localhost").unwrap()).is_none());
        assert!(settings.proxy_for(&Url::parse("https://x").unwrap()).unwrap().is_err());
    }

    #[test]
    fn errors_do_not_repeat_passwords() {
        let error = ProxySettings::new(Some("ftp://u:hunter2@h"), None, None).unwrap_err();
        assert!(!error.to_string().contains("hunter2"), "{error}");
    }

    #[test]
    fn networks_contain_their_addresses() {
        let check = |network: &str, address: &str| {
            network.parse::<Cidr>().unwrap().contains(address.parse().unwrap())
        };
        assert!(check("0.0.0.0/0", "255.1.1.1") && check("::/0", "ffff::"));
        assert!(check("10.1.2.3/32", "10.1.2.3") && !check("10.1.2.3/32", "10.1.2.4"));
        assert!(check("fd00::/8", "fd12::1") && !check("fd00::/8", "fe00::1"));
        assert!(!check("10.0.0.0/8", "::1"));
    }
}
