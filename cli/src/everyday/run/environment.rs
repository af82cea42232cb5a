//! Decides which environment variables the templates of a local pipeline may read.

use kailash_core::{Services, Text, Workflow, secrets::Secrecy, validate::Issue};
use kailash_nodes::pipeline::{Environment, environment_names};

fn is_allowed(name: &Text, named: &[String]) -> bool {
    Secrecy::of(name) == Secrecy::Unlikely || named.iter().any(|allowed| allowed == name.as_str())
}

/// Allows the variables that the pipeline names, except secrets, and those `named` with `--allow-env`.
pub(super) fn allow(services: &Services, workflow: &Workflow, named: &[String]) {
    if let Some(environment) = services.get::<Environment>() {
        environment.allow(environment_names(workflow).into_iter().filter(|name| is_allowed(name, named)));
        environment.allow(named);
    }
}

/// Returns a warning for each variable that the pipeline names and may not read.
pub(super) fn warnings(workflow: &Workflow, named: &[String]) -> Vec<Issue> {
    let denied = environment_names(workflow).into_iter().filter(|name| !is_allowed(name, named));
    let describe =
        |name| format!("`{name}` looks like a secret: stages can read it only with `--allow-env {name}`");
    denied.map(|name| Issue::warning("pipeline.secret", describe(name))).collect()
}
