//! Decides which blocks are merged, joined to a month, reduced to summaries, or deleted. It touches no file and no clock.

use super::{
    HistorySettings,
    period::Period,
    sample::{DAY, HOUR, Micros},
};

/// The number of blocks of similar size that are merged into one.
const MERGE_WIDTH: usize = 8;

/// The most blocks that are open at once for a merge.
pub(super) const MAX_MERGED_BLOCKS: usize = 64;

/// A larger month compresses well enough by days, so writing it again would only wear the disk.
const MAX_JOINED_BYTES: u64 = 64 << 20;

/// Retention takes a joined month as a whole, so it must be a small share of the size and of the days that are kept.
const MIN_MONTHS_IN_SIZE: u64 = 16;
const MIN_SAMPLE_DAYS_TO_JOIN: u32 = 180;

/// A period to which nothing was written for this long counts as complete. Until then it keeps its samples whatever its age,
/// so that old readings which are imported in any order all reach its summaries.
const SETTLING_TIME: Micros = HOUR;

/// A longer time between two seals may be a leap of the clock.
const MAX_PLAUSIBLE_PAUSE: Micros = 2 * DAY;

/// How long a clock must have run after such a leap before ages count by it.
const PROBATION: Micros = 7 * DAY;

/// What the decisions need of one period.
#[derive(Clone, Debug, Default)]
pub(super) struct PeriodFacts {
    pub(super) period: Period,
    /// Whether nothing is known that keeps its month from being joined.
    pub(super) may_join: bool,
    /// The size of its block of summaries, if it has one.
    pub(super) summary_bytes: Option<u64>,
    /// The sizes of its blocks of samples, the oldest first. Those of one seal count as one.
    pub(super) sample_bytes: Vec<u64>,
    /// When its last block was sealed.
    pub(super) sealed_at: Micros,
}

/// One step of tidying a period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Chore {
    /// Merges this many of its newest blocks.
    Merge(usize),
    /// Replaces the blocks of all days of this month with one. A series with few samples a day then takes far less space.
    Join,
    /// Replaces all its blocks with one that has only their summaries.
    Summarise,
    Delete,
}

/// Returns the next chore with its period, if there is one. `periods` are in the order of time.
pub(super) fn next_chore(
    periods: &[PeriodFacts],
    settings: &HistorySettings,
    now: Micros,
) -> Option<(Period, Chore)> {
    let today = trusted_time(periods, now) / DAY;
    for facts in periods {
        let age = today - facts.period.last_day;
        let is_settled = is_settled(facts.sealed_at, now);

        if is_settled && age > i64::from(settings.summary_days.max(settings.sample_days)) {
            return Some((facts.period, Chore::Delete));
        }
        if is_settled && age > i64::from(settings.sample_days) && !facts.sample_bytes.is_empty() {
            return Some((facts.period, Chore::Summarise));
        }
    }

    // Merging comes before the limit of the size, because it may make room by itself.
    for facts in periods {
        let is_complete = facts.period.last_day < now / DAY && now - facts.sealed_at >= SETTLING_TIME;
        if let Some(count) = blocks_to_merge(&facts.sample_bytes, is_complete) {
            return Some((facts.period, Chore::Merge(count)));
        }
    }
    for days in periods.chunk_by(|day, next| day.period.month() == next.period.month()) {
        if is_worth_joining(days, settings, today) {
            return Some((days[0].period.month(), Chore::Join));
        }
    }
    make_room(periods, settings.max_bytes)
}

/// A seal during a round of chores is a little after its `now`. One that is far ahead shows a clock that was wrong.
pub(super) fn is_settled(sealed_at: Micros, now: Micros) -> bool {
    (now - sealed_at).abs() >= SETTLING_TIME
}

/// Returns whether these `days`, which are all that one month has, should become one period.
fn is_worth_joining(days: &[PeriodFacts], settings: &HistorySettings, today: i64) -> bool {
    // Late samples have come by then, and enough single days are left for `trusted_time`.
    let is_past = days[0].period.month().times().end + PROBATION < today * DAY;
    let has_only_samples = days.iter().all(|day| day.may_join && day.summary_bytes.is_none());

    let sizes = days.iter().flat_map(|day| &day.sample_bytes);
    let is_small =
        sizes.clone().sum::<u64>() <= MAX_JOINED_BYTES.min(settings.max_bytes / MIN_MONTHS_IN_SIZE);

    days.len() > 1
        && is_past
        && has_only_samples
        && is_small
        && sizes.count() <= MAX_MERGED_BLOCKS
        && settings.sample_days >= MIN_SAMPLE_DAYS_TO_JOIN
}

/// Returns the time by which ages count. A clock that leaps years ahead must not delete the whole history.
fn trusted_time(periods: &[PeriodFacts], now: Micros) -> Micros {
    let mut seals: Vec<Micros> =
        periods.iter().map(|facts| facts.sealed_at).filter(|at| *at <= now).collect();
    seals.sort_unstable();

    let mut trusted = now;
    let mut running_time = 0;
    let mut later = now;
    for earlier in seals.into_iter().rev() {
        if running_time > PROBATION {
            break;
        }
        if later - earlier > MAX_PLAUSIBLE_PAUSE {
            trusted = earlier;
        }

        // A pause counts as a day, so that a history which is rarely written to still ages.
        running_time += (later - earlier).min(DAY);
        later = earlier;
    }
    trusted
}

/// Returns how many of the newest blocks are worth merging. A large block is written again only when the newer ones
/// together are large too, which bounds the wear of the disk.
fn blocks_to_merge(sizes: &[u64], is_complete: bool) -> Option<usize> {
    for (index, size) in sizes.iter().enumerate() {
        let count = sizes.len() - index;
        let newer: u64 = sizes[index + 1..].iter().sum();

        let is_due =
            if is_complete { *size <= 32 * newer } else { count >= MERGE_WIDTH && 3 * size <= newer };
        if is_due && count > 1 {
            return Some(count);
        }
    }
    None
}

/// Samples go before summaries, until the summaries take half of the space.
fn make_room(periods: &[PeriodFacts], max_bytes: u64) -> Option<(Period, Chore)> {
    let samples: u64 = periods.iter().flat_map(|facts| &facts.sample_bytes).sum();
    let summaries: u64 = periods.iter().filter_map(|facts| facts.summary_bytes).sum();
    if samples + summaries <= max_bytes {
        return None;
    }

    if summaries > max_bytes / 2 {
        let oldest = periods.iter().find(|facts| facts.summary_bytes.is_some())?;
        return Some((oldest.period, Chore::Delete));
    }
    let oldest = periods.iter().find(|facts| !facts.sample_bytes.is_empty())?;
    Some((oldest.period, Chore::Summarise))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SETTINGS: HistorySettings =
        HistorySettings { sample_days: 3, summary_days: 10, max_bytes: 1000, max_series: 1 };

    /// Returns days that were each sealed at their end.
    fn days_with_samples(days: std::ops::Range<i64>, bytes: u64) -> Vec<PeriodFacts> {
        let facts = |day| PeriodFacts {
            period: Period::day(day),
            may_join: true,
            summary_bytes: None,
            sample_bytes: vec![bytes],
            sealed_at: (day + 1) * DAY - 1,
        };
        days.map(facts).collect()
    }

    #[test]
    fn samples_stay_for_their_days_and_summaries_for_theirs() {
        let noon = 100 * DAY + 12 * HOUR;

        assert_eq!(next_chore(&days_with_samples(97..100, 1), &SETTINGS, noon), None);
        assert_eq!(
            next_chore(&days_with_samples(96..100, 1), &SETTINGS, noon),
            Some((Period::day(96), Chore::Summarise))
        );
        assert_eq!(
            next_chore(&days_with_samples(89..100, 1), &SETTINGS, noon),
            Some((Period::day(89), Chore::Delete))
        );
    }

    #[test]
    fn old_day_that_is_sealed_during_a_round_of_chores_keeps_its_samples() {
        let mut days = days_with_samples(80..81, 1);
        days[0].sealed_at = 100 * DAY + 1;

        assert_eq!(next_chore(&days, &SETTINGS, 100 * DAY), None);
    }

    #[test]
    fn leap_of_the_clock_deletes_nothing_for_a_week() {
        let mut days = days_with_samples(97..100, 1);
        assert_eq!(next_chore(&days, &SETTINGS, 9000 * DAY), None);

        days.extend(days_with_samples(9000..9006, 1));
        assert_eq!(next_chore(&days, &SETTINGS, 9006 * DAY), None);

        days.extend(days_with_samples(9006..9009, 1));
        assert_eq!(next_chore(&days, &SETTINGS, 9009 * DAY), Some((Period::day(97), Chore::Delete)));
    }

    #[test]
    fn pause_after_a_leap_does_not_make_the_clock_trusted() {
        let mut days = days_with_samples(97..100, 1);
        days.extend(days_with_samples(9000..9001, 1));

        assert_eq!(next_chore(&days, &SETTINGS, 9020 * DAY), None);
    }

    #[test]
    fn clock_that_is_set_back_deletes_nothing() {
        assert_eq!(next_chore(&days_with_samples(97..100, 1), &SETTINGS, 0), None);
    }

    #[test]
    fn limit_of_the_size_takes_the_oldest_samples_first() {
        let mut days = days_with_samples(97..100, 400);
        assert_eq!(next_chore(&days, &SETTINGS, 100 * DAY), Some((Period::day(97), Chore::Summarise)));

        days[0] = PeriodFacts { summary_bytes: Some(300), sample_bytes: Vec::new(), ..days[0].clone() };
        assert_eq!(next_chore(&days, &SETTINGS, 100 * DAY), Some((Period::day(98), Chore::Summarise)));

        days[0].summary_bytes = Some(600);
        assert_eq!(next_chore(&days, &SETTINGS, 100 * DAY), Some((Period::day(97), Chore::Delete)));
    }

    #[test]
    fn small_month_is_joined_a_week_after_its_end() {
        let settings = HistorySettings::default();
        let join_january = Some((Period::day(0).month(), Chore::Join));

        assert_eq!(next_chore(&days_with_samples(0..38, 100), &settings, 38 * DAY), None);
        assert_eq!(next_chore(&days_with_samples(0..39, 100), &settings, 39 * DAY), join_january);
        assert_eq!(next_chore(&days_with_samples(0..39, 3 << 20), &settings, 39 * DAY), None);
    }

    #[test]
    fn leap_of_the_clock_does_not_join_the_present_month() {
        assert_eq!(next_chore(&days_with_samples(0..9, 100), &HistorySettings::default(), 9000 * DAY), None);
    }

    #[test]
    fn month_is_not_joined_if_retention_would_be_too_coarse() {
        let days = days_with_samples(0..39, 100);
        let few_days = HistorySettings { sample_days: 90, ..HistorySettings::default() };
        let few_bytes = HistorySettings { max_bytes: 40_000, ..HistorySettings::default() };

        assert_eq!(next_chore(&days, &few_days, 39 * DAY), None);
        assert_eq!(next_chore(&days, &few_bytes, 39 * DAY), None);
    }

    #[test]
    fn large_block_is_not_written_again_for_a_few_small_ones() {
        assert_eq!(blocks_to_merge(&[1; 7], false), None);
        assert_eq!(blocks_to_merge(&[1; 8], false), Some(8));
        assert_eq!(blocks_to_merge(&[50, 1, 1, 1, 1, 1, 1, 1, 1], false), Some(8));
        assert_eq!(blocks_to_merge(&[50, 1, 1], true), Some(3));
        assert_eq!(blocks_to_merge(&[5000, 1], true), None);
    }
}
