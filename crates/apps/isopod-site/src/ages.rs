//! The age limits of backups. They follow the site's schedule, unless the user has chosen them.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use isopod_base::units::parse_duration;
use serde_json::Value;

use crate::record::Backups;
use crate::schedule;

/// The age from which the last backup is late.
const MAX_AGE: &str = "max-age";
/// The greatest age of the backup that covers another node's claims.
const MAX_NODE_AGE: &str = "max-node-age";

/// The pause between backups for which the defaults of `backup.yaml` are meant.
const DEFAULT_PAUSE_HOURS: i64 = 24;

/// Reports whether a key of `backup.yaml` is an age limit.
pub(crate) fn is_limit(key: &str) -> bool {
    matches!(key, MAX_AGE | MAX_NODE_AGE)
}

/// Writes the limits that apply into the options, and returns warnings about the chosen ones.
///
/// `chosen_before` has the limits that were chosen until now. `rival` describes the systemd timer
/// or the `backup --every` that starts this machine's backups, if one does.
pub(crate) fn settle(
    backups: &mut Backups,
    chosen_before: &BTreeMap<String, Value>,
    rival: Option<&str>,
) -> Result<Vec<String>> {
    let pause_hours = backups
        .timetable()?
        .map_or(DEFAULT_PAUSE_HOURS, |it| schedule::longest_pause_hours(&it, crate::now_s()));
    let has_known_pause = rival.is_none() && backups.schedule.is_some();

    let mut warnings = Vec::new();
    // One missed run is not late yet, and another node's backup may be that of the last run.
    for (key, derived_hours) in [(MAX_AGE, 2 * pause_hours), (MAX_NODE_AGE, pause_hours + 2)] {
        match (backups.chosen_ages.get(key), rival) {
            (Some(chosen), _) => {
                let age = parse(chosen).with_context(|| format!("invalid {key}: set --{key}"))?;
                let means_never = key == MAX_AGE && age.is_zero();
                // The pause is rounded up to whole hours, and so is the age.
                let is_short = age.as_secs().div_ceil(3600) < pause_hours.unsigned_abs();
                if has_known_pause && is_short && !means_never {
                    warnings.push(format!(
                        "warning: {key} is {chosen}, but the schedule pauses for up to \
                         {pause_hours}h; `--{key} auto` follows the schedule"
                    ));
                }
                backups.options.insert(key.to_owned(), chosen.clone());
            }
            (None, None) => {
                backups.options.insert(key.to_owned(), format!("{derived_hours}h").into());
            }
            (None, Some(rival)) if chosen_before.contains_key(key) => {
                bail!("--{key} auto has no schedule to follow: {rival}")
            }
            // The rival has a schedule of its own, which the present limit fits.
            (None, Some(_)) => {}
        }
    }
    Ok(warnings)
}

/// Reads an age as `backup.yaml` has it, where `0` is a number.
fn parse(age: &Value) -> Result<Duration> {
    let text = age.as_str().map_or_else(|| age.to_string(), str::to_owned);
    Ok(parse_duration(&text)?)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::record::Access;

    fn keys(object: Value) -> BTreeMap<String, Value> {
        serde_json::from_value(object).unwrap()
    }

    fn daily(chosen: Value) -> Backups {
        let schedule = Some("@every 24h".to_owned());
        Backups { schedule, chosen_ages: keys(chosen), ..Backups::new(Access::default()) }
    }

    #[test]
    fn a_chosen_limit_stays_and_the_other_follows_the_schedule() {
        let mut backups = daily(json!({"max-age": 0}));
        let warnings = settle(&mut backups, &BTreeMap::new(), None).unwrap();
        assert_eq!(backups.options, keys(json!({"max-age": 0, "max-node-age": "26h"})));
        assert!(warnings.is_empty(), "{warnings:?}");
    }

    #[test]
    fn a_limit_below_the_pause_gets_a_warning() {
        let mut backups = daily(json!({"max-age": "23h", "max-node-age": "0"}));
        assert_eq!(settle(&mut backups, &BTreeMap::new(), None).unwrap().len(), 2);
    }

    #[test]
    fn an_invalid_limit_reaches_no_server() {
        for age in [json!("soon"), json!(7), json!([])] {
            let mut backups = daily(json!({"max-age": age}));
            assert!(settle(&mut backups, &BTreeMap::new(), None).is_err(), "{age}");
        }
    }

    #[test]
    fn no_limit_follows_a_schedule_that_rests() {
        let mut backups = daily(json!({}));
        settle(&mut backups, &BTreeMap::new(), Some("a timer")).unwrap();
        assert!(backups.options.is_empty());

        let before = keys(json!({"max-age": 0}));
        assert!(settle(&mut backups, &before, Some("a timer")).is_err());
    }
}
