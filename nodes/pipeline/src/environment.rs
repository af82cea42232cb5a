//! The values that `{{env.NAME}}` reads in a pipeline.

use std::{
    collections::{BTreeSet, HashMap},
    fmt,
    sync::{Arc, RwLock},
};

use kailash_core::{Error, ErrorKind, Map, Result, RunId, Text, Value, locks::RwLockExt};
use kailash_nodes_kit::{policy::NodePolicy, secret::SecretRef};

const CODE: &str = "pipeline.template.env";

/// The service that decides what `{{env.NAME}}` reads. Clones share their state.
///
/// A name is looked up in the [provided](Self::provide) values first. It is then read from the process, but only if it
/// is allowed: by the list `nodes.env` if there is a node policy, and otherwise by [`allow`](Self::allow). The default
/// allows nothing, because a downloaded pipeline could send secrets away.
#[derive(Clone, Default)]
pub struct Environment(Arc<RwLock<EnvironmentState>>);

#[derive(Default)]
struct EnvironmentState {
    allowed: BTreeSet<Text>,
    provided: Map,
    by_run: HashMap<RunId, Map>,
}

/// Removes the values of one run when it is dropped.
struct RunValues(Environment, RunId);

impl Drop for RunValues {
    fn drop(&mut self) {
        self.0.0.write_locked().by_run.remove(&self.1);
    }
}

impl Environment {
    /// Creates an environment that reads the process variables `names`, and no others.
    #[must_use]
    pub fn allowing(names: impl IntoIterator<Item = impl Into<Text>>) -> Self {
        let environment = Self::default();
        environment.allow(names);
        environment
    }

    /// Adds process variables to the allow list. The list does not widen a node policy.
    pub fn allow(&self, names: impl IntoIterator<Item = impl Into<Text>>) {
        let mut state = self.0.write_locked();
        state.allowed.extend(names.into_iter().map(Into::into));
    }

    /// Replaces the values that come before process variables, such as the settings of a device.
    pub fn provide(&self, values: Map) {
        self.0.write_locked().provided = values;
    }

    /// Gives one run `values` that come before all others, until the returned guard is dropped.
    #[must_use]
    pub fn provide_to(&self, run: RunId, values: Map) -> impl Send + use<> {
        self.0.write_locked().by_run.insert(run, values);
        RunValues(self.clone(), run)
    }

    /// Returns whether every run can read `name` under `policy`.
    #[must_use]
    pub fn has(&self, name: &str, policy: &NodePolicy) -> bool {
        self.read(name, policy).is_ok()
    }

    /// Returns the value of `name` in `run`.
    pub(crate) fn read_in(&self, run: RunId, name: &str, policy: &NodePolicy) -> Result<Value> {
        let state = self.0.read_locked();
        let own = state.by_run.get(&run).and_then(|values| values.get_cloned(name));
        drop(state);
        own.map_or_else(|| self.read(name, policy), Ok)
    }

    /// Returns the value of `name`. The error for a name that is not allowed does not reveal whether it is set.
    pub(crate) fn read(&self, name: &str, policy: &NodePolicy) -> Result<Value> {
        let state = self.0.read_locked();
        if let Some(value) = state.provided.get(name) {
            return Ok(value.clone());
        }
        let is_allowed = match policy.settings() {
            Some(_) => policy.check_secret(&SecretRef::Env(name.into())).is_ok(),
            None => state.allowed.contains(name),
        };
        if !is_allowed {
            let message = format!("pipelines may not read the environment variable `{name}`");
            return Err(Error::new(ErrorKind::Denied, CODE, message)
                .with_hint("list it in `nodes.env` of the config, pass `--allow-env` to `kailash run`, or give a device a setting of this name"));
        }
        std::env::var(name).map(Value::from).map_err(|_| {
            Error::missing(CODE, format!("the environment variable `{name}` is not set"))
                .with_hint("set it in the environment of the Kailash process")
        })
    }
}

/// Shows no values, because they may be secrets.
impl fmt::Debug for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.0.read_locked();
        f.debug_struct("Environment").field("allowed", &state.allowed).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::value;
    use kailash_nodes_kit::policy::PolicySettings;

    use super::*;

    fn read(environment: &Environment, name: &str) -> Result<Value, ErrorKind> {
        environment.read(name, &NodePolicy::default()).map_err(|error| error.kind())
    }

    #[test]
    fn process_variables_need_the_allow_list() {
        assert_eq!(read(&Environment::default(), "PATH"), Err(ErrorKind::Denied));
        assert_eq!(read(&Environment::default(), "KAILASH_TEST_UNSET"), Err(ErrorKind::Denied));
        let environment = Environment::allowing(["PATH", "KAILASH_TEST_UNSET"]);
        assert_eq!(read(&environment, "PATH"), Ok(std::env::var("PATH").unwrap().into()));
        assert_eq!(read(&environment, "KAILASH_TEST_UNSET"), Err(ErrorKind::Missing));
    }

    #[test]
    fn provided_values_come_first_and_stay_out_of_debug_output() {
        let environment = Environment::allowing(["PATH"]);
        let shared = environment.clone();
        shared.provide(value!({"PATH": "hunter2", "LIMIT": 5}).into_map().unwrap());
        assert_eq!(read(&environment, "PATH"), Ok(value!("hunter2")));
        assert_eq!(read(&environment, "LIMIT"), Ok(value!(5)));
        assert!(!format!("{environment:?}").contains("hunter2"));
        shared.provide(Map::new());
        assert_eq!(read(&environment, "LIMIT"), Err(ErrorKind::Denied));
    }

    #[test]
    fn node_policy_replaces_the_allow_list() {
        let policy = |env: &str| {
            let mut settings = PolicySettings::default();
            settings.env = vec![env.into()];
            NodePolicy::new(&settings, None).unwrap()
        };
        assert!(Environment::default().read("PATH", &policy("PA*")).is_ok());
        let denied = Environment::allowing(["PATH"]).read("PATH", &policy("OTHER")).unwrap_err();
        assert_eq!(denied.kind(), ErrorKind::Denied);
    }
}
