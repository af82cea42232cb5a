//! Load generation with `wrk`, against one candidate at a time.

use std::{
    fs,
    io::{BufRead, BufReader},
    process::{Child, Command, Stdio},
};

use crate::{
    BenchResult,
    candidates::{NAMES, target},
    median,
};

/// Number of concurrent connections.
const CONNECTIONS: &str = "64";

/// Maximum CPU time of a durable run, as a multiple of an echo request. This keeps it near a tenth of Restate's.
const MAX_DURABLE_COST: f64 = 10.0;

/// One round of one candidate.
struct RoundStats {
    rate: f64,
    p50_us: f64,
    p99_us: f64,
    /// Server CPU time per request.
    cpu_us: f64,
}

/// Runs the rounds and prints the table.
pub(crate) fn compare(options: &[&str]) -> BenchResult {
    let option = |name: &str, default: u32| -> BenchResult<u32> {
        match options.iter().position(|option| *option == name) {
            Some(index) => Ok(options.get(index + 1).ok_or("an option needs a value")?.parse()?),
            None => Ok(default),
        }
    };
    let seconds = option("--seconds", 3)?;
    let rounds = option("--rounds", 5)?;
    let mut all = NAMES.map(|_| Vec::new());
    for _ in 0..rounds {
        for (name, measured) in NAMES.iter().zip(&mut all) {
            measured.push(run_round(name, seconds)?);
        }
    }
    let median_of = |rounds: &[RoundStats], metric: fn(&RoundStats) -> f64| {
        median(&mut rounds.iter().map(metric).collect::<Vec<_>>())
    };
    println!("{CONNECTIONS} connections, {rounds} rounds of {seconds} s\n");
    println!("| server | requests/s | of echo | p50 | p99 | CPU per request |\n|---|---|---|---|---|---|");
    let [echo, _, journalled] = &all;
    for (name, measured) in NAMES.iter().zip(&all) {
        let rate = median_of(measured, |round| round.rate);
        println!(
            "| {name} | {rate:.0} | {:.0} % | {:.2} ms | {:.2} ms | {:.0} µs |",
            100.0 * rate / median_of(echo, |round| round.rate),
            median_of(measured, |round| round.p50_us) / 1e3,
            median_of(measured, |round| round.p99_us) / 1e3,
            median_of(measured, |round| round.cpu_us),
        );
    }
    let cost = median_of(journalled, |round| round.cpu_us) / median_of(echo, |round| round.cpu_us);
    let verdict = if cost <= MAX_DURABLE_COST { "within" } else { "REGRESSION: over" };
    println!("\na durable run costs {cost:.1} echoes of CPU: {verdict} the limit of {MAX_DURABLE_COST}");
    Ok(())
}

/// The CPU time that process `pid` has used, in µs.
fn cpu_us(pid: u32) -> BenchResult<f64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // Fields 14 and 15 of proc(5), in ticks of 10 ms. Field 2, the name, may contain spaces.
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    Ok(fields.skip(11).take(2).map(str::parse::<f64>).sum::<Result<f64, _>>()? * 1e4)
}

fn run_round(name: &str, seconds: u32) -> BenchResult<RoundStats> {
    let folder = tempfile::tempdir()?;
    let (mut server, address) = start(&["candidate", name, &folder.path().display().to_string()])?;
    let (path, body) = target(name);
    let script = folder.path().join("request.lua");
    let lua = format!(
        "wrk.method = 'POST'\nwrk.headers['Content-Type'] = 'application/json'\nwrk.body = '{body}'\n"
    );
    fs::write(&script, lua)?;
    let cpu_before = cpu_us(server.id())?;
    let wrk = Command::new("wrk")
        .args(["-t1", "-c", CONNECTIONS, "-d", &format!("{seconds}s"), "--latency", "-s"])
        .arg(&script)
        .arg(format!("http://{address}{path}"))
        .output();
    let cpu = cpu_us(server.id())? - cpu_before;
    drop(server.stdin.take());
    server.wait()?;
    let output = wrk.map_err(|error| format!("wrk: {error}; install the package `wrk`"))?;
    let text = String::from_utf8(output.stdout)?;
    if text.contains("Non-2xx") || !output.status.success() {
        return Err(format!("the load test of {name} failed:\n{text}").into());
    }
    let after = |label: &str| {
        text.lines()
            .find_map(|line| line.trim().strip_prefix(label))
            .map(str::trim)
            .ok_or("the output of wrk is incomplete")
    };
    let requests = text.lines().find_map(|line| Some(line.split_once(" requests in ")?.0.trim()));
    Ok(RoundStats {
        rate: after("Requests/sec:")?.parse()?,
        p50_us: micros(after("50%")?)?,
        p99_us: micros(after("99%")?)?,
        cpu_us: cpu / requests.ok_or("wrk did not count its requests")?.parse::<f64>()?,
    })
}

/// Starts this program as another process and reads the address that it prints.
pub(crate) fn start(arguments: &[&str]) -> BenchResult<(Child, String)> {
    let mut child = Command::new(std::env::current_exe()?)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut line = String::new();
    let out = child.stdout.take().ok_or("no stdout")?;
    BufReader::new(out).read_line(&mut line)?;
    Ok((child, line.trim().to_owned()))
}

fn micros(text: &str) -> BenchResult<f64> {
    let (number, unit) =
        text.split_at(text.find(|character: char| character.is_alphabetic()).ok_or("no unit")?);
    let scale = match unit {
        "us" => 1.0,
        "ms" => 1e3,
        _ => 1e6,
    };
    Ok(number.parse::<f64>()? * scale)
}
