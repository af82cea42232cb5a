//! Starts the processes of a `Python` node, within the policy of the host.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use async_trait::async_trait;
use kailash_core::{
    Error, Map, Result, Text, Value,
    artifact::ArtifactHash,
    node::{BuildContext, Context},
    to_value, value,
};
use kailash_nodes_kit::{
    artifacts::NodeArtifacts,
    frames::Frames,
    policy::FileAccess,
    python_settings::PythonSettings,
    secret::{SecretRef, read_environment},
};
use tokio::sync::OnceCell;

use super::{
    ImageForm, Python,
    code::{NodeCode, python_files},
    process::PythonProcess,
    shared_memory::SHARED_BYTES,
};
use crate::{
    SandboxMode,
    process::{Launcher, NodeProcess},
    python::{
        interpreter::{self, Interpreter},
        worker::PythonWorker,
    },
};

pub(super) struct PythonLauncher {
    node: Text,
    paths: Arc<NodePaths>,
    artifact: Option<(NodeArtifacts, ArtifactHash)>,
    /// What the harness needs to know of the config.
    description: Map,
    environment: BTreeMap<Text, Text>,
    sandbox: SandboxMode,
    settings: PythonSettings,
    /// Decodes images, unless the code takes their bytes.
    frames: Option<Frames>,
    prepared: OnceCell<(NodeCode, Arc<Interpreter>)>,
}

/// The paths in a node's config, as the document has them.
struct NodePaths {
    files: FileAccess,
    code: String,
    venv: Option<String>,
    models: Vec<String>,
}

impl NodePaths {
    /// Resolves a path below which the code may read everything. Blocks.
    fn readable(&self, path: &str) -> Result<PathBuf> {
        let path = self.files.dir.checked(path)?;
        self.files.policy.check_tree(&path, false).map(|()| path)
    }

    /// Returns the paths of the models. A missing one would look like a refusal of the sandbox. Blocks.
    fn models(&self) -> Result<Vec<PathBuf>> {
        let existing =
            |path: PathBuf| path.canonicalize().map_err(|error| Error::io(&path, error).at("models"));
        self.models.iter().map(|model| existing(self.readable(model)?)).collect()
    }

    /// Returns the interpreter of the virtual environment, if the node has one. Blocks.
    fn interpreter(&self) -> Result<Option<PathBuf>> {
        let own = || Some(self.files.dir.resolve(&self.code).join(".venv")).filter(|venv| venv.is_dir());
        let venv = self.venv.as_ref().map(|venv| self.files.dir.resolve(venv)).or_else(own);
        venv.map(|venv| self.files.policy.check_program(&venv.join("bin/python"))).transpose()
    }
}

impl PythonLauncher {
    /// Checks `config` against the limits of the host. Reads nothing, because validation builds nodes too.
    pub(super) fn new(config: &Python, cx: &BuildContext<'_>) -> Result<Self> {
        let files = FileAccess::of(cx);
        let policy = &files.policy;
        if config.sandbox_mode == SandboxMode::Trusted {
            policy.check_trusted_python()?;
        }
        for secret in config.environment.values().filter_map(|value| SecretRef::parse(value)) {
            policy.check_secret(&secret)?;
        }
        if let Some(memory_mb) = config.memory_mb {
            policy.check_python_memory(memory_mb.into())?;
        }

        let mut settings = policy.python_settings();
        let memory = config
            .memory_mb
            .map_or(settings.memory, |mb| if mb == 0 { u64::MAX } else { u64::from(mb) << 20 });
        settings.memory = memory.saturating_add(SHARED_BYTES);
        let artifacts = cx.services.get::<NodeArtifacts>().cloned().unwrap_or_default();
        Ok(Self {
            node: cx.node.clone(),
            paths: Arc::new(NodePaths {
                files,
                code: config.path.clone(),
                venv: config.venv.clone(),
                models: config.models.clone(),
            }),
            artifact: config.artifact.map(|hash| (artifacts, hash)),
            description: describe(config, cx.node)?,
            environment: config.environment.clone(),
            sandbox: config.sandbox_mode,
            settings,
            frames: (config.images != ImageForm::Bytes).then(|| Frames::of(cx.services)),
            prepared: OnceCell::new(),
        })
    }

    /// Finds the code, and an interpreter that may read it.
    async fn prepare(&self, cx: &Context) -> Result<(NodeCode, Arc<Interpreter>)> {
        let paths = Arc::clone(&self.paths);
        let code = match self.artifact.as_ref().filter(|(artifacts, _)| artifacts.has_source()) {
            Some((artifacts, hash)) => NodeCode::unpack(artifacts, *hash, Path::new(&paths.code), cx).await?,
            None => cx.blocking(move || NodeCode::at(&paths.readable(&paths.code)?)).await?,
        };
        let paths = Arc::clone(&self.paths);
        let (own, models) = cx.blocking(move || Ok((paths.interpreter()?, paths.models()?))).await?;
        let settings = PythonSettings { interpreter: own, ..self.settings.clone() };
        let mut interpreter =
            interpreter::find(&settings).await.map_err(|error| self.sandbox.error(error))?;
        interpreter.readable.extend(models.into_iter().chain([code.path.clone()]));
        Ok((code, Arc::new(interpreter)))
    }
}

/// Returns the settings that `Session.load` in the harness reads, as far as they are the same for each process.
fn describe(config: &Python, node: &Text) -> Result<Map> {
    let description = value!({
        "id": node.clone(),
        "entry": config.entry.clone(),
        "init_fn": config.init_fn.clone(),
        "arguments": config.arguments.clone(),
        "images": to_value(&config.images)?,
        "split_lists": config.split_lists,
        "takes_batch": config.takes_batch,
        "into": config.answer_field.clone(),
        "fps": config.fps,
        "has_key": config.key.is_some(),
    });
    Ok(description.into_map().unwrap_or_default())
}

#[async_trait]
impl Launcher for PythonLauncher {
    async fn launch(&self, is_source: bool, cx: &Context) -> Result<Box<dyn NodeProcess>> {
        let (code, interpreter) = self.prepared.get_or_try_init(|| self.prepare(cx)).await?;
        let environment = self.environment.clone();
        let environment = cx.blocking(move || read_environment(&environment, "process.secret")).await?;
        let folder = Path::new(".").join(&self.paths.files.dir.0);
        let worker = PythonWorker::start(
            Arc::clone(interpreter),
            &self.settings,
            self.sandbox.sandbox(),
            Some(folder),
        );
        let worker = worker.await.map_err(|error| self.sandbox.error(error))?;
        let mut process = PythonProcess::new(
            self.node.clone(),
            worker,
            self.settings.clone(),
            self.sandbox,
            self.frames.clone(),
            cx.clone(),
        );
        // The variables are set once the sandbox is complete: one such as `LD_PRELOAD` would run code before that.
        let environment: Map = environment.into_iter().map(|(name, value)| (name, value.into())).collect();
        let mut load = self.description.clone();
        load.insert("path", Value::bytes(code.path.as_os_str().as_encoded_bytes().to_vec()));
        load.insert("environment", environment);
        load.insert("is_source", is_source);
        process.load(load.into()).await?;
        Ok(Box::new(process))
    }

    fn code_files(&self) -> Vec<PathBuf> {
        python_files(&self.paths.files.dir.resolve(&self.paths.code))
    }
}
