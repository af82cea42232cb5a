//! The specification of a node type: its ports, required services and side effects.

use std::{any::TypeId, sync::Arc};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{FailureReport, PortList, Role, StateSpec};
use crate::{Error, Kind, Result, Text, Value};

/// The side effects of a node. They determine whether it may run again after a crash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// No side effects: the outputs depend only on the inputs.
    #[default]
    Pure,
    /// Running the node twice has the same effect as running it once, such as reading or overwriting a file.
    Idempotent,
    /// Every execution has a side effect, such as appending or sending.
    Effectful,
}

/// An input of a node. Each run takes its value from a connection, a run parameter, the config or the default, in that
/// order of precedence.
#[derive(Clone, Debug)]
pub struct Input {
    /// The name, unique among the node's inputs and config fields.
    pub name: Text,
    /// The accepted kind of value, which is checked before the body runs.
    pub kind: Kind,
    /// Whether a run is rejected if the input has no value.
    pub required: bool,
    /// The value to use if no other source provides one.
    pub default: Option<Value>,
    /// One sentence that documents the meaning and the unit.
    pub doc: Text,
    /// Whether items may arrive over a stream connection.
    pub streams: bool,
}

impl Input {
    /// Creates a required input.
    #[must_use]
    pub fn required(name: &str, kind: Kind, doc: &str) -> Self {
        Self { name: name.into(), kind, required: true, default: None, doc: doc.into(), streams: false }
    }

    /// Creates an optional input.
    #[must_use]
    pub fn optional(name: &str, kind: Kind, doc: &str) -> Self {
        Self { required: false, ..Self::required(name, kind, doc) }
    }

    /// Creates an input with a default value.
    #[must_use]
    pub fn with_default(name: &str, kind: Kind, default: impl Into<Value>, doc: &str) -> Self {
        Self { default: Some(default.into()), ..Self::optional(name, kind, doc) }
    }

    /// Allows stream connections to this input.
    #[must_use]
    pub fn streaming(mut self) -> Self {
        self.streams = true;
        self
    }

    /// Returns whether the input takes all items, as a list or as a stream.
    #[must_use]
    pub fn takes_items(&self) -> bool {
        self.streams && self.kind == Kind::List
    }
}

/// An output of a node.
#[derive(Clone, Debug)]
pub struct Output {
    /// The name, unique among the node's outputs.
    pub name: Text,
    /// The kind of its values.
    pub kind: Kind,
    /// One sentence that documents the meaning, the shape and the unit.
    pub doc: Text,
    /// Whether the output can emit items over a stream connection.
    pub streams: bool,
}

impl Output {
    /// Creates an output.
    #[must_use]
    pub fn new(name: &str, kind: Kind, doc: &str) -> Self {
        Self { name: name.into(), kind, doc: doc.into(), streams: false }
    }

    /// Allows stream connections from this output.
    #[must_use]
    pub fn streaming(mut self) -> Self {
        self.streams = true;
        self
    }
}

/// The ports of a node: those of its type, unless its config changes them.
#[derive(Clone, Debug)]
pub struct Ports {
    /// The inputs, in the order in which the body receives them.
    pub inputs: Arc<[Input]>,
    /// The outputs, in the order in which the body returns them.
    pub outputs: Arc<[Output]>,
    /// Whether undeclared inputs may be connected or set as run parameters.
    pub open_inputs: bool,
}

impl Ports {
    /// Returns the index of input `name`.
    #[must_use]
    pub fn input(&self, name: &str) -> Option<usize> {
        self.inputs.iter().position(|input| input.name == name)
    }

    /// Returns the index of output `name`.
    #[must_use]
    pub fn output(&self, name: &str) -> Option<usize> {
        self.outputs.iter().position(|output| output.name == name)
    }

    /// Adds the output on which a node of a flow emits its failures.
    ///
    /// # Errors
    /// Kind `Invalid` if an output with that name exists.
    pub(crate) fn add_error_output(&mut self) -> Result<()> {
        if self.output(ERROR_OUTPUT).is_some() {
            let message =
                "cannot emit failures on the output `error`: the node already has an output with that name";
            return Err(Error::invalid("node.output.taken", message).at("flow.on_error"));
        }
        let doc = "Failed items, as maps of code, message, node and item.";
        let errors = Output::new(ERROR_OUTPUT, Kind::Map, doc).streaming();
        self.outputs = self.outputs.iter().cloned().chain([errors]).collect();
        Ok(())
    }
}

/// The name of the output on which a node of a flow emits its failures.
const ERROR_OUTPUT: &str = "error";

/// A service that a node type requires from its host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Requirement {
    pub(crate) id: TypeId,
    /// The name of the service in messages.
    pub name: &'static str,
}

impl Requirement {
    /// Requires the handle type `T`, which messages call `name`.
    #[must_use]
    pub fn of<T: 'static>(name: &'static str) -> Self {
        Self { id: TypeId::of::<T>(), name }
    }
}

/// The specification of a node type.
#[derive(Clone, Debug)]
pub struct Spec {
    /// Whether the config may set inputs that the config itself defines.
    pub config_ports: bool,
    /// The type name in documents. Lookups accept it with or without the suffix `Node`.
    pub name: &'static str,
    /// The catalog category, such as `data`, `logic`, `code` or `http`.
    pub category: &'static str,
    /// One sentence that describes what the node does.
    pub summary: &'static str,
    /// The ports, before a config changes them.
    pub ports: Ports,
    /// The required services.
    pub requires: Vec<Requirement>,
    /// Whether the node is host-local: it uses state that only the host of its run has, such as an in-memory cache.
    /// Host-local nodes are never sent to workers.
    pub stays: bool,
    /// The side effects of the node.
    pub effect: Effect,
    /// Whether repeating a side effect with the same idempotency key is harmless.
    pub honours_key: bool,
    /// Alternative type names in documents.
    pub aliases: &'static [&'static str],
    /// The version of the type. Increment it when the meaning of a config or an input changes. A run that started with
    /// another version cannot resume.
    pub version: u32,
    /// The state that the node builds from its items in a flow, if any.
    pub state: Option<StateSpec>,
    /// Whether the node depends on a server or a machine, so that a flow reports its connection.
    pub has_peer: bool,
    /// The numeric parameters that are seconds, although their names do not end with a unit such as `_s`.
    pub seconds: &'static [&'static str],
    /// The roles of inputs, and of entries in them, by path. The static fields state theirs in the schema.
    pub roles: Vec<(Text, Role)>,
    /// Whether the body itself resolves the files, and checks the files and addresses, that its inputs name.
    pub checks_access: bool,
    /// How the node reports a failure in its outputs, if it does.
    pub failure_report: Option<FailureReport>,
    /// See [`Spec::reports_in`].
    pub reports: &'static [&'static str],
    /// See [`Spec::streams_lists`].
    #[doc(hidden)]
    pub streams_lists: bool,
    /// See [`Spec::places_answer`].
    #[doc(hidden)]
    pub places_answer: bool,
}

impl Spec {
    /// Creates the specification of a pure type without ports.
    #[must_use]
    pub fn new(name: &'static str, category: &'static str, summary: &'static str) -> Self {
        Self {
            name,
            category,
            summary,
            ports: Ports { inputs: Arc::new([]), outputs: Arc::new([]), open_inputs: false },
            requires: Vec::new(),
            stays: false,
            effect: Effect::Pure,
            honours_key: false,
            config_ports: false,
            aliases: &[],
            version: 1,
            state: None,
            has_peer: false,
            seconds: &[],
            roles: Vec::new(),
            checks_access: false,
            failure_report: None,
            reports: &[],
            streams_lists: false,
            places_answer: false,
        }
    }

    /// Sets the inputs or the outputs to those that [`ports!`](crate::ports) has declared.
    #[must_use]
    pub fn ports(self, list: impl PortList) -> Self {
        list.add_to(self)
    }

    /// Declares the role of the input or field `path`, or of an entry in it. A path such as `targets.url` passes through maps
    /// and lists, and `*` stands for every key.
    #[must_use]
    pub fn role(mut self, path: &str, role: Role) -> Self {
        self.roles.push((path.into(), role));
        self
    }

    /// Declares that the body asks the node policy where it opens a file or a connection. Otherwise the runtime checks
    /// the inputs by their roles before each call, and resolves relative paths.
    #[must_use]
    pub fn checks_access(mut self) -> Self {
        self.checks_access = true;
        self
    }

    /// Declares that the node reports failures in its outputs. A report that the workflow does not read fails the node.
    #[must_use]
    pub fn reports_failures(mut self, report: FailureReport) -> Self {
        self.failure_report = Some(report);
        self.reports_in(report.outputs)
    }

    /// Declares the outputs, or fields in them, that report a failure or a truncation. The body fails instead if such a
    /// report [is unread](super::Context::is_unread). On a worker, it can ask only about these.
    #[must_use]
    pub fn reports_in(mut self, outputs: &'static [&'static str]) -> Self {
        self.reports = outputs;
        self
    }

    /// Lets a body that is only a stage work in a run without stream connections. The run then passes it the list at
    /// each streaming input, and any other value as one item.
    #[doc(hidden)]
    #[must_use]
    pub fn streams_lists(mut self) -> Self {
        self.streams_lists = true;
        self
    }

    /// Declares that the node applies `into` by itself, with [`Setup::answer_field`](super::Setup::answer_field). It
    /// thus stays a stage, and is not called for each item.
    #[doc(hidden)]
    #[must_use]
    pub fn places_answer(mut self) -> Self {
        self.places_answer = true;
        self
    }

    /// Sets the inputs, in the order in which the body receives them.
    #[must_use]
    pub fn inputs(mut self, inputs: impl IntoIterator<Item = Input>) -> Self {
        self.ports.inputs = inputs.into_iter().collect();
        self
    }

    /// Sets the outputs, in the order in which the body returns them.
    #[must_use]
    pub fn outputs(mut self, outputs: impl IntoIterator<Item = Output>) -> Self {
        self.ports.outputs = outputs.into_iter().collect();
        self
    }

    /// Allows undeclared inputs to be connected or set as run parameters.
    #[must_use]
    pub fn open_inputs(mut self) -> Self {
        self.ports.open_inputs = true;
        self
    }

    /// Declares that the config defines ports, so it may set inputs that the schema does not list.
    #[must_use]
    pub fn config_ports(mut self) -> Self {
        self.config_ports = true;
        self
    }

    /// Sets the side effects of the node.
    #[must_use]
    pub fn effect(mut self, effect: Effect) -> Self {
        self.effect = effect;
        self
    }

    /// Adds a required service.
    #[must_use]
    pub fn requires<T: 'static>(mut self, name: &'static str) -> Self {
        self.requires.push(Requirement::of::<T>(name));
        self
    }

    /// Declares that the node uses state that only the host of its run has. It is never sent to workers.
    #[must_use]
    pub fn host_local(mut self) -> Self {
        self.stays = true;
        self
    }

    /// Sets alternative type names for documents.
    #[must_use]
    pub fn aliases(mut self, aliases: &'static [&'static str]) -> Self {
        self.aliases = aliases;
        self
    }

    /// Sets the version (default 1). Increment it when the meaning of a config or an input changes.
    #[must_use]
    pub fn version(mut self, version: u32) -> Self {
        self.version = version;
        self
    }

    /// Declares the state that the node builds from its items in a flow.
    #[must_use]
    pub fn state(mut self, state: StateSpec) -> Self {
        self.state = Some(state);
        self
    }

    /// Declares that the node depends on a server or a machine. A source then counts as connected while its pulls
    /// succeed, unless it [reports otherwise](super::Context::report_connection). Any other node needs a
    /// [check](super::Body::with_peer_check).
    #[must_use]
    pub fn with_peer(mut self) -> Self {
        self.has_peer = true;
        self
    }

    /// Declares numeric parameters that are seconds. A config may then give them as text, such as `90s`. Those whose
    /// names end with `_ms`, `_s`, `_seconds`, `_minutes`, `_hours` or `_days` need no declaration.
    #[must_use]
    pub fn seconds(mut self, parameters: &'static [&'static str]) -> Self {
        self.seconds = parameters;
        self
    }
}
