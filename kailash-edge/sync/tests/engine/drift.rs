//! Wrong clocks.

use kailash_core::value;
use kailash_sync::MergeType;

use crate::site::{YEAR_MILLIS, converge, sites};

#[test]
fn clock_follows_a_peer_only_within_the_drift() {
    for (ahead, followed) in [(60_000, 60_000), (60_001, 0), (YEAR_MILLIS, 0)] {
        let [mut a, mut b] = sites(MergeType::LastWrite);
        b.now_millis = a.now_millis + ahead;
        b.put("theirs", 1);
        a.pull_from(&b);
        assert_eq!(a.value("theirs"), Some(value!(1)));
        assert_eq!(a.put("ours", 1).timestamp.unix_millis(), a.now_millis + followed);
    }
}

#[test]
fn version_from_next_year_loses_its_conflict_on_all_replicas_for_good() {
    let [mut a, mut b, mut ahead] = sites(MergeType::LastWrite);
    ahead.now_millis += YEAR_MILLIS;
    ahead.put("k", "future");
    a.put("k", "present");
    converge([&mut ahead, &mut a, &mut b]);
    for site in [&mut a, &mut b, &mut ahead] {
        site.now_millis += 2 * YEAR_MILLIS;
        site.restart();
        assert_eq!(site.value("k"), Some(value!("present")));
        let versions = site.conflict("k").unwrap().versions;
        let flags: Vec<_> = versions.iter().map(|it| (&*it.host, it.is_clock_ahead, it.is_shown)).collect();
        assert_eq!(flags, [("c", true, false), ("a", false, true)]);
    }
}

#[test]
fn replica_that_is_a_year_behind_does_not_judge_the_conflicts_of_others() {
    let [mut a, mut b, mut behind] = sites(MergeType::LastWrite);
    behind.now_millis -= YEAR_MILLIS;
    a.put("k", 1);
    b.put("k", 2);
    converge([&mut behind, &mut a, &mut b]);
    assert_eq!(a.value("k"), Some(value!(2)));
    assert!(a.conflict("k").unwrap().versions.iter().all(|version| !version.is_clock_ahead));
}

#[test]
fn corrected_clock_stamps_writes_with_the_right_time_again() {
    let [mut a, mut b] = sites(MergeType::LastWrite);
    a.now_millis += YEAR_MILLIS;
    a.put("k", 1);
    b.pull_from(&a);
    a.now_millis -= YEAR_MILLIS;
    assert_eq!(a.put("k", 2).timestamp, a.now());
    b.pull_from(&a);
    assert_eq!((b.value("k"), b.conflict("k")), (Some(value!(2)), None));
}
