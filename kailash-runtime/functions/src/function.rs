//! The definition of a function.

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use kailash_core::{Result, Text};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{FunctionBody, Grants, Limits, errors};

const MAX_ID_BYTES: usize = 128;
/// The address space of a 32-bit module.
const MAX_MEMORY_MB: u32 = 4096;
const MAX_TIMEOUT_SECONDS: f64 = 86_400.0;
const MAX_ENVIRONMENT_BYTES: usize = 64 << 10;

/// A function without its body: name, limits and grants.
#[derive(Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct FunctionSpec {
    /// The id by which it is called.
    pub id: Text,
    /// The name to display.
    pub name: Text,
    /// The version, if it has one.
    pub version: Text,
    /// The most memory of one call, in MiB.
    pub memory_mb: u32,
    /// The longest duration of one call.
    pub timeout_seconds: f64,
    /// The only environment values that it can read.
    pub environment: BTreeMap<Text, Text>,
    /// The capabilities that a host needs to run it.
    pub required_capabilities: Vec<Text>,
    /// The most fuel of one call; a WebAssembly instruction uses about one unit.
    pub fuel: Option<u64>,
    /// The largest result, in KiB.
    pub max_output_kb: u32,
    /// The most concurrent calls on one host. Further calls are refused.
    pub max_concurrent: u32,
    /// What it may reach outside its sandbox.
    pub grants: Grants,
    /// The name of the function in a Python module that is called. Defaults to `handler`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub entry: Option<Text>,
}

impl Default for FunctionSpec {
    fn default() -> Self {
        Self {
            id: Text::default(),
            name: Text::default(),
            version: Text::default(),
            memory_mb: 128,
            timeout_seconds: 30.0,
            environment: BTreeMap::new(),
            required_capabilities: Vec::new(),
            fuel: None,
            max_output_kb: 4096,
            max_concurrent: 100,
            grants: Grants::default(),
            entry: None,
        }
    }
}

impl fmt::Debug for FunctionSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Environment values may be secrets.
        f.debug_struct("FunctionSpec")
            .field("id", &self.id)
            .field("version", &self.version)
            .field("limits", &self.limits())
            .field("environment", &self.environment.keys())
            .field("grants", &self.grants)
            .finish_non_exhaustive()
    }
}

impl FunctionSpec {
    /// Creates a definition with the default limits and no grants, named after its id.
    pub fn new(id: impl Into<Text>) -> Self {
        let id = id.into();
        Self { name: id.clone(), id, ..Self::default() }
    }

    /// Sets the name to display.
    #[must_use]
    pub fn with_name(mut self, name: impl Into<Text>) -> Self {
        self.name = name.into();
        self
    }

    /// Sets the version.
    #[must_use]
    pub fn with_version(mut self, version: impl Into<Text>) -> Self {
        self.version = version.into();
        self
    }

    /// Sets the most memory of one call, in MiB.
    #[must_use]
    pub fn with_memory_mb(mut self, memory_mb: u32) -> Self {
        self.memory_mb = memory_mb;
        self
    }

    /// Sets the longest duration of one call.
    #[must_use]
    pub fn with_timeout_seconds(mut self, seconds: f64) -> Self {
        self.timeout_seconds = seconds;
        self
    }

    /// Adds an environment value.
    #[must_use]
    pub fn with_environment(mut self, name: impl Into<Text>, value: impl Into<Text>) -> Self {
        self.environment.insert(name.into(), value.into());
        self
    }

    /// Sets the capabilities that a host needs to run it.
    #[must_use]
    pub fn with_required_capabilities(mut self, capabilities: impl IntoIterator<Item: Into<Text>>) -> Self {
        self.required_capabilities = capabilities.into_iter().map(Into::into).collect();
        self
    }

    /// Sets the most fuel of one call.
    #[must_use]
    pub fn with_fuel(mut self, fuel: u64) -> Self {
        self.fuel = Some(fuel);
        self
    }

    /// Sets the largest result, in KiB.
    #[must_use]
    pub fn with_max_output_kb(mut self, max_output_kb: u32) -> Self {
        self.max_output_kb = max_output_kb;
        self
    }

    /// Sets the most concurrent calls on one host.
    #[must_use]
    pub fn with_max_concurrent(mut self, max_concurrent: u32) -> Self {
        self.max_concurrent = max_concurrent;
        self
    }

    /// Sets what it may reach outside its sandbox.
    #[must_use]
    pub fn with_grants(mut self, grants: Grants) -> Self {
        self.grants = grants;
        self
    }

    /// Sets the Python function that is called.
    #[must_use]
    pub fn with_entry(mut self, entry: impl Into<Text>) -> Self {
        self.entry = Some(entry.into());
        self
    }

    /// Returns the limits in base units.
    #[must_use]
    pub fn limits(&self) -> Limits {
        Limits {
            memory_bytes: u64::from(self.memory_mb) << 20,
            timeout: Duration::try_from_secs_f64(self.timeout_seconds).unwrap_or_default(),
            fuel: self.fuel,
            output_bytes: usize::try_from(u64::from(self.max_output_kb) << 10).unwrap_or(usize::MAX),
            instances: self.max_concurrent,
        }
    }

    /// Returns whether a host with `capabilities` has all that the function requires.
    pub fn can_run_on<C: AsRef<str>>(&self, capabilities: &[C]) -> bool {
        let has = |required: &Text| capabilities.iter().any(|own| own.as_ref() == required.as_str());
        self.required_capabilities.iter().all(has)
    }

    /// Checks the id, the limits and the environment.
    ///
    /// # Errors
    /// `function.invalid`, with the field and its range. A limit of zero is refused, because some users would mean
    /// "nothing" by it and others "no limit".
    pub fn validate(&self) -> Result<()> {
        let require =
            |holds: bool, rule: &str| if holds { Ok(()) } else { Err(errors::invalid(&self.id, rule)) };
        let is_printable = !self.id.chars().any(char::is_control);
        require(
            (1..=MAX_ID_BYTES).contains(&self.id.len()) && is_printable,
            "`id` must have 1 to 128 bytes and no control characters",
        )?;
        require((1..=MAX_MEMORY_MB).contains(&self.memory_mb), "`memory_mb` must be from 1 to 4096")?;
        require(
            (0.001..=MAX_TIMEOUT_SECONDS).contains(&self.timeout_seconds),
            "`timeout_seconds` must be from 0.001 to 86400",
        )?;
        require(self.fuel != Some(0), "`fuel` must be at least 1; omit it for no limit")?;
        require(self.max_output_kb > 0, "`max_output_kb` must be at least 1")?;
        require(self.max_concurrent > 0, "`max_concurrent` must be at least 1")?;
        if let Some(entry) = &self.entry {
            let is_name = entry.chars().all(|letter| letter.is_alphanumeric() || letter == '_');
            require(
                is_name && (1..=MAX_ID_BYTES).contains(&entry.len()),
                "`entry` must be the name of a function",
            )?;
        }

        let mut environment_bytes = 0;
        for (name, value) in &self.environment {
            require(
                !name.is_empty() && !name.contains(['=', '\0']) && !value.contains('\0'),
                "`environment` has an empty name, a name with `=`, or a NUL character",
            )?;
            environment_bytes += name.len() + value.len();
        }
        require(environment_bytes <= MAX_ENVIRONMENT_BYTES, "`environment` must have at most 64 KiB")
    }
}

/// A function that can be deployed: a definition and a body.
#[derive(Clone)]
#[non_exhaustive]
pub struct EdgeFunction {
    /// The definition.
    pub spec: Arc<FunctionSpec>,
    /// The code.
    pub body: Arc<dyn FunctionBody>,
}

impl EdgeFunction {
    /// Creates a function with any kind of body.
    pub fn new(spec: FunctionSpec, body: impl FunctionBody + 'static) -> Self {
        Self { spec: Arc::new(spec), body: Arc::new(body) }
    }
}

impl fmt::Debug for EdgeFunction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EdgeFunction").field("spec", &self.spec).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn limits_of_zero_are_refused_by_name() {
        for field in ["memory_mb", "timeout_seconds", "fuel", "max_output_kb", "max_concurrent"] {
            let spec: FunctionSpec = serde_json::from_value(json!({"id": "f", field: 0})).unwrap();
            let error = spec.validate().unwrap_err();
            assert_eq!(error.code(), "function.invalid");
            assert!(error.message().contains(field), "{error}");
        }
    }

    #[test]
    fn timeouts_that_are_not_durations_are_refused() {
        for timeout_seconds in [f64::NAN, f64::INFINITY, -1.0] {
            assert!(FunctionSpec { timeout_seconds, ..FunctionSpec::new("f") }.validate().is_err());
        }
    }

    #[test]
    fn debug_output_omits_environment_values() {
        let mut spec = FunctionSpec::new("f");
        spec.environment.insert("TOKEN".into(), "hunter2".into());
        let text = format!("{spec:?}");
        assert!(text.contains("TOKEN") && !text.contains("hunter2"), "{text}");
    }
}
