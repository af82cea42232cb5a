//! Loads the module of a node at its first use, and calls it.
//!
//! Building a body reads nothing: validation and the driver of a distributed run build bodies that never run.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{
    Error, ErrorKind, Result, Retry, Services, Value,
    artifact::ArtifactHash,
    locks::MutexExt,
    node::{BuildContext, Context},
};
use kailash_functions::{
    FunctionSpec,
    sandbox::{Sandbox, WasmFunction},
};
use kailash_nodes_kit::{
    files,
    policy::FileAccess,
    secret::{SecretRef, read_environment},
};
use tokio::sync::Semaphore;

use super::{
    ModuleArtifacts, ModuleCache, ModuleCompiler, check_grants, http_access, module_cache::ModuleSlot,
};

/// The most bytes that are read from a file. The sandbox applies its own limit afterwards.
const MAX_FILE_BYTES: u64 = 256 << 20;

/// How long a call waits before it asks a full sandbox again.
const BUSY_DELAY: Duration = Duration::from_millis(5);

/// The seconds that a call waits for the compilation beyond its timeout. A usual module compiles within them.
const COMPILE_GRACE_S: f64 = 3.0;

/// Where the code of a module is.
#[derive(Clone)]
pub(super) enum ModuleSource {
    File(String),
    Inline(Arc<[u8]>),
    Artifact(ArtifactHash),
}

/// The module of one node.
pub(super) struct ModuleLoader {
    source: ModuleSource,
    /// As in the document: folders are relative, and environment values may be references.
    spec: FunctionSpec,
    services: Services,
    files: FileAccess,
    sandbox: Sandbox,
    cache: ModuleCache,
    /// The result of the last successful load.
    latest: Mutex<Option<WasmFunction>>,
    /// Whether nothing outside the document can change the module or its spec.
    is_fixed: bool,
    instances: Semaphore,
    /// How long a call waits for the compilation, if the document sets a timeout.
    compile_wait: Option<Duration>,
}

impl ModuleLoader {
    pub(super) fn new(
        source: ModuleSource,
        spec: FunctionSpec,
        has_own_timeout: bool,
        cx: &BuildContext<'_>,
    ) -> Result<Arc<Self>> {
        let files = FileAccess::of(cx);
        let secrets: Vec<_> = spec.environment.values().filter_map(|value| SecretRef::parse(value)).collect();
        secrets.iter().try_for_each(|secret| files.policy.check_secret(secret))?;
        spec.grants.hosts.iter().try_for_each(|host| files.policy.check_host_pattern(host))?;
        Ok(Arc::new(Self {
            is_fixed: !matches!(source, ModuleSource::File(_))
                && secrets.is_empty()
                && spec.grants.folders.is_empty(),
            instances: Semaphore::new((spec.max_concurrent as usize).min(Semaphore::MAX_PERMITS)),
            sandbox: cx.services.get().cloned().unwrap_or_default(),
            cache: cx.services.get().cloned().unwrap_or_default(),
            services: cx.services.clone(),
            latest: Mutex::default(),
            compile_wait: Duration::try_from_secs_f64(spec.timeout_seconds + COMPILE_GRACE_S)
                .ok()
                .filter(|_| has_own_timeout),
            source,
            spec,
            files,
        }))
    }

    /// Returns the compiled module. Each run sees the current file and secrets; a stream looks only once.
    pub(super) async fn load(self: &Arc<Self>, cx: &Context) -> Result<WasmFunction> {
        let latest = || self.latest.locked();
        if (self.is_fixed || cx.stream().is_some_and(|stream| stream.is_settled()))
            && let Some(function) = latest().clone()
        {
            return Ok(function);
        }
        let this = Arc::clone(self);
        let (spec, slot) = cx.blocking(move || this.resolve()).await?;
        let function = match slot.get() {
            Some(compiled) => compiled,
            None => self.compile_in_time(spec, slot, cx).await,
        }?;
        *latest() = Some(function.clone());
        if let Some(stream) = cx.stream() {
            stream.settle();
        }
        Ok(function)
    }

    /// Checks the grants, reads the secrets, and finds the slot for the current code. Blocks.
    fn resolve(&self) -> Result<(FunctionSpec, Arc<ModuleSlot>)> {
        let mut spec = self.spec.clone();
        spec.grants = check_grants(&spec.grants, &self.services)?;
        spec.environment = read_environment(&spec.environment, "wasm.secret")?;
        spec.validate()?;
        let mut fingerprint = blake3::Hasher::new();
        let identity = match &self.source {
            ModuleSource::Inline(code) => format!("hash {}", ArtifactHash::of(code)),
            ModuleSource::Artifact(hash) => format!("hash {hash}"),
            ModuleSource::File(path) => {
                let (path, file) = self.module_file(path)?;
                let changed = (file.ctime(), file.ctime_nsec());
                format!("file {:?}", (path, file.ino(), file.len(), changed))
            }
        };
        // The debug form has all that the sandbox reads, except the values of the environment.
        fingerprint.update(format!("{identity} {spec:?} {:?}", spec.environment).as_bytes());
        Ok((spec, self.cache.slot(fingerprint.finalize())))
    }

    fn module_file(&self, path: &str) -> Result<(PathBuf, fs::Metadata)> {
        let path = self.files.readable(path)?;
        let metadata = fs::metadata(&path).map_err(|error| {
            Error::io(&path, error).with_hint("the file must exist on the machine that runs the node")
        })?;
        if !metadata.is_file() || metadata.len() > MAX_FILE_BYTES {
            let message =
                format!("`{}` is not a regular file of at most 256 MiB (a fixed limit)", path.display());
            return Err(Error::invalid("wasm.source", message).with_hint("name a `.wasm` or `.wat` file"));
        }
        Ok((path, metadata))
    }

    /// Lets a call of a run wait only for its own timeout. The compilation continues, so that a later run finds it done.
    async fn compile_in_time(
        self: &Arc<Self>,
        spec: FunctionSpec,
        slot: Arc<ModuleSlot>,
        cx: &Context,
    ) -> Result<WasmFunction> {
        let Some(limit) = self.compile_wait.filter(|_| cx.flow_start().is_none()) else {
            return self.compile(spec, slot, cx).await;
        };

        let this = Arc::clone(self);
        let call = cx.clone();
        let mut compiling = Box::pin(async move { this.compile(spec, slot, &call).await });
        if let Ok(compiled) = tokio::time::timeout(limit, &mut compiling).await {
            return compiled;
        }

        drop(tokio::spawn(compiling));
        let message = format!("the module was not compiled within {:.1} s", limit.as_secs_f64());
        Err(Error::new(ErrorKind::Timeout, "function.timeout", message)
            .with_hint("run it again later, warm the workflow, or raise `timeout_seconds`"))
    }

    /// Compiles the module, however long that takes.
    pub(super) async fn warm_up(self: &Arc<Self>, cx: &Context) -> Result<()> {
        let this = Arc::clone(self);
        let (spec, slot) = cx.blocking(move || this.resolve()).await?;
        let function = match slot.get() {
            Some(compiled) => compiled,
            None => self.compile(spec, slot, cx).await,
        }?;

        *self.latest.locked() = Some(function);
        Ok(())
    }

    async fn compile(
        self: &Arc<Self>,
        spec: FunctionSpec,
        slot: Arc<ModuleSlot>,
        cx: &Context,
    ) -> Result<WasmFunction> {
        let compiling = Arc::clone(&slot.compiling).lock_owned().await;
        if let Some(compiled) = slot.get() {
            return compiled;
        }
        let code = match &self.source {
            ModuleSource::Inline(code) => code.to_vec(),
            ModuleSource::Artifact(hash) => {
                let artifacts = self.services.get::<ModuleArtifacts>().cloned().unwrap_or_default();
                artifacts.fetch(*hash).await?.ok_or_else(|| {
                    let message = format!("cannot read the artifact {hash}: only a host has artifacts");
                    Error::missing("wasm.artifact", message)
                        .with_hint("run the node in `kailash serve`, or name a file with `module`")
                })?
            }
            ModuleSource::File(path) => {
                let files = self.files.clone();
                let path = path.clone();
                cx.blocking(move || files::read(&files.readable(&path)?, MAX_FILE_BYTES)).await?
            }
        };
        let http = (!spec.grants.hosts.is_empty()).then(|| http_access(&self.services)).transpose()?;
        if let Some(compiler) = self.services.get::<ModuleCompiler>()
            && let Err(error) = compiler.precompile(&self.sandbox, &code, &spec).await
        {
            return slot.store(Err(error));
        }
        let sandbox = self.sandbox.clone();
        cx.blocking(move || {
            let _compiling = compiling;
            slot.store(sandbox.load(&code, &spec, http))
        })
        .await
    }

    /// Calls `function` when fewer than `max_concurrent` calls are in progress. `state` is bytes, or absent.
    pub(super) async fn call(
        &self,
        function: &WasmFunction,
        input: &Value,
        state: Option<&mut Option<Value>>,
        cx: &Context,
    ) -> Result<Value> {
        let _permit = self.instances.acquire().await.map_err(|error| Error::internal(error.to_string()))?;
        let mut bytes = state.as_ref().map(|state| state.as_ref().and_then(Value::as_bytes).cloned());
        let output = loop {
            match function.call_with_state(input, bytes.as_mut()).await {
                // The module has not started: other nodes and functions use all instances of the sandbox.
                Err(error) if error.code() == "function.busy" => tokio::time::sleep(BUSY_DELAY).await,
                output => break output?,
            }
            cx.check()?;
        };
        if let Some(state) = state {
            *state = bytes.flatten().map(Value::bytes);
        }
        Ok(output)
    }
}

/// Adapts the error of a call to a stream. A flow retries timeouts and limits without end, so one item on which the
/// module loops would stop all others.
pub(super) fn item_error(error: Error) -> Error {
    match error.kind() {
        ErrorKind::Timeout | ErrorKind::Limit => error.with_retry(Retry::Never),
        _ => error,
    }
}
