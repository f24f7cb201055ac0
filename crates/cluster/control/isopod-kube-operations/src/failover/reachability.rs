//! Judges from a series of probes whether a machine is lost. It does no IO.

/// The probes in a row that a lost machine has missed. They are counted and not timed, so that a
/// pause of this process is no evidence.
const MISSES_MIN: u32 = 4;

/// The verdict on one machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Reachability {
    /// It has never answered, perhaps because of a firewall, or its loss has been dealt with.
    #[default]
    Unknown,
    /// It has answered, and missed this many probes since.
    Missed(u32),
}

impl Reachability {
    pub(super) fn after_probe(self, has_answered: bool) -> Self {
        match self {
            _ if has_answered => Self::Missed(0),
            Self::Missed(count) => Self::Missed(count.saturating_add(1)),
            Self::Unknown => Self::Unknown,
        }
    }

    pub(super) fn is_lost(self) -> bool {
        matches!(self, Self::Missed(count) if count >= MISSES_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_is_lost_once_it_has_stopped_answering() {
        // A plus is an answer, and a minus a missed probe.
        for (probes, is_lost) in [
            ("+----", true),
            ("--+-----", true),
            ("+---", false),
            ("+---+---", false),
            ("+----+", false),
            ("--------", false),
        ] {
            let answers = probes.chars().map(|it| it == '+');
            let verdict = answers.fold(Reachability::default(), Reachability::after_probe);
            assert_eq!(verdict.is_lost(), is_lost, "{probes}");
        }
    }
}
