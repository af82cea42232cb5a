//! Confinement of nodes: the files, hosts, secrets and node types that documents may use.
//!
//! ```text
//! PolicySettings ──> NodePolicy ──guard──> Registry   rejects forbidden config values at validation
//!                        └─ServiceOptions─> Services  checks every path and address before it is used
//! ```
//! A program needs both. A custom node type gets the checks by declaring the roles of its fields and inputs.

mod addresses;
#[cfg(feature = "sql")]
pub mod database;
mod documents;
mod files;
mod hosts;
mod machines;
mod network;
mod own_keys;
mod programs;
mod settings;

use std::{
    hash::{Hash, Hasher},
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
};

use kailash_core::{Error, ErrorKind, Result, Services, path_text};

pub use files::FileAccess;
pub use machines::MachineAddress;
pub use network::is_loopback;
pub use settings::{PolicySettings, PythonLimits};

use self::{hosts::HostPattern, own_keys::OwnKeys};
use crate::{python_settings::PythonSettings, secret::SecretRef};

/// The environment variable that passes a policy to a child process.
const POLICY_ENV_VAR: &str = "KAILASH_NODE_POLICY";

/// The service that decides which resources nodes may access. The default allows everything. Clones share the rules.
///
/// Every denial has the kind `Denied` and a code that starts with `policy.`.
#[derive(Clone, Debug, Default)]
pub struct NodePolicy {
    rules: Option<Arc<PolicyRules>>,
    /// The files of a host that are closed even without rules.
    own_keys: Option<Arc<OwnKeys>>,
}

#[derive(Debug)]
struct PolicyRules {
    /// The settings, with all paths resolved.
    settings: PolicySettings,
    hosts: Vec<HostPattern>,
    /// The resolved data folder, which no setting can make accessible.
    data: Option<PathBuf>,
}

impl NodePolicy {
    /// Creates the policy for `settings`. `data` is the data folder of a host, which is always inaccessible. Relative
    /// paths are resolved against the working directory of the process. Blocks.
    ///
    /// # Errors
    /// Kind `Invalid`, code `config.invalid`: a path that does not exist or is inside `data`, an invalid host or proxy,
    /// or a limit of 0.
    pub fn new(settings: &PolicySettings, data: Option<&Path>) -> Result<Self> {
        let unresolved =
            || invalid("host.data", "the links in the path of the data folder cannot be resolved");
        let data = data.map(|data| files::resolve(data).ok_or_else(unresolved)).transpose()?;
        let mut settings = settings.clone();
        let PolicySettings { read, write, secret_files, .. } = &mut settings;
        for (setting, paths) in
            [("nodes.read", read), ("nodes.write", write), ("nodes.secret_files", secret_files)]
        {
            for path in paths {
                *path = files::resolve_listed(path, setting, data.as_deref())?;
            }
        }
        for program in &mut settings.programs {
            *program = programs::resolve_listed(program)?;
        }
        let hosts = settings.hosts.iter().map(|host| HostPattern::parse(host)).collect::<Result<_>>()?;
        settings.machine_writes.iter().try_for_each(|entry| machines::check_listed(entry))?;
        settings.proxy.as_deref().map(hosts::check_proxy).transpose()?;
        let PythonLimits { max_processes, memory_mb, timeout_s } = settings.python;
        if max_processes == 0 || memory_mb == 0 || timeout_s == 0 {
            return Err(invalid("nodes.python", "a limit of Python processes is 0"));
        }
        Ok(Self { rules: Some(Arc::new(PolicyRules { settings, hosts, data })), own_keys: None })
    }

    /// Also closes the files and folders at `paths`, which hold the keys of a host, and the environment and memory of
    /// processes. The paths need not exist. Blocks.
    #[must_use]
    pub fn closing_keys(self, paths: impl IntoIterator<Item = PathBuf>) -> Self {
        Self { own_keys: Some(Arc::new(OwnKeys::new(paths))), ..self }
    }

    /// Returns the policy in `services`, or one that allows everything.
    #[must_use]
    pub fn of(services: &Services) -> Self {
        services.get::<Self>().cloned().unwrap_or_default()
    }

    /// The settings, with all paths resolved; `None` if everything is allowed.
    #[must_use]
    pub fn settings(&self) -> Option<&PolicySettings> {
        self.rules.as_ref().map(|rules| &rules.settings)
    }

    /// Returns the settings of a Python pool that enforces this policy.
    #[must_use]
    pub fn python_settings(&self) -> PythonSettings {
        let Some(rules) = &self.rules else { return PythonSettings::default() };
        let closed = rules.data.iter().chain(&rules.settings.secret_files).cloned().collect();
        PythonSettings { closed, ..rules.settings.python.pool_settings() }
    }

    /// Passes the policy to the process that `command` starts, where [`NodePolicy::inherited`] returns it.
    pub fn pass_to(&self, command: &mut Command) {
        match &self.rules {
            // A policy that cannot be serialized becomes an empty string, which the child rejects.
            Some(rules) => {
                let data = rules.data.as_ref().map(path_text::encode);
                command
                    .env(POLICY_ENV_VAR, serde_json::to_string(&(&rules.settings, data)).unwrap_or_default())
            }
            None => command.env_remove(POLICY_ENV_VAR),
        };
        OwnKeys::pass_to(self.own_keys.as_deref(), command);
    }

    /// Returns the policy that the parent process passed, or one that allows everything. Blocks.
    ///
    /// # Errors
    /// As [`NodePolicy::new`].
    pub fn inherited() -> Result<Self> {
        Ok(Self { own_keys: OwnKeys::inherited()?.map(Arc::new), ..Self::inherited_rules()? })
    }

    fn inherited_rules() -> Result<Self> {
        let Some(text) = std::env::var_os(POLICY_ENV_VAR) else { return Ok(Self::default()) };
        let (settings, data): (PolicySettings, Option<String>) =
            serde_json::from_slice(text.as_encoded_bytes()).map_err(|error| {
                invalid(POLICY_ENV_VAR, format!("the policy of the parent process cannot be read: {error}"))
            })?;
        Self::new(&settings, data.as_deref().map(path_text::decode).as_deref())
    }

    /// Checks that a node may use `secret`.
    ///
    /// # Errors
    /// Codes `policy.env` and `policy.file`.
    pub fn check_secret(&self, secret: &SecretRef) -> Result<()> {
        match secret {
            SecretRef::File(path) => self.check_path(path, files::AccessKind::Secret),
            SecretRef::Env(name) => {
                let Some(rules) = &self.rules else { return Ok(()) };
                let matches = |pattern: &String| {
                    pattern.strip_suffix('*').map_or(pattern == name, |start| name.starts_with(start))
                };
                if rules.settings.env.iter().any(matches) {
                    return Ok(());
                }
                Err(denied("policy.env", format!("the variable `{name}` is not listed in `nodes.env`")))
            }
        }
    }

    /// Checks that a node may run Python outside the sandbox.
    #[doc(hidden)]
    pub fn check_trusted_python(&self) -> Result<()> {
        if self.settings().is_none_or(|settings| settings.trusted_python) {
            return Ok(());
        }
        Err(denied("policy.python", "`sandbox_mode: trusted` needs `nodes.trusted_python = true`"))
    }

    /// Checks that a Python process may have `memory_mb` MiB, where 0 means no limit.
    ///
    /// # Errors
    /// Kind `Denied`, code `policy.python`.
    pub fn check_python_memory(&self, memory_mb: u64) -> Result<()> {
        let Some(settings) = self.settings() else { return Ok(()) };
        let limit = settings.python.memory_mb;
        if (1..=u64::from(limit)).contains(&memory_mb) {
            return Ok(());
        }
        Err(denied(
            "policy.python",
            format!("`memory_mb` exceeds `nodes.python.memory_mb`, which is {limit}"),
        ))
    }

    fn check_python_timeout(&self, seconds: f64) -> Result<()> {
        let Some(settings) = self.settings() else { return Ok(()) };
        let limit = settings.python.timeout_s;
        if seconds <= f64::from(limit) {
            return Ok(());
        }
        Err(denied("policy.python", format!("`timeout` exceeds `nodes.python.timeout_s`, which is {limit}")))
    }
}

/// A policy equals its clones: connections are shared only under the same one.
impl PartialEq for NodePolicy {
    fn eq(&self, other: &Self) -> bool {
        self.rules.as_ref().map(Arc::as_ptr) == other.rules.as_ref().map(Arc::as_ptr)
            && self.own_keys == other.own_keys
    }
}

impl Eq for NodePolicy {}

impl Hash for NodePolicy {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.rules.as_ref().map(Arc::as_ptr).hash(state);
    }
}

/// Creates a policy denial. The message names the resource and the setting.
pub fn denied(code: &'static str, message: impl Into<String>) -> Error {
    Error::new(ErrorKind::Denied, code, message)
        .with_hint("the operator sets this in the section `[nodes]` of the config")
}

fn invalid(setting: &str, message: impl Into<String>) -> Error {
    Error::invalid("config.invalid", message).at(setting)
}
