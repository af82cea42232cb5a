//! The operations of the cases on [`EdgeScheduler`].

use std::time::Duration;

use kailash::functions::{EdgeScheduler, ScheduleRule};
use serde_json::{Value, json};

use crate::functions::world::{World, input, outcome, seconds, text};

/// The interval of a case that names none.
const DEFAULT_INTERVAL_S: f64 = 60.0;

#[derive(Default)]
pub(crate) struct ScheduleOps(Option<EdgeScheduler>);

impl ScheduleOps {
    pub(crate) async fn run(&mut self, world: &World, op: &Value) -> Option<Value> {
        let scheduler = self.0.get_or_insert_with(|| EdgeScheduler::new(world.cluster.clone()));
        Some(match text(op, "op") {
            "schedule" => outcome(rule(world, op).map(|rule| {
                let rule = rule.with_max_runs(op["max_runs"].as_u64());
                scheduler.add_job(text(op, "job"), text(op, "function"), input(op), rule);
            })),
            "remove_job" => json!(scheduler.remove_job(text(op, "job"))),
            "tick" => json!(scheduler.tick().await),
            "due" => json!(scheduler.due_jobs()),
            "job" => json!(scheduler.job(text(op, "job")).map(|job| json!({
                "run_count": job.run_count, "enabled": job.is_enabled(), "exhausted": job.exhausted,
                "next_run": job.next_run.map(seconds), "last_run": job.last_run.map(seconds),
            }))),
            "schedule_summary" => json!(scheduler.summary()),
            _ => return None,
        })
    }
}

fn rule(world: &World, op: &Value) -> kailash::Result<ScheduleRule> {
    let every = Duration::from_secs_f64(op["interval_seconds"].as_f64().unwrap_or(DEFAULT_INTERVAL_S));
    match text(op, "type") {
        "once" => Ok(ScheduleRule::once(world.clock.now())),
        "interval" => ScheduleRule::interval(every),
        "cron_like" => ScheduleRule::cron(text(op, "expression"), "UTC"),
        other => panic!("unknown type of schedule `{other}`"),
    }
}
