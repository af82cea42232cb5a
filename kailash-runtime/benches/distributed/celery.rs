//! Celery as a comparison, if it is installed: one worker, with results in Redis.

use std::process::{Command, Stdio};

use crate::{BenchResult, process::RedisProcess};

/// The Python script: starts a worker, sends tasks, waits for their results and prints three numbers.
const SCRIPT: &str = include_str!("celery_bench.py");

/// Returns tasks per second, and p50 and p99 in ms. Returns `None` if Celery is not installed.
pub(crate) fn measure(redis: &RedisProcess) -> BenchResult<Option<(f64, f64, f64)>> {
    let import_status = Command::new("python3")
        .args(["-c", "import celery, redis, packaging"])
        .stderr(Stdio::null())
        .status();
    if !import_status.is_ok_and(|status| status.success()) {
        return Ok(None);
    }
    let folder = tempfile::tempdir()?;
    std::fs::write(folder.path().join("celery_bench.py"), SCRIPT)?;
    let output = Command::new("python3")
        .args(["celery_bench.py", &redis.url()])
        .env("BROKER", redis.url())
        .current_dir(folder.path())
        .stderr(Stdio::inherit())
        .output()?;
    let stdout = String::from_utf8(output.stdout)?;
    let numbers: Vec<f64> = stdout.split_whitespace().map(str::parse).collect::<Result<_, _>>()?;
    match numbers[..] {
        [rate, p50, p99] => Ok(Some((rate, p50, p99))),
        _ => Err(format!("unexpected output of the Celery script: `{stdout}`").into()),
    }
}
