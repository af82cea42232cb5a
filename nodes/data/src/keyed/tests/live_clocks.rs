//! Clocks that are a little off or get set, and sensors that hold their items back, while items come as they are sent.

use kailash_core::{Value, value};

use super::{by_all, item, keyed, of_key, types_with_event_time};
use crate::keyed::testing::{DrivenStage, NOW, Recording};

const DAY: i64 = 86_400;

/// Sends an item of each of the keys `x`, `a` and `b` every five seconds for five minutes, with a crash now and then. The
/// clock of `x` is off by what `skew` returns for the second. All keys are hot for forty seconds of each minute.
async fn live(type_name: &str, config: &Value, skew: impl Fn(i64) -> i64) -> DrivenStage {
    let mut driven = DrivenStage::start(type_name, config).await;
    for second in (0..300_i64).step_by(5) {
        driven.wait_until(second.cast_unsigned()).await;
        let value = if second % 60 < 40 { 90 } else { 20 };
        for (key, skew) in [("x", skew(second)), ("a", 0), ("b", 0)] {
            driven.process(0, &[item(key, NOW + second + skew, value)]).await;
        }

        driven.checkpoint();
        if second % 35 == 30 {
            driven.crash().await;
        }
    }
    driven
}

#[tokio::test]
async fn a_clock_that_is_a_little_ahead_changes_nothing_for_other_keys() {
    type Skew = fn(i64) -> i64;
    let skews: [(&str, Skew); 4] = [
        ("once", |second| if second == 100 { 55 } else { 0 }),
        ("from the start", |_| 50),
        ("after a step", |second| if second >= 100 { 50 } else { 0 }),
        ("by drifting", |second| 30 + second / 2),
    ];
    for (type_name, config) in types_with_event_time() {
        let expected = live(type_name, &config, |_| 0).await.finish().await;
        for (name, skew) in skews {
            let actual = live(type_name, &config, skew).await.finish().await;
            assert_eq!(of_key(&actual, "a"), of_key(&expected, "a"), "{type_name} {config}, {name}");
        }
    }
}

/// Returns the types that would raise an alarm if more time passed than really does in [`live`].
fn alarms() -> [(&'static str, Value); 3] {
    let rule = value!([{"rule": "hot", "field": "v", "limit": 80, "for": 45}]);
    [
        ("Alarm", keyed(value!({"when": "v > 80", "for": 45}))),
        ("Alarm", keyed(value!({"silent": 30}))),
        ("Rules", keyed(value!({"table": rule}))),
    ]
}

#[tokio::test]
async fn a_key_continues_when_its_clock_is_right_again() {
    // The second at which the clock is wrong first, that at which it is right again, and its lead.
    for (from, until, lead) in [(70, 75, 40), (70, 75, 600), (0, 5, 120), (0, 70, 600), (70, 140, 40)] {
        for (type_name, config) in alarms() {
            let skew = |second| if (from..until).contains(&second) { lead } else { 0 };
            let driven = live(type_name, &config, skew).await;

            assert_eq!(driven.recording.items, [], "{type_name} {config} {from} {lead}");
            assert_eq!(driven.warnings("state.old"), [""; 0], "{type_name} {config} {from} {lead}");
        }
    }
}

#[tokio::test]
async fn one_item_that_is_ahead_closes_no_window_of_its_own_key() {
    for lead in [40, 600] {
        let config = keyed(value!({"length": 10, "close_by": "key", "idle": 30}));
        let driven = live("Window", &config, |second| if second == 70 { lead } else { 0 }).await;
        assert_eq!(driven.recording.fields(1, &["t"]), value!([]), "{lead}");
    }
}

#[tokio::test]
async fn items_that_run_faster_than_the_clock_close_their_windows() {
    let key_names: [fn(i64) -> String; 3] =
        [|_| "a".into(), |step| format!("line{}", step % 3), |step| format!("order{step}")];
    for key_name in key_names {
        let items: Vec<Value> = (0..=65).map(|step| item(&key_name(step), NOW + 10 * step, 1)).collect();
        let mut driven = DrivenStage::start("Window", &by_all(value!({"length": 600}))).await;
        driven.process(0, &items).await;

        let counts = driven.recording.items.iter().map(|(_, window)| window.get("count").unwrap().as_i64());
        assert_eq!(counts.sum::<Option<i64>>(), Some(60), "{}", key_name(0));
    }
}

#[tokio::test]
async fn windows_close_on_time_if_the_machine_is_a_little_behind_all_keys() {
    let mut driven = DrivenStage::start("Window", &by_all(value!({"length": 90}))).await;
    driven.set_clock_by(-90);
    for second in 0..=90_i64 {
        driven.wait_until(second.cast_unsigned()).await;
        driven.process(0, &[item("ahead", NOW + second + 20, 1), item("a", NOW + second, 1)]).await;
    }
    assert_eq!(driven.recording.fields(0, &["k", "count"]), value!([["a", 90], ["ahead", 70]]));
}

#[tokio::test]
async fn a_clock_that_is_set_forward_to_the_right_time_raises_nothing() {
    for (type_name, config) in alarms() {
        // The second of these follows a crash.
        for (behind, set_at) in [(NOW, 5), (600, 70), (25, 80)] {
            let driven = live(type_name, &config, |second| if second < set_at { -behind } else { 0 }).await;
            assert_eq!(driven.recording.items, [], "{type_name} {config} {behind}");
            assert_eq!(driven.warnings("state.clock").len(), 1, "{type_name} {config} {behind}");
        }
    }
}

#[tokio::test]
async fn an_item_that_has_waited_shows_no_clock_that_is_behind() {
    let mut driven = DrivenStage::start("Changes", &keyed(value!({"value": "v"}))).await;
    for (sent, taken) in [(0, 0), (400, 480), (900, 900)] {
        driven.wait_until(taken).await;
        driven.process(0, &[item("a", NOW + sent, sent)]).await;
    }
    assert_eq!(driven.recording.fields(0, &["seconds"]), value!([[null], [400], [500]]));
}

#[tokio::test]
async fn a_duration_continues_across_the_correction_of_its_clock() {
    let config = keyed(value!({"when": "v > 80", "for": 30}));
    let driven = live("Alarm", &config, |second| if second < 20 { -600 } else { 0 }).await;

    let (_, first) = &of_key(&driven.recording, "x")[0];
    assert_eq!(first.get("since"), Some(&value!("2030-01-01T00:00:00Z")));
    assert_eq!(first.get("seconds"), Some(&value!(30)));
}

/// Sends an item of three keys every five seconds, except that they hold those from 20 s to 120 s back, and then send them
/// one after another, a second apart. `is_seen` tells whether the flow loses its broker meanwhile.
async fn with_queues(type_name: &str, config: &Value, is_seen: bool) -> Recording {
    let mut driven = DrivenStage::start(type_name, config).await;
    let reading = |key, second: i64| item(key, NOW + second, if second < 25 { 90 } else { 20 });
    for second in (0..20_i64).step_by(5) {
        driven.wait_until(second.cast_unsigned()).await;
        driven.process(0, &["a", "b", "c"].map(|key| reading(key, second))).await;
    }

    if is_seen {
        driven.cut_off(0);
    }
    driven.wait_until(120).await;
    driven.release(0);
    for (key, second) in [("a", 121), ("b", 122), ("c", 123)] {
        let queue: Vec<Value> = (20..=120).step_by(5).map(|second| reading(key, second)).collect();
        driven.process(0, &queue).await;
        driven.wait_until(second).await;
    }
    driven.finish().await
}

#[tokio::test]
async fn sensors_may_send_their_queues_one_after_another() {
    let rule = value!([{"rule": "hot", "field": "v", "limit": 80, "for": 45}]);
    for (type_name, config) in [
        ("Alarm", value!({"when": "v > 80", "for": 45})),
        ("Alarm", value!({"silent": 45})),
        ("Rules", value!({"table": rule})),
        ("Throttle", value!({"quiet": 45})),
        ("Window", value!({"length": 30, "close_by": "key"})),
    ] {
        let config = keyed(config);
        let mut with_idle = config.clone().into_map().unwrap();
        with_idle.insert("idle", 120);

        for (config, is_seen) in [(config, true), (with_idle.into(), false)] {
            let recording = with_queues(type_name, &config, is_seen).await;
            match type_name {
                "Window" => assert_eq!(recording.fields(1, &["t"]), value!([]), "{config}"),
                "Throttle" => assert_eq!(recording.items.len(), 3, "{config}"),
                _ => assert_eq!(recording.items, [], "{type_name} {config}"),
            }
        }
    }
}

#[tokio::test]
async fn idle_delays_an_alarm_and_does_not_change_it() {
    let config = keyed(value!({"silent": 10, "idle": 60}));
    let expected = value!([["dead", 10]]);

    let mut driven = DrivenStage::start("Alarm", &config).await;
    driven.process(0, &[item("dead", NOW, 1)]).await;
    driven.wait_until(59).await;
    assert_eq!(driven.recording.items, []);
    driven.wait_until(61).await;
    assert_eq!(driven.recording.fields(0, &["key", "seconds"]), expected);

    let mut items = vec![item("dead", 0, 1)];
    items.extend((0..5).map(|step| item("alive", 5 * step, 1)));
    let ended = super::from_file("Alarm", &config, &items).await;
    assert_eq!(ended.fields(0, &["key", "seconds"]), expected);
}

#[tokio::test]
async fn results_that_wait_for_an_unreachable_broker_are_reported() {
    for (type_name, config) in types_with_event_time() {
        let mut driven = DrivenStage::merging(type_name, &config, &[("hall", true), ("cellar", true)]).await;
        driven.cut_off(1);
        driven.wait_until(1).await;
        driven.process(0, &[item("dead", NOW, 90), item("dead", NOW + 1, 91)]).await;
        for second in 1..130 {
            driven.wait_until(second).await;
            driven.process(0, &[item("alive", NOW + second.cast_signed(), 20)]).await;
        }

        let warnings = driven.warnings("state.waiting");
        assert!(warnings.first().is_some_and(|text| text.contains("`cellar`,")), "{type_name} {config}");
    }
}

#[tokio::test]
async fn items_pass_while_the_clock_of_the_machine_is_far_behind() {
    for behind in [3 * DAY, NOW] {
        for (type_name, config) in types_with_event_time() {
            let mut driven = DrivenStage::start(type_name, &config).await;
            driven.set_clock_by(-behind - 3600);
            driven.process(0, &[item("a", NOW - behind - 3600, 90)]).await;
            driven.checkpoint();

            // The machine was off, and starts with the time at which it was turned off.
            driven.crash().await;
            driven.process(0, &[item("a", NOW, 90), item("b", NOW, 90), item("a", NOW + 5, 90)]).await;
            assert_eq!(driven.recording.errors, Vec::<String>::new(), "{type_name} {config} {behind}");
        }
    }
}

#[tokio::test]
async fn an_item_fails_that_is_days_ahead_of_a_clock_which_other_items_bear_out() {
    for (type_name, config) in types_with_event_time() {
        let mut driven = DrivenStage::start(type_name, &config).await;
        driven.process(0, &[item("a", NOW, 90), item("b", NOW + 2 * DAY, 90)]).await;
        assert_eq!(driven.recording.errors, ["state.time"], "{type_name} {config}");
    }
}
