//! [`WorkflowBuilder`], which assembles a workflow in code.

use std::{path::Path, sync::Arc};

use super::{
    AFTER, ConnectionDraft, ConnectionField, CycleDraft, Document, DocumentFiles, InputDraft, Link,
    NodeDraft, OutputDraft, PlaceRules, VarDraft, Workflow,
};
use crate::{
    Map, Registry, Text, Value,
    exec::{FailurePolicy, NodeOptions},
    format::SourceText,
    subflow::{self, SubflowFiles},
    validate::{Issues, Nesting, validate},
};

/// Builds a workflow from nodes, whose types are given by name, and connections. Validation happens in
/// [`WorkflowBuilder::build`], which reports all problems at once.
///
/// ```
/// use kailash_core::{Registry, WorkflowBuilder, value};
///
/// let mut builder = WorkflowBuilder::new("report");
/// builder
///     .add_node("CSVReader", "read", value!({"file_path": "in.csv"}))
///     .add_node("Filter", "large", value!({"field": "value", "operator": ">", "value": 10}))
///     .connect("read.data", "large.data");
/// let issues = builder.build(&Registry::new()).unwrap_err();
/// assert_eq!(issues.errors().count(), 2, "an empty registry has neither type");
/// ```
#[derive(Clone, Debug, Default)]
pub struct WorkflowBuilder {
    document: Arc<Document>,
    malformed: Vec<crate::validate::Issue>,
    /// The text that the document was read from, until the document changes.
    pub(super) text: Option<Arc<SourceText>>,
    /// The file that it was read from, beside which the files of its sub-flows are.
    pub(super) file: Option<Arc<Path>>,
    /// The documents that stand for files, which are then not read.
    kept_files: DocumentFiles,
}

impl WorkflowBuilder {
    /// Creates an empty workflow called `name`.
    #[must_use]
    pub fn new(name: impl Into<Text>) -> Self {
        Self::from(Document { name: name.into(), ..Document::default() })
    }

    /// Returns the document for modification. Copies it first if a built workflow shares it.
    pub fn document_mut(&mut self) -> &mut Document {
        self.text = None;
        Arc::make_mut(&mut self.document)
    }

    /// Adds a node of type `type_name`. `config` is a map, or null for an empty config.
    pub fn add_node(
        &mut self,
        type_name: impl Into<Text>,
        id: impl Into<Text>,
        config: impl Into<Value>,
    ) -> &mut Self {
        let type_name = type_name.into();
        let id = id.into();
        let config = match config.into() {
            Value::Null => Map::new(),
            other => other.into_map().unwrap_or_else(|other| {
                let message = format!("config of `{id}` must be a map, not {}", other.kind());
                let issue = crate::validate::Issue::error("config.invalid", message).in_config();
                self.malformed.push(issue.in_node(&id, &format!("nodes.{id}")));
                Map::new()
            }),
        };
        self.document_mut().nodes.push(NodeDraft { id, type_name, config, ..NodeDraft::default() });
        self
    }

    /// Sets the execution options of the most recently added node.
    pub fn options(&mut self, options: NodeOptions) -> &mut Self {
        if let Some(node) = self.document_mut().nodes.last_mut() {
            node.options = options;
        }
        self
    }

    /// Returns the execution options of node `id` for modification, or `None` if there is no such node.
    pub fn options_of(&mut self, id: &str) -> Option<&mut NodeOptions> {
        self.document_mut().nodes.iter_mut().find(|node| node.id == id).map(|node| &mut node.options)
    }

    /// Returns the config of node `id` for modification, or `None` if there is no such node.
    pub fn config_of(&mut self, id: &str) -> Option<&mut Map> {
        self.document_mut().nodes.iter_mut().find(|node| node.id == id).map(|node| &mut node.config)
    }

    /// Adds the nodes and connections of `other`. Its nodes keep their placement rules.
    pub fn extend(&mut self, other: &Self) -> &mut Self {
        let document = self.document_mut();
        document.nodes.extend(other.document.nodes.iter().cloned());
        document.connections.extend(other.document.connections.iter().cloned());
        document.short_form |= other.document.short_form;
        document.vars.extend(other.document.vars.iter().cloned());
        if let Some(section) = &other.document.place {
            let ids = other.document.nodes.iter().map(|node| &node.id);
            let rules = ids.map(|id| (id.clone(), PlaceRules::of_node(section, id)));
            document.place.get_or_insert_default().extend(rules);
        }
        self.malformed.extend(other.malformed.iter().cloned());
        self
    }

    /// Connects `output` of node `from` to `input` of node `to`. `output` may continue with a dot path into its value.
    pub fn add_connection(
        &mut self,
        from: impl Into<Text>,
        output: impl Into<Text>,
        to: impl Into<Text>,
        input: impl Into<Text>,
    ) -> &mut Self {
        let from = from.into();
        let output = output.into();
        let to = to.into();
        let input = input.into();
        self.document_mut().connections.push(ConnectionDraft {
            from,
            output,
            to,
            input,
            ..ConnectionDraft::default()
        });
        self
    }

    /// Like [`WorkflowBuilder::add_connection`], with both ends written as `node.port`: `connect("read.data",
    /// "filter.data")`.
    ///
    /// An end may be a node id alone. It then stands for the [default output](crate::node::Ports::default_output), or
    /// for the one input that still needs a value.
    pub fn connect(&mut self, from: &str, to: &str) -> &mut Self {
        // Validation infers a port that is left out.
        let split_end = |end: &str| match end.split_once('.') {
            Some((node, port)) => (Text::from(node), Text::from(port)),
            None => (Text::from(end), Text::default()),
        };
        let (from, output) = split_end(from);
        let (to, input) = split_end(to);
        self.add_connection(from, output, to, input)
    }

    /// Uses the short form, in which configs compute values between `{{` and `}}`, and links are durable by default.
    /// The methods that only this form has imply it.
    ///
    /// ```
    /// # use kailash_core::{WorkflowBuilder, value, workflow::{InputType, VarDraft}};
    /// let mut builder = WorkflowBuilder::new("prices");
    /// builder.var(VarDraft::new("shop", InputType::String).with_default("http://127.0.0.1:8000"));
    /// builder.add_node("CSVReader", "orders", value!({"file_path": "orders.csv"}));
    /// builder.add_node("RESTClient", "price", value!({"base_url": "{{ vars.shop }}", "resource": "prices/{{ article }}"}));
    /// builder.source("orders").answer_into("price");
    /// assert!(builder.document().short_form);
    /// ```
    pub fn short_form(&mut self) -> &mut Self {
        self.document_mut().short_form = true;
        self
    }

    /// Declares a var, which configs read as `{{ vars.NAME }}`.
    pub fn var(&mut self, var: VarDraft) -> &mut Self {
        self.short_form().document_mut().vars.push(var);
        self
    }

    /// Sets the link of each connection that states none, as `links` does.
    pub fn default_link(&mut self, link: impl Into<Link>) -> &mut Self {
        self.short_form().document_mut().links = Some(link.into());
        self
    }

    /// Gives the most recently added node the items of `source`, a node with or without its output, as `from` does.
    pub fn source(&mut self, source: &str) -> &mut Self {
        self.connect_last(source, Text::default(), ConnectionField::From)
    }

    /// Like [`WorkflowBuilder::source`], for the input or variable `input`.
    pub fn source_of(&mut self, input: impl Into<Text>, source: &str) -> &mut Self {
        self.connect_last(source, input.into(), ConnectionField::From)
    }

    /// Starts the most recently added node only after `node` has ended.
    pub fn after(&mut self, node: &str) -> &mut Self {
        self.connect_last(node, AFTER.into(), ConnectionField::After)
    }

    /// Makes the most recently added node emit its item with the answer in `field`, as `into` does.
    pub fn answer_into(&mut self, field: impl Into<Text>) -> &mut Self {
        if let Some(node) = self.short_form().document_mut().nodes.last_mut() {
            node.into = Some(field.into());
        }
        self
    }

    fn connect_last(&mut self, source: &str, input: Text, field: ConnectionField) -> &mut Self {
        let document = self.short_form().document_mut();
        let (from, output) = source.split_once('.').unwrap_or((source, ""));
        let to = document.nodes.last().map(|node| node.id.clone()).unwrap_or_default();
        let connection = ConnectionDraft {
            from: from.into(),
            output: output.into(),
            to,
            input,
            field,
            ..ConnectionDraft::default()
        };
        document.connections.push(connection);
        self
    }

    /// Marks the most recently added connection as the back edge of a cycle. Its target runs again with the output of
    /// its source.
    pub fn cycle(&mut self, cycle: CycleDraft) -> &mut Self {
        if let Some(connection) = self.document_mut().connections.last_mut() {
            connection.cycle = Some(cycle);
        }
        self
    }

    /// Makes the most recently added connection a stream, which carries a sequence of items.
    pub fn stream(&mut self) -> &mut Self {
        self.link(Link::default())
    }

    /// Like [`WorkflowBuilder::stream`], with a quality of service such as [`Qos::Realtime`](super::Qos::Realtime).
    pub fn link(&mut self, link: impl Into<Link>) -> &mut Self {
        if let Some(connection) = self.document_mut().connections.last_mut() {
            connection.stream = Some(link.into());
        }
        self
    }

    /// Declares an input that callers may set. Callers of a host can then set only declared inputs.
    pub fn input(&mut self, input: InputDraft) -> &mut Self {
        self.document_mut().inputs.get_or_insert_default().push(input);
        self
    }

    /// Declares the output `name` of the workflow, whose value comes from `node.output`.
    pub fn output(&mut self, name: impl Into<Text>, from: impl Into<Text>) -> &mut Self {
        self.document_mut().outputs.get_or_insert_default().push(OutputDraft::new(name, from));
        self
    }

    /// Sets the placement rules of `node`, or of every node for [`ALL_NODES`](super::ALL_NODES). A cluster applies them
    /// when the workflow is deployed as a flow.
    pub fn place(&mut self, node: impl Into<Text>, rules: PlaceRules) -> &mut Self {
        self.document_mut().place.get_or_insert_default().insert(node.into(), rules);
        self
    }

    /// Sets how a failed node affects the rest of a run.
    pub fn on_failure(&mut self, policy: FailurePolicy) -> &mut Self {
        self.document_mut().on_failure = Some(policy);
        self
    }

    /// Uses the [`Workflow::files`] of an earlier build, whatever those files hold now.
    pub fn keep_files(&mut self, files: DocumentFiles) -> &mut Self {
        self.kept_files = files;
        self
    }

    /// Returns the document built so far.
    #[must_use]
    pub fn document(&self) -> &Document {
        &self.document
    }

    /// Validates the workflow against the node types of `registry`.
    ///
    /// # Errors
    /// All problems that were found.
    pub fn build(&self, registry: &Registry) -> Result<Workflow, Issues> {
        let mut subflows = SubflowFiles::default();
        let built = self.build_with_files(registry, &mut subflows);
        match (built, self.text.as_deref()) {
            (Err(issues), Some(text)) => Err(SourceText { subflows, ..text.clone() }.locate_issues(issues)),
            (built, _) => built,
        }
    }

    fn build_with_files(&self, registry: &Registry, subflows: &mut SubflowFiles) -> Result<Workflow, Issues> {
        let mut document = Arc::clone(&self.document);
        if let Some(file) = &self.file
            && subflow::is_used_in(&document, registry)
        {
            subflow::expand(Arc::make_mut(&mut document), file, registry, subflows)?;
        }
        self.with_malformed(validate_outermost(&mut document, registry, &self.kept_files))
    }

    /// Validates a nested workflow at the level `nesting`. `external_inputs` lists the (node, input) pairs that the
    /// enclosing workflow feeds, so that nodes with open inputs accept them.
    ///
    /// # Errors
    /// All problems that were found.
    pub fn build_inner(
        &self,
        registry: &Registry,
        nesting: &Nesting,
        external_inputs: &[(Text, Text)],
    ) -> Result<Workflow, Issues> {
        self.with_malformed(validate(&mut Arc::clone(&self.document), registry, nesting, external_inputs))
    }

    /// Like [`WorkflowBuilder::build`], but names the inferred ports in the builder's own document instead of a copy.
    #[doc(hidden)]
    pub fn build_in_place(&mut self, registry: &Registry) -> Result<Workflow, Issues> {
        let validated = validate_outermost(&mut self.document, registry, &self.kept_files);
        self.with_malformed(validated)
    }

    fn with_malformed(&self, validated: Result<Workflow, Issues>) -> Result<Workflow, Issues> {
        if self.malformed.is_empty() {
            return validated;
        }
        let mut issues = self.malformed.clone();
        issues.extend(validated.err().into_iter().flat_map(|validation| validation.0));
        Err(Issues(issues))
    }
}

/// Validates a document that no other encloses, and gives the workflow the files that its nodes have read.
fn validate_outermost(
    document: &mut Arc<Document>,
    registry: &Registry,
    kept_files: &DocumentFiles,
) -> Result<Workflow, Issues> {
    let nesting = Nesting::default();
    nesting.files.replace(kept_files.clone());
    let workflow = validate(document, registry, &nesting, &[])?;
    Ok(workflow.with_files(nesting.files.take()))
}

impl From<Document> for WorkflowBuilder {
    fn from(document: Document) -> Self {
        let kept_files = DocumentFiles::new();
        Self { document: Arc::new(document), malformed: Vec::new(), text: None, file: None, kept_files }
    }
}
