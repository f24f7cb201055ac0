//! Jobs at their times: `crond` runs them, `crontab` changes them.

mod crond;
mod crontab;
mod schedule;
mod table;

pub(crate) use crond::CROND;
pub(crate) use crontab::CRONTAB;

/// The directory of the users' crontabs.
const DIRECTORY: &str = "/var/spool/cron/crontabs";
/// Names of those whose jobs have changed, one a line.
const UPDATE: &str = "cron.update";
