//! Parses cron patterns, including those that release 0.1.0 (croner 4) accepted and croner 5 rejects or reads differently.

use croner::{Cron, CronError};
use jiff::tz::TimeZone;
use kailash_core::Error;

/// Names as croner 4 replaced them, in any field. Only `SUN-SUN` differs: it meant every day.
#[rustfmt::skip]
const NAMES: [(&str, &str); 21] = [
    ("SUN-SUN", "0-0"), ("-SUN", "-7"),
    ("SUN", "0"), ("MON", "1"), ("TUE", "2"), ("WED", "3"), ("THU", "4"), ("FRI", "5"), ("SAT", "6"),
    ("JAN", "1"), ("FEB", "2"), ("MAR", "3"), ("APR", "4"), ("MAY", "5"), ("JUN", "6"),
    ("JUL", "7"), ("AUG", "8"), ("SEP", "9"), ("OCT", "10"), ("NOV", "11"), ("DEC", "12"),
];

const DAY: usize = 3;
const WEEKDAY: usize = 5;
const YEAR: usize = 6;

/// Parses a cron pattern and the name of its time zone.
///
/// # Errors
/// Kind `Invalid`, codes `schedule.cron` and `schedule.timezone`.
pub fn parse_times(pattern: &str, zone: &str) -> kailash_core::Result<(Cron, TimeZone)> {
    let cron = parse(pattern).map_err(|error| {
        Error::invalid("schedule.cron", format!("`{pattern}`: {error}"))
            .with_hint("`0 6 * * *` is every day at 6:00, and `*/5 * * * *` every five minutes")
    })?;
    let zone = TimeZone::get(zone).map_err(|error| {
        Error::invalid("schedule.timezone", error.to_string())
            .with_hint("use a name such as `Europe/Vienna`; `Etc/GMT-2` is always two hours ahead of UTC")
    })?;
    Ok((cron, zone))
}

fn parse(pattern: &str) -> Result<Cron, CronError> {
    let mut fields: Vec<String> = pattern.split_whitespace().map(str::to_owned).collect();
    // A step of years counts from year 1; croner 5.1 would move `*/2` from odd years to even ones.
    if let Some(year) = fields.get_mut(YEAR) {
        *year = year.replace("*/", "1-5000/");
    }
    let pattern = fields.join(" ");
    pattern.parse().or_else(|error| rewrite_lenient(&pattern).and_then(|old| old.parse().ok()).ok_or(error))
}

/// Rewrites `pattern` so that it matches the same times as in croner 4.
fn rewrite_lenient(pattern: &str) -> Option<String> {
    let numeric =
        NAMES.iter().fold(pattern.to_uppercase(), |text, (name, number)| text.replace(name, number));
    let mut fields: Vec<String> = numeric.split_whitespace().map(str::to_owned).collect();
    if fields.len() == 5 {
        fields.insert(0, "0".into());
    }
    if fields.len() == 6 {
        fields.push("*".into());
    }
    let needs_both_days = fields.get(WEEKDAY)?.starts_with('+');
    if needs_both_days {
        fields[WEEKDAY].remove(0);
    }
    for (index, field) in fields.iter_mut().enumerate() {
        let entries = field.split(',').filter(|entry| !entry.is_empty() && (index, *entry) != (WEEKDAY, "L"));
        let entries = entries.map(|entry| match entry.find('W') {
            Some(at) if !entry.contains(['/', '-']) => &entry[..=at],
            _ => entry,
        });
        *field = entries.collect::<Vec<_>>().join(",");
    }
    // An empty field matches nothing. Of the two fields for days, one that is restricted can still match by itself.
    let is_restricted = |index: usize| !needs_both_days && !matches!(&*fields[index], "" | "*" | "?");
    let never_matches = fields.iter().enumerate().any(|(index, field)| {
        field.is_empty()
            && !(index == DAY && is_restricted(WEEKDAY) || index == WEEKDAY && is_restricted(DAY))
    });
    fields.iter_mut().filter(|field| field.is_empty()).for_each(|field| field.push('*'));
    if needs_both_days {
        fields[WEEKDAY].insert(0, '+');
    }
    if never_matches {
        fields[YEAR] = "1".into();
    }
    Some(fields.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Patterns with their first two times after Friday, 2027-01-01T00:00:00. `-` stands for none.
    const TIMES: &str = "
        30 6 * * mon-fri    | 2027-01-01T06:30:00 2027-01-04T06:30:00
        */20 * * * * *      | 2027-01-01T00:00:20 2027-01-01T00:00:40
        0 8-18/5 ? * ?      | 2027-01-01T08:00:00 2027-01-01T13:00:00
        @hourly             | 2027-01-01T01:00:00 2027-01-01T02:00:00
        @daily              | 2027-01-02 2027-01-03
        @weekly             | 2027-01-03 2027-01-10
        @monthly            | 2027-02-01 2027-03-01
        @annually           | 2028-01-01 2029-01-01
        0 0 * * SUN-SUN     | 2027-01-03 2027-01-10
        0 0 * * sun-sun,    | 2027-01-03 2027-01-10
        0 0 * * SAT-SUN     | 2027-01-02 2027-01-03
        0 0 * * 7           | 2027-01-03 2027-01-10
        0 0 * * FRI#2       | 2027-01-08 2027-02-12
        0 0 * * 5L          | 2027-01-29 2027-02-26
        0 0 * * FRI#L       | 2027-01-29 2027-02-26
        0 0 L * *           | 2027-01-31 2027-02-28
        0 0 LW * *          | 2027-01-29 2027-02-26
        0 0 L,LW * *        | 2027-01-29 2027-01-31
        0 0 16W * *         | 2027-01-15 2027-02-16
        0 0 1 jun,DEC *     | 2027-06-01 2027-12-01
        0 0 */2 * 1         | 2027-01-03 2027-01-04
        0 0 */2 * +1        | 2027-01-11 2027-01-25
        0 0 0 1 1 * 2030    | 2030-01-01 -
        0 0 0 1 6 * */2     | 2027-06-01 2029-06-01
        0 0 0 1 6 * */6000  | - -
        0 0 * * jan         | 2027-01-04 2027-01-11
        0 0 1 mon *         | 2028-01-01 2029-01-01
        mon 0 * * *         | 2027-01-01T00:01:00 2027-01-02T00:01:00
        0 0 * * SUN6        | 2027-01-02 2027-01-09
        0 0 * JANFEB *      | 2027-12-01 2027-12-02
        0 0 * * */FRI       | 2027-01-03 2027-01-08
        0 0 5, * *          | 2027-01-05 2027-02-05
        0 0 ,5,,7 * *       | 2027-01-05 2027-01-07
        0 0 16W5 * *        | 2027-01-15 2027-02-16
        0 0 * * 1,L         | 2027-01-04 2027-01-11
        0 0 2 * L           | 2027-01-02 2027-02-02
        0 0 , * 1           | 2027-01-04 2027-01-11
        0 0 */2 * +1,       | 2027-01-11 2027-01-25
        0 0 * * L           | - -
        0 0 2 * +           | - -
        0 , * * *           | - -";

    #[test]
    fn patterns_of_the_first_release_keep_their_times() {
        for (pattern, expected) in TIMES.lines().filter_map(|line| line.split_once(" | ")) {
            let cron = parse(pattern).unwrap_or_else(|error| panic!("{pattern}: {error}"));
            let mut at = Some(jiff::civil::date(2027, 1, 1).at(0, 0, 0, 0));
            let times = [(); 2].map(|()| {
                at = at.and_then(|at| cron.find_next_occurrence(&at, false).ok());
                at.map_or_else(|| "-".to_owned(), |at| at.to_string().replace("T00:00:00", ""))
            });
            assert_eq!(times.join(" "), expected, "{pattern}");
        }
    }

    #[test]
    fn invalid_patterns_are_rejected() {
        for pattern in
            ["", "often", "@reboot", "* * * *", "61 * * * *", "5/5 * * * *", "0 0 * * FRI-MON", "0 , * * 9"]
        {
            assert!(parse(pattern).is_err(), "{pattern}");
        }
    }
}
