//! Decides where a name's certificate comes from: the route's own choice, then a wildcard that
//! covers the name, then the usual CA. It does no IO.

use super::options::RouteChoice;
use super::{AcmeOptions, Demand, is_local_name};
use crate::Certificate;

/// The issuer of the private CA's certificates.
pub(super) const PRIVATE: &str = "private";

/// The source of one name's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Source {
    /// The wildcard whose certificate spares the name an order.
    pub(super) wildcard: Option<Wildcard>,
    /// The CA that is asked while there is no such certificate.
    pub(super) authority: Authority,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Wildcard {
    /// One of the issuer's own hosts, with the directories of its CAs.
    Ordered { host: String, issuers: Vec<String> },
    /// A certificate that the user supplies.
    Supplied(Certificate),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Authority {
    Private,
    Acme(Box<AcmeOptions>),
    /// The name needs an ACME CA, and none is set.
    Missing,
}

/// Returns the wildcard that covers a name, such as `*.example.com` for `www.example.com`.
pub fn wildcard_of(host: &str) -> Option<String> {
    let (label, parent) = host.split_once('.')?;
    (label != "*").then(|| format!("*.{parent}"))
}

impl Source {
    pub(super) fn of(host: &str, demand: &Demand) -> Self {
        let options = demand.hosts.get(host).and_then(Option::as_ref);
        let authority = Authority::of(host, options);

        let has_choice = options.is_some_and(|it| it.route_choice != RouteChoice::None);
        if has_choice {
            return Self { wildcard: None, authority };
        }

        let wildcard =
            wildcard_of(host).and_then(|name| match demand.supplied_wildcards.get(host) {
                Some(certificate) => Some(Wildcard::Supplied(certificate.clone())),
                None => Wildcard::find(name, &authority, demand),
            });
        Self { wildcard, authority }
    }

    /// Returns whether the name takes the certificate of one of the issuer's hosts.
    pub(super) fn follows(&self, wildcard: &str) -> bool {
        matches!(&self.wildcard, Some(Wildcard::Ordered { host, .. }) if host == wildcard)
    }
}

impl Wildcard {
    /// `usual` is the CA that the covered name would have otherwise.
    fn find(host: String, usual: &Authority, demand: &Demand) -> Option<Self> {
        if let Some(certificate) = demand.supplied_wildcards.get(&host) {
            return Some(Self::Supplied(certificate.clone()));
        }

        // The private CA has no limits that are worth sparing.
        let options = demand.hosts.get(&host)?.as_ref();
        let Authority::Acme(options) = Authority::of(&host, options) else { return None };
        // A wildcard that is tried at a staging CA must not replace the names of a real one.
        if matches!(usual, Authority::Acme(own) if own.directory != options.directory) {
            return None;
        }
        let issuers = options.directories().map(String::from).collect();
        Some(Self::Ordered { host, issuers })
    }
}

impl Authority {
    fn of(host: &str, options: Option<&AcmeOptions>) -> Self {
        // A route may list `shop.localhost` beside its real domain. Let's Encrypt is known to refuse
        // such a name, so a route that chooses it means only its real domain.
        let takes_local_names =
            |it: &AcmeOptions| it.route_choice == RouteChoice::Authority && !it.is_lets_encrypt();
        if is_local_name(host) && !options.is_some_and(takes_local_names) {
            return Self::Private;
        }
        options.map_or(Self::Missing, |options| Self::Acme(Box::new(options.clone())))
    }

    /// Returns the values of [`super::Issued::issuer`] that stand for it.
    pub(super) fn issuers(&self) -> Vec<&str> {
        match self {
            Self::Private => vec![PRIVATE],
            Self::Acme(options) => options.directories().collect(),
            Self::Missing => Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::issuer::CertificateOptions;

    /// Hosts are separated by `; `, and each may have a key of its route. The first is decided on.
    #[track_caller]
    fn check(usual: &str, hosts: &str, expected: &str) {
        let usual = Some(usual).filter(|url| !url.is_empty()).map(AcmeOptions::new);
        let mut demand = Demand::default();
        for entry in hosts.split("; ") {
            let (host, setting) = entry.split_once(' ').unwrap_or((entry, ""));
            let mut options = CertificateOptions::default();
            if let Some((key, value)) = setting.split_once('=') {
                options.set(key, value).unwrap();
            }
            demand.hosts.insert(host.to_owned(), options.resolve(usual.as_ref()));
        }

        let source = Source::of(hosts.split([' ', ';']).next().unwrap(), &demand);
        let mut words = Vec::from_iter(source.wildcard.as_ref().map(|_| "wildcard"));
        words.extend(source.authority.issuers());
        assert_eq!(words.join(" "), expected, "{hosts}");
    }

    #[test]
    fn a_local_name_has_the_private_ca_unless_its_route_names_another() {
        check("https://ca", "a.internal", "private");
        check("https://ca", "a.internal acme_profile=short", "private");
        check("https://ca", "a.internal acme_server=https://ca", "https://ca");
        check("", "*.a.test acme_server=https://own", "https://own");
        check("", "a.localhost acme_server=letsencrypt", "private");
    }

    #[test]
    fn a_supplied_wildcard_can_be_for_one_name() {
        let mut demand = Demand::default();
        let certificate = Certificate::new(vec!["*.x.org".into()], String::new(), String::new());
        demand.supplied_wildcards.insert("a.x.org".into(), certificate);

        assert!(Source::of("a.x.org", &demand).wildcard.is_some());
        assert!(Source::of("b.x.org", &demand).wildcard.is_none());
    }

    #[test]
    fn a_wildcard_covers_the_names_that_have_no_choice_and_no_other_ca() {
        check("https://ca", "a.x.org; *.x.org", "wildcard https://ca");
        check("https://ca", "a.x.org; *.x.org acme_challenge=dns-01", "wildcard https://ca");
        check("", "a.x.org; *.x.org acme_server=https://own", "wildcard");
        check("", "a.x.lan; *.x.lan acme_server=https://own", "wildcard private");

        check("https://ca", "x.org; *.x.org", "https://ca");
        check("https://ca", "a.b.x.org; *.x.org", "https://ca");
        check("https://ca", "*.b.x.org; *.x.org", "https://ca");
        check("https://ca", "a.x.org acme_challenge=http-01; *.x.org", "https://ca");
        check("https://ca", "a.x.org; *.x.org acme_server=https://staging", "https://ca");
        check("https://ca", "a.x.lan; *.x.lan", "private");
    }
}
