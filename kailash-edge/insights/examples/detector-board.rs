//! Runs the anomaly detector with other constants, for `tests/checks/accuracy/detection/tune.py`.
//!
//! Each line of stdin is a [`Request`] as JSON, and gets one line of JSON.

use std::{
    collections::BTreeMap,
    error::Error,
    io::{Write, stdin, stdout},
};

use kailash_insights::anomaly::{
    Detector, DetectorQuality, DetectorSettings,
    ordinary::{Generator, KINDS, SAMPLING_SECONDS},
};
use serde::Deserialize;
use serde_json::{Map, Value, json};

/// The kinds whose noise has a standard deviation of 1, and the spike that is tried on them.
const SPIKED_KINDS: [&str; 5] = ["gaussian", "daily", "weekly", "working days", "drift"];
const SPIKE: f64 = 10.0;

type Series = Vec<(i64, f64)>;

#[derive(Deserialize)]
struct Request {
    /// Replaces the series of earlier requests.
    series: Option<Vec<Series>>,
    grade: DetectorQuality,
    /// Those that differ from the built-in ones.
    constants: Map<String, Value>,
    /// The length of each generated series, and the seeds for each kind and sampling rate.
    values: usize,
    seeds: Vec<u64>,
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut board = Vec::new();
    for line in stdin().lines() {
        let Request { series, grade, constants, values, seeds } = serde_json::from_str(&line?)?;
        board = series.unwrap_or(board);
        let mut settings = DetectorSettings::default();
        let mut tuning = serde_json::to_value(settings.tuning_mut())?;
        constants.into_iter().for_each(|(name, value)| tuning[name] = value);
        *settings.tuning_mut() = serde_json::from_value(tuning)?;

        let alarm_rows = |detector: &mut Detector, series: &[(i64, f64)]| -> Vec<usize> {
            let rows = series.iter().enumerate();
            rows.filter_map(|(row, (at, value))| detector.assess(*at, *value, &settings).alarm.map(|_| row))
                .collect()
        };
        let alarms: Vec<_> =
            board.iter().map(|series| alarm_rows(&mut Detector::new(grade), series)).collect();
        let mut ordinary = BTreeMap::<_, Vec<_>>::new();
        let mut spikes = Vec::new();
        for (name, kind) in KINDS {
            for mut series in seeds
                .iter()
                .flat_map(|seed| SAMPLING_SECONDS.map(|sampling| Generator::new(kind, sampling, *seed)))
            {
                let mut detector = Detector::new(grade);
                let readings: Series = series.by_ref().take(values).collect();
                ordinary.entry(name).or_default().push(alarm_rows(&mut detector, &readings));
                if let Some((at, value)) = series.next().filter(|_| SPIKED_KINDS.contains(&name)) {
                    spikes.push(detector.assess(at, value + SPIKE, &settings).alarm.is_some());
                }
            }
        }
        writeln!(stdout(), "{}", json!({"alarms": alarms, "ordinary": ordinary, "spikes": spikes}))?;
    }
    Ok(())
}
