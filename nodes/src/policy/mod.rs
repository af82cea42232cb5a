//! Confinement of nodes: the files, hosts, secrets and node types that documents may use.
//!
//! ```text
//! PolicySettings ──> NodePolicy ──guard──> Registry   refuses what stands in a config, at validation
//!                        └──Surroundings──> Services  refuses every path and address before it is used
//! ```
//! A program needs both. Node types of its own ask [`NodePolicy::of`] before they open a file or a connection.

mod addresses;
mod documents;
mod files;
mod hosts;
mod network;
mod settings;

use std::{
    hash::{Hash, Hasher},
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
};

use kailash_core::{Error, ErrorKind, Result, Services, path_text};

pub(crate) use files::FileAccess;
#[cfg(any(feature = "http", feature = "mqtt"))]
pub(crate) use network::is_loopback;
pub use settings::{PolicySettings, PythonLimits};

use self::hosts::HostPattern;
use crate::{SecretRef, code::python::PythonSettings};

/// The variable that carries a policy to a child process.
const VARIABLE: &str = "KAILASH_NODE_POLICY";

/// The service that decides what nodes may reach. The default allows everything. Clones share the rules.
///
/// Every refusal has the kind `Denied` and a code that begins with `policy.`.
#[derive(Clone, Debug, Default)]
pub struct NodePolicy(Option<Arc<Rules>>);

#[derive(Debug)]
struct Rules {
    /// With all paths resolved.
    settings: PolicySettings,
    hosts: Vec<HostPattern>,
    /// The resolved folder that no setting opens.
    data: Option<PathBuf>,
}

impl NodePolicy {
    /// The policy of `settings`. `data` is the data folder of a host, which stays closed whatever they list. Relative
    /// paths start from the working directory of the process. Blocks.
    ///
    /// # Errors
    /// Kind `Invalid`, code `config.invalid`: a path that does not exist or lies in `data`, a host or proxy that is
    /// none, a limit of 0.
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
                *path = files::listed(path, setting, data.as_deref())?;
            }
        }
        let hosts = settings.hosts.iter().map(|host| HostPattern::parse(host)).collect::<Result<_>>()?;
        settings.proxy.as_deref().map(hosts::check_proxy).transpose()?;
        let PythonLimits { max_processes, memory_mb, timeout_s } = settings.python;
        if max_processes == 0 || memory_mb == 0 || timeout_s == 0 {
            return Err(invalid("nodes.python", "a limit of Python processes is 0"));
        }
        Ok(Self(Some(Arc::new(Rules { settings, hosts, data }))))
    }

    /// The policy among `services`; one that allows everything if there is none.
    #[must_use]
    pub fn of(services: &Services) -> Self {
        services.get::<Self>().cloned().unwrap_or_default()
    }

    /// The settings, with all paths resolved; `None` if everything is allowed.
    #[must_use]
    pub fn settings(&self) -> Option<&PolicySettings> {
        self.0.as_ref().map(|rules| &rules.settings)
    }

    /// The settings of a pool of Python processes that keeps this policy.
    #[must_use]
    pub fn python_settings(&self) -> PythonSettings {
        let Some(rules) = &self.0 else { return PythonSettings::default() };
        let closed = rules.data.iter().chain(&rules.settings.secret_files).cloned().collect();
        PythonSettings { closed, ..rules.settings.python.pool_settings() }
    }

    /// Gives the policy to the process that `command` starts, where [`NodePolicy::inherited`] returns it.
    pub fn pass_to(&self, command: &mut Command) {
        match &self.0 {
            // A policy that cannot be written becomes empty text, which the child refuses.
            Some(rules) => {
                let data = rules.data.as_ref().map(path_text::encode);
                command.env(VARIABLE, serde_json::to_string(&(&rules.settings, data)).unwrap_or_default())
            }
            None => command.env_remove(VARIABLE),
        };
    }

    /// The policy that the parent process passed on; one that allows everything if it passed none. Blocks.
    ///
    /// # Errors
    /// As [`NodePolicy::new`].
    pub fn inherited() -> Result<Self> {
        let Some(text) = std::env::var_os(VARIABLE) else { return Ok(Self::default()) };
        let (settings, data): (PolicySettings, Option<String>) =
            serde_json::from_slice(text.as_encoded_bytes()).map_err(|error| {
                invalid(VARIABLE, format!("the policy of the parent process cannot be read: {error}"))
            })?;
        Self::new(&settings, data.as_deref().map(path_text::decode).as_deref())
    }

    /// Checks that a node may use `secret`.
    ///
    /// # Errors
    /// Codes `policy.env` and `policy.file`.
    pub fn check_secret(&self, secret: &SecretRef) -> Result<()> {
        let Some(rules) = &self.0 else { return Ok(()) };
        match secret {
            SecretRef::File(path) => rules.check_path(path, files::Access::Secret),
            SecretRef::Env(name) => {
                let fits = |pattern: &String| {
                    pattern.strip_suffix('*').map_or(pattern == name, |start| name.starts_with(start))
                };
                if rules.settings.env.iter().any(fits) {
                    return Ok(());
                }
                Err(denied("policy.env", format!("the variable `{name}` is not listed in `nodes.env`")))
            }
        }
    }

    /// Checks that a node may run Python outside the sandbox.
    pub(crate) fn check_trusted_python(&self) -> Result<()> {
        if self.settings().is_none_or(|settings| settings.trusted_python) {
            return Ok(());
        }
        Err(denied("policy.python", "`sandbox_mode: trusted` needs `nodes.trusted_python = true`"))
    }
}

/// A policy equals its clones: connections are shared only under the same one.
impl PartialEq for NodePolicy {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_ref().map(Arc::as_ptr) == other.0.as_ref().map(Arc::as_ptr)
    }
}

impl Eq for NodePolicy {}

impl Hash for NodePolicy {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.as_ref().map(Arc::as_ptr).hash(state);
    }
}

/// A refusal. The message names the thing and the setting.
pub(crate) fn denied(code: &'static str, message: impl Into<String>) -> Error {
    Error::new(ErrorKind::Denied, code, message)
        .with_hint("the operator sets this in the section `[nodes]` of the config")
}

fn invalid(setting: &str, message: impl Into<String>) -> Error {
    Error::invalid("config.invalid", message).at(setting)
}
