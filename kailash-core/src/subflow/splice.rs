//! Puts the nodes of sub-flows into a document, and leads the connections of each sub-flow to them.

use std::{
    collections::{BTreeMap, HashMap},
    rc::Rc,
};

use super::{
    FILE, GROUPS, IS_INSTANCE, SEPARATOR,
    expansion::{MAX_CONNECTIONS, Part, too_large},
    files::Origin,
    groups_of,
    instances::Instance,
    ports::SubflowPorts,
};
use crate::{
    Map, Text, Value,
    computed::mentions,
    exec::{FlowOptions, NodeOptions},
    validate::Issue,
    value,
    workflow::{ConnectionDraft, Document, NodeDraft, PlaceRules, PlaceSection, VarDraft},
};

/// A sub-flow at its place in a document.
pub(super) struct Placement {
    /// The position of its node.
    pub(super) index: usize,
    pub(super) file: Option<String>,
    pub(super) part: Rc<Part>,
    pub(super) instances: Vec<Instance>,
}

/// Returns the id of `name` within `group`.
pub(super) fn join(group: &str, name: &str) -> Text {
    format!("{group}{SEPARATOR}{name}").into()
}

impl Instance {
    /// Returns the id of the instance in the sub-flow `subflow`.
    fn id(&self, subflow: &str) -> Text {
        match &self.key {
            Some(key) => join(subflow, key),
            None => subflow.into(),
        }
    }
}

/// Replaces the nodes of `placements` in `document`. Returns where the nodes of each group are written.
pub(super) fn splice(
    document: &mut Document,
    placements: &[Placement],
) -> Result<BTreeMap<String, Origin>, Issue> {
    if placements.is_empty() {
        return Ok(BTreeMap::new());
    }

    let mut ports = SubflowPorts::default();
    let mut added = AddedNodes::default();
    let mut by_index = HashMap::new();
    for placement in placements {
        let node = &document.nodes[placement.index];
        let in_node = |issue: Issue| issue.in_node(&node.id, &document.node_place(placement.index));
        let flow = shared_options(node).map_err(in_node)?;

        let instance_ids: Vec<Text> =
            placement.instances.iter().map(|instance| instance.id(&node.id)).collect();
        ports.add(&node.id, &instance_ids, &placement.part.document);
        added.add_groups(&node.id, placement);

        let mut nodes = Vec::new();
        for instance in &placement.instances {
            nodes.extend(nodes_of(instance, &node.id, &placement.part.document, &flow).map_err(in_node)?);
            added.add_connections(&instance.id(&node.id), &placement.part.document).map_err(in_node)?;
            added.add_rules(instance, &node.id, &placement.part.document, document.place.as_ref());
        }
        by_index.insert(placement.index, nodes);
    }

    let defaults = ports.rewire(document)?;
    for (index, node) in std::mem::take(&mut document.nodes).into_iter().enumerate() {
        document.nodes.extend(by_index.remove(&index).unwrap_or_else(|| vec![node]));
    }
    for node in &mut document.nodes {
        node.config.extend(defaults.get(&node.id).cloned().unwrap_or_default());
    }

    // Issues name a node by its id then, from which its file follows.
    document.nodes_as_list = false;
    Ok(added.finish(document))
}

/// Returns the options of a sub-flow's `node`, which apply to each node in it. The others have no such meaning.
fn shared_options(node: &NodeDraft) -> Result<FlowOptions, Issue> {
    let flow = node.options.flow.clone().unwrap_or_default();
    let others = FlowOptions { former_id: None, state_version: 0, ..flow.clone() };
    let has_only_flow = NodeOptions { flow: None, ..node.options.clone() }.is_default();
    if others == FlowOptions::default() && has_only_flow && node.into.is_none() {
        return Ok(flow);
    }

    let message = "of the options of a node, a sub-flow has only `flow.former_id` and `flow.state_version`";
    Err(Issue::error("subflow.invalid", message).hint("set the others on the nodes in its document"))
}

/// Returns the nodes of one `instance` of the sub-flow `subflow`.
fn nodes_of(
    instance: &Instance,
    subflow: &str,
    part: &Document,
    shared: &FlowOptions,
) -> Result<Vec<NodeDraft>, Issue> {
    let group = instance.id(subflow);
    let former_group = shared.former_id.as_deref().map(|former| instance.id(former));

    let mut nodes = part.nodes.clone();
    for node in &mut nodes {
        let own_former_id = node.options.flow.as_ref().and_then(|flow| flow.former_id.clone());
        if former_group.is_some() || own_former_id.is_some() {
            let former_id =
                join(former_group.as_ref().unwrap_or(&group), own_former_id.as_deref().unwrap_or(&node.id));
            node.options.flow.get_or_insert_default().former_id = Some(former_id.to_string());
        }
        if shared.state_version > 0 {
            let flow = node.options.flow.get_or_insert_default();
            flow.state_version = flow.state_version.saturating_add(shared.state_version);
        }

        let vars: Vec<VarDraft> = instance.vars.iter().filter(|var| may_read(node, var)).map(brief).collect();
        if !vars.is_empty() {
            node.add_outer_vars(&vars).map_err(|error| Issue::from_error(&error))?;
        }
        node.id = join(&group, &node.id);
    }
    Ok(nodes)
}

/// Returns whether `node` may read `var`. It gets no others, so that a changed cell restarts only the nodes that read it.
fn may_read(node: &NodeDraft, var: &VarDraft) -> bool {
    let reference = format!("vars.{}", var.name);
    let inherits = node.var_scopes().iter().flatten().any(|inner| inner.name == var.name);
    let has_nested_document = ["workflow", "workflow_file"].iter().any(|name| node.config.contains_key(name));
    let mut values = node.config.values().chain(node.extra.values());
    inherits || has_nested_document || values.any(|value| mentions(value, &reference))
}

/// Returns `var` without what would only lengthen each of its copies.
fn brief(var: &VarDraft) -> VarDraft {
    let default = if var.value.is_some() { None } else { var.default.clone() };
    VarDraft { description: None, default, ..var.clone() }
}

/// What the sub-flows of a document add to it beside their nodes.
#[derive(Default)]
struct AddedNodes {
    groups: Map,
    origins: BTreeMap<String, Origin>,
    connections: Vec<ConnectionDraft>,
    rules: PlaceSection,
}

impl AddedNodes {
    fn add_groups(&mut self, subflow: &Text, placement: &Placement) {
        let part = &placement.part;
        let file = placement.file.clone().map(|file| (FILE.into(), Value::from(file)));
        self.groups.insert(subflow.clone(), file.into_iter().collect::<Map>());

        for instance in &placement.instances {
            let id = instance.id(subflow);
            if instance.key.is_some() {
                self.groups.insert(id.clone(), Map::from_iter([(IS_INSTANCE.into(), value!(true))]));
            }
            for (inner, group) in groups_of(&part.document).into_iter().flatten() {
                self.groups.insert(join(&id, inner), group.clone());
            }

            self.origins.insert(id.to_string(), part.origin.clone());
            for (inner, origin) in &part.inner_origins {
                self.origins.insert(join(&id, inner).to_string(), origin.clone());
            }
        }
    }

    /// Adds the connections within the instance `group`.
    fn add_connections(&mut self, group: &str, part: &Document) -> Result<(), Issue> {
        if self.connections.len() + part.connections.len() > MAX_CONNECTIONS {
            return Err(too_large());
        }

        for inner in &part.connections {
            let mut connection = inner.renamed(join(group, &inner.from), join(group, &inner.to));
            if let Some(cycle) = &mut connection.cycle {
                cycle.id = cycle.id.as_deref().map(|id| join(group, id));
                cycle.parent = cycle.parent.as_deref().map(|id| join(group, id));
            }
            self.connections.push(connection);
        }
        Ok(())
    }

    /// Gives each node of `instance` its own rules, overridden by those of `outer` for the sub-flow and for the instance.
    fn add_rules(
        &mut self,
        instance: &Instance,
        subflow: &str,
        part: &Document,
        outer: Option<&PlaceSection>,
    ) {
        let group = instance.id(subflow);
        for node in &part.nodes {
            let id = join(&group, &node.id);
            let mut rules = part.place.as_ref().map(|section| PlaceRules::of_node(section, &node.id));
            for other in rules.iter_mut().flat_map(|rules| &mut rules.apart_from) {
                *other = join(&group, other);
            }

            for name in [subflow, &group, &id] {
                if let Some(overrides) = outer.and_then(|section| section.get(name)) {
                    rules = Some(rules.unwrap_or_default().overridden_by(overrides));
                }
            }
            self.rules.extend(rules.map(|rules| (id, rules)));
        }
    }

    fn finish(mut self, document: &mut Document) -> BTreeMap<String, Origin> {
        document.connections.append(&mut self.connections);
        if !self.rules.is_empty() {
            let section = document.place.get_or_insert_default();
            section.retain(|name, _| !self.groups.contains_key(name));
            section.append(&mut self.rules);
        }

        for rules in document.place.iter_mut().flat_map(PlaceSection::values_mut) {
            for other in std::mem::take(&mut rules.apart_from) {
                if self.groups.contains_key(&other) {
                    let prefix = join(&other, "");
                    let members = document.nodes.iter().filter(|node| node.id.starts_with(prefix.as_str()));
                    rules.apart_from.extend(members.map(|node| node.id.clone()));
                } else {
                    rules.apart_from.push(other);
                }
            }
        }

        let mut groups = groups_of(document).cloned().unwrap_or_default();
        groups.extend(self.groups);
        document.extra.insert(GROUPS, groups);
        self.origins
    }
}

impl ConnectionDraft {
    /// Returns this connection between two other nodes.
    pub(super) fn renamed(&self, from: Text, to: Text) -> Self {
        Self { from, to, ..self.clone() }
    }
}
