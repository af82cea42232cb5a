//! The scoreboard for scaling: plays recorded demand to the scaler and to simple rivals, strictly online.
//!
//! `scaling-board [--learn 0.3] [--strategy hybrid] [--without-regression] FILE.csv...`, each with `timestamp,value`.
//! Demand is scaled so that its mean in the first part, which nobody is judged on, is ten units. Capacity comes in
//! whole units and is there five minutes after it was asked for.
//!
//! The rivals: a reactive scaler (up above 0.8, down below 0.3 utilisation, back to the middle), a tight one (the same,
//! but back to 0.8), and the same time yesterday plus a quarter.

use std::error::Error;
use std::io::{Write, stdout};
use std::time::{Duration, Instant};

use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use kailash_insights::allocate::ResourceKey;
use kailash_insights::allocate::scaling::{Horizon, Scaler, ScalerSettings, Strategy, pinball};

const STEP_MINUTES: f64 = 5.0;
const JUDGED: [f64; 3] = [0.1, 0.5, 0.9];
const HORIZONS: [(Horizon, usize); 2] = [(Horizon::Immediate, 1), (Horizon::Medium, 12)];
const SCALERS: [&str; 4] = ["kailash", "reactive", "tight", "yesterday"];

/// Minutes with more demand than capacity, and capacity times hours.
#[derive(Clone, Copy, Default)]
struct Bill {
    short_minutes: f64,
    capacity_hours: f64,
}

/// Pinball losses of ours, of yesterday's value with the same kind of quantiles, and of the plain value.
type Losses = [[[f64; 3]; JUDGED.len()]; HORIZONS.len()];

/// The bills, the losses, and how long each record and decision took.
type Judgement = ([Bill; 4], Losses, Vec<Duration>);

struct Options {
    learn: f64,
    strategy: Strategy,
    settings: ScalerSettings,
    files: Vec<String>,
}

fn options() -> Result<Options, Box<dyn Error>> {
    let mut options = Options {
        learn: 0.3,
        strategy: Strategy::Hybrid,
        settings: ScalerSettings::default(),
        files: Vec::new(),
    };
    let mut arguments = std::env::args().skip(1);
    while let Some(argument) = arguments.next() {
        match argument.as_str() {
            "--learn" => options.learn = arguments.next().ok_or("--learn needs a part")?.parse()?,
            "--strategy" => {
                options.strategy = match arguments.next().as_deref() {
                    Some("reactive") => Strategy::Reactive,
                    Some("predictive") => Strategy::Predictive,
                    Some("scheduled") => Strategy::Scheduled,
                    Some("hybrid") => Strategy::Hybrid,
                    Some("aggressive") => Strategy::Aggressive,
                    Some("conservative") => Strategy::Conservative,
                    other => return Err(format!("no strategy `{}`", other.unwrap_or_default()).into()),
                }
            }
            "--without-regression" => options.settings.regression = false,
            _ => options.files.push(argument),
        }
    }
    Ok(options)
}

/// Reads demand on a grid of five minutes: several values of one step averaged, gaps filled with the last value.
fn read(path: &str) -> Result<Vec<(i64, f64)>, Box<dyn Error>> {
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

fn reactive(demand: f64, capacity: f64, aim: f64) -> f64 {
    if (0.3 * capacity..=0.8 * capacity).contains(&demand) {
        capacity
    } else {
        (demand / aim).ceil().max(1.0)
    }
}

fn judge(series: &[(i64, f64)], options: &Options) -> Result<Judgement, Box<dyn Error>> {
    let learnt = (series.len() as f64 * options.learn) as usize;
    let unit = series[..learnt].iter().map(|(_, value)| value).sum::<f64>() / learnt as f64 / 10.0;
    let demand: Vec<f64> = series.iter().map(|(_, value)| value / unit).collect();
    let key = ResourceKey::new("board", "demand")?;
    let mut scaler = Scaler::new(options.settings.clone())?;
    let mut capacities = [(demand[0] / 0.8).ceil().max(1.0); 4];
    let mut bills = [Bill::default(); 4];
    let mut losses = Losses::default();
    let mut spent = Vec::with_capacity(series.len());
    for (now, (at, _)) in series.iter().enumerate() {
        let start = Instant::now();
        scaler.record_usage(&key, *at, demand[now], capacities[0])?;
        let ours = scaler.decide(&key, *at, options.strategy, Horizon::Immediate)?.recommended_capacity;
        spent.push(start.elapsed());
        if now >= learnt {
            for (bill, capacity) in bills.iter_mut().zip(capacities) {
                bill.short_minutes += if demand[now] > capacity { STEP_MINUTES } else { 0.0 };
                bill.capacity_hours += capacity * STEP_MINUTES / 60.0;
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
        for (place, (horizon, ahead)) in HORIZONS.into_iter().enumerate() {
            let Some(actual) = demand.get(now + ahead).copied().filter(|_| now + ahead >= learnt) else {
                continue;
            };
            let (mixed, naive) = (forecaster.forecast(horizon), forecaster.seasonal_naive(horizon));
            let plain = (now + ahead).checked_sub(288).map_or(demand[now], |same_time| demand[same_time]);
            for (level, losses) in JUDGED.into_iter().zip(&mut losses[place]) {
                let quantiles = [mixed.quantile(level), naive.quantile(level), plain];
                let count = (demand.len() - learnt) as f64;
                losses.iter_mut().zip(quantiles).for_each(|(loss, quantile)| {
                    *loss += pinball(actual, quantile, level) / count;
                });
            }
        }
    }
    Ok((bills, losses, spent))
}

fn main() -> Result<(), Box<dyn Error>> {
    let options = options()?;
    let mut out = stdout().lock();
    writeln!(
        out,
        "short minutes / capacity-hours{:12}{}",
        "",
        SCALERS.map(|name| format!("{name:>18}")).concat()
    )?;
    let mut total = [Bill::default(); 4];
    let mut wins = [0; 4];
    let mut rows = Vec::new();
    let mut times = Vec::new();
    for path in &options.files {
        let name = path.rsplit('/').next().unwrap_or(path);
        let series = read(path)?;
        let (bills, losses, spent) = judge(&series, &options)?;
        times.extend(spent);
        write!(out, "{name:42}")?;
        for (place, bill) in bills.iter().enumerate() {
            write!(out, "{:>9.0} /{:>7.0}", bill.short_minutes, bill.capacity_hours)?;
            total[place].short_minutes += bill.short_minutes;
            total[place].capacity_hours += bill.capacity_hours;
            let fewer = bills[0].short_minutes < bill.short_minutes
                || (bills[0].short_minutes == 0.0 && bill.short_minutes == 0.0);
            wins[place] += u32::from(fewer && bills[0].capacity_hours <= bill.capacity_hours);
        }
        writeln!(out)?;
        rows.push((name, losses));
    }
    write!(out, "{:42}", "total")?;
    for bill in total {
        write!(out, "{:>9.0} /{:>7.0}", bill.short_minutes, bill.capacity_hours)?;
    }
    writeln!(out, "\n{:42}{:18}{:>18}{:>18}{:>18}", "series won on both", "", wins[1], wins[2], wins[3])?;

    writeln!(out, "\npinball loss in units: ours, yesterday with such quantiles, yesterday plain")?;
    writeln!(out, "{:42}{:^78}{:^78}", "", "5 minutes ahead: 0.1, 0.5, 0.9", "1 hour ahead: 0.1, 0.5, 0.9")?;
    let mut ratios = [[[0.0; 2]; JUDGED.len()]; HORIZONS.len()];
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
    let [usual, mean] = [
        times.get(times.len() / 2).copied().unwrap_or_default(),
        times.iter().sum::<Duration>() / times.len().max(1) as u32,
    ];
    writeln!(
        out,
        "\na record that closes a step, and a decision: {usual:.1?} usually, {mean:.1?} with refits"
    )?;
    Ok(())
}
