//! Random programs, run by isobox and by two other implementations.
//!
//! Where the two agree, isobox must too; where they do not, nothing is right or wrong. Programs are
//! made of the tools' grammar, so that they say something, and are cut down when they fail.
//!
//! `ISOPOD_TEST_CASES` sets how many programs each tool gets (100 unless set), `ISOPOD_TEST_SEED` which:
//! the same seed makes the same programs.

mod awk;
mod calculators;
mod filters;
mod patterns;
mod shell;
mod witness;

use proptest::test_runner::{Config, RngSeed};

/// The number of programs, their seed, and the limit on shrinking one that fails.
fn config() -> Config {
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse::<u32>().ok());
    Config {
        cases: number("ISOPOD_TEST_CASES").unwrap_or(100),
        rng_seed: RngSeed::Fixed(u64::from(number("ISOPOD_TEST_SEED").unwrap_or(1))),
        failure_persistence: None,
        max_shrink_iters: 4000,
        ..Config::default()
    }
}
