//! The `Program` node: any program that answers lines of JSON.

use std::{
    collections::BTreeMap,
    io,
    os::{fd::OwnedFd, unix::process::CommandExt},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::Arc,
};

use async_trait::async_trait;
use kailash_core::{
    Error, Map, Result, Text, Value,
    node::{Body, BuildContext, Context, Effect, NodeType, Role, Setup, Spec},
};
use kailash_nodes_kit::{
    files::MAX_RECORD_BYTES,
    policy::FileAccess,
    secret::{SecretRef, read_environment},
};
use rustix::io::ioctl_fionread;
use serde::{Deserialize, Deserializer, Serialize};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    process::{ChildStderr, ChildStdin, ChildStdout},
    task::JoinHandle,
};

use crate::{
    process::{
        self, Answer, Emitted, Fault, Launcher, NodeProcess, Request, Work, log_printed, process_config,
    },
    python::supervisor::{ProcessSupervisor, SpawnedProcess, inherited_variables},
};

/// The maximum length of a line of stderr; a longer one is logged in parts.
const MAX_PRINTED_BYTES: u64 = 4096;

process_config! {
    /// Passes items through a program, as lines of JSON.
    #[serde(deny_unknown_fields)]
    pub struct Program {
        /// The program and its arguments, which no shell interprets. It starts in the document's folder, and gets only
        /// `PATH`, `TMPDIR` and `TZ` of the host's environment. It reads a line `{input, item, meta, key, state}` for each
        /// item, and answers each with one line `{items, meta, state, error, end}`, in which every field is optional.
        #[schemars(transform = Role::Command)]
        command: Vec<String>,
    }
}

impl NodeType for Program {
    fn spec() -> Spec {
        process::spec("Program", "Passes items through a program, as lines of JSON.")
            .effect(Effect::Effectful)
            .config_ports()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if self.command.first().is_none_or(String::is_empty) {
            return Err(Error::invalid("config.invalid", "`command` must name a program")
                .at("command")
                .with_hint("command: [sh, double.sh]"));
        }
        self.answer_field = setup.answer_field().cloned();
        self.process_config().configure(setup)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let files = FileAccess::of(cx);
        // The names count too: one such as `BASH_ENV` or `LD_PRELOAD` would make a listed program run other code.
        let names = self.environment.keys().map(|name| SecretRef::Env(name.to_string()));
        for secret in names.chain(self.environment.values().filter_map(|value| SecretRef::parse(value))) {
            files.policy.check_secret(&secret)?;
        }
        let launcher = ProgramLauncher {
            node: cx.node.clone(),
            command: self.command.clone(),
            environment: self.environment.clone(),
            files,
        };
        self.process_config().body(Arc::new(launcher), None, cx)
    }
}

#[derive(Clone)]
struct ProgramLauncher {
    node: Text,
    command: Vec<String>,
    environment: BTreeMap<Text, Text>,
    files: FileAccess,
}

impl ProgramLauncher {
    /// Returns the command, if the policy allows it. Blocks.
    fn command(&self) -> Result<Command> {
        let environment = read_environment(&self.environment, "process.secret")?;
        let mut command = Command::new(self.files.program(&self.command[0])?);
        command
            .args(&self.command[1..])
            .env_clear()
            .envs(inherited_variables(&["PATH", "TMPDIR", "TZ"]))
            .env("LANG", "C.UTF-8")
            .envs(environment.iter().map(|(name, value)| (name.as_str(), value.as_str())))
            .current_dir(Path::new(".").join(&self.files.dir.0))
            .process_group(0);
        Ok(command)
    }
}

#[async_trait]
impl Launcher for ProgramLauncher {
    async fn launch(&self, is_source: bool, cx: &Context) -> Result<Box<dyn NodeProcess>> {
        let launcher = self.clone();
        let mut command = cx.blocking(move || launcher.command()).await?;
        let started = async {
            let (stderr, stderr_writer) = io::pipe()?;
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(stderr_writer);
            let SpawnedProcess { supervisor, stdin, stdout } =
                ProcessSupervisor::start_watched(move || command.spawn()).await?;
            let stderr = ChildStderr::from_std(OwnedFd::from(stderr).into())?;
            io::Result::Ok(ProgramProcess {
                supervisor,
                stdin: Some(ChildStdin::from_std(stdin)?),
                stdout: BufReader::new(ChildStdout::from_std(stdout)?),
                last_printed: Some(tokio::spawn(log_stderr(self.node.clone(), stderr))),
                is_source,
                key: Text::default(),
            })
        };
        let process = started.await.map_err(|error| {
            Error::invalid("program.start", format!("cannot start `{}`: {error}", self.command[0])).with_hint(
                "a script needs `chmod +x` and a first line such as `#!/bin/sh`, ended by LF alone",
            )
        })?;
        Ok(Box::new(process))
    }

    /// Returns the program, or the script that it is given first. Later arguments may be files that it writes.
    fn code_files(&self) -> Vec<PathBuf> {
        let files = self.command.iter().take(2).map(|word| self.files.dir.resolve(word));
        files.filter(|file| file.is_file()).take(1).collect()
    }
}

/// Logs the lines of `stderr`, and returns the last.
async fn log_stderr(node: Text, stderr: ChildStderr) -> String {
    let mut stderr = BufReader::new(stderr);
    let mut last = String::new();
    let mut line = Vec::new();
    while let Ok(1..) = (&mut stderr).take(MAX_PRINTED_BYTES).read_until(b'\n', &mut line).await {
        last = String::from_utf8_lossy(line.trim_ascii_end()).into_owned();
        log_printed(&node, &last);
        line.clear();
    }
    last
}

/// What the program reads.
#[derive(Serialize)]
struct RequestLine<'r> {
    input: Option<&'r str>,
    item: Option<&'r Value>,
    meta: Option<&'r Map>,
    key: Value,
    state: Option<&'r Value>,
}

/// What the program answers. A misspelt field must not drop items unnoticed.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct AnswerLine {
    items: Vec<Value>,
    meta: Option<Map>,
    #[serde(deserialize_with = "present")]
    state: Option<Value>,
    error: Option<String>,
    end: bool,
}

/// Tells a field that is null from one that is absent.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(deserializer).map(Some)
}

struct ProgramProcess {
    supervisor: ProcessSupervisor,
    stdin: Option<ChildStdin>,
    stdout: BufReader<ChildStdout>,
    last_printed: Option<JoinHandle<String>>,
    is_source: bool,
    /// The key of the open request.
    key: Text,
}

impl ProgramProcess {
    /// Waits for the end of the program. Fails unless its status is 0.
    async fn exit(&mut self) -> Result<()> {
        self.stdin = None;
        let exit = self.supervisor.await_exit().await;
        if exit.is_success {
            return Ok(());
        }
        let last = match self.last_printed.take() {
            Some(task) => task.await.unwrap_or_default(),
            None => String::new(),
        };
        let separator = if last.is_empty() { "" } else { ": " };
        Err(Error::node("process.died", format!("the program has ended with {}{separator}{last}", exit.text)))
    }
}

fn violation(problem: &str) -> Fault {
    Fault::Lost(bad_answer(problem))
}

fn bad_answer(problem: &str) -> Error {
    let hint =
        r#"answer each line with one line such as {"items": [1]}, and print everything else to stderr"#;
    Error::node("program.answer", format!("the program's answer {problem}")).with_hint(hint)
}

#[async_trait]
impl NodeProcess for ProgramProcess {
    async fn set_up(&mut self) -> Result<()> {
        Ok(())
    }

    async fn send(&mut self, request: Request<'_>, _: &Context) -> Result<usize, Fault> {
        // A line that came late would count as the answer to this item.
        if ioctl_fionread(self.stdout.get_ref()).is_ok_and(|waiting| waiting > 0) {
            return Err(violation("to the previous item has more than one line"));
        }
        let item = request.items.first();
        self.key = request.keys[0].clone();
        let line = serde_json::to_vec(&RequestLine {
            input: match request.work {
                Work::Process(input) => Some(input),
                Work::Pull | Work::Rest => None,
            },
            item: item.map(|item| &item.value),
            meta: item.and_then(|item| item.meta.as_deref()),
            key: Value::from_json(&self.key).unwrap_or_default(),
            state: request.states.get(&self.key),
        });
        let mut line = line.map_err(|error| {
            Fault::Refused(Error::invalid("program.value", format!("cannot pass the item as JSON: {error}")))
        })?;
        line.push(b'\n');
        if let Some(stdin) = &mut self.stdin {
            // If the program has ended, `receive` says how.
            drop(stdin.write_all(&line).await);
        }
        Ok(1)
    }

    async fn wait_for_answer(&mut self) {
        drop(self.stdout.fill_buf().await);
    }

    async fn receive(&mut self) -> Result<Answer, Fault> {
        let mut line = Vec::new();
        let read = (&mut self.stdout).take(MAX_RECORD_BYTES as u64).read_until(b'\n', &mut line).await;
        match read.unwrap_or(0) {
            0 => {
                self.exit().await.map_err(Fault::Lost)?;
                let early =
                    || Fault::Lost(Error::node("process.died", "the program has ended without an answer"));
                return self
                    .is_source
                    .then(|| Answer { has_ended: true, ..Answer::default() })
                    .ok_or_else(early);
            }
            MAX_RECORD_BYTES => return Err(violation("exceeds 16 MiB, which is a fixed limit")),
            // A second line would count as the answer to the next item.
            _ if !self.stdout.buffer().is_empty() => return Err(violation("has more than one line")),
            _ => {}
        }
        if !line.trim_ascii_start().starts_with(b"{") {
            return Err(violation("is not a JSON object"));
        }
        let line: AnswerLine =
            serde_json::from_slice(&line).map_err(|error| violation(&format!("is invalid: {error}")))?;
        let items = line.items.into_iter().filter(|_| line.error.is_none());
        Ok(Answer {
            taken: 1,
            emitted: items.map(|value| Emitted { index: 0, value, meta: line.meta.clone() }).collect(),
            failed: line.error.into_iter().map(|text| (0, Error::node("program.failed", text))).collect(),
            states: line.state.into_iter().map(|state| (self.key.clone(), state)).collect(),
            has_ended: line.end,
        })
    }

    async fn stop(&mut self, is_busy: bool) -> Result<()> {
        // Without a pipe, the program has ended already.
        if self.stdin.take().is_none() {
            return Ok(());
        }
        if is_busy {
            self.supervisor.interrupt();
        }
        let surplus = tokio::io::copy(&mut self.stdout, &mut tokio::io::sink()).await.unwrap_or(0);
        match self.exit().await {
            _ if is_busy => Ok(()),
            Ok(()) if surplus > 0 => Err(bad_answer("to some item had more than one line")),
            exit => exit,
        }
    }
}
