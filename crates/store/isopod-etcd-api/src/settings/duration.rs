//! Durations as Go writes them: `1h30m`, `250ms`, `1.5s`.

use std::time::Duration;

pub(crate) fn parse(text: &str) -> Result<Duration, String> {
    isopod_base::units::parse_duration(text)
        .map_err(|_| "expected a duration such as 10s, 5m or 1h30m".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forms() {
        assert_eq!(parse("1h30m"), Ok(Duration::from_secs(5400)));
        assert_eq!(parse("250ms"), Ok(Duration::from_millis(250)));
        assert_eq!(parse("1.5s"), Ok(Duration::from_millis(1500)));
        assert_eq!(parse("0"), Ok(Duration::ZERO));
        for wrong in ["", "5", "s", "1x", "-1s", "1..s", "99999999999999999999h"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
