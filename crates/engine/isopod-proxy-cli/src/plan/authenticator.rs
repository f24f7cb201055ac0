//! Finds the service that a route's `forward_auth` names.

use std::collections::BTreeMap;

use super::{Claim, Service, owner_of};

/// Services, by the guarded project and then by the name in its `forward_auth`.
type Choices = BTreeMap<String, BTreeMap<String, String>>;

/// Keeps a name with the project that it was first found in, for as long as a route uses it.
/// Otherwise any namesake on a shared network would decide who gets in once the guard is gone.
#[derive(Debug, Default)]
pub(super) struct Guards {
    earlier: Choices,
    current: Choices,
}

impl Guards {
    pub(super) fn of(claims: &[Claim]) -> Self {
        let earlier = claims.iter().map(|claim| (claim.owner.clone(), claim.guards.clone()));
        Self { earlier: earlier.collect(), current: Choices::new() }
    }

    pub(super) fn find<'a, 'c>(
        &mut self,
        name: &str,
        guarded: &Service<'_>,
        all: &'a [Service<'c>],
    ) -> Result<&'a Service<'c>, String> {
        let project = owner_of(guarded.name);
        let earlier = self.earlier.get(project).and_then(|names| names.get(name));
        let found = find(name, guarded, all).and_then(|service| {
            let owner = owner_of(service.name);
            match earlier {
                Some(earlier) if owner != project && owner != owner_of(earlier) => Err(format!(
                    "{name} was {earlier}, and {} may not take its place; to choose that one, use \
                     another of its names",
                    service.name
                )),
                _ => Ok(service),
            }
        });

        // The earlier choice outlasts a failure.
        let choice = match &found {
            Ok(service) => Some(service.name.to_owned()),
            Err(_) => earlier.cloned(),
        };
        let names = self.current.entry(project.to_owned()).or_default();
        if let Some(choice) = choice {
            names.insert(name.to_owned(), choice);
        }
        found
    }

    /// Puts the choices into the claims, which are stored.
    pub(super) fn record(&self, claims: &mut [Claim]) {
        for claim in claims {
            claim.guards = self.current.get(&claim.owner).cloned().unwrap_or_default();
        }
    }
}

/// Returns the service of the same project with a name, else the container outside compose, else the
/// one that has the name on a network of the `guarded` service.
fn find<'a, 'c>(
    name: &str,
    guarded: &Service<'_>,
    all: &'a [Service<'c>],
) -> Result<&'a Service<'c>, String> {
    let own = format!("{}/{name}", owner_of(guarded.name));
    let named = |wanted: &str| all.iter().find(|other| other.name == wanted);
    if let Some(service) = named(&own).or_else(|| named(name)) {
        return Ok(service);
    }

    let lowercase = name.to_ascii_lowercase();
    let is_joined =
        |network: &String| guarded.members.iter().any(|it| it.dns_names.contains_key(network));
    let is_neighbour = |other: &&Service<'_>| {
        let mut networks = other.members.iter().flat_map(|container| &container.dns_names);
        networks.any(|(network, names)| names.contains(&lowercase) && is_joined(network))
    };

    // A guard must not be chosen by chance, or by whoever has started last.
    match Vec::from_iter(all.iter().filter(is_neighbour))[..] {
        [only] => Ok(only),
        [] => Err(format!(
            "there is no service or container {name}; one of another project must be on a network \
             of this service"
        )),
        [first, second, ..] => Err(format!(
            "{name} may be {} or {}; use the name of its container",
            first.name, second.name
        )),
    }
}
