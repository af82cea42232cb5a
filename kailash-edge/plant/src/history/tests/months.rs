//! The joining of days to a month, which must change no result.

use super::*;

/// Returns a history in February whose January has these sealed samples. The next seal can join them.
fn with_january(samples: &BTreeMap<Micros, Option<f64>>) -> Fixture {
    let mut fixture = Fixture::new(HistorySettings::default());
    fixture.pass(30 * DAY);
    fixture.record("a", samples.clone());
    fixture.seal();
    fixture.pass(HOUR);
    fixture
}

fn hourly(days: Range<i64>) -> BTreeMap<Micros, Option<f64>> {
    (days.start * 24..days.end * 24).map(|hour| (hour * HOUR, Some((hour * 7 % 41) as f64))).collect()
}

fn names(fixture: &Fixture) -> Vec<String> {
    fixture.blocks().iter().map(|path| path.file_name().unwrap().to_str().unwrap().to_owned()).collect()
}

#[test]
fn joined_month_has_the_same_results_in_a_fraction_of_the_space() {
    let model = hourly(0..31);
    let mut fixture = with_january(&model);
    let bytes = |fixture: &Fixture| fixture.history().list(&NamePattern::parse("a").unwrap()).unwrap().bytes;
    let bytes_by_days = bytes(&fixture);

    fixture.seal();
    fixture.restart();

    assert_eq!(names(&fixture), ["1970-01.0-0.samples"]);
    assert!(bytes(&fixture) < bytes_by_days / 3, "{} of {bytes_by_days} bytes", bytes(&fixture));
    assert_eq!(fixture.values("a", 5 * DAY..7 * DAY), Vec::from_iter(hourly(5..7)));
    assert_intervals(&fixture, &model, DAY..33 * DAY, DAY);
}

#[test]
fn late_samples_of_several_days_replace_those_of_their_month() {
    let mut model = hourly(0..31);
    let mut fixture = with_january(&model);
    fixture.seal();

    // So many blocks take several merges, none of which may split a seal.
    for round in 0..9 {
        let late: Vec<_> = (0..30).map(|day| (day * DAY + round * HOUR, Some(-1.0))).collect();
        fixture.record("a", late.clone());
        model.extend(late);
        assert_eq!(fixture.values("a", 0..40 * DAY), Vec::from_iter(model.clone()));

        fixture.seal();
        fixture.restart();
        assert_eq!(fixture.values("a", 0..40 * DAY), Vec::from_iter(model.clone()));
    }

    fixture.pass(HOUR);
    fixture.seal();
    assert_eq!(names(&fixture).len(), 1);
    assert_eq!(fixture.values("a", 0..40 * DAY), Vec::from_iter(model));
}

#[test]
fn days_that_a_crash_has_left_beside_their_month_are_removed() {
    let mut fixture = with_january(&hourly(0..2));
    let day = fixture.blocks().remove(1);
    let bytes = fs::read(&day).unwrap();
    fixture.seal();

    fs::write(&day, bytes).unwrap();
    fixture.restart();

    assert_eq!(names(&fixture), ["1970-01.0-0.samples"]);
}

#[test]
fn month_in_which_a_hold_has_changed_keeps_its_days() {
    let mut fixture = with_january(&hourly(0..2));
    let sample = Sample { time: 2 * DAY, value: SampleValue::Number(1.0), is_uncertain: false };
    fixture.history().recorder(None, DAY).unwrap().record(&[("a".into(), sample)], None);
    fixture.seal();
    fixture.pass(HOUR);

    fixture.seal();

    assert_eq!(names(&fixture).len(), 3);
    assert_eq!(fixture.history().faults().len(), 0);
    assert_intervals(&fixture, &hourly(0..2), 0..2 * DAY, HOUR / 2);
}

#[test]
fn month_is_not_joined_during_an_import() {
    let mut fixture = with_january(&hourly(0..2));
    fixture.record("a", hourly(2..3));

    fixture.seal();
    assert_eq!(names(&fixture).len(), 3);

    let (history, recorder) = fixture.running.take().unwrap();
    drop(recorder);
    history.seal().unwrap();
    history.wait_until_tidy();
    assert_eq!(names(&fixture).len(), 1);
}

#[test]
fn damaged_day_is_not_joined_so_that_a_backup_can_repair_it() {
    // The first byte is in a chunk, which only the join reads. Without the last, the block is set aside.
    for is_footer in [false, true] {
        let mut fixture = with_january(&hourly(0..3));
        let day = fixture.blocks().remove(2);
        let backup = fs::read(&day).unwrap();
        let mut damaged = backup.clone();
        damaged[if is_footer { backup.len() - 1 } else { 0 }] ^= 1;
        fs::write(&day, damaged).unwrap();
        fixture.restart();
        fixture.seal();

        fs::write(&day, backup).unwrap();
        fixture.restart();

        assert_eq!(fixture.values("a", 0..40 * DAY), Vec::from_iter(hourly(0..3)));
    }
}

#[test]
fn month_keeps_its_samples_until_its_last_day_is_due() {
    let model: BTreeMap<_, _> = irregular_day(1).chain(irregular_day(2)).collect();
    let mut fixture = with_january(&model);
    fixture.seal();
    fixture.settings.sample_days = 10;
    fixture.restart();

    fixture.seal();
    assert_eq!(fixture.values("a", 0..40 * DAY).len(), model.len());

    fixture.pass(DAY);
    fixture.seal();
    assert_eq!(fixture.values("a", 0..40 * DAY), []);
    assert_intervals(&fixture, &model, DAY..33 * DAY, DAY);
}
