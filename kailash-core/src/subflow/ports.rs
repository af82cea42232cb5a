//! Leads what a document connects to the ports of a sub-flow to the nodes behind those ports.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::{
    expansion::{MAX_CONNECTIONS, too_large},
    splice::join,
};
use crate::{
    Map, Text,
    computed::{ITEM, escape_data},
    nearest,
    validate::Issue,
    workflow::{ConnectionField, Document},
};

/// A node and one of its ports.
type End = (Text, Text);

/// The sub-flows of a document and their instances, by id.
#[derive(Default)]
pub(super) struct SubflowPorts<'p>(BTreeMap<Text, Group<'p>>);

/// A sub-flow, or one of its instances.
struct Group<'p> {
    instances: Vec<Text>,
    part: &'p Document,
}

impl<'p> SubflowPorts<'p> {
    pub(super) fn add(&mut self, subflow: &Text, instances: &[Text], part: &'p Document) {
        for instance in instances {
            self.0.insert(instance.clone(), Group { instances: vec![instance.clone()], part });
        }
        self.0.insert(subflow.clone(), Group { instances: instances.to_vec(), part });
    }

    /// Rewrites the connections, inputs and outputs of `document`. Returns the defaults of the inputs that nothing feeds,
    /// as entries for the configs of the nodes behind them.
    pub(super) fn rewire(&self, document: &mut Document) -> Result<HashMap<Text, Map>, Issue> {
        let mut connections = Vec::new();
        let mut fed: HashSet<End> = HashSet::new();
        for (index, connection) in document.connections.iter().enumerate() {
            let at_connection = |issue: Issue| issue.at(document.connection_place(index));
            let is_order = connection.field == ConnectionField::After;
            let sources =
                self.sources(&connection.from, &connection.output, is_order).map_err(at_connection)?;
            let targets = self.targets(&connection.to, &connection.input, is_order).map_err(at_connection)?;
            if connections.len() + sources.len() * targets.len()
                > document.connections.len() + MAX_CONNECTIONS
            {
                return Err(at_connection(too_large()));
            }

            for (to, input) in &targets {
                fed.insert((to.clone(), input.clone()));
                // Only a connection that names no input gives a node's tags and its `into` the item.
                let is_like_from = input == ITEM && self.0.contains_key(&connection.to);
                let input = if is_like_from { Text::default() } else { input.clone() };

                for (from, output) in &sources {
                    let mut connection = connection.renamed(from.clone(), to.clone());
                    connection.output = output.clone();
                    connection.input = input.clone();
                    connections.push(connection);
                }
            }
        }

        let mut target_count = 0;
        for input in document.inputs.iter_mut().flatten() {
            let at_input = |issue: Issue| issue.at(format!("inputs.{}.to", input.name));
            let mut targets = Vec::new();
            for (node, port) in &input.to {
                let found = self.targets(node, port, false).map_err(at_input)?;
                target_count += found.len();
                if target_count > MAX_CONNECTIONS {
                    return Err(at_input(too_large()));
                }
                targets.extend(found);
            }
            fed.extend(targets.iter().cloned());
            input.to = targets;
        }

        self.rewire_outputs(document)?;
        document.connections = connections;
        self.defaults(&fed)
    }

    fn rewire_outputs(&self, document: &mut Document) -> Result<(), Issue> {
        let mut outputs = Vec::new();
        for output in document.outputs.iter().flatten() {
            let (node, port) = output.from.split_once('.').unwrap_or((&output.from, ""));
            let sources = self.sources(&node.into(), &port.into(), false);

            // An output that several instances have is declared once for each, and a sub-flow around this one merges them.
            for (node, port) in sources.map_err(|issue| issue.at(format!("outputs.{}.from", output.name)))? {
                let mut output = output.clone();
                output.from = if port.is_empty() { node } else { format!("{node}.{port}").into() };
                outputs.push(output);
            }
            if outputs.len() > MAX_CONNECTIONS {
                return Err(too_large().at("outputs"));
            }
        }

        if let Some(declared) = &mut document.outputs {
            *declared = outputs;
        }
        Ok(())
    }

    /// Returns the outputs that stand behind `output` of `node`. An order refers to all nodes of a sub-flow.
    fn sources(&self, node: &Text, output: &Text, is_order: bool) -> Result<Vec<End>, Issue> {
        let Some(group) = self.0.get(node) else { return Ok(vec![(node.clone(), output.clone())]) };
        if is_order {
            return group.in_each_instance(&group.all_nodes(output));
        }

        let declared = group.part.outputs.as_deref().unwrap_or_default();
        let (name, path) = output.split_at(output.find(['.', '[']).unwrap_or(output.len()));
        let name = choose(name, declared.iter().map(|output| output.name.as_str()), node, "output")?;

        let mut ends = Vec::new();
        for declared in declared.iter().filter(|output| output.name == name) {
            let (inner, port) = declared.from.split_once('.').unwrap_or((&declared.from, ""));
            if port.is_empty() && !path.is_empty() {
                let message = format!("a path needs the port behind the output `{name}` of `{node}`");
                let hint = format!("declare it as `from: {inner}.PORT` in the sub-flow");
                return Err(Issue::error("subflow.port", message).hint(hint));
            }
            ends.push((inner.into(), format!("{port}{path}").into()));
        }
        group.in_each_instance(&ends)
    }

    /// Returns the inputs that stand behind `input` of `node`.
    fn targets(&self, node: &Text, input: &Text, is_order: bool) -> Result<Vec<End>, Issue> {
        let Some(group) = self.0.get(node) else { return Ok(vec![(node.clone(), input.clone())]) };
        if is_order {
            return group.in_each_instance(&group.all_nodes(input));
        }

        let declared = group.part.inputs.as_deref().unwrap_or_default();
        let name = choose(input, declared.iter().map(|input| input.name.as_str()), node, "input")?;
        let ends: Vec<End> =
            declared.iter().filter(|input| input.name == name).flat_map(|input| input.to.clone()).collect();
        group.in_each_instance(&ends)
    }

    fn defaults(&self, fed: &HashSet<End>) -> Result<HashMap<Text, Map>, Issue> {
        let mut defaults: HashMap<Text, Map> = HashMap::new();
        for (id, group) in &self.0 {
            for input in group.part.inputs.iter().flatten() {
                for (node, port) in group.in_each_instance(&input.to)? {
                    if fed.contains(&(node.clone(), port.clone())) {
                        continue;
                    }
                    if let Some(default) = &input.default {
                        defaults.entry(node).or_default().insert(port, escape_data(default));
                    } else if input.required {
                        let issue =
                            Issue::error("input.missing", format!("`{id}` needs its input `{}`", input.name));
                        let hint = format!("give it `from: {{{}: NODE}}`", input.name);
                        return Err(issue.hint(hint).at(format!("nodes.{id}")));
                    }
                }
            }
        }
        Ok(defaults)
    }
}

impl Group<'_> {
    fn all_nodes(&self, port: &Text) -> Vec<End> {
        self.part.nodes.iter().map(|node| (node.id.clone(), port.clone())).collect()
    }

    fn in_each_instance(&self, ends: &[End]) -> Result<Vec<End>, Issue> {
        if self.instances.len() * ends.len() > MAX_CONNECTIONS {
            return Err(too_large());
        }

        let mut all = Vec::new();
        for instance in &self.instances {
            all.extend(ends.iter().map(|(node, port)| (join(instance, node), port.clone())));
        }
        Ok(all)
    }
}

/// Returns the one of the `declared` ports that `name` means. An empty name means the only one.
fn choose<'n>(
    name: &str,
    declared: impl Iterator<Item = &'n str>,
    subflow: &str,
    side: &str,
) -> Result<&'n str, Issue> {
    let mut names: Vec<&str> = declared.collect();
    names.dedup();
    if let Some(found) = names.iter().find(|known| **known == name || name.is_empty() && names.len() == 1) {
        return Ok(found);
    }

    let message = match name {
        "" => format!("the connection names no {side} of the sub-flow `{subflow}`"),
        name => format!("the sub-flow `{subflow}` has no {side} `{name}`"),
    };
    let hint = match nearest(name, names.iter().copied()) {
        Some(suggestion) if !name.is_empty() => format!("did you mean `{suggestion}`?"),
        _ if names.is_empty() => format!("declare one under `{side}s` in its document"),
        _ => format!("name one of: {}", names.join(", ")),
    };
    Err(Issue::error("subflow.port", message).hint(hint))
}
