//! Validation of declared outputs: every source exists, is part of the results, and has the declared type.

use std::collections::HashSet;

use super::{
    Issue,
    validator::{MAX_ID_BYTES, Validator},
};
use crate::{
    Kind, Path, nearest,
    workflow::{DeclaredOutput, Edge, InputType, Node, OutputDraft, ResultKinds},
};

/// An output of a node, and the path of a value inside it.
struct OutputSource<'n> {
    index: usize,
    node: &'n Node,
    output: usize,
    path: Option<Path>,
}

impl Validator<'_> {
    /// Checks the declared outputs and resolves their sources. Returns `None` if the document has no such declaration.
    pub(super) fn check_outputs(
        &mut self,
        nodes: &[Option<Node>],
        edges: &[Edge],
    ) -> Option<Vec<DeclaredOutput>> {
        let drafts = self.document.outputs.as_deref()?;
        let kinds = ResultKinds::new(edges);
        let mut declared = Vec::with_capacity(drafts.len());
        let mut names = HashSet::new();
        for draft in drafts {
            let mut issues: Vec<Issue> = check_name(&draft.name).into_iter().collect();
            if !names.insert(&draft.name) {
                issues.push(Issue::error(
                    "output.duplicate",
                    format!("duplicate output name `{}`", draft.name),
                ));
            }
            let source = self.resolve_source(&draft.from, nodes);
            match source.and_then(|source| source.map(|source| declare(draft, source, &kinds)).transpose()) {
                Ok(output) => declared.extend(output),
                Err(issue) => issues.push(issue),
            }
            self.issues.extend(issues.into_iter().map(|issue| {
                let field = issue.place.as_ref().map(|field| format!(".{field}")).unwrap_or_default();
                issue.at(format!("outputs.{}{field}", draft.name))
            }));
        }
        Some(declared)
    }

    /// Resolves `node.output.path`. Returns `None` if the node is invalid.
    fn resolve_source<'n>(
        &mut self,
        from: &str,
        nodes: &'n [Option<Node>],
    ) -> Result<Option<OutputSource<'n>>, Issue> {
        // An id may contain dots, so it can end at each of them.
        let ends = from.match_indices('.').map(|(dot, _)| dot).chain([from.len()]);
        let mut sources = Vec::new();
        let mut mismatch = None;
        for end in ends.take_while(|end| *end <= MAX_ID_BYTES) {
            let Some(&index) = self.positions.get(&from[..end]) else { continue };
            let Some(Some(node)) = nodes.get(index) else { return Ok(None) };
            let port = from.get(end + 1..);
            match resolve_port(node, port) {
                Some((output, path)) => sources.push(OutputSource { index, node, output, path }),
                None => mismatch = Some((node, port)),
            }
        }
        if let [first, second, ..] = sources.as_slice() {
            let message =
                format!("`{from}` fits both node `{}` and node `{}`", first.node.id, second.node.id);
            return Err(Issue::error("output.ambiguous", message).hint("rename one of the nodes"));
        }
        match (sources.pop(), mismatch) {
            (Some(source), _) => Ok(Some(source)),
            (None, Some((node, port))) => Err(unknown_port(node, port)),
            (None, None) => Err(self.unknown_source_node(from)),
        }
    }

    fn unknown_source_node(&mut self, from: &str) -> Issue {
        let (id, rest) = from.split_at(from.find('.').unwrap_or(from.len()));
        let issue = Issue::error("output.node.unknown", format!("there is no node `{id}`"));
        self.suggestions_left = self.suggestions_left.saturating_sub(1);
        let suggestion = (self.suggestions_left > 0).then(|| nearest(id, self.positions.keys().copied()));
        match suggestion.flatten() {
            // The rest may repeat a part of an id with dots.
            Some(similar) if similar.contains('.') => issue.hint(format!("did you mean node `{similar}`?")),
            Some(similar) => issue.hint(format!("did you mean `{similar}{rest}`?")),
            None => issue.hint("write the source as `node.output`"),
        }
    }
}

fn check_name(name: &str) -> Option<Issue> {
    (name.is_empty() || name.contains('.') || name.starts_with('$')).then(|| {
        Issue::error("output.name", format!("an output cannot be called `{name}`"))
            .hint("use a name that has no dots and does not start with `$`")
    })
}

/// Returns the output that `port` names and the path into it. Without `port`, it is the default output.
fn resolve_port(node: &Node, port: Option<&str>) -> Option<(usize, Option<Path>)> {
    let ports = &node.config.ports;
    let Some(port) = port else { return ports.default_output().map(|output| (output, None)) };
    // As in a connection, a name that contains dots takes precedence over a path.
    if let Some(output) = ports.output(port) {
        return Some((output, None));
    }
    let parsed = Path::parse(port);
    let (name, path) = parsed.split_first()?;
    Some((ports.output(name)?, Some(path).filter(|path| !path.is_empty())))
}

fn unknown_port(node: &Node, port: Option<&str>) -> Issue {
    let id = &node.id;
    let names: Vec<&str> = node.config.ports.outputs.iter().map(|output| output.name.as_str()).collect();
    let name = port.and_then(|port| port.split('.').next());
    let message = match name {
        Some(name) => format!("`{id}` has no output `{name}`"),
        None => format!("the source names no output of `{id}`"),
    };
    let issue = Issue::error("output.source.unknown", message);
    match name.and_then(|name| nearest(name, names.iter().copied())) {
        Some(similar) => issue.hint(format!("did you mean `{id}.{similar}`?")),
        None if names.is_empty() => issue.hint("this node has no outputs"),
        None => issue.hint(format!("available outputs: {}", names.join(", "))),
    }
}

/// Checks that `source` can provide the value of `draft`.
fn declare(
    draft: &OutputDraft,
    source: OutputSource<'_>,
    kinds: &ResultKinds,
) -> Result<DeclaredOutput, Issue> {
    let OutputSource { index, node, output, path } = source;
    let port = format!("{}.{}", node.id, node.config.ports.outputs[output].name);
    let Some(port_kind) = kinds.get(index, node, output) else {
        let message = format!("`{port}` streams its items, so the results do not contain them");
        let hint = "name an output of the last node of the stream";
        return Err(Issue::error("output.streamed", message).hint(hint));
    };
    let actual = match (&path, port_kind) {
        (None, kind) => kind,
        (Some(_), Kind::Any | Kind::Map | Kind::List | Kind::Array) => Kind::Any,
        (Some(path), kind) => {
            let message = format!("`{port}` produces {kind}, which has no `{path}`");
            return Err(Issue::error("output.path", message).hint(format!("write `{port}`")));
        }
    };
    let declared = draft.kind.kind();
    // A declaration may narrow the kind of the port, for example from number to integer.
    if !declared.accepts_kind(actual) && !actual.accepts_kind(declared) {
        let name = &draft.name;
        let kind = draft.kind.as_str();
        let message = format!("`{name}` has the type {kind}, but `{port}` produces {actual}");
        let hint = match InputType::ALL.into_iter().find(|kind| kind.kind() == actual) {
            Some(matching) => format!("write `type: {}`, or remove `type`", matching.as_str()),
            None => "remove `type`".to_owned(),
        };
        return Err(Issue::error("output.kind", message).hint(hint).at("type"));
    }
    // A numeric array counts as a list, but JSON writes it as an object.
    let kind = if declared == Kind::Any || actual == Kind::Array { actual } else { declared };
    Ok(DeclaredOutput { draft: draft.clone(), node: index, output, path, kind })
}
