//! The schedule of a CronJob: five fields, or a descriptor such as `@daily`.

const DESCRIPTORS: [&str; 7] =
    ["@yearly", "@annually", "@monthly", "@weekly", "@daily", "@midnight", "@hourly"];

/// The least and the greatest value of each field, and the names of its values.
const FIELDS: [(u32, u32, &str); 5] = [
    (0, 59, ""),
    (0, 23, ""),
    (1, 31, ""),
    (1, 12, "jan feb mar apr may jun jul aug sep oct nov dec"),
    (0, 6, "sun mon tue wed thu fri sat"),
];

/// Returns the message for a malformed schedule.
pub(super) fn check(schedule: &str) -> Vec<String> {
    let words: Vec<&str> = schedule.split_whitespace().collect();
    let problem = match words[..] {
        _ if schedule.contains("TZ=") => {
            Some("cannot use TZ or CRON_TZ in schedule, use timeZone field instead".to_owned())
        }
        ["@every", _] => None,
        [descriptor] if DESCRIPTORS.contains(&descriptor) => None,
        _ if schedule.starts_with('@') => Some(format!("unrecognized descriptor: {schedule}")),
        [_, _, _, _, _] => words.iter().zip(FIELDS).find_map(|(word, field)| {
            word.split(',')
                .filter(|range| !range.is_empty())
                .find_map(|own| range(own, field).err())
        }),
        _ => {
            Some(format!("expected exactly 5 fields, found {}: [{}]", words.len(), words.join(" ")))
        }
    };
    problem.into_iter().collect()
}

fn range(text: &str, (least, most, names): (u32, u32, &str)) -> Result<(), String> {
    let number = |word: &str| {
        let named =
            names.split_whitespace().zip(least..).find(|(name, _)| name.eq_ignore_ascii_case(word));
        named.map(|(_, value)| value).or(word.parse().ok()).ok_or_else(|| {
            format!(
                "failed to parse int from {word}: strconv.Atoi: parsing {word:?}: invalid syntax"
            )
        })
    };
    let (span, step) = text.split_once('/').unwrap_or((text, "1"));
    let (start, end) = match span.split_once('-') {
        _ if span == "*" || span == "?" => (least, most),
        Some((start, end)) => (number(start)?, number(end)?),
        None => (number(span)?, number(span)?),
    };
    match number(step)? {
        _ if start < least => {
            Err(format!("beginning of range ({start}) below minimum ({least}): {text}"))
        }
        _ if end > most => Err(format!("end of range ({end}) above maximum ({most}): {text}")),
        _ if start > end => {
            Err(format!("beginning of range ({start}) beyond end of range ({end}): {text}"))
        }
        0 => Err(format!("step of range should be a positive number: {text}")),
        _ => Ok(()),
    }
}
