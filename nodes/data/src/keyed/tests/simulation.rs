//! Scores the rules for time: counts the wrong results of real nodes in a simulated plant. `--nocapture` shows the table.

use std::collections::BTreeMap;

use kailash_core::{Registry, Services, Value, testing::NodeTest, value};

use super::plant::{DURATION, Delivery, Dice, LIMIT, Plant, TROUBLES, Trouble};
use crate::keyed::testing::{DrivenStage, NOW};

const SEEDS: u64 = 3;
const WINDOW: i64 = 60;

/// A result that comes this many seconds after it could have been known is wrong too.
const OVERDUE: i64 = 60;

/// How much earlier the readings of a run are.
const AGE: i64 = 3650 * 86_400;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Job {
    SumByKey,
    SumOfAll,
    Heat,
    Silence,
}

impl Job {
    fn node(self, settings: &Value) -> (&'static str, Value) {
        let metrics = value!({"kg": {"op": "sum", "field": "kg"}});
        let (type_name, config) = match self {
            Self::SumByKey => ("Window", value!({"key": "k", "length": WINDOW, "metrics": metrics})),
            Self::SumOfAll => ("Window", value!({"length": WINDOW, "metrics": metrics})),
            Self::Heat => ("Alarm", value!({"key": "k", "when": "hot", "for": LIMIT})),
            Self::Silence => ("Alarm", value!({"key": "k", "silent": LIMIT})),
        };
        let mut config = config.into_map().unwrap();
        config.insert("time", "t");
        config.extend(settings.as_map().unwrap().clone());
        (type_name, config.into())
    }
}

/// The items of the first output. In a live plant, each has the second at which it came.
type Results = Vec<(Value, Option<i64>)>;

async fn live(plant: &Plant, job: Job, settings: &Value) -> Results {
    let (type_name, config) = job.node(settings);
    let sources = [("hall", true), ("cellar", true)];
    let last_source = plant.readings.iter().map(|reading| reading.source).max().unwrap();
    let mut driven = DrivenStage::merging(type_name, &config, &sources[..=last_source]).await;

    // All sensors fall silent when the plant stops.
    let end = if job == Job::Silence { DURATION } else { DURATION + 3 * OVERDUE };
    let mut results = Results::new();
    let mut readings = plant.readings.iter().peekable();
    for second in 0..end {
        driven.wait_until(second.cast_unsigned()).await;
        if second == plant.machine_step.0 {
            driven.set_clock_by(plant.machine_step.1);
        }
        if second == plant.outage.start {
            driven.cut_off(0);
        }
        if second == plant.outage.end {
            driven.release(0);
        }
        if plant.restarts.contains(&second) {
            driven.checkpoint();
            driven.crash().await;
        }

        while let Some(reading) = readings.next_if(|reading| reading.arrives <= second) {
            driven.process(reading.source, &[reading.item()]).await;
        }
        let emitted = driven.recording.items.drain(..).filter(|(port, _)| *port == 0);
        results.extend(emitted.map(|(_, item)| (item, Some(second))));
    }

    if job != Job::Silence {
        let rest = driven.finish().await.items.into_iter().filter(|(port, _)| *port == 0);
        results.extend(rest.map(|(_, item)| (item, Some(end))));
    }
    results
}

async fn results(plant: &Plant, job: Job, settings: &Value) -> Results {
    let (type_name, config) = job.node(settings);
    let items: Vec<Value> = plant.readings.iter().map(|reading| reading.item()).collect();
    match plant.delivery {
        Delivery::Live => live(plant, job, settings).await,
        Delivery::File => {
            let emitted = super::from_file(type_name, &config, &items).await.items;
            emitted.into_iter().filter(|(port, _)| *port == 0).map(|(_, item)| (item, None)).collect()
        }
        Delivery::Run => {
            let mut registry = Registry::new();
            crate::register(&mut registry).unwrap();
            let node = NodeTest::from_registry(&registry, type_name, config, &Services::default(), &[]);
            // A run reads the clock of the real machine, for which these times must be past.
            let past = |item| {
                crate::keyed::with_fields(Value::clone(item), [("t", (number(item, "t") - AGE).into())])
            };
            let data: Value = items.iter().map(past).collect();
            let outputs = node.unwrap().run(value!({"data": data})).await.unwrap();
            let first = outputs.get("windows").or(outputs.get("raised")).unwrap();
            first.as_list().unwrap().iter().map(|item| (item.clone(), None)).collect()
        }
    }
}

fn number(item: &Value, field: &str) -> i64 {
    item.get(field).and_then(Value::as_i64).unwrap_or(0)
}

/// Counts the readings that are missing from their sums, and the windows that are repeated or overdue.
fn wrong_sums(plant: &Plant, job: Job, results: &Results) -> usize {
    let mut expected = BTreeMap::new();
    for reading in plant.readings.iter().filter(|reading| !reading.is_stray) {
        let key = if job == Job::SumByKey { reading.sensor.try_into().unwrap() } else { 0 };
        let rest = WINDOW - reading.stated.rem_euclid(WINDOW);
        let (kg, known_at) = expected.entry((key, reading.stated + rest)).or_insert((0, 0));
        *kg += 1;

        let ends_at = reading.taken + rest;
        let is_cut_off = plant.outage.contains(&(ends_at + OVERDUE)) || plant.outage.contains(&ends_at);
        *known_at = reading.arrives.max(if is_cut_off { plant.outage.end } else { ends_at }).max(*known_at);
    }

    let origin = if plant.delivery == Delivery::Run { NOW - AGE } else { NOW };
    let mut wrong = 0;
    for (window, came_at) in results.iter().filter(|(window, _)| number(window, "kg") > 0) {
        let end: jiff::Timestamp = window.get("end").unwrap().as_str().unwrap().parse().unwrap();
        match expected.remove(&(number(window, "k"), end.as_second() - origin)) {
            Some((kg, known_at)) => {
                wrong += kg - number(window, "kg") + i64::from(*came_at > Some(known_at + OVERDUE));
            }
            None => wrong += 1,
        }
    }
    (wrong + expected.values().map(|(kg, _)| kg).sum::<i64>()).try_into().unwrap()
}

/// Counts the alarms that are false, repeated or missing.
fn wrong_alarms(plant: &Plant, job: Job, results: &Results) -> usize {
    let mut expected = plant.long_heats.clone();
    if job == Job::Silence {
        expected = Plant::SILENT.map(|sensor| (sensor, 0)).to_vec();
    }

    let mut wrong = 0;
    for (alarm, _) in results {
        let sensor = usize::try_from(number(alarm, "key")).unwrap();
        let cycle = if job == Job::Heat { number(alarm, "cycle") } else { 0 };
        match expected.iter().position(|alarm| *alarm == (sensor, cycle)) {
            Some(position) => drop(expected.swap_remove(position)),
            None => wrong += 1,
        }
    }
    wrong + expected.len()
}

async fn score((delivery, trouble): (Delivery, Trouble), job: Job, settings: &Value) -> usize {
    let mut wrong = 0;
    for seed in 1..=SEEDS {
        let mut dice = Dice(seed);
        let mut plant = Plant::new(&mut dice);
        plant.delivery = delivery;
        trouble(&mut plant, &mut dice);
        plant.readings.sort_by_key(|reading| (reading.arrives, reading.sensor, reading.taken));

        let results = results(&plant, job, settings).await;
        wrong += match job {
            Job::SumByKey | Job::SumOfAll => wrong_sums(&plant, job, &results),
            Job::Heat | Job::Silence => wrong_alarms(&plant, job, &results),
        };
    }
    wrong
}

/// Returns the number of wrong results of `job` in all troubles.
async fn total(job: Job, settings: Value) -> usize {
    let mut total = 0;
    let mut table = format!("{job:?} with {}", settings.to_json().unwrap());
    for (name, delivery, trouble) in TROUBLES {
        let wrong = score((delivery, trouble), job, &settings).await;
        total += wrong;
        if wrong > 0 {
            table = format!("{table}\n  {wrong:>4} {name}");
        }
    }
    println!("{table}\n  {total:>4} in all");
    total
}

#[tokio::test]
async fn windows_keep_their_score() {
    let by_key = total(Job::SumByKey, value!({})).await;
    let stated = total(Job::SumByKey, value!({"close_by": "key"})).await;
    let without_key = total(Job::SumOfAll, value!({})).await;

    assert_eq!(by_key, 162);
    assert_eq!(stated, 162);
    assert_eq!(without_key, 2845);
}

#[tokio::test]
async fn alarms_keep_their_score() {
    let heat = total(Job::Heat, value!({})).await;
    let silence = total(Job::Silence, value!({})).await;

    assert_eq!(heat, 12);
    assert_eq!(silence, 27);
}
