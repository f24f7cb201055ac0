//! The keys of a service's `x-isopod`. Validation, the engine's proxy and the conversion to
//! Ingresses all read them here, so that they cannot disagree.

use std::collections::BTreeMap;

use super::{RouteOptions, SettingError, items, port};

/// The start of the keys of a further route: `routes.NAME.KEY`.
const ROUTES: &str = "routes.";
/// It leaves room in the name of a certificate's file.
const DOMAIN_BYTES_MAX: usize = 200;
const DOMAINS: &str = "a list of domain names in ASCII";
/// The keys that are not [`RouteOptions`].
const PLACE_KEYS: [&str; 6] = ["domain", "network", "path", "port", "redirect_from", "routes"];
/// The keys that a further route does not take from its service.
const NOT_INHERITED: [&str; 3] = ["redirect_from", "redirect_to", "strip_prefix"];
/// The starts of the keys that also hold for the names in `redirect_from`.
const FOR_REDIRECTS: [&str; 6] =
    ["acme_", "certificate", "hsts", "proxy_protocol", "tls", "trusted_proxies"];

/// One route of a service.
#[derive(Clone, Debug)]
pub struct RouteSpec {
    /// Its name among the service's routes. That of the first is empty.
    pub name: String,
    /// The lowercase domains.
    pub hosts: Vec<String>,
    /// The prefix of its paths, which starts with a slash.
    pub path: String,
    /// The container's port.
    pub port: Option<u16>,
    /// The network on which the container is reached.
    pub network: Option<String>,
    /// The other settings.
    pub options: RouteOptions,
    /// The same settings as text, by key.
    pub values: BTreeMap<String, String>,
    /// Whether a setting was not understood. Such a route must be refused.
    pub is_faulty: bool,
}

/// A key that cannot be honoured.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {error}")]
pub struct KeyError {
    /// The key as it was written.
    pub key: String,
    /// The fault.
    pub error: SettingError,
}

/// A value, with its key as it was written.
#[derive(Clone, Copy)]
struct Entry<'a> {
    key: &'a str,
    value: &'a str,
}

/// The entries of one route, by key in normal spelling.
type Entries<'a> = BTreeMap<String, Entry<'a>>;

impl KeyError {
    /// Returns a sentence that helps to correct the mistake, if there is one.
    pub fn advice(&self) -> Option<String> {
        match &self.error {
            SettingError::Unsupported => {
                let mut keys = [&PLACE_KEYS[..], RouteOptions::KEYS].concat();
                keys.sort_unstable();
                Some(format!("The keys are {}", keys.join(", ")))
            }
            SettingError::Invalid { value, .. } if value.is_empty() => {
                Some("Is a variable unset?".into())
            }
            SettingError::Invalid { value, expected } if expected == DOMAINS => {
                Some(match value.is_ascii() {
                    true => "Leave out the scheme, the port and the path".into(),
                    false => "Write an international name in its xn-- form".into(),
                })
            }
            _ => None,
        }
    }
}

/// Returns a host in lowercase, if it is a domain name or a wildcard.
pub fn domain(text: &str) -> Option<String> {
    let host = text.trim_end_matches('.').to_ascii_lowercase();
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it))
    };
    let is_valid = host.len() <= DOMAIN_BYTES_MAX
        && host.strip_prefix("*.").unwrap_or(&host).split('.').all(is_label);
    is_valid.then_some(host)
}

/// Returns the spelling of a route's path by which two claims are compared. The root is empty.
pub fn path_key(path: &str) -> String {
    crate::path::normalize_rule(path).trim_end_matches('/').to_owned()
}

/// Reads a service's keys, with lists joined by commas. `has_automatic_tls` is the default of `tls`.
///
/// A route with a fault is returned too, because its paths must close.
pub fn service_routes<'a>(
    keys: impl IntoIterator<Item = (&'a str, &'a str)>,
    has_automatic_tls: bool,
) -> (Vec<RouteSpec>, Vec<KeyError>) {
    let mut reader = Reader { has_automatic_tls, routes: Vec::new(), errors: Vec::new() };
    let (main, further) = reader.group(keys);
    let has_stray_key = !reader.errors.is_empty();

    reader.read("", &main);
    for (name, own) in further {
        let mut entries = main.clone();
        entries.retain(|key, _| !NOT_INHERITED.contains(&key.as_str()));
        entries.extend(own);
        reader.read(&name, &entries);
    }
    reader.check_places();

    // A route whose domain or path is in doubt guards nothing, so the others must not be open.
    let is_misplaced = |error: &KeyError| {
        let key = error.key.to_ascii_lowercase();
        key.starts_with(ROUTES) && (key.ends_with(".domain") || key.ends_with(".path"))
    };
    if has_stray_key || reader.errors.iter().any(is_misplaced) {
        reader.routes.iter_mut().for_each(|route| route.is_faulty = true);
    }
    (reader.routes, reader.errors)
}

struct Reader {
    has_automatic_tls: bool,
    routes: Vec<RouteSpec>,
    errors: Vec<KeyError>,
}

impl Reader {
    /// Returns the service's own entries, and those of each further route.
    fn group<'a>(
        &mut self,
        keys: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> (Entries<'a>, BTreeMap<String, Entries<'a>>) {
        let mut main = Entries::new();
        let mut further: BTreeMap<String, Entries<'a>> = BTreeMap::new();
        for (key, value) in keys {
            let lowercase = key.to_ascii_lowercase();
            let nested = lowercase.strip_prefix(ROUTES).map(|rest| rest.split_once('.'));
            let (entries, own_key) = match nested {
                None if lowercase != "routes" => (&mut main, lowercase.as_str()),
                Some(Some((name, own_key))) if is_route_name(name) && own_key != "network" => {
                    (further.entry(name.to_owned()).or_default(), own_key)
                }
                Some(Some((_, "network"))) => {
                    self.report(key, SettingError::conflict("it belongs to the whole service"));
                    continue;
                }
                _ => {
                    let form = "expected routes by name, such as routes: {admin: {path: /admin}}; \
                                a name has letters, digits and hyphens";
                    self.report(key, SettingError::conflict(form));
                    continue;
                }
            };

            let entry = Entry { key, value: value.trim() };
            if let Some(earlier) = entries.insert(own_key.replace('-', "_"), entry) {
                self.report(key, SettingError::conflict(format!("it repeats {}", earlier.key)));
            }
        }
        (main, further)
    }

    fn read(&mut self, name: &str, entries: &Entries<'_>) {
        let mut route = self.blank(name);
        let mut aliases = Vec::new();
        for (key, entry) in entries {
            let result = match key.as_str() {
                "domain" => domains(entry.value, &mut route.hosts),
                "redirect_from" => domains(entry.value, &mut aliases),
                _ => route.set(key, entry.value),
            };
            if let Err(error) = result {
                self.report(entry.key, error);
                route.is_faulty = true;
            }
        }

        if !entries.contains_key("domain") {
            self.report("domain", SettingError::Missing);
        }
        if !route.is_faulty
            && let Err((key, error)) = route.options.check()
        {
            self.report(entries.get(key).map_or(key, |entry| entry.key), error);
            route.is_faulty = true;
        }

        let alias_key = entries.get("redirect_from").map(|entry| entry.key);
        let redirect = alias_key.map(|key| self.redirect(key, &route, aliases));
        self.routes.push(route);
        self.routes.extend(redirect);
    }

    /// Returns the route that sends the names of `redirect_from` to a route's first domain.
    fn redirect(&mut self, key: &str, target: &RouteSpec, hosts: Vec<String>) -> RouteSpec {
        let name = format!("{}--redirect", target.name);
        let mut route = self.blank(name.trim_start_matches('-'));
        route.hosts = hosts;
        route.port = target.port;
        route.is_faulty = target.is_faulty;

        let is_shared = |key: &str| FOR_REDIRECTS.iter().any(|start| key.starts_with(start));
        for (key, value) in target.values.iter().filter(|(key, _)| is_shared(key)) {
            route.set(key, value).expect("the target has accepted it");
        }
        let first = target.hosts.first().map_or("", String::as_str);
        if route.set("redirect_to", first).is_err() && !route.is_faulty {
            self.report(key, SettingError::conflict("the first domain must not be a wildcard"));
            route.is_faulty = true;
        }
        route
    }

    /// Reports the routes that could never get a request, or that redirect to themselves.
    fn check_places(&mut self) {
        let mut taken = BTreeMap::new();
        let mut faults = Vec::new();
        for (index, route) in self.routes.iter_mut().enumerate() {
            let key_of = |key: &str| match route.name.strip_suffix("redirect") {
                Some("") => "redirect_from".to_owned(),
                _ if route.name.is_empty() => key.to_owned(),
                _ => format!("{ROUTES}{}.{key}", route.name),
            };
            for host in &route.hosts {
                let first = *taken.entry((host.clone(), path_key(&route.path))).or_insert(index);
                if first != index && !route.is_faulty {
                    let reason = format!("another route of the service has {host}{}", route.path);
                    faults.push((key_of("path"), reason));
                    route.is_faulty = true;
                }
                if route.options.redirects_to_host(host) {
                    faults.push((key_of("redirect_to"), format!("{host} redirects to itself")));
                    route.is_faulty = true;
                }
            }
        }
        for (key, reason) in faults {
            self.report(&key, SettingError::conflict(reason));
        }
    }

    fn blank(&self, name: &str) -> RouteSpec {
        let mut options = RouteOptions::default();
        options.has_automatic_tls = self.has_automatic_tls;
        RouteSpec {
            name: name.to_owned(),
            hosts: Vec::new(),
            path: "/".into(),
            port: None,
            network: None,
            options,
            values: BTreeMap::new(),
            is_faulty: false,
        }
    }

    /// Records a fault once, however many routes inherit it.
    fn report(&mut self, key: &str, error: SettingError) {
        let error = KeyError { key: key.to_owned(), error };
        if !self.errors.contains(&error) {
            self.errors.push(error);
        }
    }
}

impl RouteSpec {
    fn set(&mut self, key: &str, value: &str) -> Result<(), SettingError> {
        match key {
            "path" if value.contains(['*', '?', '#']) || value.split('/').any(|it| it == "..") => {
                return Err(SettingError::invalid(
                    value,
                    "a prefix of whole segments, such as /api",
                ));
            }
            "path" => self.path = format!("/{}", value.trim_start_matches('/')),
            "port" => self.port = Some(port(value)?),
            "network" if value.is_empty() => {
                return Err(SettingError::invalid(value, "the name of a network"));
            }
            "network" => self.network = Some(value.to_owned()),
            _ => {
                self.options.set(key, value)?;
                self.values.insert(key.to_owned(), value.to_owned());
            }
        }
        Ok(())
    }
}

/// Adds the valid names of a list to `hosts`, and fails if it has others or none.
fn domains(value: &str, hosts: &mut Vec<String>) -> Result<(), SettingError> {
    for host in items(value).filter_map(domain) {
        if !hosts.contains(&host) {
            hosts.push(host);
        }
    }
    let is_valid = !hosts.is_empty() && items(value).all(|name| domain(name).is_some());
    if is_valid { Ok(()) } else { Err(SettingError::invalid(value, DOMAINS)) }
}

/// A name becomes a part of the name of a Kubernetes object.
fn is_route_name(name: &str) -> bool {
    let is_word =
        |word: &str| !word.is_empty() && word.bytes().all(|it| it.is_ascii_alphanumeric());
    name.len() <= 20 && name != "redirect" && name.split('-').all(is_word)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Keys are separated by `; `. A line describes a route or a fault.
    #[track_caller]
    fn check(keys: &str, expected: &[&str]) {
        let keys = keys.split("; ").filter_map(|pair| pair.split_once('='));
        let (routes, errors) = service_routes(keys, true);
        let describe = |route: &RouteSpec| {
            let mut words = vec![format!("{}{}", route.hosts.join(","), route.path)];
            words.extend(route.port.map(|port| port.to_string()));
            words.extend(route.values.keys().cloned());
            words.extend(route.is_faulty.then(|| "FAULTY".to_owned()));
            words.join(" ")
        };
        let lines = routes.iter().map(describe).chain(errors.iter().map(ToString::to_string));
        assert_eq!(Vec::from_iter(lines), expected);
    }

    #[test]
    fn further_routes_inherit_and_override() {
        check("Domain=A.test., a.test; max-body=1m", &["a.test/ max_body"]);
        check(
            "domain=a.test; port=80; hsts=true; strip_prefix=true; routes.admin.path=admin; \
             routes.admin.allow=::1; routes.api.domain=b.test; routes.api.port=81",
            &["a.test/ 80 hsts strip_prefix", "a.test/admin 80 allow hsts", "b.test/ 81 hsts"],
        );
        check(
            "domain=a.test; path=/x; redirect_from=www.a.test; hsts=true; allow=::1",
            &["a.test/x allow hsts", "www.a.test/ hsts redirect_to"],
        );
    }

    #[test]
    fn a_mistake_closes_all_that_it_may_have_guarded() {
        check("port=80", &["/ 80", "domain: it is missing"]);
        check(
            "domain=a.test; routes.x.path=/x; routes.x.alow=::1",
            &["a.test/", "a.test/x FAULTY", "routes.x.alow: it is not supported"],
        );
        check(
            "domain=a.test; allow=; routes.x.path=/x",
            &[
                "a.test/ FAULTY",
                "a.test/x FAULTY",
                "allow: \"\" is not an IP address or a CIDR block",
            ],
        );
        check(
            "domain=a.test; routes.x.path=/x/*; routes.x.allow=::1",
            &[
                "a.test/ FAULTY",
                "a.test/ allow FAULTY",
                "routes.x.path: \"/x/*\" is not a prefix of whole segments, such as /api",
            ],
        );
        check(
            "domain=a.test; routes.x.allow=::1",
            &[
                "a.test/ FAULTY",
                "a.test/ allow FAULTY",
                "routes.x.path: another route of the service has a.test/",
            ],
        );
        check(
            "domain=a.test; max-body=1m; max_body=2m",
            &["a.test/ max_body FAULTY", "max_body: it repeats max-body"],
        );
        check(
            "domain=a.test; redirect_to=a.test",
            &["a.test/ redirect_to FAULTY", "redirect_to: a.test redirects to itself"],
        );
    }
}
