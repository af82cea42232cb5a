//! Runs the conformance cases of `cases.json` (see `README.md`), and tests what they leave open.

#![expect(clippy::unwrap_used, reason = "a test stops at a malformed case")]

mod beyond_cases;
mod bodies;
mod cache_ops;
mod function_ops;
mod health_ops;
mod matching;
mod mcp_ops;
mod mesh_ops;
mod node_ops;
mod plan_ops;
mod schedule_ops;
mod sync_ops;
mod world;

use serde_json::{Map, Value};

use crate::functions::world::{World, text};

/// The operations that use the real program, and therefore real time.
const PROGRAM_OPS: [&str; 3] = ["list_tools", "call_tool", "command"];

#[derive(Default)]
struct Interpreter {
    health: health_ops::HealthOps,
    plans: plan_ops::PlanOps,
    mesh: mesh_ops::MeshOps,
    schedules: schedule_ops::ScheduleOps,
    sync: sync_ops::SyncOps,
    cache: cache_ops::CacheOps,
    mcp: mcp_ops::McpOps,
}

impl Interpreter {
    async fn run(&mut self, world: &World, op: &Value) -> Value {
        macro_rules! first_of {
            ($($result:expr),* $(,)?) => { $(if let Some(result) = $result { return result; })* };
        }
        first_of!(
            node_ops::run(world, op),
            function_ops::run(world, op).await,
            self.health.run(world, op),
            self.plans.run(world, op).await,
            self.mesh.run(world, op).await,
            self.schedules.run(world, op).await,
            self.sync.run(world, op).await,
            self.cache.run(world, op).await,
            self.mcp.run(world, op).await,
        );
        panic!("unknown operation {op}")
    }
}

fn operations(case: &Value) -> &[Value] {
    case["given"].as_array().unwrap()
}

fn needs_program(case: &Value) -> bool {
    operations(case).iter().any(|op| PROGRAM_OPS.contains(&text(op, "op")))
}

/// Panics unless the case gives what it expects.
fn run_case(case: &Value) {
    let folder = tempfile::tempdir().unwrap();
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().start_paused(!needs_program(case)).build().unwrap();
    let results = runtime.block_on(async {
        let world = World::new(folder.path().to_owned());
        let mut interpreter = Interpreter::default();
        let mut results = Map::new();
        for op in operations(case) {
            if let Some(seconds) = op["at"].as_f64() {
                world.set_clock(seconds).await;
            }
            let result = interpreter.run(&world, op).await;
            match op["as"].as_str() {
                Some(name) => {
                    assert!(results.insert(name.to_owned(), result).is_none(), "{name} is used twice");
                }
                None => assert!(!result["error"].is_object(), "{op} failed: {result}"),
            }
        }
        Value::Object(results)
    });
    let expected = &case["expect"];
    assert!(matching::matches(expected, &results), "expected {expected}\n     got {results}");
}

fn assert_cases_pass(is_selected: impl Fn(&Value) -> bool) {
    let file: Value = serde_json::from_str(include_str!("cases.json")).unwrap();
    let cases = file["cases"].as_array().unwrap();
    assert_eq!(cases.len(), 107);
    let mut failed = Vec::new();
    for case in cases.iter().filter(|case| is_selected(case)) {
        let name = format!("{} {}", text(case, "id"), text(case, "title"));
        // A thread isolates the panic of a case, and puts its name into the message.
        let thread = std::thread::Builder::new().name(name.clone());
        let has_passed =
            std::thread::scope(|scope| thread.spawn_scoped(scope, || run_case(case)).unwrap().join().is_ok());
        report(&name, has_passed);
        failed.extend((!has_passed).then_some(name));
    }
    assert!(failed.is_empty(), "{} cases failed: {failed:#?}", failed.len());
}

#[expect(clippy::print_stdout, reason = "the test lists its cases")]
fn report(name: &str, has_passed: bool) {
    println!("{} {name}", if has_passed { "ok    " } else { "FAILED" });
}

#[test]
fn cases_of_the_library_pass() {
    assert_cases_pass(|case| !needs_program(case));
}

mod needs_mcp {
    use super::*;

    #[test]
    #[cfg_attr(not(feature = "mcp"), ignore = "needs the feature `mcp`")]
    fn cases_of_the_program_pass() {
        assert_cases_pass(needs_program);
    }
}
