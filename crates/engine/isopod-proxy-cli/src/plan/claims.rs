//! The ownership of domains. A domain belongs to the first project that has a route for it, for as
//! long as one of that project's containers, running or not, still has one. Another project gets a
//! free path of it only as a guest, which the owner names under `share_with`.

use std::collections::{BTreeMap, BTreeSet};

use isopod_proxy::settings::path_key;
use isopod_proxy::{Middleware, Route};
use serde::{Deserialize, Serialize};

use super::Plan;

/// A project's hold on a domain and path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Claim {
    host: String,
    path: String,
    pub(super) owner: String,
    /// The domain's owner, if this is a guest's claim. It keeps the domain with the owner while the
    /// owner is down and only its guests have routes.
    #[serde(default, rename = "guestOf", skip_serializing_if = "Option::is_none")]
    guest_of: Option<String>,
    /// The service that each name in the owner's `forward_auth` has stood for.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) guards: BTreeMap<String, String>,
}

/// A route's `share_with`.
#[derive(Debug)]
pub(super) struct Invitation {
    pub(super) host: String,
    pub(super) owner: String,
    pub(super) guests: Vec<String>,
}

/// The projects that may have routes on one domain.
#[derive(Debug, Default)]
pub(crate) struct Tenancy {
    pub(crate) owner: String,
    /// The projects that need no consent, since they shared the domain before isopod asked for it.
    pub(crate) co_owners: BTreeSet<String>,
    /// Projects, and containers outside compose.
    pub(crate) guests: BTreeSet<String>,
}

/// Returns the project of a service. All containers outside compose count as one owner, without a
/// name, so that one can take over from another.
pub(crate) fn owner_of(service: &str) -> &str {
    service.split_once('/').map_or("", |(project, _)| project)
}

impl Claim {
    fn of(route: &Route) -> Self {
        let path = path_key(route.path.text());
        let owner = owner_of(&route.name).to_owned();
        Self { host: route.host.clone(), path, owner, guest_of: None, guards: BTreeMap::new() }
    }

    fn place(&self) -> (&str, &str) {
        (&self.host, &self.path)
    }
}

impl Tenancy {
    /// Returns a service's claim as it would be granted, unless the domain is closed to the service.
    fn admit(&self, service: &str, claim: &Claim) -> Option<Claim> {
        if claim.owner == self.owner || self.co_owners.contains(&claim.owner) {
            return Some(claim.clone());
        }
        let is_guest = self.guests.contains(&claim.owner) || self.guests.contains(service);
        is_guest.then(|| Claim { guest_of: Some(self.owner.clone()), ..claim.clone() })
    }
}

impl Plan {
    /// Keeps the earlier claims that still hold, grants the free ones in the order of the routes,
    /// and closes the other routes. `earlier` is `None` if no claims were ever recorded; then every
    /// project keeps the paths that it serves.
    pub(super) fn settle_claims(&mut self, earlier: Option<&[Claim]>) {
        let wanted = Vec::from_iter(self.routes.iter().map(Claim::of));
        let earlier = earlier.unwrap_or(&wanted);
        self.tenancies = self.find_tenancies(earlier, &wanted);

        let admit = |(route, claim): (&Route, &Claim)| {
            self.tenancies[&claim.host].admit(&route.name, claim)
        };
        let admitted = Vec::from_iter(self.routes.iter().zip(&wanted).map(admit));
        self.grant_claims(earlier, &admitted);

        let routes = std::mem::take(&mut self.routes).into_iter().zip(admitted);
        let holders = BTreeMap::from_iter(self.claims.iter().map(|it| (it.place(), it)));
        let is_granted = |claim: &Claim| holders.get(&claim.place()) == Some(&claim);
        let (granted, refused): (Vec<_>, Vec<_>) =
            routes.partition(|(_, claim)| claim.as_ref().is_some_and(is_granted));
        self.routes.extend(granted.into_iter().map(|(route, _)| route));
        let closed = Vec::from_iter(refused.into_iter().map(|(route, _)| self.close(route)));
        self.routes.extend(closed);
    }

    /// Grants each domain and path to one of the `admitted` claims. A renewal of an `earlier` claim
    /// wins over a new claim.
    fn grant_claims(&mut self, earlier: &[Claim], admitted: &[Option<Claim>]) {
        let mut by_owner = BTreeMap::new();
        for claim in admitted.iter().flatten() {
            by_owner.entry((claim.place(), &claim.owner)).or_insert(claim);
        }
        let renewed = earlier.iter().filter_map(|old| by_owner.get(&(old.place(), &old.owner)));

        let mut taken = BTreeSet::new();
        for claim in renewed.copied().chain(admitted.iter().flatten()) {
            if taken.insert(claim.place()) {
                self.claims.push(claim.clone());
            }
        }

        // The next plan takes a domain's owner from its first claim, so the owner's come first.
        self.claims.sort_by_key(|claim| claim.owner != self.tenancies[&claim.host].owner);
    }

    /// Returns the owner and the guests of each domain in `wanted`, by host.
    fn find_tenancies(&self, earlier: &[Claim], wanted: &[Claim]) -> BTreeMap<String, Tenancy> {
        let present = BTreeSet::from_iter(wanted.iter().map(|it| (&*it.host, &*it.owner)));
        let is_present = |host: &str, owner: &str| present.contains(&(host, owner));
        let staying = Vec::from_iter(earlier.iter().filter(|it| is_present(&it.host, &it.owner)));

        let mut tenancies = BTreeMap::new();
        for claim in staying.iter().copied().chain(wanted) {
            let owner = claim.guest_of.as_ref().unwrap_or(&claim.owner).clone();
            tenancies.entry(claim.host.clone()).or_insert(Tenancy { owner, ..Tenancy::default() });
        }

        for claim in staying {
            let tenancy = tenancies.get_mut(&claim.host).expect("it was just added");
            match &claim.guest_of {
                None => drop(tenancy.co_owners.insert(claim.owner.clone())),
                // An owner that is down has not withdrawn its consent, so its guests stay.
                Some(owner) if !is_present(&claim.host, owner) => {
                    tenancy.guests.insert(claim.owner.clone());
                }
                Some(_) => {}
            }
        }
        for Invitation { host, owner, guests } in &self.invitations {
            if let Some(tenancy) = tenancies.get_mut(host).filter(|it| it.owner == *owner) {
                tenancy.guests.extend(guests.iter().cloned());
            }
        }
        tenancies
    }

    /// Reports a route whose domain or path belongs to another project, and returns a route that
    /// refuses its requests. That one ranks behind the granted routes. It is not simply dropped,
    /// because a broader route could then lead its requests to the backend without its guards.
    fn close(&mut self, route: Route) -> Route {
        let claim = Claim::of(&route);
        let holder = self.routes.iter().find(|other| Claim::of(other).place() == claim.place());
        let Route { name, host, path, .. } = route;

        let (problem, path, priority) = match holder {
            Some(holder) => {
                let problem = format!("{host}{} belongs to {}", path.text(), holder.name);
                (problem, holder.path.clone(), holder.priority)
            }
            None => {
                let owner = match self.tenancies[&host].owner.as_str() {
                    "" => "a container outside compose".to_owned(),
                    project => format!("the project {project}"),
                };
                let problem =
                    format!("{host} belongs to {owner}, whose share_with does not name it");
                (problem, path, Some(i64::MIN))
            }
        };
        self.problems.insert(format!("{name}: {problem}"));

        let mut closed = Route::new(name, &host, path);
        closed.priority = priority;
        closed.middlewares.push(Middleware::Refuse);
        closed
    }

    /// Lets the project with the first claim on a host choose its certificate. Among a project's
    /// routes, a route with certificate options wins over one with the defaults.
    pub(super) fn settle_certificates(&mut self) {
        let mut wishes = std::mem::take(&mut self.wishes);
        wishes.sort_by_key(|wish| wish.options == Default::default());
        let mut by_owner = BTreeMap::new();
        for wish in &wishes {
            by_owner.entry((wish.host.as_str(), owner_of(&wish.service))).or_insert(wish);
        }

        for claim in &self.claims {
            if let Some(&wish) = by_owner.get(&(&*claim.host, &*claim.owner)) {
                self.certificates.entry(wish.host.clone()).or_insert_with(|| wish.clone());
            }
        }
    }
}
