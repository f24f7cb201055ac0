//! Finds the service that a route's `forward_auth` names.

use std::collections::BTreeMap;

use super::{Claim, Service, owner_of};

/// Services, by the guarded project and then by the name in its `forward_auth`.
type Choices = BTreeMap<String, BTreeMap<String, String>>;

/// Pins each name in a `forward_auth` to the project in which it was first found, for as long as a
/// route uses the name. Otherwise, once the authenticator is gone, any service of the same name on
/// a shared network would decide who gets in.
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

    /// Returns the authenticator that `name` stands for in a route of `guarded`, and records the
    /// choice. The error is a message for the user.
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
            // Only the guarded project itself, or the project chosen before, may supply it.
            let may_replace = |earlier: &str| owner == project || owner == owner_of(earlier);
            match earlier {
                Some(earlier) if !may_replace(earlier) => Err(format!(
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

/// Resolves `name` to the first of these that exists:
///
/// 1. the service of that name in the project of `guarded`;
/// 2. the container of that name outside compose;
/// 3. the only service with that DNS name on a network that `guarded` has joined.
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

    // An ambiguous name is refused, so that the order of starts never picks the authenticator.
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
