//! The registry of node types. Every type is registered explicitly.

mod config_issue;
mod config_parsing;
mod config_schema;
mod durations;
mod field_roles;
mod function;
mod guard;
mod node_config;
mod registered;
mod suggest;

use std::{collections::HashMap, sync::Arc};

pub use field_roles::{DeclaredValue, FieldRoles};
pub use function::{AsItem, FunctionOptions, FunctionOutput, NodeFunction, NodeResult};
pub use guard::NodeGuard;
pub use node_config::NodeConfig;
pub(crate) use registered::AS_ITEM;
pub use registered::RegisteredType;
pub use suggest::nearest;

use crate::{
    Error, ErrorKind, Map, Result, Value, Workflow,
    node::{Body, BuildContext, NodeType, Role, Spec},
};

/// Node types by name. Lookups accept a name with or without the suffix `Node`.
///
/// ```
/// # use kailash_core::Registry;
/// let mut registry = Registry::new();
/// registry.function("Double", |x: f64| x * 2.0)?.pure();
/// assert_eq!(registry.get("Doubel").err().unwrap().hint(), Some("did you mean `Double`?"));
/// # Ok::<(), kailash_core::Error>(())
/// ```
#[derive(Clone, Default)]
pub struct Registry {
    // Clones share these tables until one of them changes, because each flow of a host keeps a clone.
    types: Arc<Vec<Arc<RegisteredType>>>,
    names: Arc<HashMap<String, usize>>,
    announced: Arc<HashMap<&'static str, String>>,
    pub(crate) guards: Vec<Arc<dyn NodeGuard>>,
    vars: Map,
    pub(crate) table_reader: Option<TableReader>,
}

/// Reads the rows of the table in a file, as maps that have those of the given columns which the row fills.
type TableReader = fn(&std::path::Path, &[&str]) -> Result<Vec<Value>>;

impl Registry {
    /// Creates an empty registry.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Registers the type `T` under its name and aliases.
    ///
    /// # Errors
    /// Kind `Conflict`, code `registry.duplicate`, if a name is already registered.
    pub fn register<T: NodeType>(&mut self) -> Result<()> {
        self.add(&Arc::new(RegisteredType::of::<T>()))
    }

    /// Registers a built-in type that earlier releases lacked. A program's own type of the same name replaces it,
    /// whichever is registered first.
    ///
    /// # Errors
    /// The errors of [`Registry::register`].
    #[doc(hidden)]
    pub fn register_replaceable<T: NodeType>(&mut self) -> Result<()> {
        self.add(&Arc::new(RegisteredType::of::<T>().replaceable()))
    }

    /// Registers a type without static parameters. `build` creates its body, once per plan.
    ///
    /// # Errors
    /// The errors of [`Registry::register`].
    pub fn register_body(
        &mut self,
        spec: Spec,
        build: impl Fn(&BuildContext<'_>) -> Result<Body> + Send + Sync + 'static,
    ) -> Result<()> {
        self.register_code_body(spec, &[], build)
    }

    /// Like [`Registry::register_body`], for a type that executes inputs as code; see [`NodeType::code_inputs`].
    ///
    /// # Errors
    /// The errors of [`Registry::register`].
    pub fn register_code_body(
        &mut self,
        spec: Spec,
        code_inputs: &'static [&'static str],
        build: impl Fn(&BuildContext<'_>) -> Result<Body> + Send + Sync + 'static,
    ) -> Result<()> {
        self.add(&Arc::new(RegisteredType::from_body(spec, code_inputs, build)))
    }

    /// Adds a `guard` that checks every node that is configured from now on. Clones of the registry inherit it.
    pub fn guard(&mut self, guard: impl NodeGuard + 'static) {
        self.guards.push(Arc::new(guard));
    }

    /// Checks with the guards that a node type may read the file at `path` while it is being configured.
    ///
    /// # Errors
    /// The error of the first guard that denies access.
    pub fn check_file(&self, path: &std::path::Path) -> Result<()> {
        self.guards.iter().try_for_each(|guard| guard.check_file(path))
    }

    /// Checks a `value` of `role` that no field declares. Relative paths start at `folder`.
    ///
    /// # Errors
    /// The error of the first guard that denies it.
    pub fn check_value(&self, role: Role, value: &Value, folder: &std::path::Path) -> Result<()> {
        self.guards.iter().try_for_each(|guard| guard.check_value(DeclaredValue::new(role, value), folder))
    }

    pub(crate) fn check_environment(&self, name: &str) -> Result<()> {
        self.guards.iter().try_for_each(|guard| guard.check_environment(name))
    }

    /// Sets the values for the `vars` of all documents that are built from now on. The environment overrides them.
    pub fn set_vars(&mut self, values: Map) {
        self.vars = values;
    }

    /// Sets the function with which sub-flows read the table of their instances.
    #[doc(hidden)]
    pub fn set_table_reader(&mut self, reader: TableReader) {
        self.table_reader = Some(reader);
    }

    pub(crate) fn var(&self, name: &str) -> Option<&Value> {
        self.vars.get(name)
    }

    fn add(&mut self, registered: &Arc<RegisteredType>) -> Result<()> {
        let spec = registered.spec();
        let names = || [spec.name].into_iter().chain(spec.aliases.iter().copied());
        let existing = |name: &str| self.names.get(canonical_name(name)).map(|index| &self.types[*index]);
        if registered.is_replaceable() && existing(spec.name).is_some_and(|other| !other.is_replaceable()) {
            return Ok(());
        }
        let is_taken = |name: &&str| {
            existing(name).is_some_and(|other| registered.is_replaceable() || !other.is_replaceable())
        };
        if let Some(duplicate) = names().find(is_taken) {
            let message = format!("node type `{duplicate}` is registered twice");
            return Err(Error::new(ErrorKind::Conflict, "registry.duplicate", message));
        }
        let index = self.types.len();
        Arc::make_mut(&mut self.names).extend(names().map(|name| (canonical_name(name).to_owned(), index)));
        Arc::make_mut(&mut self.types).push(Arc::clone(registered));
        Ok(())
    }

    /// Adds the types of `other` whose names are not registered yet.
    pub fn extend(&mut self, other: &Self) {
        for registered in other.types.iter() {
            // On a name conflict, the existing type wins.
            drop(self.add(registered));
        }
        self.table_reader = self.table_reader.or(other.table_reader);
    }

    /// Adds the types of the nodes of `workflow` whose names are not registered yet, at any depth. The registry can then
    /// build the workflow again from its document, as a host does to resume a run.
    pub fn add_types_of(&mut self, workflow: &Workflow) {
        for node in workflow.nodes() {
            // A saga registers its internal types itself.
            if !node.registered.spec().name.starts_with("saga:") {
                // On a name conflict, the existing type wins.
                drop(self.add(&node.registered));
            }
            if let Some(scope) = node.config.scope() {
                self.add_types_of(&scope.workflow);
            }
        }
    }

    /// Declares a type that documents may use but this build lacks. Lookups of the type fail with `hint`.
    pub fn announce(&mut self, name: &'static str, hint: impl Into<String>) {
        Arc::make_mut(&mut self.announced).insert(canonical_name(name), hint.into());
    }

    /// Looks up the type called `name`.
    ///
    /// # Errors
    /// Kind `Missing`: code `node.type.not_built` for an announced type, otherwise `node.type.unknown` with the most
    /// similar name as a hint.
    pub fn get(&self, name: &str) -> Result<&Arc<RegisteredType>> {
        if let Some(registered) = self.find(name) {
            return Ok(registered);
        }
        if let Some(hint) = self.announced.get(canonical_name(name)) {
            let message = format!("node type `{name}` is not part of this build");
            return Err(Error::missing("node.type.not_built", message).with_hint(hint));
        }
        let error = Error::missing("node.type.unknown", format!("unknown node type `{name}`"));
        let candidates = self.types.iter().map(|t| t.spec().name);
        Err(match nearest(canonical_name(name), candidates) {
            Some(suggestion) => error.with_hint(format!("did you mean `{suggestion}`?")),
            None => error.with_hint("`kailash nodes` lists the known types"),
        })
    }

    /// Like [`Registry::get`], without the search for a similar name.
    pub(crate) fn find(&self, name: &str) -> Option<&Arc<RegisteredType>> {
        Some(&self.types[*self.names.get(canonical_name(name))?])
    }

    /// Returns all types, sorted by category and name.
    #[must_use]
    pub fn types(&self) -> Vec<&Arc<RegisteredType>> {
        let is_current = |(index, registered): &(usize, &Arc<RegisteredType>)| {
            self.names.get(canonical_name(registered.spec().name)) == Some(index)
        };
        let mut types: Vec<_> =
            self.types.iter().enumerate().filter(is_current).map(|(_, registered)| registered).collect();
        types.sort_by_key(|t| (t.spec().category, t.spec().name));
        types
    }
}

fn canonical_name(name: &str) -> &str {
    name.strip_suffix("Node").filter(|stem| !stem.is_empty()).unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use schemars::JsonSchema;
    use serde::Deserialize;

    use super::Registry;
    use crate::{
        Result,
        node::{Body, BuildContext, Effect, NodeType, Outputs, Spec},
    };

    macro_rules! node {
        ($type:ident, $name:literal, $aliases:expr) => {
            #[derive(Deserialize, JsonSchema)]
            struct $type {}

            impl NodeType for $type {
                fn spec() -> Spec {
                    Spec::new($name, "test", "").aliases(&$aliases)
                }

                fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
                    Ok(Body::inline(|_, _| Ok(Outputs::one(1).into())))
                }
            }
        };
    }

    node!(First, "First", ["Shared"]);
    node!(Second, "Second", ["Shared"]);
    node!(Third, "Third", []);

    #[test]
    fn rejected_type_is_not_partially_registered() {
        let mut registry = Registry::new();
        registry.register::<First>().unwrap();
        for result in [registry.register::<First>(), registry.register::<Second>()] {
            assert_eq!(result.unwrap_err().code(), "registry.duplicate");
        }
        assert_eq!(registry.get("Second").err().unwrap().code(), "node.type.unknown");
        registry.register::<Third>().unwrap();
        for name in ["First", "SharedNode", "Shared"] {
            assert_eq!(registry.get(name).unwrap().spec().name, "First");
        }
        assert_eq!(registry.get("Third").unwrap().spec().name, "Third");
    }

    #[test]
    fn type_registered_in_a_clone_is_unknown_to_the_original() {
        let mut original = Registry::new();
        original.register::<First>().unwrap();

        let mut clone = original.clone();
        clone.function("Double", |x: f64| x * 2.0).unwrap().pure();

        assert!(clone.get("First").is_ok());
        assert_eq!(clone.get("Double").unwrap().spec().effect, Effect::Pure);
        assert!(original.get("Double").is_err());
    }
}
