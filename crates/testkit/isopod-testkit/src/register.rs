//! A linearizability check: whether a single register could have given the answers that clients saw
//! for one key.

use std::collections::{BTreeMap, BTreeSet};

/// The end time of an operation for which it is unknown whether and when it took effect.
pub const NEVER: u64 = u64::MAX;

/// A write or a read. Every write has a value of its own; 0 is the key's absence.
#[derive(Debug, Clone, Copy)]
pub struct Operation {
    /// Whether it is a write rather than a read.
    pub is_write: bool,
    /// The value written or read.
    pub value: u64,
    /// The invocation time, on the clock that all clients share.
    pub called: u64,
    /// The response time.
    pub returned: u64,
}

/// All operations on a value take place between these two: in one order if the first return is
/// before the last call, and anywhere between them otherwise.
#[derive(Debug, Clone, Copy)]
#[allow(dead_code, reason = "the value is printed when something is wrong")]
struct Zone {
    value: u64,
    first_return: u64,
    last_call: u64,
}

/// Whether the operations are linearizable, but for the moments of `losses`, at which the key may have
/// taken an earlier value again.
pub fn check(operations: &[Operation], losses: &[u64]) -> Result<(), String> {
    let mut written = BTreeSet::from([0]);
    let mut began = 0;
    for ended in losses.iter().copied().chain([NEVER]) {
        let during: Vec<Operation> = operations
            .iter()
            .filter(|it| (began..ended).contains(&it.called))
            .map(|it| match it.returned {
                NEVER => *it,
                // It took place before the loss, and was heard of after it.
                returned => Operation { returned: returned.min(ended), ..*it },
            })
            .collect();
        let writes = during.iter().filter(|it| it.is_write).map(|it| it.value);
        let writes: BTreeSet<u64> = writes.collect();
        let mut reads = during.iter().filter(|it| !it.is_write).map(|it| it.value);
        let beginning = reads.find(|value| !writes.contains(value)).unwrap_or(0);
        if !written.contains(&beginning) {
            return Err(format!("{beginning} was read and not yet written"));
        }
        check_between(beginning, &during)?;
        written.extend(writes);
        began = ended;
    }
    Ok(())
}

/// Whether the operations on a key that had the value `beginning` are linearizable, by the zones of
/// Gibbons and Korach ("Testing Shared Memories", 1997): exact where every write has its own value.
fn check_between(beginning: u64, operations: &[Operation]) -> Result<(), String> {
    let first = Operation { is_write: true, value: beginning, called: 0, returned: 0 };
    let mut by_value = BTreeMap::from([(beginning, vec![first])]);
    for operation in operations {
        by_value.entry(operation.value).or_default().push(*operation);
    }
    let (mut forward, mut backward) = (Vec::new(), Vec::new());
    for (value, operations) in by_value {
        let write = operations.iter().find(|operation| operation.is_write);
        let write = write.ok_or_else(|| format!("{value} was read and never written"))?;
        if let Some(early) = operations.iter().find(|read| read.returned < write.called) {
            return Err(format!("{value} was read before it was written: {early:?}"));
        }
        let zone = Zone {
            value,
            first_return: operations.iter().map(|it| it.returned).min().unwrap_or(NEVER),
            last_call: operations.iter().map(|it| it.called).max().unwrap_or(0),
        };
        if zone.first_return < zone.last_call { &mut forward } else { &mut backward }.push(zone);
    }
    forward.sort_by_key(|zone: &Zone| zone.first_return);
    for pair in forward.windows(2) {
        if pair[1].first_return < pair[0].last_call {
            return Err(format!("two values at once: {pair:?}"));
        }
    }
    for inner in backward {
        // They do not overlap: the first one that ends late enough also begins the earliest.
        let next = forward.partition_point(|outer| outer.last_call <= inner.first_return);
        if let Some(outer) = forward.get(next).filter(|outer| outer.first_return < inner.last_call)
        {
            return Err(format!("a write within another value's time: {inner:?} in {outer:?}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_check_knows_good_from_bad() {
        let write = |value, called, returned| Operation { is_write: true, value, called, returned };
        let read = |value, called, returned| Operation { is_write: false, value, called, returned };
        let good: [&[Operation]; 4] = [
            &[write(1, 1, 2), read(1, 3, 4), write(2, 5, 6), read(2, 7, 8)],
            &[write(1, 1, 9), read(0, 2, 3), read(1, 4, 5), read(1, 10, 11)],
            &[write(1, 1, 8), write(2, 2, 7), read(2, 3, 4), read(1, 5, 6)],
            &[write(1, 1, NEVER), read(0, 2, 3), read(1, 50, 51)],
        ];
        for history in good {
            assert_eq!(check(history, &[]), Ok(()), "{history:?}");
        }
        let bad: [&[Operation]; 5] = [
            &[write(1, 1, 2), read(0, 3, 4)],
            &[write(1, 1, 2), write(2, 3, 4), read(1, 5, 6)],
            &[write(1, 1, 20), read(1, 2, 3), read(0, 4, 5)],
            &[read(7, 1, 2)],
            &[write(1, 1, 2), write(2, 1, 2), read(1, 3, 4), read(2, 5, 6), read(1, 7, 8)],
        ];
        for history in bad {
            assert!(check(history, &[]).is_err(), "{history:?}");
        }
        let lost = [write(1, 1, 2), write(2, 3, 4), read(1, 6, 7), write(3, 8, 9), read(3, 11, 12)];
        assert_eq!(check(&lost, &[5, 10]), Ok(()));
        assert!(check(&lost, &[10]).is_err());
        assert!(check(&[write(1, 1, 2), read(1, 6, 7), read(0, 8, 9)], &[5]).is_err());
        assert!(check(&[read(1, 6, 7), write(1, 11, 12)], &[5, 10]).is_err());
    }
}
