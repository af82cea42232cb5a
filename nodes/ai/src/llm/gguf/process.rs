//! One `llama-server`: its start, its log and its end.

use std::{
    collections::VecDeque,
    fs::{self, Permissions},
    io::{self, BufRead, BufReader, Read},
    os::unix::{
        fs::{PermissionsExt, symlink},
        process::CommandExt,
    },
    path::{Path, PathBuf},
    process::{Child, ChildStdin, Command, Stdio},
    thread,
};

use kailash_core::{Error, ErrorKind, Result, artifact::LockedFile};
use kailash_nodes_kit::secret::SecretRef;
use tempfile::TempDir;
use tokio::sync::{OwnedSemaphorePermit, watch};

use super::{GgufOptions, source::GgufFile};
use crate::llm::{ModelServer, failure::printable, files::split::SplitName};

/// Becomes the server, after it has left a subshell that waits for the end of stdin. The system closes that pipe even
/// if this process is killed. The subshell then removes the folder `$1` and kills its own process group.
const LAUNCHER: &str = r#"exec 3<&0
{ read -r _ <&3; rm -rf -- "$1"; kill -s KILL -- -$$; } >/dev/null 2>&1 &
shift
exec "$@" </dev/null 2>&1 3<&-"#;

/// Unless the operator sets them, a request has the whole context, and no further memory goes into old prompts.
const DEFAULT_VARIABLES: [(&str, &str); 2] = [("LLAMA_ARG_N_PARALLEL", "1"), ("LLAMA_ARG_CACHE_RAM", "0")];
const KEY_FILE: &str = "key";
const QUOTED_LINES: usize = 8;
const MAX_LINE_BYTES: u64 = 4096;

/// What a server runs. Requests with equal specs share a server.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct ServerSpec {
    pub(super) program: PathBuf,
    pub(super) files: Vec<GgufFile>,
    pub(super) options: GgufOptions,
    pub(super) embeds: bool,
}

#[derive(Default)]
struct ProcessState {
    port: Option<u16>,
    last_lines: VecDeque<String>,
    exit_status: Option<String>,
}

/// A server on a loopback port with a random key. Dropping it kills the server.
pub(super) struct ServerProcess {
    pub(super) spec: ServerSpec,
    state: watch::Receiver<ProcessState>,
    folder: TempDir,
    _stdin: Option<ChildStdin>,
    _pins: Vec<LockedFile>,
}

impl ServerProcess {
    /// Starts the server, which holds `permit` until it has exited. Blocks, but does not wait for the model.
    pub(super) fn start(spec: ServerSpec, permit: OwnedSemaphorePermit) -> Result<Self> {
        let pins = spec.files.iter().filter_map(|file| LockedFile::pin(&file.path)).collect();
        let folder = create_folder(&spec.files).map_err(|error| Error::io(&std::env::temp_dir(), error))?;
        let failed = |error| Error::io(&spec.program, error);
        let mut child = command(&spec, folder.path())?.spawn().map_err(failed)?;
        tracing::info!(target: "kailash_nodes::llm::gguf", pid = child.id(), "started llama-server");
        let stdin = child.stdin.take();
        let (sender, state) = watch::channel(ProcessState::default());
        // A thread, because the server outlives the executor of a single run.
        let supervisor = move || {
            supervise(child, &sender);
            drop(permit);
        };
        thread::Builder::new().name("llama-server".to_owned()).spawn(supervisor).map_err(failed)?;
        Ok(Self { spec, state, folder, _stdin: stdin, _pins: pins })
    }

    fn key_file(&self) -> PathBuf {
        self.folder.path().join(KEY_FILE)
    }

    /// Returns false after an exit, or if the system has cleared its old temporary files.
    pub(super) fn is_usable(&self) -> bool {
        self.state.borrow().exit_status.is_none() && self.key_file().exists()
    }

    /// Waits until the server listens.
    pub(super) async fn address(&self) -> Result<ModelServer> {
        let mut receiver = self.state.clone();
        let port = receiver.wait_for(|state| state.port.is_some()).await.ok().and_then(|state| state.port);
        let Some(port) = port else { return Err(self.exit_error().await) };
        let server = ModelServer::new(&format!("http://127.0.0.1:{port}"))?;
        Ok(server.with_api_key(Some(SecretRef::File(self.key_file()))))
    }

    /// Waits until the server has exited, and returns the reason.
    pub(super) async fn exit_error(&self) -> Error {
        let mut receiver = self.state.clone();
        while receiver.changed().await.is_ok() {}
        let status = receiver.borrow().exit_status.clone().unwrap_or_default();
        let message = format!("{} ended ({status}); {}", self.spec.program.display(), self.quote_log());
        Error::new(ErrorKind::Unavailable, "llm.process", message).with_hint(
            "check `llm.llama_server` and the model's file; if memory is short, lower `n_ctx` or `n_gpu_layers`",
        )
    }

    pub(super) fn quote_log(&self) -> String {
        let lines = Vec::from(self.state.borrow().last_lines.clone());
        format!("the end of its log: {}", lines.join(" | "))
    }
}

/// llama.cpp finds the parts of a model by their names, which the files of the cache lack.
fn link_names(count: usize) -> impl Iterator<Item = String> {
    SplitName { model: "model", number: 1, count }.files()
}

/// Creates a private folder with links to `files`, and with the key, which other users could read in an argument.
fn create_folder(files: &[GgufFile]) -> io::Result<TempDir> {
    let folder = tempfile::Builder::new()
        .prefix("kailash-llama-")
        .permissions(Permissions::from_mode(0o700))
        .tempdir()?;
    let mut key = [0; 16];
    getrandom::fill(&mut key).map_err(|error| io::Error::other(error.to_string()))?;
    fs::write(folder.path().join(KEY_FILE), format!("{:032x}", u128::from_le_bytes(key)))?;
    for (file, name) in files.iter().zip(link_names(files.len())) {
        symlink(&file.path, folder.path().join(name))?;
    }
    Ok(folder)
}

fn command(spec: &ServerSpec, folder: &Path) -> Result<Command> {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", LAUNCHER, "sh"]).arg(folder).arg(&spec.program);
    command.arg("--model").args(link_names(spec.files.len()).next().map(|name| folder.join(name)));
    command.arg("--api-key-file").arg(folder.join(KEY_FILE));
    command.args(["--host", "127.0.0.1", "--port", "0", "--no-context-shift"]);
    command.args(spec.options.arguments(spec.embeds));
    if spec.embeds {
        command.arg("--embeddings");
        if !spec.files[0].has_pooling()? {
            command.args(["--pooling", "mean"]);
        }
    }
    command.envs(DEFAULT_VARIABLES.into_iter().filter(|(name, _)| std::env::var_os(name).is_none()));
    // A shorter log lacks the port, and a longer one has the prompts.
    command.env_remove("LLAMA_LOG_VERBOSITY");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).process_group(0);
    Ok(command)
}

/// Follows the log of `child` until it exits.
fn supervise(mut child: Child, sender: &watch::Sender<ProcessState>) {
    let pid = child.id();
    let mut log = child.stdout.take().map(BufReader::new);
    while let Some(line) = log.as_mut().and_then(next_line) {
        // The server logs the end of its key.
        if line.is_empty() || line.contains("api_key") {
            continue;
        }
        tracing::debug!(target: "kailash_nodes::llm::gguf", pid, line, "llama-server logged a line");
        sender.send_modify(|state| {
            state.port = state.port.or_else(|| announced_port(&line));
            if state.last_lines.len() == QUOTED_LINES {
                state.last_lines.pop_front();
            }
            state.last_lines.push_back(line);
        });
    }
    let status = child.wait().map_or_else(|error| error.to_string(), |status| status.to_string());
    if !sender.is_closed() {
        tracing::warn!(target: "kailash_nodes::llm::gguf", pid, status, "llama-server ended unexpectedly");
    }
    sender.send_modify(|state| state.exit_status = Some(status));
}

fn next_line(log: &mut impl BufRead) -> Option<String> {
    let mut bytes = Vec::new();
    Read::take(log, MAX_LINE_BYTES).read_until(b'\n', &mut bytes).ok()?;
    (!bytes.is_empty()).then(|| printable(&String::from_utf8_lossy(&bytes), None))
}

fn announced_port(line: &str) -> Option<u16> {
    let (_, rest) = line.split_once("listening on http://127.0.0.1:")?;
    rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}
