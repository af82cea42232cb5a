//! Runs every command in the guides, with the documents that they contain, and compares the output.
//!
//! A ```` ```yaml file=NAME ```` block is written to that file. A ```` ```sh ```` block is run by a shell in the same
//! folder; with `exit=N` it must exit with that code. A following ```` ```text ```` block is its expected output, in
//! which a line `...` matches any lines. With `varies`, ids, times and other words with digits are not compared.
//! Exported variables `KAILASH_*` and background processes last until the end of the page.
//! Rust blocks are doc tests of the crate in `tests/checks/guide_blocks`.

#![expect(clippy::expect_used, clippy::print_stdout, reason = "a test panics if its setup fails")]

mod formats;
mod links;
mod rust_blocks;

use std::{
    os::unix::process::CommandExt,
    path::Path,
    process::{Child, Command, Output, Stdio},
    sync::mpsc,
    thread,
    time::Duration,
};

use kailash_test_support::process::KillOnDrop;
use rustix::process::{Pid, Signal, kill_process_group};

struct CodeBlock {
    info: String,
    body: String,
    line: usize,
}

fn parse_blocks(text: &str) -> Vec<CodeBlock> {
    let mut blocks = Vec::new();
    let mut open: Option<CodeBlock> = None;
    for (line, content) in text.lines().enumerate() {
        match (&mut open, content.strip_prefix("```")) {
            (None, Some(info)) => {
                open = Some(CodeBlock { info: info.to_owned(), body: String::new(), line: line + 1 });
            }
            (Some(_), Some(_)) => blocks.extend(open.take()),
            (Some(block), None) => block.body += &format!("{content}\n"),
            (None, None) => {}
        }
    }
    assert!(open.is_none(), "a block is not closed");
    blocks
}

/// Returns the value of `key=value` in a block's info string.
fn attribute<'i>(info: &'i str, key: &str) -> Option<&'i str> {
    info.split(' ').find_map(|word| word.strip_prefix(key)?.strip_prefix('='))
}

/// Returns whether `output` matches `pattern`, in which a line `...` matches any lines.
fn matches(pattern: &[&str], output: &[&str]) -> bool {
    match pattern.split_first() {
        None => output.is_empty(),
        Some((&"...", rest)) => (0..=output.len()).any(|skip| matches(rest, &output[skip..])),
        Some((line, rest)) => {
            output.first().is_some_and(|o| o.trim_end() == line.trim_end()) && matches(rest, &output[1..])
        }
    }
}

/// Removes the words that differ from run to run: those with digits, units of time, and the bars of a timeline.
fn without_varying_words(text: &str) -> String {
    let varies = |word: &&str| {
        word.contains(|c: char| c.is_ascii_digit())
            || ["µs", "ms", "s", ""].contains(&word.trim_matches(['|', '#', ':', ',']))
    };
    let line = |line: &str| {
        line.split_whitespace().filter(|word| !varies(word)).collect::<Vec<_>>().join(" ") + "\n"
    };
    text.lines().map(line).collect()
}

/// The process group of a page, which is killed when this is dropped.
struct PageProcesses(KillOnDrop);

impl PageProcesses {
    fn start() -> Self {
        // It keeps the group in existence, so that its id cannot pass to other processes.
        let leader = Command::new("cat").stdin(Stdio::piped()).process_group(0).spawn();
        Self(KillOnDrop(leader.expect("`cat` runs")))
    }

    fn group(&self) -> Pid {
        Pid::from_child(&self.0.0)
    }

    /// Returns the output of `shell`. If it hangs, the whole group is killed, so that the test can name the block.
    fn wait_for(&self, shell: Child) -> Output {
        let (sender, ended) = mpsc::channel();
        let reader = thread::spawn(move || {
            let output = shell.wait_with_output();
            sender.send(()).ok();
            output
        });

        if ended.recv_timeout(BLOCK_TIMEOUT).is_err() {
            println!("a block has not ended within {BLOCK_TIMEOUT:?}");
            kill_process_group(self.group(), Signal::KILL).ok();
        }
        reader.join().expect("the reader does not panic").expect("the output of a shell")
    }
}

impl Drop for PageProcesses {
    fn drop(&mut self) {
        kill_process_group(self.group(), Signal::KILL).ok();
    }
}

/// Returns the files `*.log` in `folder`, to which the background processes of a page write.
fn logs_in(folder: &Path) -> String {
    let mut logs = String::new();
    for entry in std::fs::read_dir(folder).expect("the folder of the page").flatten() {
        if entry.path().extension().is_some_and(|extension| extension == "log") {
            let text = std::fs::read_to_string(entry.path()).unwrap_or_default();
            logs += &format!("\n{}:\n{text}", entry.file_name().display());
        }
    }
    logs
}

/// The time after which a block counts as hanging. It is well below the time after which nextest ends a test.
const BLOCK_TIMEOUT: Duration = Duration::from_secs(6 * 60);

/// Passes the variables `KAILASH_*` that a block exports on to the next.
const KEEP_EXPORTS: &str = r#"source "$EXPORTS"; trap 'export -p | grep " KAILASH_" > "$EXPORTS" || :' EXIT"#;

fn run_guide(guide: &str) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let text = std::fs::read_to_string(root.join("guides").join(guide)).expect("the guide exists");
    let folder = tempfile::tempdir().expect("a folder");
    std::os::unix::fs::symlink(root.join("examples"), folder.path().join("examples"))
        .expect("a link to the examples");
    let program = Path::new(env!("CARGO_BIN_EXE_kailash")).parent().expect("its folder");
    let mut path = format!("{}:{}", program.display(), std::env::var("PATH").unwrap_or_default());
    if text.contains("from sklearn") {
        // `tests/slow tools` installs this environment.
        path = format!("{}:{path}", program.with_file_name("science").join("bin").display());
    }
    let exports = tempfile::NamedTempFile::new().expect("a file");
    let processes = PageProcesses::start();
    let mut output = String::new();
    let mut commands = 0;
    for block in parse_blocks(&text) {
        let location = format!("{guide}:{}", block.line);
        if let Some(file) = attribute(&block.info, "file") {
            let file = folder.path().join(file);
            std::fs::create_dir_all(file.parent().expect("the file has a parent folder"))
                .expect("its folder");
            std::fs::write(file, &block.body).expect("a file of the guide");
        } else if block.info.starts_with("sh") {
            let shell = Command::new("bash")
                .args(["-euo", "pipefail", "-c", &format!("{KEEP_EXPORTS}\n{}", block.body)])
                .process_group(processes.group().as_raw_pid())
                .env("EXPORTS", exports.path())
                .current_dir(folder.path())
                .env("PATH", &path)
                .env("NO_COLOR", "1")
                .stdin(Stdio::null())
                .stdout(Stdio::piped())
                .stderr(Stdio::piped())
                .spawn()
                .expect("a shell runs");
            let run = processes.wait_for(shell);
            let expected_code: i32 =
                attribute(&block.info, "exit").map_or(0, |code| code.parse().expect("a number"));
            output =
                String::from_utf8_lossy(&run.stdout).into_owned() + &String::from_utf8_lossy(&run.stderr);
            assert_eq!(
                run.status.code(),
                Some(expected_code),
                "{location}: {}\n{output}{}",
                block.body,
                logs_in(folder.path())
            );
            commands += 1;
        } else if matches!(block.info.as_str(), "text" | "text varies") {
            let comparable = if block.info == "text varies" { without_varying_words } else { str::to_owned };
            let [pattern, actual] = [&block.body, &output].map(|text| comparable(text));
            let pattern: Vec<&str> = pattern.lines().collect();
            let actual: Vec<&str> = actual.lines().collect();
            assert!(
                matches(&pattern, &actual),
                "{location} expects\n{}\nbut the command prints\n{output}",
                block.body
            );
        }
    }
    println!("{guide}: {commands} commands");
}

macro_rules! guides {
    ($($(#[$attribute:meta])* mod $module:ident { $($test:ident: $guide:literal;)* })*) => {
        $(
            $(#[$attribute])*
            mod $module {$(
                #[test]
                fn $test() {
                    super::run_guide($guide);
                }
            )*}
        )*

        #[test]
        fn every_guide_has_a_test() {
            let known = [$($($guide,)*)*];
            let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("guides");
            for entry in std::fs::read_dir(folder).expect("the guides folder exists") {
                let name = entry.expect("an entry").file_name().into_string().expect("a name");
                assert!(known.contains(&name.as_str()) || !name.ends_with(".md"), "{name} has no test");
            }
        }
    };
}

guides! {
    mod pages {
        alarms_works_as_written: "alarms.md";
        anomalies_works_as_written: "anomalies.md";
        apply_works_as_written: "apply.md";
        approvals_works_as_written: "approvals.md";
        architecture_works_as_written: "architecture.md";
        artifacts_works_as_written: "artifacts.md";
        capacity_works_as_written: "capacity.md";
        changing_a_flow_works_as_written: "changing-a-flow.md";
        cli_works_as_written: "cli.md";
        cluster_guarantees_works_as_written: "cluster-guarantees.md";
        cluster_state_works_as_written: "cluster-state.md";
        coming_from_codomyrmex_works_as_written: "coming-from-codomyrmex.md";
        coming_from_edgeflow_works_as_written: "coming-from-edgeflow.md";
        coming_from_flowmason_works_as_written: "coming-from-flowmason.md";
        coming_from_kailash_sdk_works_as_written: "coming-from-kailash-sdk.md";
        coming_from_reflow_works_as_written: "coming-from-reflow.md";
        configuration_works_as_written: "configuration.md";
        confinement_works_as_written: "confinement.md";
        containers_works_as_written: "containers.md";
        custom_tool_works_as_written: "custom-tool.md";
        databases_works_as_written: "databases.md";
        dead_letters_works_as_written: "dead-letters.md";
        debugging_works_as_written: "debugging.md";
        design_decisions_works_as_written: "design-decisions.md";
        device_pasts_works_as_written: "device-pasts.md";
        deploy_works_as_written: "deploy.md";
        durability_works_as_written: "durability.md";
        edge_data_works_as_written: "edge-data.md";
        edge_models_works_as_written: "edge-models.md";
        device_health_works_as_written: "device-health.md";
        edge_nodes_works_as_written: "edge-nodes.md";
        error_codes_works_as_written: "error-codes.md";
        expression_reference_works_as_written: "expression-reference.md";
        expressions_works_as_written: "expressions.md";
        failover_works_as_written: "failover.md";
        files_works_as_written: "files.md";
        fleets_works_as_written: "fleets.md";
        flow_health_works_as_written: "flow-health.md";
        flows_works_as_written: "flows.md";
        inspecting_flows_works_as_written: "inspecting-flows.md";
        following_works_as_written: "following.md";
        forecasts_works_as_written: "forecasts.md";
        formats_works_as_written: "formats.md";
        functions_library_works_as_written: "functions-library.md";
        functions_works_as_written: "functions.md";
        getting_started_works_as_written: "getting-started.md";
        glossary_works_as_written: "glossary.md";
        history_works_as_written: "history.md";
        host_in_a_service_works_as_written: "host-in-a-service.md";
        hub_works_as_written: "hub.md";
        index_works_as_written: "README.md";
        inputs_works_as_written: "inputs.md";
        installing_works_as_written: "installing.md";
        item_keys_works_as_written: "item-keys.md";
        disk_writes_works_as_written: "disk-writes.md";
        keys_works_as_written: "keys.md";
        kubernetes_works_as_written: "kubernetes.md";
        language_models_works_as_written: "language-models.md";
        library_works_as_written: "library.md";
        limits_works_as_written: "limits.md";
        mcp_works_as_written: "mcp.md";
        metrics_and_traces_works_as_written: "metrics-and-traces.md";
        migration_works_as_written: "migration.md";
        modbus_works_as_written: "modbus.md";
        monitoring_works_as_written: "monitoring.md";
        node_catalog_works_as_written: "node-catalog.md";
        notifying_works_as_written: "notifying.md";
        offline_first_works_as_written: "offline-first.md";
        opcua_works_as_written: "opcua.md";
        operating_works_as_written: "operating.md";
        outputs_works_as_written: "outputs.md";
        panels_works_as_written: "panels.md";
        performance_works_as_written: "performance.md";
        pipelines_works_as_written: "pipelines.md";
        placement_works_as_written: "placement.md";
        polling_works_as_written: "polling.md";
        python_works_as_written: "python.md";
        replay_works_as_written: "replay.md";
        retries_works_as_written: "retries.md";
        rollouts_works_as_written: "rollouts.md";
        routes_works_as_written: "routes.md";
        runtimes_works_as_written: "runtimes.md";
        s7_works_as_written: "s7.md";
        sagas_works_as_written: "sagas.md";
        schedules_works_as_written: "schedules.md";
        sdk_nodes_works_as_written: "sdk-nodes.md";
        security_works_as_written: "security.md";
        serial_and_sockets_works_as_written: "serial-and-sockets.md";
        submitted_runs_works_as_written: "submitted-runs.md";
        short_form_works_as_written: "short-form.md";
        state_machines_works_as_written: "state-machines.md";
        state_works_as_written: "state.md";
        subflows_works_as_written: "subflows.md";
        tables_works_as_written: "tables.md";
        terms_works_as_written: "terms.md";
        testing_works_as_written: "testing.md";
        text_and_numbers_works_as_written: "text-and-numbers.md";
        time_weighted_works_as_written: "time-weighted.md";
        upgrading_works_as_written: "upgrading.md";
        warming_works_as_written: "warming.md";
        web_page_works_as_written: "web-page.md";
        workflow_documents_works_as_written: "workflow-documents.md";
        writing_a_node_works_as_written: "writing-a-node.md";
        xml_works_as_written: "xml.md";
    }
    mod needs_curl {
        messaging_works_as_written: "messaging.md";
        raspberry_pi_works_as_written: "raspberry-pi.md";
        recovery_works_as_written: "recovery.md";
        serving_works_as_written: "serving.md";
    }
    mod needs_openssl {
        cluster_works_as_written: "cluster.md";
        web_services_works_as_written: "web-services.md";
    }
    mod needs_redis {
        workers_works_as_written: "workers.md";
    }
    #[cfg(feature = "vision")]
    mod needs_vision {
        cameras_works_as_written: "cameras.md";
        dashboard_works_as_written: "dashboard.md";
        models_works_as_written: "models.md";
        scoring_works_as_written: "recipes/scoring.md";
    }
    #[cfg(feature = "wasm")]
    mod needs_wasm {
        webassembly_works_as_written: "webassembly.md";
    }
}
