//! Reads the documents and the manifest of a folder for `kailash apply`.

use std::{
    collections::BTreeMap,
    ffi::OsStr,
    path::{Path, PathBuf},
};

use kailash_core::{
    Error, Map, Text,
    format::write,
    from_value,
    validate::Issue,
    workflow::{Dialect, Document, VAR_MISSING},
};
use kailash_host::sets::devices::DeviceTarget;
use kailash_host_api::rollouts::sets::ApplyRequest;
use kailash_host_devices::selector::DeviceSelector;
use kailash_host_fleet::{rollouts::HostSelector, schedules::ScheduleDefinition};
use kailash_host_runs::workflows::MANIFEST_STEM;
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeOwned, Error as _},
};

use super::{deploy_settings::DeploySettings, devices::DevicePacker};
use crate::{
    client::attachments::Attachments,
    host::function::read_function,
    local::load,
    terminal::{
        params::{VarArgs, parse_file},
        refusal::{
            Refusal,
            source::{SourceText, read_source},
        },
    },
};

/// The file `kailash.yaml`.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Manifest {
    name: Option<Text>,
    flows: Vec<Text>,
    schedules: BTreeMap<Text, ScheduleDefinition>,
    vars: Map,
    functions: Vec<PathBuf>,
    hosts: HostSelector,
    #[serde(deserialize_with = "never_null")]
    devices: Option<DeviceSelector>,
    program: Vec<PathBuf>,
    deploy: DeploySettings,
}

/// An empty `devices:` must mean neither the hub itself nor all of its devices.
fn never_null<'de, D: Deserializer<'de>>(value: D) -> Result<Option<DeviceSelector>, D::Error> {
    let empty =
        || D::Error::custom("`devices` is empty: give it `labels` or `names`, or write `{}` for all devices");
    Option::deserialize(value)?.ok_or_else(empty).map(Some)
}

/// What a folder holds.
pub(crate) struct SetFolder {
    pub(crate) name: Text,
    pub(crate) request: ApplyRequest,
    pub(super) code: Attachments,
    pub(crate) documents: Vec<Document>,
    pub(crate) deploy: DeploySettings,
}

/// Reads and validates the documents and the manifest in `folder`.
pub(crate) fn read(folder: &Path, var_args: &VarArgs) -> Result<SetFolder, Refusal> {
    let (manifest, files) = open::<Manifest>(folder)?;
    let mut documents: BTreeMap<Text, (&Path, SourceText, Document)> = BTreeMap::new();
    for (file, loaded) in load_workflows(&files) {
        let (source, mut document) = loaded.map_err(|refusal| explain_empty(file, refusal))?;
        if document.name.is_empty() {
            document.name = file.file_stem().unwrap_or_default().to_string_lossy().as_ref().into();
        }
        if let Some((other, ..)) = documents.insert(document.name.clone(), (file, source, document)) {
            return Err(twice(other, file, "have the same name"));
        }
    }
    let Manifest { name, flows, schedules, mut vars, functions, hosts, devices, program, deploy } = manifest;
    let name = name_or_default(name, folder)?;
    vars.extend(var_args.values(documents.values().flat_map(|(.., document)| &document.vars))?);
    let mut request = ApplyRequest { flows, schedules, vars, selector: hosts, ..ApplyRequest::default() };
    let mut code = Attachments::default();
    for path in functions {
        let function = read_function(&folder.join(path), &mut code)?;
        if let Some(other) = request.functions.insert(function.spec.id.clone(), function) {
            let message = format!("two functions have the name `{}`", other.spec.id);
            return Err(Error::invalid("set.invalid", message).at("functions").into());
        }
    }
    let mut checked = Vec::new();
    for (name, (file, source, mut document)) in documents {
        let has_code = code.attach(&mut document, file, &load::registry())?;
        if source.is_whole_yaml() && !has_code {
            request.sources.insert(name, source.text.clone());
        }
        check(source, document.clone(), &request.vars)?;
        checked.push(document);
    }
    if let Some(selector) = devices {
        let target = DeviceTarget { selector, ..DeviceTarget::default() };
        let mut packer = DevicePacker { set: &name, folder, target, attachments: &mut code };
        packer.add_programs(&program)?;
        checked.iter_mut().try_for_each(|document| packer.add_files_of(document))?;
        request.vars = packer.relocate_all(&request.vars)?;
        request.devices = Some(packer.target);
    } else if !program.is_empty() {
        let error = Error::invalid("set.invalid", "only a folder with `devices` can have a `program`");
        return Err(error.with_hint("upgrade hosts with `kailash upgrade` or `kailash deploy up`").into());
    }
    for document in &checked {
        request.documents.insert(document.name.clone(), write(document, Dialect::Own)?);
    }
    Ok(SetFolder { name, request, code, documents: checked, deploy })
}

type Loaded = Result<(SourceText, Document), Refusal>;

/// Reads the documents in `files`, without those that another one uses as a sub-flow or as its table.
fn load_workflows(files: &[PathBuf]) -> Vec<(&Path, Loaded)> {
    let mut loaded: Vec<_> = files.iter().map(|file| (file.as_path(), load::document(file))).collect();

    let mut parts = Vec::new();
    for (source, _) in loaded.iter().filter_map(|(_, loaded)| loaded.as_ref().ok()) {
        parts.extend(source.subflows.paths().iter().cloned());
    }
    loaded.retain(|(file, _)| !file.canonicalize().is_ok_and(|file| parts.contains(&file)));

    // The fault of a workflow comes first: until it is repaired, its table passes for a broken document.
    let has_parts =
        |refusal: &Refusal| refusal.source.as_ref().is_some_and(|source| !source.subflows.is_empty());
    loaded.sort_by_key(|(_, loaded)| !loaded.as_ref().is_err_and(has_parts));
    loaded
}

/// Returns the name of the set in `folder`, even if its documents or its other settings are invalid.
pub(crate) fn read_name(folder: &Path) -> Result<Text, Refusal> {
    #[derive(Default, Deserialize)]
    struct Named {
        name: Option<Text>,
    }
    Ok(name_or_default(open::<Named>(folder)?.0.name, folder)?)
}

fn name_or_default(name: Option<Text>, folder: &Path) -> Result<Text, Error> {
    let of_folder = || {
        let folder = folder.canonicalize().map_err(|error| Error::io(folder, error))?;
        Ok(folder.file_name().unwrap_or_default().to_string_lossy().as_ref().into())
    };
    name.map_or_else(of_folder, Ok)
}

/// Returns the manifest, and the files of the documents.
fn open<M: Default + DeserializeOwned>(folder: &Path) -> Result<(M, Vec<PathBuf>), Refusal> {
    let is_manifest =
        |file: &PathBuf| file.file_stem().is_some_and(|stem| stem.eq_ignore_ascii_case(MANIFEST_STEM));
    let (manifests, files): (Vec<_>, Vec<_>) = list_files(folder)?.into_iter().partition(is_manifest);
    let manifest = match manifests.as_slice() {
        [] if files.is_empty() => {
            let issue = Issue::error("set.invalid", format!("`{}` holds no documents", folder.display()));
            return Err(Refusal::from_issue(issue.hint("its files must end in .yaml, .yml or .json")));
        }
        [] => M::default(),
        [file] => read_manifest(file)?,
        [first, second, ..] => return Err(twice(first, second, "are both manifests")),
    };
    Ok((manifest, files))
}

/// Lists the documents, without hidden files and the cases of `kailash test`.
fn list_files(folder: &Path) -> Result<Vec<PathBuf>, Error> {
    let entries = folder.read_dir().and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut files: Vec<PathBuf> = entries.map_err(|error| Error::io(folder, error))?;
    files.retain(|file| {
        let stem = file.file_stem().unwrap_or_default().as_encoded_bytes();
        let extension = file.extension().and_then(OsStr::to_str).map(str::to_ascii_lowercase);
        matches!(extension.as_deref(), Some("json" | "yaml" | "yml"))
            && !stem.starts_with(b".")
            && !stem.ends_with(b".test")
    });
    files.sort_unstable();
    Ok(files)
}

/// An empty file is not skipped: with `--prune`, a document that an editor has truncated would be deleted.
fn explain_empty(file: &Path, refusal: Refusal) -> Refusal {
    if !read_source(file).is_ok_and(|source| parse_file(&source).is_ok_and(|value| value.is_null())) {
        return refusal;
    }
    let issue = Issue::error("set.invalid", format!("`{}` is empty", file.display()));
    Refusal::from_issue(issue.hint("write its document, or remove the file"))
}

fn read_manifest<M: Default + DeserializeOwned>(file: &Path) -> Result<M, Refusal> {
    let source = read_source(file)?;
    let parsed = parse_file(&source).and_then(|value| from_value::<Option<M>>(&value));
    parsed.map(Option::unwrap_or_default).map_err(|error| Refusal::in_source(source, error.into()))
}

/// Validates a document here, where errors have lines. A var may be set by the host alone, which then decides.
fn check(source: SourceText, mut document: Document, vars: &Map) -> Result<(), Refusal> {
    document.default_vars_to(vars);
    match load::host_workflow(source, document) {
        Err(refusal) if refusal.issues.iter().all(|issue| issue.code != VAR_MISSING) => Err(refusal),
        _ => Ok(()),
    }
}

fn twice(first: &Path, second: &Path, problem: &str) -> Refusal {
    let message = format!("`{}` and `{}` {problem}", first.display(), second.display());
    Refusal::from_issue(Issue::error("workflow.twice", message).hint("remove or rename one of them"))
}
