//! Finds the service that a route's `forward_auth` names.

use super::{Service, owner_of};

/// Returns the service of the same project with a name, else the container outside compose, else the
/// one that has the name on a network of the `guarded` service.
pub(super) fn find<'a, 'c>(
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
