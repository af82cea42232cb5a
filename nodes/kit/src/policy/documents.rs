//! Applies the node policy to the values in configs and inputs, by their [roles](Role).
//!
//! The built-in node types check again where they open a file or a connection.

use std::{collections::HashSet, path::Path};

use kailash_core::{
    DeclaredValue, Map, NodeGuard, Registry, Result, Value,
    node::{Role, Spec},
    validate::Issue,
};
use url::Url;

use super::{FileAccess, MachineAddress, NodePolicy, denied, invalid};
use crate::{files::WorkDir, secret::SecretRef};

struct DocumentGuard {
    files: FileAccess,
    /// The allowed types by their registered names; all if there is no list.
    types: Option<HashSet<&'static str>>,
}

impl NodePolicy {
    /// Makes `registry` reject the nodes that the policy forbids. `folder` is the base of the relative paths of nodes.
    ///
    /// # Errors
    /// Kind `Invalid`, code `config.invalid`, if `types` lists a type that `registry` does not have.
    pub fn guard(&self, registry: &mut Registry, folder: Option<&Path>) -> Result<()> {
        if *self == Self::default() {
            return Ok(());
        }

        let registered = |name: &String| match registry.get(name) {
            Ok(registered) => Ok(registered.spec().name),
            Err(error) => {
                Err(invalid("nodes.types", error.message()).with_hint(error.hint().unwrap_or_default()))
            }
        };
        let listed = self.settings().and_then(|settings| settings.types.as_ref());
        let types = listed.map(|types| types.iter().map(registered).collect()).transpose()?;

        let dir = WorkDir(folder.map(Path::to_owned).unwrap_or_default());
        registry.guard(DocumentGuard { files: FileAccess { dir, policy: self.clone() }, types });
        Ok(())
    }
}

impl NodeGuard for DocumentGuard {
    fn check(&self, spec: &Spec, _: &Map) -> Vec<Issue> {
        let is_allowed = match &self.types {
            // The parts that a saga is compiled to exist only inside SagaCoordinator.
            Some(types) => types.contains(spec.name) || spec.name.starts_with("saga:"),
            // No list of paths describes what they reach: the data of all hosts, the workflows of this one, and whatever
            // a program that is listed for another node does with other arguments.
            None => {
                self.files.policy.settings().is_none()
                    || !matches!(spec.name, "EdgeMigration" | "StartRun" | "Program")
            }
        };
        if is_allowed {
            return Vec::new();
        }

        let message = format!("the node type `{}` is not listed in `nodes.types`", spec.name);
        vec![Issue::from_error(&denied("policy.type", message)).at("type")]
    }

    fn check_value(&self, value: DeclaredValue<'_>, folder: &Path) -> Result<()> {
        if value.role.noun().is_none() {
            return Ok(());
        }
        let files =
            FileAccess { dir: WorkDir(self.files.dir.0.join(folder)), policy: self.files.policy.clone() };

        let checks: Vec<Result<()>> = match value.role {
            Role::Environment => check_variables(value, &files.policy),
            Role::PythonMemory => {
                Vec::from_iter(value.value.as_u64().map(|mb| files.policy.check_python_memory(mb)))
            }
            Role::PythonTimeout => {
                Vec::from_iter(value.value.as_f64().map(|seconds| files.policy.check_python_timeout(seconds)))
            }
            Role::Command => value.texts().take(1).map(|program| files.program(program).map(drop)).collect(),
            Role::DocumentFile => value.texts().map(|file| self.check_file(&folder.join(file))).collect(),
            _ => value.texts().map(|text| check_text(value, text, &files)).collect(),
        };
        // The type itself reports values that are malformed.
        checks
            .into_iter()
            .filter(|check| check.as_ref().is_err_and(|error| error.code().starts_with("policy.")))
            .collect()
    }

    fn check_file(&self, path: &Path) -> Result<()> {
        self.files.policy.check_read(path)
    }

    fn check_environment(&self, name: &str) -> Result<()> {
        self.files.policy.check_secret(&SecretRef::Env(name.to_owned()))
    }
}

/// Checks the references among the variables of a process.
fn check_variables(environment: DeclaredValue<'_>, policy: &NodePolicy) -> Vec<Result<()>> {
    let mut checks = Vec::new();
    for (name, value) in environment.value.as_map().into_iter().flatten() {
        // A name such as `BASH_ENV` or `LD_PRELOAD` would make a listed program run other code.
        if environment.sibling("command").is_some() {
            checks.push(policy.check_secret(&SecretRef::Env(name.to_string())));
        }
        checks.extend(value.as_str().map(|text| check_reference(text, policy)));
    }
    checks
}

/// Checks `text`, which is `value` or an item of its list.
fn check_text(value: DeclaredValue<'_>, text: &str, files: &FileAccess) -> Result<()> {
    let policy = &files.policy;
    let is_set = |name: &str| value.sibling(name).is_some_and(Value::is_truthy_in_python);
    match value.role {
        Role::CodeFile if is_set("artifact") => Ok(()),
        Role::ReadFile | Role::CodeFile => files.readable(text).map(drop),
        Role::WriteFile => files.writable(text).map(drop),
        Role::TlsFile => policy.check_use(&files.dir.checked(text)?),
        Role::ProcessTlsFile => policy.check_use(Path::new(text)),
        Role::SharedFolder => policy.check_tree(&files.dir.0.join(text), is_set("writable")),
        Role::Device => policy.check_device(Path::new(text)),

        Role::SecretUrl if SecretRef::parse(text).is_some() => check_reference(text, policy),
        Role::Url | Role::SecretUrl | Role::Server => check_url(text, policy),
        Role::Servers { default_port } => {
            text.split(',').try_for_each(|endpoint| policy.check_endpoint(endpoint.trim(), default_port))
        }
        Role::HostPattern => policy.check_host_pattern(text),
        Role::Listen => text.parse().map_or(Ok(()), |address| policy.check_listen(address)),
        Role::Machine { default_port } => policy.check_machine(&MachineAddress::parse(text, default_port)?),
        Role::ControlledMachine { default_port } => {
            policy.check_machine_write(&MachineAddress::parse(text, default_port)?)
        }
        #[cfg(feature = "sql")]
        Role::Database => super::database::check_configured(text, is_set("read_only"), files),

        Role::Interpreter => files.program(&format!("{text}/bin/python")).map(drop),
        Role::Sandbox if text != "restricted" => policy.check_trusted_python(),
        Role::Secret => check_reference(text, policy),
        _ => Ok(()),
    }
}

fn check_reference(text: &str, policy: &NodePolicy) -> Result<()> {
    match SecretRef::parse(text) {
        Some(secret) => policy.check_secret(&secret),
        None => Ok(()),
    }
}

fn check_url(text: &str, policy: &NodePolicy) -> Result<()> {
    let Ok(url) = Url::parse(text.trim()) else { return Ok(()) };
    let default_port = match url.scheme() {
        "mqtt" | "tcp" => 1883,
        "mqtts" | "ssl" | "tls" => 8883,
        "redis" | "rediss" => 6379,
        "rtsp" => 554,
        "smtp" => 587,
        "smtps" => 465,
        _ => return policy.check_url(&url),
    };
    policy.check_host(url.host_str().unwrap_or_default(), url.port().unwrap_or(default_port))
}
