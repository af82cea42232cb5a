//! Loads documents and workflows from files.

use std::path::{Path, PathBuf};

use kailash_core::{
    Error, Map, Registry, Result, Services, Workflow, WorkflowBuilder,
    format::write,
    path_text, subflow,
    validate::{Issue, Issues},
    workflow::{Dialect, Document, Params, VAR_MISSING},
};
use kailash_edge::monitor::collect::usable_memory;
use kailash_host_api::flows::FlowPlan;
use kailash_host_api::rollouts::sets::StartedRollout;
use kailash_host_fleet::functions::FunctionsSetup;
use kailash_nodes::{
    ServiceOptions,
    pipeline::{self, FolderSource},
    policy::NodePolicy,
};
use kailash_runtime::MemoryLimits;
use reqwest::{Method, StatusCode, header::CONTENT_TYPE};

use crate::{
    client::{
        attachments::Attachments,
        remote::{ClientError, HostClient, encode_segment},
    },
    local::custom_tool::CustomTool,
    terminal::{
        params::ParamArgs,
        refusal::{
            Refusal,
            source::{SourceText, read_source},
        },
    },
};

/// The arguments that select a workflow to run and its parameters.
#[derive(Debug, clap::Args)]
pub(crate) struct WorkflowArgs {
    /// Workflow document in JSON or YAML, or a FlowMason pipeline; `-` reads stdin
    pub(crate) file: PathBuf,
    #[command(flatten)]
    params: ParamArgs,
    /// Base folder for relative paths in nodes [default: that of a document in format 2.0, or else the current one]
    #[arg(long, value_name = "FOLDER")]
    dir: Option<PathBuf>,
}

impl WorkflowArgs {
    /// Selects `file`, for a command that names it by an option.
    pub(crate) fn new(file: &Path, params: &ParamArgs) -> Self {
        Self { file: file.to_owned(), params: params.clone(), dir: None }
    }

    /// Reads the files relative to the current directory, then changes to `--dir` or the document's folder and builds
    /// the workflow. `preprocess` runs before the directory changes and may modify the document.
    pub(crate) fn prepare<T>(
        &self,
        preprocess: impl FnOnce(&mut Document) -> Result<T, Refusal>,
    ) -> Result<(SourceText, Workflow, Params, T), Refusal> {
        let (source, mut document) = local_document(&self.file)?;
        if let Some(dir) = self.dir.as_deref().filter(|_| document.short_form) {
            let dir = std::path::absolute(dir).map_err(|error| Error::io(dir, error))?;
            document.folder = Some(path_text::encode(&dir).as_ref().into());
        }
        self.params.set_vars(&mut document)?;
        let params = self.params.load_files()?;
        let output = preprocess(&mut document)?;
        match &self.dir {
            Some(dir) => change_dir(dir)?,
            None => enter_folder(&document)?,
        }
        let (source, workflow) = workflow(source, document)?;
        let params = params.resolve(&workflow)?;
        Ok((source, workflow, params, output))
    }

    /// Returns a hint at `--dir` if a file that `document` names is missing here, but lies beside the document.
    pub(crate) fn folder_hint(&self, document: &Document) -> Option<String> {
        let folder = self.file.parent().filter(|_| self.dir.is_none() && !document.short_form)?;
        let parameters = document.nodes.iter().flat_map(|node| node.config.iter());
        let paths = parameters.filter(|(name, _)| name.ends_with("path") || name.ends_with("file"));
        let file = paths
            .filter_map(|(_, value)| value.as_str())
            .find(|file| !Path::new(file).exists() && folder.join(file).is_file())?;
        Some(format!("`{file}` lies beside the document; pass `--dir {}` to use it", folder.display()))
    }
}

/// A workflow and its parameters, in the form in which a host takes them.
pub(crate) struct HostDocument {
    /// `None` if this program lacks one of its node types, so that only the host validates it.
    pub(crate) workflow: Option<Workflow>,
    pub(crate) draft: Document,
    pub(crate) document: serde_json::Value,
    pub(crate) parameters: Map,
    pub(crate) code: Attachments,
    /// The text of the file, if it is YAML and means exactly `document`.
    text: Option<String>,
}

/// What a host has done with a document.
pub(crate) enum Registration {
    /// Its answer, and whether the version is new.
    Stored(serde_json::Value, bool),
    /// A set holds the name.
    RolledOut(StartedRollout),
}

impl HostDocument {
    /// Reads the workflow at `path`. One without a name gets that of the file.
    pub(crate) fn load(path: &Path, params: &ParamArgs) -> anyhow::Result<Self> {
        let (source, mut draft) = document(path)?;
        if draft.name.is_empty() {
            draft.name = path.file_stem().unwrap_or_default().to_string_lossy().as_ref().into();
        }
        let mut code = Attachments::default();
        let has_code = code.attach(&mut draft, path, &registry())?;
        let text = (source.is_whole_yaml() && params.is_empty() && !has_code).then(|| source.text.clone());
        params.set_vars(&mut draft)?;
        let loaded = params.load_files()?;
        let workflow = match host_workflow(source, draft.clone()) {
            Ok((_, workflow)) => workflow,
            Err(refusal) if is_for_the_host_to_check(&draft, &refusal) => {
                let parameters = params.unchecked_inputs()?;
                let document = serde_json::to_value(write(&draft, Dialect::Own)?)?;
                return Ok(Self { workflow: None, draft, document, parameters, code, text });
            }
            Err(refusal) => return Err(with_var_hints(refusal).into()),
        };

        let params = loaded.resolve(&workflow)?;
        let per_node = params.nodes().map(|(node, inputs)| (node.clone(), inputs.clone().into()));
        let global = params.everywhere().iter().map(|(name, value)| (name.clone(), value.clone()));
        let parameters = global.chain(per_node).collect();
        let draft = Document::clone(workflow.document());
        let document = serde_json::to_value(write(&draft, Dialect::Own)?)?;
        let text = text.filter(|_| !pipeline::is_translated(&workflow) && !draft.is_translated());
        Ok(Self { workflow: Some(workflow), draft, document, parameters, code, text })
    }

    /// Asks a host what deploying the document as a flow would do.
    pub(crate) async fn plan(&self, client: &HostClient) -> Result<FlowPlan, ClientError> {
        // The host builds the nodes, which needs their code.
        self.code.upload(client).await?;

        let path = format!("flows/{}/plan", encode_segment(&self.draft.name));
        let document = self.text.clone().unwrap_or_else(|| self.document.to_string());
        let request = serde_json::json!({ "document": document, "parameters": self.parameters });
        client.send_json(Method::POST, &path, &request).await
    }

    /// Sends the document to a host, with its comments if it can.
    pub(crate) async fn register(&self, client: &HostClient) -> Result<Registration, ClientError> {
        self.code.upload(client).await?;
        let path = format!("workflows/{}", encode_segment(&self.draft.name));
        let request = client.request(Method::PUT, &path, "application/json")?;
        let request = match &self.text {
            Some(text) => request.header(CONTENT_TYPE, "application/yaml").body(text.clone()),
            None => request.json(&self.document),
        };
        let response = client.execute(request).await?;
        Ok(match response.status() {
            StatusCode::ACCEPTED => Registration::RolledOut(client.read_json(response).await?),
            status => Registration::Stored(client.read_json(response).await?, status == StatusCode::CREATED),
        })
    }
}

/// A host inside a program may have node types of its own. A document of another dialect is translated by its types, so
/// it needs them here.
fn is_for_the_host_to_check(document: &Document, refusal: &Refusal) -> bool {
    document.dialect == Dialect::Own && refusal.issues.iter().any(|issue| issue.code == "node.type.unknown")
}

fn with_var_hints(mut refusal: Refusal) -> Refusal {
    let hint = "the document is checked here first: pass `--var NAME=VALUE`, or give the var a default, \
                which `[vars]` of the host overrides";
    for issue in refusal.issues.iter_mut().filter(|issue| issue.code == VAR_MISSING) {
        issue.hint = Some(hint.to_owned());
    }
    refusal
}

/// Changes the working directory, against which relative paths in a document resolve.
pub(crate) fn change_dir(folder: &Path) -> Result<(), Refusal> {
    std::env::set_current_dir(folder).map_err(|error| {
        let message = format!("cannot change to folder `{}`: {error}", folder.display());
        Refusal::from_issue(Issue::error("cli.dir", message).hint("pass an existing folder"))
    })
}

/// Changes the working directory to the folder of a [`local_document`], so that secret files are found there too.
pub(crate) fn enter_folder(document: &Document) -> Result<(), Refusal> {
    document.folder_service().map_or(Ok(()), |folder| change_dir(&folder.0))
}

/// Returns a registry of all node types in this program: the built-in ones and those of a custom tool.
pub(crate) fn registry() -> Registry {
    CustomTool::installed().map_or_else(kailash_nodes::catalog, |tool| tool.registry.clone())
}

/// Returns all node types in this program and their services, both confined by `policy`.
pub(crate) fn confined_nodes(policy: NodePolicy) -> Result<(Registry, Services)> {
    let mut registry = registry();
    policy.guard(&mut registry, None)?;
    Ok((registry, services(policy)?))
}

/// Returns the services of a command that runs nodes outside a host.
pub(crate) fn services(policy: NodePolicy) -> Result<Services> {
    services_in(None, policy)
}

/// Like [`services`], with relative paths that start at `folder`.
pub(crate) fn services_in(folder: Option<PathBuf>, policy: NodePolicy) -> Result<Services> {
    let services = kailash_nodes::services(ServiceOptions {
        folder,
        #[cfg(feature = "wasm")]
        sandbox: Some(kailash_nodes::wasm::user_sandbox(&policy)),
        #[cfg(feature = "wasm")]
        compiler: {
            let mut section = kailash_host_base::config::FunctionsSection::default();
            // A program that cannot find itself, as without `/proc`, must still run workflows.
            section.compile_command =
                crate::local::custom_tool::own_command("fn", "compile").unwrap_or_default();
            section.compiler()
        },
        policy,
        ..ServiceOptions::default()
    })?;
    let services = services.overlaid(MemoryLimits::for_machine(usable_memory()));

    #[cfg(feature = "http")]
    if let Some(program) = std::env::var_os("KAILASH_LLM__LLAMA_SERVER").filter(|program| !program.is_empty())
    {
        let mut settings = kailash_nodes::llm::LanguageModelSettings::default();
        settings.llama_server = Some(program.into());
        kailash_nodes::llm::LanguageModels::of(&services).configure(settings)?;
    }
    Ok(services)
}

/// Reads the document from the file at `path`, or from stdin for `-`, with the nodes of its sub-flows.
pub(crate) fn document(path: &Path) -> Result<(SourceText, Document), Refusal> {
    let (mut source, mut document) = written_document(path)?;
    match expand_subflows(&mut document, &mut source, path) {
        Ok(()) => Ok((source, document)),
        Err(issues) => Err(Refusal::in_source(source, issues)),
    }
}

/// Replaces the sub-flows of the `document` from `path` with their nodes, and adds their texts to its `source`.
pub(crate) fn expand_subflows(
    document: &mut Document,
    source: &mut SourceText,
    path: &Path,
) -> Result<(), Issues> {
    let file = if is_stream(path) { Path::new("-") } else { path };
    subflow::expand(document, file, &registry(), &mut source.subflows)
}

/// Like [`document`], with each sub-flow as the one node that it is written as. A FlowMason pipeline is translated.
pub(crate) fn written_document(path: &Path) -> Result<(SourceText, Document), Refusal> {
    let source = read_source(path)?;
    match pipeline::read(&source.text, source.syntax, &FolderSource::beside(path)) {
        Ok(document) => Ok((source, document)),
        Err(issues) => Err(Refusal::in_source(source, issues)),
    }
}

/// Like [`document`], for one that runs in this process. In the short form, its relative paths start at its folder.
pub(crate) fn local_document(path: &Path) -> Result<(SourceText, Document), Refusal> {
    let (source, mut document) = document(path)?;
    // The folder of `-` is the current one.
    document.set_file(if is_stream(path) { Path::new("-") } else { path });
    Ok((source, document))
}

/// Returns whether `path` names a standard stream, a pipe or a device, whose folder means nothing.
pub(crate) fn is_stream(path: &Path) -> bool {
    ["-", "/dev/stdin", "/dev/stdout"].iter().any(|name| path.as_os_str() == *name)
        || path.metadata().is_ok_and(|metadata| !metadata.is_file())
}

/// Validates the document that was read from `source`, and builds its workflow.
pub(crate) fn workflow(source: SourceText, document: Document) -> Result<(SourceText, Workflow), Refusal> {
    build(source, document, &registry())
}

/// Like [`workflow`], with the node types that only a host has. The result cannot run here.
pub(crate) fn host_workflow(
    source: SourceText,
    document: Document,
) -> Result<(SourceText, Workflow), Refusal> {
    let mut registry = registry();
    FunctionsSetup::register(&mut registry);
    build(source, document, &registry)
}

fn build(
    source: SourceText,
    document: Document,
    registry: &Registry,
) -> Result<(SourceText, Workflow), Refusal> {
    match WorkflowBuilder::from(document).build(registry) {
        Ok(workflow) => Ok((source, workflow)),
        Err(issues) => Err(Refusal::in_source(source, issues)),
    }
}
