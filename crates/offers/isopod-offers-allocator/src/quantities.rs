//! Amounts of the scalar resources.

use std::ops::{Add, AddAssign, Sub, SubAssign};

/// Amounts in thousandths, in the order of [`Quantities::NAMES`]. Memory and disk count MiB.
///
/// Arithmetic saturates, so an amount is never negative.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Quantities(pub [u64; 4]);

impl Quantities {
    /// The resources' names in Mesos.
    pub const NAMES: [&str; 4] = ["cpus", "mem", "disk", "gpus"];
    /// The index of `cpus`.
    pub const CPUS: usize = 0;
    /// The index of `mem`.
    pub const MEM: usize = 1;
    /// The index of `disk`.
    pub const DISK: usize = 2;
    /// The index of `gpus`.
    pub const GPUS: usize = 3;
    /// Nothing.
    pub const ZERO: Self = Self([0; 4]);
    /// No limit.
    pub const UNLIMITED: Self = Self([u64::MAX; 4]);

    /// Returns so many CPUs and MiB of memory.
    pub fn new(cpus: f64, mem: f64) -> Self {
        Self([(cpus * 1e3).round() as u64, (mem * 1e3).round() as u64, 0, 0])
    }

    /// Returns whether every amount is zero.
    pub fn is_zero(self) -> bool {
        self == Self::ZERO
    }

    /// Returns whether every amount is at least that of `other`.
    pub fn contains(self, other: Self) -> bool {
        (other - self).is_zero()
    }

    /// Returns the smaller of each amount.
    #[must_use]
    pub fn min(self, other: Self) -> Self {
        self.zip(other, u64::min)
    }

    /// Returns the larger of each amount.
    #[must_use]
    pub fn max(self, other: Self) -> Self {
        self.zip(other, u64::max)
    }

    /// Returns the largest fraction that this is of any resource in `total`.
    pub fn dominant_share(self, total: Self) -> f64 {
        let present = self.0.into_iter().zip(total.0).filter(|(_, total)| *total > 0);
        present.map(|(own, total)| own as f64 / total as f64).fold(0.0, f64::max)
    }

    fn zip(self, other: Self, operation: impl Fn(u64, u64) -> u64) -> Self {
        Self(std::array::from_fn(|index| operation(self.0[index], other.0[index])))
    }
}

impl Add for Quantities {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        self.zip(other, u64::saturating_add)
    }
}

impl Sub for Quantities {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        self.zip(other, u64::saturating_sub)
    }
}

impl AddAssign for Quantities {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

impl SubAssign for Quantities {
    fn sub_assign(&mut self, other: Self) {
        *self = *self - other;
    }
}

impl std::iter::Sum for Quantities {
    fn sum<I: Iterator<Item = Self>>(amounts: I) -> Self {
        amounts.fold(Self::ZERO, Add::add)
    }
}
