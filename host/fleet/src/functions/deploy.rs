//! Deploys and removes functions, which starts and deletes their rollouts.

use std::sync::Arc;

use kailash_core::{Error, ErrorKind, Result, Retry, Text, artifact::ArtifactHash, from_value, to_value};
use kailash_functions::{FunctionSpec, errors};
use kailash_host_base::object_only::object_only;
use kailash_host_runs::workflows;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Functions, KIND, loader::wasm_not_built};
use crate::rollouts::{
    HostSelector, RolloutOptions, RolloutRequest, RolloutSubject, SubjectOverview, SubjectVersion,
};

/// The number of digits of the hash that name a version by default.
const VERSION_DIGITS: usize = 12;

/// The language of a function's code.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum FunctionLanguage {
    /// A WebAssembly module or component, binary or text. It needs the feature `wasm`.
    #[default]
    Wasm,
    /// The source of a Python module with a function `handler`.
    Python,
}

/// A version of a function, and how it reaches its hosts.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
#[schemars(title = "FunctionDeployment")]
pub struct FunctionDeployment {
    /// The artifact with the code. One host of the cluster must have it.
    #[schemars(with = "String")]
    pub hash: ArtifactHash,
    /// The name of the version; by default that of `spec`, or else the start of the hash.
    #[serde(default)]
    pub version: Option<Text>,
    /// The language of the code.
    #[serde(default)]
    pub language: FunctionLanguage,
    /// The limits, the environment and the grants. Its `id` is ignored.
    ///
    /// It has `memory_mb`, `timeout_seconds`, `fuel`, `max_output_kb`, `max_concurrent`, `environment`,
    /// `required_capabilities` and `grants`.
    #[serde(default, deserialize_with = "object_only")]
    #[schemars(with = "kailash_core::Map", extend("default" = {}))]
    pub spec: FunctionSpec,
    /// The hosts. They also need the `required_capabilities` of `spec`.
    #[serde(default, deserialize_with = "object_only")]
    pub selector: HostSelector,
    /// The strategy and the gates.
    #[serde(default, deserialize_with = "object_only")]
    pub rollout: RolloutOptions,
}

impl FunctionDeployment {
    /// Creates a deployment to all hosts, with the default limits.
    #[must_use]
    pub fn new(hash: ArtifactHash, language: FunctionLanguage) -> Self {
        let (spec, selector, rollout) = Default::default();
        Self { hash, version: None, language, spec, selector, rollout }
    }
}

/// The code of a function, with its limits and grants.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FunctionCode {
    /// The artifact with the code.
    #[schemars(with = "String")]
    pub hash: ArtifactHash,
    /// The language of the code.
    #[serde(default)]
    pub language: FunctionLanguage,
    /// The version, the limits, the environment and the grants, as in the deployment of a function.
    #[serde(default, deserialize_with = "object_only")]
    #[schemars(with = "kailash_core::Map", extend("default" = {}))]
    pub spec: FunctionSpec,
}

impl FunctionCode {
    /// Returns the version that a rollout stores for the function `name`.
    ///
    /// # Errors
    /// `function.invalid`.
    pub fn into_version(self, name: &str) -> Result<SubjectVersion> {
        let Self { hash, language, mut spec } = self;
        check_name(name)?;
        let digits = hash.to_string();
        spec.id = name.into();
        if spec.version.is_empty() {
            spec.version = digits[..VERSION_DIGITS].into();
        }
        spec.validate()?;
        if spec.entry.is_some() && language != FunctionLanguage::Python {
            return Err(errors::invalid(name, "`entry` applies only to Python").with_hint("remove it"));
        }
        let version = spec.version.clone();
        Ok(SubjectVersion {
            version,
            hash: digits.into(),
            payload: to_value(&FunctionPayload { language, spec })?,
        })
    }

    /// The reverse of [`into_version`](Self::into_version).
    ///
    /// # Errors
    /// `function.invalid` for the version of a later release.
    pub fn of(name: &str, version: &SubjectVersion) -> Result<Self> {
        let FunctionPayload { language, spec } = FunctionPayload::of(name, version)?;
        Ok(Self { hash: version.hash.parse()?, language, spec })
    }
}

/// What the record of a rollout stores about a version. Field names are stored.
#[derive(Serialize, Deserialize)]
pub(super) struct FunctionPayload {
    pub(super) language: FunctionLanguage,
    pub(super) spec: FunctionSpec,
}

impl FunctionPayload {
    pub(super) fn of(name: &str, version: &SubjectVersion) -> Result<Self> {
        // The cause may quote an environment value.
        from_value(&version.payload).map_err(|_| {
            errors::invalid(name, format_args!("this release cannot read its version `{}`", version.version))
                .with_hint("upgrade this host, or deploy the function again")
        })
    }
}

/// Rejects a name that cannot be part of a URL or of a metric's label.
pub fn check_name(name: &str) -> Result<()> {
    workflows::check_name(name).map_err(|error| {
        let shown: String = name.escape_debug().take(100).collect();
        errors::invalid(&shown, "its name is not allowed").with_hint(error.hint().unwrap_or_default())
    })
}

impl Functions {
    /// Starts the rollout of a version, and returns the name of the version. Each host checks the code, the limits and
    /// the grants while it stages them; [`Rollouts::status`](crate::rollouts::Rollouts::status) of the kind
    /// `function` has the outcome.
    ///
    /// # Errors
    /// `function.invalid`; `function.not_built`; `artifact.missing`; those of
    /// [`Rollouts::start`](crate::rollouts::Rollouts::start).
    pub async fn deploy(&self, name: &str, deployment: FunctionDeployment) -> Result<Text> {
        let FunctionDeployment { hash, version, language, mut spec, mut selector, rollout: options } =
            deployment;
        spec.version = version.unwrap_or(spec.version);
        selector.capabilities.extend(spec.required_capabilities.iter().cloned());
        let subject = FunctionCode { hash, language, spec }.into_version(name)?;
        self.check_outside_sets(name).await?;
        if language == FunctionLanguage::Wasm && !cfg!(feature = "wasm") {
            return Err(wasm_not_built(name));
        }
        self.0.local.loader.fetch(hash).await?;
        let version = subject.version.clone();
        let request =
            RolloutRequest { kind: KIND.into(), name: name.into(), version: subject, selector, options };
        self.0.rollouts.start(request).await.map(|_| version)
    }

    /// Removes a function from all hosts. Calls in progress end normally, and the artifacts stay.
    ///
    /// # Errors
    /// `function.not_found`; no quorum.
    pub async fn remove(&self, name: &str) -> Result<()> {
        self.check_outside_sets(name).await?;
        let removed = self.0.rollouts.remove(KIND, name).await;
        removed
            .map_err(|error| if error.kind() == ErrorKind::Missing { errors::not_found(name) } else { error })
    }

    /// Returns the kind and the name of the rollout that has the function `name`: its own, or that of a set.
    #[doc(hidden)]
    pub async fn rollout_of(&self, name: &str) -> Result<Option<(Text, Text)>> {
        let record = self.0.rollouts.function_overview(name).await?;
        Ok(record.map(|record| (record.rollout.kind, record.rollout.name)))
    }

    /// Returns what stages and serves the functions of this host.
    #[doc(hidden)]
    pub fn subject(&self) -> Arc<dyn RolloutSubject> {
        Arc::clone(&self.0.local) as _
    }

    async fn check_outside_sets(&self, name: &str) -> Result<()> {
        let Some((_, set)) = self.rollout_of(name).await?.filter(|(kind, _)| kind != KIND) else {
            return Ok(());
        };
        let message = format!("the function `{name}` belongs to the set `{set}`");
        Err(Error::new(ErrorKind::Conflict, "set.taken", message)
            .with_retry(Retry::Never)
            .with_hint("change the folder of the set, and run `kailash apply`"))
    }

    /// Rejects the deletion of an artifact that a host may still have to load.
    #[doc(hidden)]
    pub async fn check_unused(&self, hash: &ArtifactHash) -> Result<()> {
        let records = self.0.rollouts.function_overviews().await?;
        let digits = hash.to_string();
        let is_user =
            |record: &&SubjectOverview| record.versions().any(|version| version.hash == digits.as_str());
        let Some(SubjectOverview { name, .. }) = records.iter().find(is_user) else { return Ok(()) };
        let message = format!("the artifact {hash} is the code of the function `{name}`");
        Err(Error::new(ErrorKind::Conflict, "artifact.in_use", message)
            .with_retry(Retry::Never)
            .with_hint(format!("remove the function first: `kailash fn remove {name}`")))
    }

    pub(super) async fn record(&self, name: &str) -> Result<SubjectOverview> {
        let rollouts = &self.0.rollouts;
        rollouts.function_overview(name).await?.ok_or_else(|| match rollouts.nearest_function(name) {
            Some(similar) => errors::not_found(name).with_hint(format!("did you mean `{similar}`?")),
            None => errors::not_found(name),
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::FunctionDeployment;

    #[test]
    fn array_is_refused_at_its_place_and_errors_inside_an_object_keep_theirs() {
        let place_of = |member: &str, value| {
            let body = json!({ "hash": "0".repeat(64), member: value });
            serde_path_to_error::deserialize::<_, FunctionDeployment>(body).unwrap_err().path().to_string()
        };
        for member in ["spec", "selector", "rollout"] {
            assert_eq!(place_of(member, json!([])), member);
        }
        assert_eq!(place_of("spec", json!({ "memory_mb": "much" })), "spec.memory_mb");
    }
}
