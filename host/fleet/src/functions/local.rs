//! The functions that this host serves and stages, as rollouts direct.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard},
};

use async_trait::async_trait;
use kailash_core::{Error, ErrorKind, Result, Retry, SyncBox, Text, Value, locks::MutexExt};
use kailash_edge::{call_samples::function_sample, desired::CallSample};
use kailash_functions::{CallStats, DeployedFunction, EdgeFunction, FunctionRuntime, errors};
use serde::{Deserialize, Serialize};

use super::{FunctionCall, deploy::FunctionPayload, loader::FunctionLoader};
use crate::rollouts::{RolloutSubject, SubjectVersion};

/// What one host reports about a function that it serves.
#[derive(Serialize, Deserialize)]
pub(super) struct ServedFunction {
    pub(super) name: Text,
    pub(super) version: Text,
    pub(super) stats: CallStats,
}

#[derive(Default)]
struct FunctionVersions {
    served: Option<SubjectVersion>,
    staged: Option<(SubjectVersion, EdgeFunction)>,
}

pub(super) struct LocalFunctions {
    pub(super) runtime: FunctionRuntime,
    pub(super) loader: SyncBox<FunctionLoader>,
    versions: Mutex<BTreeMap<Text, FunctionVersions>>,
}

impl LocalFunctions {
    pub(super) fn new(host: &str, loader: FunctionLoader) -> Self {
        Self { runtime: FunctionRuntime::new(host), loader: SyncBox::new(loader), versions: Mutex::default() }
    }

    pub(super) async fn invoke(&self, name: &str, input: Value) -> Result<FunctionCall> {
        let deployed = self.runtime.get(name).ok_or_else(|| errors::not_found(name))?;
        self.call(&deployed, input).await
    }

    pub(super) async fn call(&self, deployed: &DeployedFunction, input: Value) -> Result<FunctionCall> {
        let call = deployed.invoke(input).await?;
        Ok(FunctionCall {
            output: call.output,
            host: self.runtime.host().clone(),
            version: deployed.function().spec.version.clone(),
            duration_ms: call.duration.as_secs_f64() * 1e3,
            cold: call.is_cold,
        })
    }

    /// Describes the function `name`, or all.
    pub(super) fn describe(&self, name: Option<&str>) -> Vec<ServedFunction> {
        let specs = self.runtime.list().into_iter().map(|function| function.spec);
        specs
            .filter(|spec| name.is_none_or(|name| spec.id == name))
            .map(|spec| ServedFunction {
                name: spec.id.clone(),
                version: spec.version.clone(),
                stats: self.runtime.stats(&spec.id),
            })
            .collect()
    }

    fn versions(&self) -> MutexGuard<'_, BTreeMap<Text, FunctionVersions>> {
        self.versions.locked()
    }

    fn is_served(&self, name: &str, version: &SubjectVersion) -> bool {
        self.versions().get(name).is_some_and(|versions| versions.served.as_ref() == Some(version))
    }

    /// Frees the staged function. A name that is not served no longer counts against `functions.max_functions`.
    fn unstage(&self, name: &str) {
        let mut versions = self.versions();
        match versions.get_mut(name) {
            Some(entry) if entry.served.is_some() => entry.staged = None,
            _ => drop(versions.remove(name)),
        }
    }

    /// Returns the staged function with this version, and loads it if it is not staged.
    async fn prepare(&self, name: &str, version: &SubjectVersion) -> Result<EdgeFunction> {
        let staged = self.versions().get(name).and_then(|versions| versions.staged.clone());
        if let Some((_, function)) = staged.filter(|(staged, _)| staged == version) {
            return Ok(function);
        }
        self.unstage(name);
        let FunctionPayload { language, mut spec } = FunctionPayload::of(name, version)?;
        spec.id = name.into();
        spec.version = version.version.clone();
        let function = self.loader.load(version.hash.parse()?, language, spec).await?;
        let mut versions = self.versions();
        let max_functions = self.loader.limits.max_functions;
        if versions.len() >= max_functions && !versions.contains_key(name) {
            let message = format!(
                "cannot add the function `{name}`: this host has {max_functions}, which is its limit"
            );
            return Err(Error::new(ErrorKind::Limit, "function.capacity", message)
                .with_retry(Retry::Never)
                .with_hint("remove a function, or raise `functions.max_functions`"));
        }
        versions.entry(name.into()).or_default().staged = Some((version.clone(), function.clone()));
        Ok(function)
    }
}

#[async_trait]
impl RolloutSubject for LocalFunctions {
    async fn stage(&self, name: &str, version: &SubjectVersion) -> Result<()> {
        if self.is_served(name, version) {
            self.unstage(name);
            return Ok(());
        }
        self.prepare(name, version).await.map(drop)
    }

    async fn serve(&self, name: &str, version: Option<&SubjectVersion>) -> Result<()> {
        match version {
            Some(version) if self.is_served(name, version) => self.unstage(name),
            Some(version) => {
                self.runtime.deploy(self.prepare(name, version).await?)?;
                self.versions()
                    .insert(name.into(), FunctionVersions { served: Some(version.clone()), staged: None });
            }
            None => {
                self.runtime.undeploy(name);
                self.versions().remove(name);
            }
        }
        Ok(())
    }

    fn observed(&self, name: &str) -> CallSample {
        function_sample(&self.runtime, name)
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::value;
    use kailash_host_base::{
        artifacts::Artifacts, config::Config, keys::Keys, unusable_files::UnusableFiles,
    };

    use super::*;

    #[tokio::test]
    async fn staged_function_is_freed_by_a_rollback_and_by_a_failed_successor() {
        let data = tempfile::tempdir().unwrap();
        let mut config = Config::default();
        config.host.data = data.path().into();
        let unusable = UnusableFiles::new(Keys::open_unchecked(data.path()));
        let artifacts = Artifacts::open(&config, &unusable).unwrap();
        let version = |name: &str, code: &str| SubjectVersion {
            version: name.into(),
            hash: artifacts.store().unwrap().put(code.as_bytes()).unwrap().hash.to_string().into(),
            payload: value!({"language": "python", "spec": {}}),
        };
        let code = "def handler(): pass";
        let old = version("1", code);
        let new = version("2", code);
        let broken = version("3", "(((");
        let services =
            kailash_nodes_python::add_services(kailash_core::Services::builder(), &Default::default());
        let loader = FunctionLoader {
            #[cfg(feature = "wasm")]
            sandbox: config.sandbox(),
            limits: config.functions,
            artifacts,
            peers: None,
            services: services.unwrap().build(),
        };
        let local = LocalFunctions::new("here", loader);

        local.serve("f", Some(&old)).await.unwrap();
        local.stage("f", &new).await.unwrap();
        assert!(local.versions()["f"].staged.is_some());
        local.serve("f", Some(&old)).await.unwrap();
        assert!(local.versions()["f"].staged.is_none() && local.is_served("f", &old));

        local.stage("g", &new).await.unwrap();
        local.stage("g", &broken).await.unwrap_err();
        assert!(!local.versions().contains_key("g"));
    }
}
