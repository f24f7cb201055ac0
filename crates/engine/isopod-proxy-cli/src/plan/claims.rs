//! The ownership of domains. A domain and path belongs to the first project that has a route for
//! it, for as long as one of that project's containers, running or not, still has that route.

use isopod_proxy::settings::path_key;
use isopod_proxy::{Middleware, Route};
use serde::{Deserialize, Serialize};

use super::{Plan, Wish};

/// A project's hold on a domain and path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Claim {
    host: String,
    path: String,
    owner: String,
}

/// Returns the project of a service. All containers outside compose count as one owner, without a
/// name, so that one can take over from another.
pub(crate) fn owner_of(service: &str) -> &str {
    service.split_once('/').map_or("", |(project, _)| project)
}

impl Claim {
    fn of(route: &Route) -> Self {
        let path = path_key(route.path.text());
        Self { host: route.host.clone(), path, owner: owner_of(&route.name).to_owned() }
    }

    fn has_place_of(&self, other: &Self) -> bool {
        self.host == other.host && self.path == other.path
    }
}

impl Plan {
    /// Keeps the earlier claims that still hold, grants the free ones in the order of the routes,
    /// and closes the routes of those that come too late.
    pub(super) fn settle_claims(&mut self, earlier: &[Claim]) {
        let wanted = Vec::from_iter(self.routes.iter().map(Claim::of));
        for claim in earlier.iter().filter(|claim| wanted.contains(claim)).chain(&wanted) {
            if !self.claims.iter().any(|granted| granted.has_place_of(claim)) {
                self.claims.push(claim.clone());
            }
        }

        let routes = std::mem::take(&mut self.routes).into_iter().zip(wanted);
        let (granted, late): (Vec<_>, Vec<_>) =
            routes.partition(|(_, it)| self.claims.contains(it));
        self.routes.extend(granted.iter().map(|(route, _)| route.clone()));
        for (route, claim) in late {
            let holder = granted.iter().find(|(_, other)| other.has_place_of(&claim));
            let (holder, _) = holder.expect("every granted claim has a route");
            let place = format!("{}{}", route.host, route.path.text());
            self.problems.insert(format!("{}: {place} belongs to {}", route.name, holder.name));

            // It stays behind the owner's as a closed route. Where the owner does not serve, as on
            // one of the ports, a shorter path could otherwise lead past its guards.
            let mut closed = Route::new(route.name, &route.host, holder.path.clone());
            closed.priority = holder.priority;
            closed.middlewares.push(Middleware::Refuse);
            self.routes.push(closed);
        }
    }

    /// Lets the project with the oldest claim on a host choose its certificate. Among a project's
    /// routes, one with a choice of its own comes first.
    pub(super) fn settle_certificates(&mut self) {
        let mut wishes = std::mem::take(&mut self.wishes);
        wishes.sort_by_key(|wish| wish.options == Default::default());
        for claim in &self.claims {
            let is_owners =
                |wish: &&Wish| wish.host == claim.host && owner_of(&wish.service) == claim.owner;
            if let Some(wish) = wishes.iter().find(is_owners) {
                self.certificates.entry(wish.host.clone()).or_insert_with(|| wish.clone());
            }
        }
    }
}
