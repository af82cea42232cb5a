//! Benchmark of distributed execution.
//!
//! Measures tasks per second and the latency from submission to result with 1, 2 and 4 workers. Compares them with a
//! bare round trip through Redis Streams and with Celery.
//!
//! ```sh
//! cargo bench -p kailash-runtime --features redis --bench distributed [-- --tasks N --rounds N --folder FOLDER]
//! ```
//! Needs `redis-server`. Celery is included if `python3` can import it and its Redis client (`pip install celery redis
//! packaging`). All cases use one Redis that syncs once per second. The journal is written to `FOLDER` (default: the
//! current folder; it must be on a disk).
#![expect(clippy::print_stdout, clippy::print_stderr, reason = "a benchmark prints its results")]

mod baseline;
mod celery;
mod node;
mod process;
mod runs;

use std::process::ExitCode;

use process::RedisProcess;

/// The result of a benchmark step.
type BenchResult<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The command-line options.
struct BenchOptions {
    tasks: usize,
    rounds: usize,
    folder: std::path::PathBuf,
}

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).filter(|word| word != "--bench").collect();
    let result = match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["worker", url] => node::run_worker(url),
        ref args => parse_options(args).and_then(|options| measure(&options)),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn parse_options(args: &[&str]) -> BenchResult<BenchOptions> {
    let mut options = BenchOptions { tasks: 10_000, rounds: 3, folder: ".".into() };
    for pair in args.chunks(2) {
        match pair {
            ["--tasks", count] => options.tasks = count.parse()?,
            ["--rounds", count] => options.rounds = count.parse()?,
            ["--folder", folder] => options.folder = folder.into(),
            _ => return Err(format!("`{}` is not a known option, or its value is missing", pair[0]).into()),
        }
    }
    Ok(options)
}

fn measure(options: &BenchOptions) -> BenchResult {
    let executor = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let redis = RedisProcess::start()?;
    println!("{} tasks, medians of {} rounds", options.tasks, options.rounds);
    println!("\n| case | tasks/s | p50, ms | p99, ms | CPU, µs per task |\n|---|---|---|---|---|");
    for batch in [1, 64] {
        let (rate, cpu) =
            median_of(options, || executor.block_on(baseline::measure(&redis, options.tasks, batch)))?;
        println!("| two bare round trips, {batch} at a time | {rate:.0} | | | {cpu:.0} |");
    }
    for workers in [1, 2, 4] {
        let running = process::spawn_workers(&redis, workers)?;
        let (rate, cpu) =
            median_of(options, || executor.block_on(runs::fan_out(&redis, &running, options.tasks)))?;
        for journal in [None, Some(&*options.folder)] {
            let (p50, p99) = executor.block_on(runs::single_task(&redis, journal))?;
            let suffix = if journal.is_some() { ", with a journal" } else { "" };
            let rate = if journal.is_some() { String::new() } else { format!("{rate:.0}") };
            let cpu = if journal.is_some() { String::new() } else { format!("{cpu:.0}") };
            println!("| Kailash, {workers} workers{suffix} | {rate} | {p50:.2} | {p99:.2} | {cpu} |");
        }
        if workers == 2 {
            let seconds = executor.block_on(runs::layered(&redis))?;
            println!(
                "| Kailash, a graph of 10,000 nodes in 100 layers, 2 workers | {:.0} | | | |",
                1e4 / seconds
            );
            let idle =
                running.first().map(process::WorkerProcess::resident_mb).transpose()?.unwrap_or(f64::NAN);
            println!("\nmemory of a worker: {idle:.1} MB\n\n| | | | | |\n|---|---|---|---|---|");
        }
    }
    match celery::measure(&redis)? {
        Some((rate, p50, p99)) => println!("| Celery, 1 worker | {rate:.0} | {p50:.2} | {p99:.2} | |"),
        None => println!("\nCelery is not installed: `pip install celery redis packaging`"),
    }
    Ok(())
}

/// Returns the medians of both measurements over the configured number of rounds.
fn median_of(
    options: &BenchOptions,
    mut measure: impl FnMut() -> BenchResult<(f64, f64)>,
) -> BenchResult<(f64, f64)> {
    let measured = (0..options.rounds).map(|_| measure()).collect::<BenchResult<Vec<_>>>()?;
    let (mut rates, mut costs): (Vec<_>, Vec<_>) = measured.into_iter().unzip();
    Ok((quantile(&mut rates, 0.5), quantile(&mut costs, 0.5)))
}

/// Returns the `fraction` quantile of `values`.
fn quantile(values: &mut [f64], fraction: f64) -> f64 {
    values.sort_by(f64::total_cmp);
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        clippy::cast_precision_loss,
        reason = "few values"
    )]
    let index = ((values.len() - 1) as f64 * fraction) as usize;
    values[index]
}
