//! Accuracy benchmark for scaling: replays recorded demand to the scaler and to simple baselines, strictly online.
//!
//! Usage: `scaling-board [--learn 0.3] [--strategy hybrid] [--without-regression] FILE.csv...`. Each file has the
//! columns `timestamp,value`. The first part of a series is for training and is not scored. Demand is normalized to a
//! mean of ten units in that part. Capacity is provided in whole units, five minutes after it is requested.
//!
//! There are three baselines. `reactive` scales up above 0.8 and down below 0.3 utilization, back to the midpoint.
//! `tight` has the same thresholds, but returns to 0.8. `yesterday` provides the demand at the same time yesterday plus
//! a quarter.

use std::error::Error;
use std::io::{Write, stdout};
use std::time::{Duration, Instant};

use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use kailash_insights::resources::ResourceKey;
use kailash_insights::resources::scaling::{Horizon, Scaler, ScalerSettings, Strategy, pinball};

const STEP_MINUTES: f64 = 5.0;
const SCORED_LEVELS: [f64; 3] = [0.1, 0.5, 0.9];
const HORIZONS: [(Horizon, usize); 2] = [(Horizon::Immediate, 1), (Horizon::Medium, 12)];
const SCALERS: [&str; 4] = ["kailash", "reactive", "tight", "yesterday"];

/// The minutes in which demand exceeded capacity, and the capacity-hours provided.
#[derive(Clone, Copy, Default)]
struct ScalerCost {
    short_minutes: f64,
    capacity_hours: f64,
}

/// Pinball losses of the scaler, of the seasonal naive forecast with tracked quantiles, and of yesterday's raw value.
type PinballLosses = [[[f64; 3]; SCORED_LEVELS.len()]; HORIZONS.len()];

/// The cost of each scaler, the losses, and the duration of each record-and-decide step.
type SeriesResult = ([ScalerCost; 4], PinballLosses, Vec<Duration>);

struct BenchmarkOptions {
    training_fraction: f64,
    strategy: Strategy,
    settings: ScalerSettings,
    files: Vec<String>,
}

fn parse_options() -> Result<BenchmarkOptions, Box<dyn Error>> {
    let mut options = BenchmarkOptions {
        training_fraction: 0.3,
        strategy: Strategy::Hybrid,
        settings: ScalerSettings::default(),
        files: Vec::new(),
    };
    let mut arguments = std::env::args().skip(1);
    while let Some(argument) = arguments.next() {
        match argument.as_str() {
            "--learn" => {
                options.training_fraction = arguments.next().ok_or("--learn needs a fraction")?.parse()?;
            }
            "--strategy" => {
                options.strategy = match arguments.next().as_deref() {
                    Some("reactive") => Strategy::Reactive,
                    Some("predictive") => Strategy::Predictive,
                    Some("scheduled") => Strategy::Scheduled,
                    Some("hybrid") => Strategy::Hybrid,
                    Some("aggressive") => Strategy::Aggressive,
                    Some("conservative") => Strategy::Conservative,
                    other => return Err(format!("unknown strategy `{}`", other.unwrap_or_default()).into()),
                }
            }
            "--without-regression" => options.settings.regression = false,
            _ => options.files.push(argument),
        }
    }
    Ok(options)
}

/// Reads demand onto a five-minute grid. Averages the values within a step and fills gaps with the previous value.
fn read_series(path: &str) -> Result<Vec<(i64, f64)>, Box<dyn Error>> {
    let mut steps: Vec<(i64, f64, f64)> = Vec::new();
    for line in std::fs::read_to_string(path)?.lines().skip(1) {
        let (time, value) = line.split_once(',').ok_or("a line needs `timestamp,value`")?;
        let time: DateTime = time.trim().parse()?;
        let step = time.to_zoned_datetime(TimeZone::UTC)?.timestamp().as_second() / 300;
        let value: f64 = value.trim().parse()?;
        match steps.last().copied() {
            Some((last, sum, count)) if last == step => {
                let end = steps.len() - 1;
                steps[end] = (step, sum + value, count + 1.0);
            }
            Some((last, ..)) if last > step => {}
            Some((last, sum, count)) => {
                steps.extend((last + 1..step).map(|gap| (gap, sum / count, 1.0)));
                steps.push((step, value, 1.0));
            }
            None => steps.push((step, value, 1.0)),
        }
    }
    Ok(steps.into_iter().map(|(step, sum, count)| (step * 300_000_000, sum / count)).collect())
}

fn reactive(demand: f64, capacity: f64, target: f64) -> f64 {
    if (0.3 * capacity..=0.8 * capacity).contains(&demand) {
        capacity
    } else {
        (demand / target).ceil().max(1.0)
    }
}

fn evaluate(series: &[(i64, f64)], options: &BenchmarkOptions) -> Result<SeriesResult, Box<dyn Error>> {
    let training_steps = (series.len() as f64 * options.training_fraction) as usize;
    let unit =
        series[..training_steps].iter().map(|(_, value)| value).sum::<f64>() / training_steps as f64 / 10.0;
    let demand: Vec<f64> = series.iter().map(|(_, value)| value / unit).collect();
    let key = ResourceKey::new("board", "demand")?;
    let mut scaler = Scaler::new(options.settings.clone())?;
    let mut capacities = [(demand[0] / 0.8).ceil().max(1.0); 4];
    let mut costs = [ScalerCost::default(); 4];
    let mut losses = PinballLosses::default();
    let mut durations = Vec::with_capacity(series.len());
    for (now, (at, _)) in series.iter().enumerate() {
        let start = Instant::now();
        scaler.record_usage(&key, *at, demand[now], capacities[0])?;
        let ours = scaler.decide(&key, *at, options.strategy, Horizon::Immediate)?.recommended_capacity;
        durations.push(start.elapsed());
        if now >= training_steps {
            for (cost, capacity) in costs.iter_mut().zip(capacities) {
                cost.short_minutes += if demand[now] > capacity { STEP_MINUTES } else { 0.0 };
                cost.capacity_hours += capacity * STEP_MINUTES / 60.0;
            }
        }
        let yesterday = (now + 1).checked_sub(288).map_or(demand[now], |same_time| demand[same_time]);
        capacities = [
            ours,
            reactive(demand[now], capacities[1], 0.55),
            reactive(demand[now], capacities[2], 0.8),
            (yesterday / 0.8).ceil().max(1.0),
        ];
        let forecaster = scaler.forecaster(&key).ok_or("no forecaster")?;
        for (index, (horizon, ahead)) in HORIZONS.into_iter().enumerate() {
            let Some(actual) = demand.get(now + ahead).copied().filter(|_| now + ahead >= training_steps)
            else {
                continue;
            };
            let mixed = forecaster.forecast(horizon);
            let naive = forecaster.seasonal_naive(horizon);
            let plain = (now + ahead).checked_sub(288).map_or(demand[now], |same_time| demand[same_time]);
            for (level, losses) in SCORED_LEVELS.into_iter().zip(&mut losses[index]) {
                let quantiles = [mixed.quantile(level), naive.quantile(level), plain];
                let count = (demand.len() - training_steps) as f64;
                losses.iter_mut().zip(quantiles).for_each(|(loss, quantile)| {
                    *loss += pinball(actual, quantile, level) / count;
                });
            }
        }
    }
    Ok((costs, losses, durations))
}

fn main() -> Result<(), Box<dyn Error>> {
    let options = parse_options()?;
    let mut out = stdout().lock();
    writeln!(
        out,
        "short minutes / capacity-hours{:12}{}",
        "",
        SCALERS.map(|name| format!("{name:>18}")).concat()
    )?;
    let mut total = [ScalerCost::default(); 4];
    let mut wins = [0; 4];
    let mut rows = Vec::new();
    let mut times = Vec::new();
    for path in &options.files {
        let name = path.rsplit('/').next().unwrap_or(path);
        let series = read_series(path)?;
        let (costs, losses, durations) = evaluate(&series, &options)?;
        times.extend(durations);
        write!(out, "{name:42}")?;
        for (index, cost) in costs.iter().enumerate() {
            write!(out, "{:>9.0} /{:>7.0}", cost.short_minutes, cost.capacity_hours)?;
            total[index].short_minutes += cost.short_minutes;
            total[index].capacity_hours += cost.capacity_hours;
            let fewer = costs[0].short_minutes < cost.short_minutes
                || (costs[0].short_minutes == 0.0 && cost.short_minutes == 0.0);
            wins[index] += u32::from(fewer && costs[0].capacity_hours <= cost.capacity_hours);
        }
        writeln!(out)?;
        rows.push((name, losses));
    }
    write!(out, "{:42}", "total")?;
    for cost in total {
        write!(out, "{:>9.0} /{:>7.0}", cost.short_minutes, cost.capacity_hours)?;
    }
    writeln!(out, "\n{:42}{:18}{:>18}{:>18}{:>18}", "series won on both", "", wins[1], wins[2], wins[3])?;

    writeln!(out, "\npinball loss in units: ours, yesterday with tracked quantiles, yesterday's raw value")?;
    writeln!(out, "{:42}{:^78}{:^78}", "", "5 minutes ahead: 0.1, 0.5, 0.9", "1 hour ahead: 0.1, 0.5, 0.9")?;
    let mut ratios = [[[0.0; 2]; SCORED_LEVELS.len()]; HORIZONS.len()];
    for (name, losses) in &rows {
        write!(out, "{name:42}")?;
        for (losses, ratios) in losses.iter().flatten().zip(ratios.iter_mut().flatten()) {
            let [ours, naive, plain] = losses;
            write!(out, "{ours:>8.3}{naive:>8.3}{plain:>8.3}  ")?;
            ratios[0] += (ours / naive).ln() / rows.len() as f64;
            ratios[1] += (ours / plain).ln() / rows.len() as f64;
        }
        writeln!(out)?;
    }
    write!(out, "{:42}", "geometric mean of ours against each")?;
    for [naive, plain] in ratios.iter().flatten() {
        write!(out, "{:8}{:>8.3}{:>8.3}  ", "", naive.exp(), plain.exp())?;
    }
    times.sort_unstable();
    let [median, mean] = [
        times.get(times.len() / 2).copied().unwrap_or_default(),
        times.iter().sum::<Duration>() / times.len().max(1) as u32,
    ];
    writeln!(out, "\ntime to close a step and decide: median {median:.1?}, mean {mean:.1?} with refits")?;
    Ok(())
}
