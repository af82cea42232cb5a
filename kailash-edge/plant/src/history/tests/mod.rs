//! Compares the history with a map of its samples, through seals, merges, crashes, retention and damage.

mod months;
mod rescue;

use std::{collections::BTreeMap, fs, ops::Range, path::PathBuf, sync::Arc, time::Duration};

use jiff::tz::TimeZone;
use kailash_core::{Text, Value, exec::ManualClock, folders::list_paths, node::StageState};
use proptest::prelude::*;
use tempfile::TempDir;

use super::{
    sample::{DAY, HOUR, SECOND},
    *,
};

const HOLD: Micros = 20 * 60 * SECOND;

/// A history with one node.
struct Fixture {
    folder: TempDir,
    clock: Arc<ManualClock>,
    settings: HistorySettings,
    running: Option<(History, Recorder)>,
    state: StageState,
}

impl Fixture {
    /// Starts at the beginning of the tenth day.
    fn new(settings: HistorySettings) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut fixture =
            Self { folder, clock: Arc::default(), settings, running: None, state: StageState::default() };
        fixture.pass(10 * DAY);
        fixture.restart();
        fixture
    }

    fn history(&self) -> &History {
        &self.running.as_ref().unwrap().0
    }

    fn stored_batches(&self) -> usize {
        self.state.iter().filter(|(key, _)| key.starts_with(BATCH_PREFIX)).count()
    }

    fn pass(&self, time: Micros) {
        self.clock.advance(Duration::from_micros(time.unsigned_abs()));
    }

    /// Seals nothing first, as in a crash.
    fn restart(&mut self) {
        self.running = None;
        let history = History::new(self.folder.path().to_owned(), self.settings, self.clock.clone());
        let mut recorder = history.recorder(Some("ovens".into()), HOLD).unwrap();
        recorder.resume(&mut self.state).unwrap();
        recorder.open().unwrap();
        self.running = Some((history, recorder));
    }

    fn record(&mut self, name: &str, samples: impl IntoIterator<Item = (Micros, Option<f64>)>) -> Vec<usize> {
        let sample = |(time, number): (Micros, Option<f64>)| {
            let value = number.map_or(SampleValue::Gap, SampleValue::Number);
            (Text::from(name), Sample { time, value, is_uncertain: false })
        };
        let samples: Vec<_> = samples.into_iter().map(sample).collect();

        let recorder = &mut self.running.as_mut().unwrap().1;
        recorder.forget_sealed(&mut self.state);
        recorder.record(&samples, Some(&mut self.state))
    }

    fn seal(&mut self) {
        let (history, recorder) = self.running.as_mut().unwrap();
        history.seal().unwrap();
        history.wait_until_tidy();
        recorder.forget_sealed(&mut self.state);
    }

    fn values(&self, name: &str, range: Range<Micros>) -> Vec<(Micros, Option<f64>)> {
        let points = self.history().samples(name, range, MAX_POINTS).unwrap().points;
        points.iter().map(|point| (point.time.unix_micros(), point.value.as_f64())).collect()
    }

    fn blocks(&self) -> Vec<PathBuf> {
        let mut paths = list_paths(self.folder.path()).unwrap();
        paths.retain(|path| !path.ends_with("lock") && !path.ends_with("writers"));
        paths.sort();
        paths
    }
}

/// Returns a sample for each 30 seconds of `day`, which is enough for stored hours.
fn whole_day(day: i64) -> impl Iterator<Item = (Micros, Option<f64>)> {
    (0..2880).map(move |n| (day * DAY + n * 30 * SECOND, (n % 500 != 7).then_some((n * 7 % 41) as f64)))
}

/// Returns samples of `day` that take far more space than their summaries.
fn irregular_day(day: i64) -> impl Iterator<Item = (Micros, Option<f64>)> {
    (day * DAY..(day + 1) * DAY).step_by(10 * SECOND as usize).map(|time| {
        let number = crc32fast::hash(&time.to_le_bytes()) % 99_991;
        (time, (!number.is_multiple_of(500)).then_some(number.into()))
    })
}

/// Computes the count, the maximum, the mean and the weighted mean of an interval from all samples.
fn expected_interval(model: &BTreeMap<Micros, Option<f64>>, range: Range<Micros>) -> (u64, [Option<f64>; 3]) {
    let numbers: Vec<f64> = model.range(range.clone()).filter_map(|(_, number)| *number).collect();
    let max = numbers.iter().copied().reduce(f64::max);
    let mean = max.map(|_| numbers.iter().sum::<f64>() / numbers.len() as f64);

    let mut area = 0.0;
    let mut held = 0;
    for (time, number) in model.range(range.start - HOLD..range.end) {
        let next = model.range(time + 1..).next().map_or(Micros::MAX, |(next, _)| *next);
        let duration = (next.min(time + HOLD).min(range.end) - range.start.max(*time)).max(0);
        if let Some(number) = number {
            area += number * duration as f64;
            held += duration;
        }
    }
    (numbers.len() as u64, [max, mean, (held > 0).then(|| area / held as f64)])
}

fn assert_intervals(
    fixture: &Fixture,
    model: &BTreeMap<Micros, Option<f64>>,
    range: Range<Micros>,
    every: Micros,
) {
    let calendar = Calendar::of_length(every, TimeZone::UTC).unwrap().aligned_to(range.start);
    let answer = fixture.history().intervals("a", range.clone(), &calendar).unwrap();
    assert!(!answer.has_summaries);

    for interval in answer.points {
        let start = interval.time.unix_micros();
        let found = (interval.count, [interval.max.as_f64(), interval.mean, interval.weighted_mean]);
        assert_eq!(found, expected_interval(model, start..range.end.min(start + every)), "at {start}");
    }
}

#[derive(Clone, Debug)]
enum Step {
    Record(Vec<(Micros, Option<f64>)>),
    RecordDay(i64),
    Seal,
    Crash,
    PassAnHour,
}

fn any_step() -> impl Strategy<Value = Step> {
    // Few different times, so that samples replace each other.
    let sample = ((0..400_i64).prop_map(|n| DAY + n * 450 * SECOND), prop::option::weighted(0.9, 0_u8..100));
    let samples =
        prop::collection::vec(sample.prop_map(|(time, number)| (time, number.map(f64::from))), 1..120);
    prop_oneof![
        8 => samples.prop_map(Step::Record),
        1 => (1..3_i64).prop_map(Step::RecordDay),
        8 => Just(Step::Seal),
        2 => Just(Step::Crash),
        1 => Just(Step::PassAnHour),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn queries_agree_with_the_last_sample_of_each_time(
        steps in prop::collection::vec(any_step(), 1..50),
        is_month_past: bool,
    ) {
        let mut fixture = Fixture::new(HistorySettings::default());
        if is_month_past {
            fixture.pass(30 * DAY);
        }
        let mut model = BTreeMap::from([(DAY, Some(1.0))]);
        fixture.record("a", model.clone());

        for step in steps {
            match step {
                Step::Record(samples) => {
                    fixture.record("b", samples.iter().map(|(time, _)| (*time, None)));
                    fixture.record("a", samples.clone());
                    model.extend(samples);
                }
                Step::RecordDay(day) => {
                    fixture.record("a", whole_day(day));
                    model.extend(whole_day(day));
                }
                Step::Seal => fixture.seal(),
                Step::Crash => fixture.restart(),
                Step::PassAnHour => fixture.pass(HOUR),
            }
        }

        prop_assert_eq!(fixture.values("a", 0..5 * DAY), model.clone().into_iter().collect::<Vec<_>>());
        assert_intervals(&fixture, &model, DAY..4 * DAY, 2 * HOUR);
        assert_intervals(&fixture, &model, DAY..3 * DAY - 1000 * SECOND, 2 * HOUR);
        assert_intervals(&fixture, &model, DAY + 100 * SECOND..3 * DAY - 100 * SECOND, 700 * SECOND);
    }
}

#[test]
fn recent_samples_write_no_file_until_they_are_sealed() {
    let mut fixture = Fixture::new(HistorySettings::default());

    fixture.record("a", [(DAY, Some(1.0))]);
    assert_eq!(fixture.blocks().len(), 0);
    assert_eq!(fixture.history().time_until_seal(), Some(MAX_RECENT_AGE));

    fixture.seal();
    assert_eq!(fixture.blocks().len(), 1);
    assert_eq!(fixture.stored_batches(), 0);
}

#[test]
fn node_that_resumes_does_not_undo_a_later_correction() {
    let mut fixture = Fixture::new(HistorySettings::default());
    fixture.record("a", [(DAY, Some(1.0))]);
    // A node that stops is sealed after its last checkpoint, so its state keeps the batch.
    fixture.history().seal().unwrap();

    let correction = Sample { time: DAY, value: SampleValue::Number(2.0), is_uncertain: false };
    fixture.history().recorder(None, HOLD).unwrap().record(&[("a".into(), correction)], None);
    fixture.history().seal().unwrap();

    fixture.restart();
    assert_eq!(fixture.values("a", 0..2 * DAY), [(DAY, Some(2.0))]);
}

#[test]
fn only_replacing_an_unsealed_sample_of_another_node_needs_a_seal() {
    let mut fixture = Fixture::new(HistorySettings::default());
    let sample = |time, number| {
        [(Text::from("a"), Sample { time, value: SampleValue::Number(number), is_uncertain: false })]
    };
    let mut other = fixture.history().recorder(None, HOLD).unwrap();
    fixture.record("a", [(DAY, Some(1.0))]);

    assert!(other.needs_seal_before(&sample(DAY, 2.0)));
    assert!(!other.needs_seal_before(&sample(DAY, 1.0)));

    other.record(&sample(DAY + 1, 1.0), None);
    assert!(!other.needs_seal_before(&sample(DAY + 1, 2.0)));

    // The first node still has the sample that the other one repeats.
    other.record(&sample(DAY, 1.0), None);
    assert!(other.needs_seal_before(&sample(DAY, 2.0)));

    fixture.seal();
    assert!(!other.needs_seal_before(&sample(DAY, 2.0)));
}

#[test]
fn queries_after_a_crash_say_which_flow_has_not_run_again() {
    let mut fixture = Fixture::new(HistorySettings::default());
    fixture.record("a", [(10 * DAY, Some(1.0))]);
    fixture.seal();
    fixture.record("a", [(10 * DAY + 1, Some(2.0))]);
    fixture.pass(HOUR);
    let damage = |fixture: &Fixture, range| fixture.history().samples("a", range, 9).unwrap().damage;

    let mut state = std::mem::take(&mut fixture.state);
    fixture.restart();
    assert!(damage(&fixture, 0..11 * DAY)[0].contains("the flow `ovens`"));
    assert_eq!(damage(&fixture, 0..9 * DAY).len(), 0);

    let unknown = fixture.history().names(&NamePattern::parse("b").unwrap()).unwrap_err();
    assert!(unknown.hint().unwrap().contains("the flow `ovens`"));

    let mut recorder = fixture.history().recorder(Some("ovens".into()), HOLD).unwrap();
    recorder.resume(&mut state).unwrap();
    assert_eq!(damage(&fixture, 0..11 * DAY).len(), 0);
    assert_eq!(fixture.values("a", 0..11 * DAY).len(), 2);
}

#[test]
fn summaries_outlive_their_samples_with_the_same_results() {
    let mut fixture = Fixture::new(HistorySettings { sample_days: 2, ..HistorySettings::default() });
    let mut model: BTreeMap<_, _> = irregular_day(1).chain(irregular_day(2)).collect();
    fixture.record("a", model.clone());
    fixture.seal();

    fixture.pass(HOUR);
    fixture.seal();
    fixture.restart();
    assert_eq!(fixture.values("a", 0..5 * DAY), []);
    assert!(fixture.history().samples("a", 0..5 * DAY, 1).unwrap().has_summaries);
    assert_intervals(&fixture, &model, DAY..4 * DAY, HOUR);

    // The shifts of India and of Nepal.
    assert_intervals(&fixture, &model, DAY + HOUR / 2..4 * DAY, 8 * HOUR);
    assert_intervals(&fixture, &model, DAY + HOUR / 4..4 * DAY, 8 * HOUR);

    // A repeated sample does not count twice, and a new one counts.
    let late = [(DAY, model[&DAY]), (3 * DAY - 1, Some(9.0))];
    fixture.record("a", late);
    model.extend(late);
    assert_intervals(&fixture, &model, DAY..4 * DAY, HOUR);
}

#[test]
fn answer_says_when_a_border_cuts_a_summary() {
    let mut fixture = Fixture::new(HistorySettings { sample_days: 2, ..HistorySettings::default() });
    fixture.record("a", irregular_day(1));
    fixture.seal();
    fixture.pass(HOUR);
    fixture.seal();

    let days = Calendar::of_unit("day", TimeZone::UTC).unwrap();
    let is_inexact =
        |range, days: &Calendar| fixture.history().intervals("a", range, days).unwrap().has_summaries;
    assert!(!is_inexact(0..3 * DAY, &days));
    assert!(is_inexact(DAY + 60 * SECOND..3 * DAY, &days));
    assert!(is_inexact(0..3 * DAY, &days.later_by(60 * SECOND)));
}

#[test]
fn range_with_too_many_intervals_is_refused() {
    let mut fixture = Fixture::new(HistorySettings::default());
    fixture.record("a", [(DAY, Some(1.0))]);
    let seconds = Calendar::of_length(SECOND, TimeZone::UTC).unwrap();

    let error = fixture.history().intervals("a", 0..2 * DAY, &seconds).unwrap_err();

    assert_eq!(error.code(), "history.range");
}

#[test]
fn decimal_that_may_be_a_version_keeps_its_text_and_counts_as_its_number() {
    let fixture = Fixture::new(HistorySettings::default());
    let samples = [(DAY, "1.50"), (DAY + 1, "007"), (DAY + 2, "2.50")].map(|(time, text)| {
        (Text::from("a"), Sample { time, value: SampleValue::of(&text.into()).unwrap(), is_uncertain: false })
    });
    fixture.history().recorder(None, HOLD).unwrap().record(&samples, None);

    let days = Calendar::of_unit("day", TimeZone::UTC).unwrap();
    let day = fixture.history().intervals("a", DAY..2 * DAY, &days).unwrap().points.remove(0);
    assert_eq!(day.mean, Some(2.0));
    assert_eq!(day.last, Value::from("2.50"));
}

#[test]
fn newest_value_is_the_same_after_a_restart() {
    let present = (10 * DAY, Some(1.0));
    let ahead = (10 * DAY + HOUR, Some(2.0));
    let far_ahead = (900 * DAY, Some(3.0));

    for samples in [[ahead, present], [far_ahead, present], [present, ahead]] {
        let mut fixture = Fixture::new(HistorySettings::default());
        fixture.record("a", samples);

        // The second seal must keep what the start has restored.
        for _ in 0..2 {
            fixture.seal();
            fixture.restart();
            assert_eq!(fixture.history().newest_value("a"), samples[1].1.map(SampleValue::Number));
        }
    }
}

#[test]
fn history_stays_within_its_size() {
    let mut fixture = Fixture::new(HistorySettings { max_bytes: 9000, ..HistorySettings::default() });
    for day in 1..10 {
        fixture.record("a", whole_day(day));
        fixture.seal();
    }

    let bytes: u64 = fixture.blocks().iter().map(|path| fs::metadata(path).unwrap().len()).sum();
    assert!(bytes <= 9000, "{bytes} bytes");
    assert_eq!(fixture.values("a", 9 * DAY..10 * DAY).len(), 2880);
}

#[test]
fn limit_of_the_size_takes_no_more_of_a_sparse_series_than_it_must() {
    let mut fixture = Fixture::new(HistorySettings::default());
    fixture.record("a", (0..240).map(|hour| (hour * HOUR, Some((hour % 7) as f64))));
    fixture.seal();
    let bytes = fixture.history().list(&NamePattern::parse("a").unwrap()).unwrap().bytes;

    fixture.settings.max_bytes = bytes - 1;
    fixture.restart();
    fixture.seal();

    let answer = fixture.history().samples("a", 0..10 * DAY, MAX_POINTS).unwrap();
    assert_eq!(answer.points.len(), 240 - 24);
    assert!(!answer.has_summaries);
}

#[test]
fn series_whose_only_block_is_damaged_is_not_merely_unknown() {
    let mut fixture = Fixture::new(HistorySettings::default());
    fixture.record("a", [(DAY, Some(1.0))]);
    fixture.seal();
    fs::write(&fixture.blocks()[0], "").unwrap();
    fixture.restart();

    let error = fixture.history().samples("a", 0..2 * DAY, 9).unwrap_err();

    assert!(error.hint().unwrap().contains("is damaged"), "{error:?}");
}

#[test]
fn each_damaged_byte_is_reported_and_spares_the_other_blocks() {
    let mut fixture = Fixture::new(HistorySettings::default());
    let samples = [(DAY, Some(1.5)), (DAY + 1, Some(2.5)), (2 * DAY, Some(3.5))];
    fixture.record("a", samples);
    fixture.seal();
    let path = fixture.blocks().remove(0);
    let whole = fs::read(&path).unwrap();

    for position in 0..whole.len() {
        let mut damaged = whole.clone();
        damaged[position] ^= 4;
        fs::remove_file(path.with_added_extension("damaged")).ok();
        fs::write(&path, damaged).unwrap();
        fixture.restart();

        assert_eq!(fixture.values("a", 0..3 * DAY), samples[2..], "byte {position}");
        assert_eq!(fixture.history().samples("a", 0..3 * DAY, 9).unwrap().damage.len(), 1, "byte {position}");
        assert_eq!(fixture.history().faults().len(), 1, "byte {position}");
    }
}

#[test]
fn merge_keeps_the_report_of_a_damaged_block() {
    let mut fixture = Fixture::new(HistorySettings::default());
    for n in 0..2 {
        fixture.record("a", [(DAY + n, Some(1.0))]);
        fixture.seal();
    }
    let path = fixture.blocks().remove(0);
    let mut bytes = fs::read(&path).unwrap();
    bytes[0] ^= 1;
    fs::write(&path, bytes).unwrap();

    fixture.pass(HOUR);
    fixture.seal();
    fixture.restart();
    assert_eq!(fixture.values("a", 0..2 * DAY), [(DAY + 1, Some(1.0))]);
    assert_eq!(fixture.history().faults().len(), 1);

    fs::remove_file(path.with_added_extension("damaged")).unwrap();
    fixture.seal();
    assert_eq!(fixture.history().faults().len(), 0);
}

#[test]
fn parts_that_a_crash_has_left_beside_their_merge_are_removed() {
    let mut fixture = Fixture::new(HistorySettings::default());
    for number in [1.0, 2.0] {
        fixture.record("a", [(DAY, Some(number))]);
        fixture.seal();
    }
    let first = fixture.blocks().remove(0);
    let bytes = fs::read(&first).unwrap();
    fixture.pass(HOUR);
    fixture.seal();

    fs::write(&first, &bytes).unwrap();
    fs::write(first.with_added_extension("new"), &bytes[..9]).unwrap();
    fixture.restart();
    assert_eq!(fixture.blocks().len(), 1);
    assert_eq!(fixture.values("a", 0..2 * DAY), [(DAY, Some(2.0))]);
}

#[test]
fn failed_seal_keeps_its_samples_for_the_next() {
    let mut fixture = Fixture::new(HistorySettings::default());
    fixture.record("a", [(DAY, Some(1.0))]);
    let obstacle = fixture.folder.path().join("1970-01-02.0-0.samples.new");
    fs::create_dir(&obstacle).unwrap();

    fixture.history().seal().unwrap_err();
    fixture.record("a", [(DAY + 1, Some(2.0))]);
    assert_eq!(fixture.stored_batches(), 2);
    assert_eq!(fixture.history().time_until_seal(), Some(Duration::ZERO));

    fs::remove_dir(obstacle).unwrap();
    fixture.seal();
    fixture.restart();
    assert_eq!(fixture.values("a", 0..2 * DAY), [(DAY, Some(1.0)), (DAY + 1, Some(2.0))]);
}

#[test]
fn series_beyond_the_limit_is_refused_and_the_others_continue() {
    let mut fixture = Fixture::new(HistorySettings { max_series: 1, ..HistorySettings::default() });

    assert_eq!(fixture.record("a", [(1, Some(1.0))]), [0; 0]);
    assert_eq!(fixture.record("b", [(1, Some(1.0))]), [0]);
    assert_eq!(fixture.record("a", [(2, Some(1.0))]), [0; 0]);
}

#[test]
fn pages_of_samples_join_without_a_gap() {
    let mut fixture = Fixture::new(HistorySettings::default());
    fixture.record("a", [(DAY, Some(1.0)), (2 * DAY, Some(2.0)), (2 * DAY + 1, Some(3.0))]);
    fixture.seal();

    let first = fixture.history().samples("a", 0..3 * DAY, 2).unwrap();
    let second = fixture.history().samples("a", first.next.unwrap().unix_micros()..3 * DAY, 2).unwrap();
    assert_eq!(first.points.len(), 2);
    assert_eq!(second.points[0].value, Value::from(3));
    assert_eq!(second.next, None);
}

#[test]
fn live_value_is_stale_after_three_usual_distances_whatever_the_clocks_say() {
    let mut fixture = Fixture::new(HistorySettings::default());
    let live = |fixture: &Fixture| fixture.history().live_values([&"a".into()], None).remove(0).1;

    fixture.record("a", [(900 * DAY, Some(0.0))]);
    fixture.pass(7 * SECOND);
    assert_eq!(live(&fixture).age_s, 7.0);

    fixture.record(
        "a",
        [(DAY, Some(1.0)), (DAY + 10 * SECOND, Some(2.0)), (10 * DAY, Some(3.0)), (DAY, Some(4.0))],
    );
    assert_eq!(live(&fixture).value, Value::from(3));
    assert_eq!(live(&fixture).stale_after_s, 30.0);
}
