//! The joining of days to a month, which must change no result.

use super::*;

/// Returns a history in February whose January has these sealed samples.
fn with_january(samples: &BTreeMap<Micros, Option<f64>>) -> Fixture {
    let mut fixture = Fixture::new(HistorySettings::default());
    fixture.record("a", samples.clone());
    fixture.seal();
    fixture.pass(30 * DAY);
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

    assert_eq!(names(&fixture).len(), 3);
    assert_eq!(fixture.history().faults().len(), 0);
    assert_intervals(&fixture, &hourly(0..2), 0..2 * DAY, HOUR / 2);
}

#[test]
fn month_keeps_its_samples_until_its_last_day_is_due() {
    let model = hourly(0..31);
    let mut fixture = with_january(&model);
    fixture.seal();
    fixture.settings.sample_days = 10;
    fixture.restart();

    // A pause between seals would count as a leap of the clock.
    let pass_days = |fixture: &mut Fixture, days| {
        for _ in 0..days {
            fixture.record("b", [(fixture.history().now(), Some(0.0))]);
            fixture.seal();
            fixture.pass(DAY);
        }
    };
    pass_days(&mut fixture, 1);
    assert_eq!(fixture.values("a", 0..40 * DAY).len(), model.len());

    pass_days(&mut fixture, 10);
    assert_eq!(fixture.values("a", 0..40 * DAY), []);
    assert_intervals(&fixture, &model, DAY..33 * DAY, DAY);
}
