//! The request bodies of the swarm API as types.
//!
//! They are read from documents that [`crate::decode`] has normalized. A test keeps them in step
//! with `schema.txt`, so a new field there needs one here, and their users destructure these types
//! without `..`, so that a new field here needs a decision.

#![expect(missing_docs, reason = "Docker's API defines the fields")]

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Declares structures with Go's field names, in which every field may be absent.
macro_rules! structures {
    ($($(#[$outer:meta])* struct $name:ident {
        $($(#[$inner:meta])* $field:ident: $kind:ty,)*
    })*) => {$(
        $(#[$outer])*
        #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
        #[serde(default, rename_all = "PascalCase")]
        #[cfg_attr(test, serde(deny_unknown_fields))]
        pub struct $name {
            $($(#[$inner])* pub $field: $kind,)*
        }
    )*};
}

/// Declares closed sets of words. The first word is the default.
macro_rules! words {
    ($(enum $name:ident { $first:ident $(, $other:ident)* })*) => {$(
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
        #[derive(Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum $name {
            #[default]
            $first,
            $($other,)*
        }
    )*};
}

mod network;
mod service;
mod swarm;

pub use network::*;
pub use service::*;
pub use swarm::*;

pub type Pairs = BTreeMap<String, String>;

/// The default of `RestartPolicy.Delay` and `UpdateConfig.Monitor`.
pub(crate) const FIVE_SECONDS_NS: i64 = 5_000_000_000;

structures! {
    struct Driver {
        name: String,
        options: Pairs,
    }

    struct Empty {}
}

/// Converts nanoseconds. A negative number counts as zero.
pub(crate) fn duration(nanoseconds: i64) -> Duration {
    Duration::from_nanos(nanoseconds.try_into().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::parse;
    use crate::schema::sample;

    #[test]
    fn the_types_have_every_field_and_word_of_the_schema() {
        for word in 0..6 {
            parse::<ServiceSpec>(&sample("ServiceSpec", word)).unwrap();
            parse::<NetworkSpec>(&sample("NetworkSpec", word)).unwrap();
            parse::<FileSpec>(&sample("SecretSpec", word)).unwrap();
            parse::<FileSpec>(&sample("ConfigSpec", word)).unwrap();
            parse::<NodeSpec>(&sample("NodeSpec", word)).unwrap();
            parse::<SwarmSpec>(&sample("SwarmSpec", word)).unwrap();
            parse::<InitRequest>(&sample("InitRequest", word)).unwrap();
            parse::<JoinRequest>(&sample("JoinRequest", word)).unwrap();
            parse::<UnlockRequest>(&sample("UnlockRequest", word)).unwrap();
        }
    }
}
