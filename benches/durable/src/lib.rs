//! The callers of a contender in `benches/suite/durable.py`, which describes the protocol.

use std::{
    env, io,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use tokio::task::{JoinSet, spawn_blocking};

/// The arguments of a contender.
#[derive(Clone, Copy)]
pub struct Load {
    pub steps: u64,
    callers: u64,
    duration: Duration,
}

impl Load {
    pub fn from_arguments() -> Result<Self> {
        let argument = |position| -> Result<u64> {
            Ok(env::args().nth(position).context("pass STEPS CALLERS SECONDS")?.parse()?)
        };
        Ok(Self { steps: argument(1)?, callers: argument(2)?, duration: Duration::from_secs(argument(3)?) })
    }

    /// Calls `run` with a new id each time. It returns the number of steps that it has made.
    pub async fn apply<F>(self, run: impl Fn(String) -> F + Clone + Send + 'static) -> Result<()>
    where
        F: Future<Output = Result<u64>> + Send,
    {
        run("first".into()).await?;
        report_and_wait("ready".into()).await?;

        let deadline = Instant::now() + self.duration;
        let mut callers = JoinSet::new();
        for caller in 0..self.callers {
            let run = run.clone();
            callers.spawn(async move {
                let mut runs = 0_u64;
                while Instant::now() < deadline {
                    ensure!(run(format!("{caller}-{runs}")).await? == self.steps, "a wrong result");
                    runs += 1;
                }
                Ok(runs)
            });
        }
        let runs: u64 = callers.join_all().await.into_iter().sum::<Result<_>>()?;
        report_and_wait(runs.to_string()).await
    }
}

async fn report_and_wait(report: String) -> Result<()> {
    println!("bench: {report}");
    spawn_blocking(|| io::stdin().read_line(&mut String::new())).await??;
    Ok(())
}
