//! The child processes that compile modules, and their limits.

use std::fs;

use kailash_test_support::wait::block_until;
use serde_json::json;

use crate::{
    faults::harness::{self, HostProcess, Launcher},
    wasm::{
        FAHRENHEIT, command, output_of,
        support::{CommandOutput, Folder},
    },
};

/// A host with modules to deploy. Each of its compilers notes its process id.
struct CompilerScenario {
    process: HostProcess,
    folder: Folder,
}

impl CompilerScenario {
    fn new(setting: &str) -> Self {
        let folder = Folder::with("good.wat", FAHRENHEIT);
        // Time grows with the square of the loops, and memory with the variables times the blocks.
        let step = "local.get 0 i32.const 1 i32.sub local.tee 0 br_if 0 end ".repeat(6000);
        let slow = format!("(module (func (param i32) {} {step}))", "loop ".repeat(6000));
        let sets: String = (0..8000).map(|index| format!("local.get 0 local.set {index} ")).collect();
        let large =
            format!("(module (func (local{}) {} {sets}))", " i32".repeat(8000), "block end ".repeat(8000));
        for (name, wat) in [("slow", slow), ("large", large)] {
            let nodes = json!({"call": {"type": "WebAssembly", "config": {"wat": wat}}});
            folder.write(
                &format!("{name}.json"),
                json!({"format": "1.0", "name": name, "nodes": nodes}).to_string(),
            );
            folder.write(&format!("{name}.wat"), wat);
        }
        folder.write("pids", "");
        let script = r#"echo $$ >> "$0"; exec "$1" fn compile"#;
        let compiler = json!(["sh", "-c", script, folder.path("pids"), env!("CARGO_BIN_EXE_kailash")]);
        let compiler = format!("functions.compile_command={compiler}");
        let process = harness::standalone(&folder.path(""), &[setting, &compiler], Launcher::default());
        let mut host = Self { process, folder };
        host.start();
        host
    }

    fn start(&mut self) {
        self.process.start();
        block_until("the host responds", || self.kailash("fn list").code == 0);
    }

    fn kailash(&self, arguments: &str) -> CommandOutput {
        let arguments: Vec<_> = arguments.split(' ').collect();
        output_of(command(&self.folder, &arguments).env("KAILASH_URL", &self.process.url))
    }

    fn assert_refuses(&self, arguments: &str, reason: &str) {
        let output = self.kailash(arguments);
        assert!(output.code == 1 && format!("{output:?}").contains(reason), "{output:?}");
    }

    fn is_compiling(&self) -> bool {
        // A process that has exited has no program, even before it is reaped.
        self.folder.read("pids").lines().any(|pid| fs::read_link(format!("/proc/{pid}/exe")).is_ok())
    }
}

#[tokio::test]
async fn module_beyond_the_memory_limit_is_refused_and_not_compiled_again() {
    let mut host = CompilerScenario::new("functions.max_compile_mb=100");
    host.assert_refuses("fn deploy large.wat", "100 MiB of memory");
    host.process.kill().await;
    host.start();
    host.assert_refuses("rollout start workflow large.json --wait", "100 MiB of memory");
    let nodes = json!({
        "clock": {"type": "Timer", "config": {"every": 1}},
        "call": {"type": "WebAssembly", "config": {"wat": host.folder.read("large.wat")}},
    });
    let links = json!([{"from": "clock.ticks", "to": "call.data", "stream": "durable"}]);
    let flow = json!({"format": "1.0", "name": "flow", "nodes": nodes, "connections": links});
    host.folder.write("flow.json", flow.to_string());
    host.assert_refuses("rollout start flow flow.json --wait", "100 MiB of memory");
    assert_eq!(host.folder.read("pids").lines().count(), 1);

    host.folder.write("bad.wat", "(module (func i32.add))");
    host.assert_refuses("fn deploy bad.wat", "type mismatch");
    assert_eq!(host.kailash("fn deploy good.wat").code, 0);
}

#[tokio::test]
async fn module_beyond_the_time_limit_is_refused() {
    CompilerScenario::new("functions.max_compile_s=1")
        .assert_refuses("fn deploy slow.wat", "1 s of CPU time");
}

#[tokio::test]
async fn compilation_ends_with_its_rollout_and_with_its_host() {
    let mut host = CompilerScenario::new("functions.max_compile_s=120");
    assert_eq!(host.kailash("rollout start workflow slow.json").code, 0);
    block_until("the node's module is compiling", || host.is_compiling());
    assert_eq!(host.kailash("rollout undo workflow/slow").code, 0);
    block_until("the rollback ends the compiler", || !host.is_compiling());

    host.kailash("fn deploy slow.wat --no-wait");
    block_until("the function is compiling", || host.is_compiling());
    host.process.kill().await;
    block_until("the compiler ends with its host", || !host.is_compiling());
}
