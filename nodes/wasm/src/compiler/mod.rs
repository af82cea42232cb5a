//! Compiles modules in child processes, because a small module can take the compiler gigabytes and hours.
//!
//! The child fills wasmtime's cache, where [`Sandbox::load`] then finds the code.

mod child;

use std::{
    ffi::OsString,
    fs::{self, DirBuilder},
    io,
    os::unix::{fs::DirBuilderExt, process::ExitStatusExt},
    path::{Path, PathBuf},
    process::{Output, Stdio},
    sync::Arc,
};

use kailash_core::{Error, ErrorKind, Result, path_text};
use kailash_functions::{FunctionSpec, errors, sandbox::Sandbox};
use rustix::process::{Resource, getrlimit};
use serde::{Deserialize, Serialize};
use tokio::{io::AsyncWriteExt, process::Command, sync::Semaphore};

pub use self::child::compile_for_parent;

/// Each child may use the whole memory limit.
const MAX_CHILDREN: usize = 4;

/// Each thread adds to a child's memory, so a module would otherwise fail only on machines with many cores.
const MAX_THREADS: usize = 8;

/// The exit status of a child that has written to stderr why the module is not valid.
const EXIT_INVALID: u8 = 65;

/// The first line of a child's input. The code follows it.
#[derive(Serialize, Deserialize)]
struct CompileRequest {
    code_bytes: usize,
    counts_fuel: bool,
    memory_bytes: u64,
    cpu_s: u64,
    #[serde(with = "path_text::optional")]
    cache_folder: Option<PathBuf>,
}

impl CompileRequest {
    /// Returns the file that records a refusal of `code` by this release under these limits.
    fn refusal_file(&self, code: &[u8]) -> Option<PathBuf> {
        let name =
            format!("{}-{}-{}-{}", blake3::hash(code), self.counts_fuel, self.memory_bytes, self.cpu_s);
        // At this depth, wasmtime's cleanup treats the file as an entry of its cache. It deletes all other files.
        Some(self.cache_folder.as_ref()?.join("refused").join(env!("CARGO_PKG_VERSION")).join(name))
    }
}

/// The service that compiles modules in child processes, under limits of memory and CPU time.
#[derive(Clone, Debug)]
pub struct ModuleCompiler {
    command: Arc<[OsString]>,
    max_memory_mb: u32,
    max_cpu_s: u32,
    children: Arc<Semaphore>,
}

impl Default for ModuleCompiler {
    fn default() -> Self {
        Self::new([], 0, 0)
    }
}

impl ModuleCompiler {
    /// Creates a compiler that starts `command`: `kailash fn compile`, or a program that calls [`compile_for_parent`].
    /// With an empty command, which is the default, the sandbox compiles in this process without limits.
    #[must_use]
    pub fn new(command: impl IntoIterator<Item = OsString>, max_memory_mb: u32, max_cpu_s: u32) -> Self {
        let children = Arc::new(Semaphore::new(MAX_CHILDREN));
        Self { command: command.into_iter().collect(), max_memory_mb, max_cpu_s, children }
    }

    /// Compiles `code` into the cache of `sandbox`, ahead of [`Sandbox::load`]. Dropping the future kills the child.
    ///
    /// # Errors
    /// `function.compile_limit` if the module exceeds a limit or has done so before, `function.compiler` if the child
    /// fails for another reason, and `function.invalid` and `function.invalid_module` as [`Sandbox::load`].
    pub async fn precompile(&self, sandbox: &Sandbox, code: &[u8], spec: &FunctionSpec) -> Result<()> {
        let Some((program, arguments)) = self.command.split_first() else { return Ok(()) };
        sandbox.check(code, spec)?;
        let within_own = |resource, limit: u64| limit.min(getrlimit(resource).current.unwrap_or(u64::MAX));
        let memory_bytes = within_own(Resource::Data, u64::from(self.max_memory_mb) << 20);
        let request = CompileRequest {
            code_bytes: code.len(),
            counts_fuel: spec.fuel.is_some(),
            memory_bytes: within_own(Resource::As, memory_bytes),
            cpu_s: within_own(Resource::Cpu, self.max_cpu_s.into()),
            cache_folder: sandbox.settings().cache_folder.clone(),
        };
        let _permit = self.children.acquire().await.map_err(|error| Error::internal(error.to_string()))?;
        let refusal = request.refusal_file(code);
        if let Some(limit) = refusal.as_ref().and_then(|file| fs::read_to_string(file).ok()) {
            return Err(errors::compile_limit(&spec.id, &limit));
        }
        let Output { status, stderr, .. } = run_child(Command::new(program).args(arguments), &request, code)
            .await
            .map_err(|error| child_error(&spec.id, &format!("{}: {error}", program.display())))?;
        let stderr = String::from_utf8_lossy(&stderr);
        let limit = match (status.code(), status.signal()) {
            (Some(0), _) => return Ok(()),
            (Some(exit), _) if exit == i32::from(EXIT_INVALID) => {
                return Err(errors::invalid_module(&spec.id, stderr));
            }
            (_, Some(libc::SIGXCPU)) => format!("{} s of CPU time", request.cpu_s),
            // Rust aborts when an allocation fails.
            (_, Some(libc::SIGABRT)) => format!("{} MiB of memory", request.memory_bytes >> 20),
            _ => return Err(child_error(&spec.id, format!("{status} {stderr}").trim_end())),
        };
        if let Some(Err(error)) = refusal.map(|file| record_refusal(&file, &limit)) {
            tracing::warn!(target: "kailash_nodes::wasm::compiler", function = %spec.id, %error, "cannot record that a module is refused");
        }
        Err(errors::compile_limit(&spec.id, &limit))
    }
}

async fn run_child(command: &mut Command, request: &CompileRequest, code: &[u8]) -> io::Result<Output> {
    let threads = std::thread::available_parallelism().map_or(1, usize::from).min(MAX_THREADS);
    let mut child = command
        .env("RAYON_NUM_THREADS", threads.to_string())
        .env("RUST_BACKTRACE", "0")
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        // Ctrl-C must not fail the runs that the parent still completes.
        .process_group(0)
        .kill_on_drop(true)
        .spawn()?;
    // Stays open during the wait, because the child exits at the end of its input.
    let mut stdin = child.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?;
    for part in [serde_json::to_vec(request)?.as_slice(), b"\n", code] {
        // A write fails only if the child has ended, and its status gives the reason.
        drop(stdin.write_all(part).await);
    }
    child.wait_with_output().await
}

fn record_refusal(file: &Path, limit: &str) -> io::Result<()> {
    if let Some(folder) = file.parent() {
        DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    }
    fs::write(file, limit)
}

fn child_error(id: &str, reason: &str) -> Error {
    let message = format!("the process that compiles the function `{id}` failed: {reason}");
    Error::new(ErrorKind::Unavailable, "function.compiler", message)
        .with_hint("check `functions.compile_command` and the free memory of the machine")
}
