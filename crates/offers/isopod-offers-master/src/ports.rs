//! Sets of port numbers, kept as ranges.

/// Inclusive ranges in ascending order, with a gap between any two.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Ports(Vec<(u32, u32)>);

impl Ports {
    pub(crate) fn from_ranges(mut ranges: Vec<(u32, u32)>) -> Self {
        ranges.sort_unstable();
        ranges.dedup_by(|next, kept| {
            let touches = next.0 <= kept.1 + 1;
            if touches {
                kept.1 = kept.1.max(next.1);
            }
            touches
        });
        Self(ranges)
    }

    pub(crate) fn ranges(&self) -> &[(u32, u32)] {
        &self.0
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = u32> {
        self.0.iter().flat_map(|(first, last)| *first..=*last)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn union(&self, other: &Self) -> Self {
        Self::from_ranges([&self.0[..], &other.0].concat())
    }

    pub(crate) fn without(&self, other: &Self) -> Self {
        let mut kept = Vec::new();
        for (mut first, last) in self.0.iter().copied() {
            for (from, to) in other.0.iter().copied() {
                if from > last || to < first {
                    continue;
                }
                kept.extend((from > first).then(|| (first, from - 1)));
                first = to + 1;
            }
            kept.extend((first <= last).then_some((first, last)));
        }
        Self(kept)
    }
}

impl FromIterator<u32> for Ports {
    fn from_iter<I: IntoIterator<Item = u32>>(ports: I) -> Self {
        Self::from_ranges(ports.into_iter().map(|port| (port, port)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::Ports;

    #[test]
    fn ranges_behave_as_sets() {
        let set = |bits: u32| (0..7).filter(|bit| bits >> bit & 1 == 1).collect::<Ports>();
        for (left, right) in (0..128).flat_map(|left| (0..128).map(move |right| (left, right))) {
            assert_eq!(set(left).union(&set(right)), set(left | right));
            assert_eq!(set(left).without(&set(right)), set(left & !right));
        }
    }
}
