//! Plans a pipeline: nodes that are joined by stream connections and run as one unit.

use kailash_core::{
    Error, Result, Workflow,
    exec::OnError,
    node::{StreamAdapter, Streaming, Whole},
    workflow::{Edge, Node, Qos},
};

use super::{
    PipelineLink, PipelineMember, PipelinePlan,
    model::StreamForm,
    positions::position,
    scope::{WorkflowSource, node_location},
};

/// Plans `nodes` and takes their bodies. `has_branch` marks the nodes that a non-stream connection enters.
pub(super) fn plan(
    source: &mut WorkflowSource<'_>,
    nodes: &[usize],
    edges: &[&Edge],
    has_branch: &[bool],
) -> Result<PipelinePlan> {
    let workflow = source.workflow;
    let member_index = |node: usize| nodes.iter().position(|n| *n == node);
    let mut links = Vec::new();
    for edge in edges {
        let (Some(from), Some(to)) = (member_index(edge.from), member_index(edge.to)) else { continue };
        let target = &workflow.nodes()[edge.to];
        let reject = |message| Err(stream_error(target, message));
        match edge.stream {
            Some(link) if link.qos == Qos::Reliable => {}
            Some(_) => {
                return reject(
                    "its link is durable or drops items, which only flows support (`kailash flow run`, `FlowRuntime`)",
                );
            }
            None => return reject("it has a non-stream connection from a node in the same pipeline"),
        }
        check_ports(workflow, edge)?;
        let required = target.config.ports.inputs.get(edge.input).is_some_and(|input| input.required);
        links.push(PipelineLink { from, output: edge.output, to, input: edge.input, required });
    }
    let mut first_input = 0;
    let mut members = Vec::with_capacity(nodes.len());
    for (index, node) in nodes.iter().enumerate() {
        let definition = &workflow.nodes()[*node];
        let form = stream_form(source, *node, index, &links)?;
        let ports = &definition.config.ports;
        let has_consumer = links.iter().any(|link| link.from == index);
        // Collecting streamed items costs memory, so a list is built only if a connection reads it.
        let collects = ports.outputs.iter().enumerate().map(|(output, port)| {
            let has_items = port.streams || matches!(form, StreamForm::Adapted { .. });
            has_items && (!has_consumer || source.whole_outputs.contains(&(*node, output)))
        });
        let inputs = first_input..first_input + definition.inputs.len();
        first_input = inputs.end;

        let is_streamed = |input: &usize| links.iter().any(|link| link.to == index && link.input == *input);
        let mut lists = list_inputs(definition);
        let is_unlinked = !lists.is_empty()
            && !workflow.edges().iter().any(|edge| edge.to == *node && lists.contains(&edge.input));
        lists.retain(|input| !is_streamed(input));

        members.push(PipelineMember {
            open: (source.outermost && ports.open_inputs).then(|| position(*node)),
            inputs,
            has_branch: has_branch[index],
            null_if_dead: ports.open_inputs,
            collects: collects.collect(),
            lists,
            is_unlinked,
            retry: definition.options.retry.clone(),
            form,
        });
    }
    let order = topological_order(nodes.len(), &links);
    Ok(PipelinePlan { members, links, order })
}

/// Returns the inputs of `node` at which a run may stream the items of a whole value.
fn list_inputs(node: &Node) -> Vec<usize> {
    if !node.registered.spec().streams_lists {
        return Vec::new();
    }

    let inputs = &node.config.ports.inputs;
    (0..inputs.len()).filter(|input| inputs[*input].streams).collect()
}

/// Checks that both ends of a stream connection stream, which only a run requires.
fn check_ports(workflow: &Workflow, edge: &Edge) -> Result<()> {
    let source = &workflow.nodes()[edge.from];
    let target = &workflow.nodes()[edge.to];
    let output = &source.config.ports.outputs[edge.output];
    let message = match target.config.ports.inputs.get(edge.input) {
        _ if edge.path.is_some() => "in a run, a stream connection cannot have a dot path".to_owned(),
        _ if !output.streams => format!("`{}.{}` does not stream in a run", source.id, output.name),
        Some(input) if !input.streams => format!("`{}.{}` does not stream in a run", target.id, input.name),
        _ => return Ok(()),
    };
    Err(stream_error(target, &message)
        .with_hint("remove `stream`, or run the document with `kailash flow run`"))
}

/// Selects the stream form of `node`, which is member `index` of a pipeline.
fn stream_form(
    source: &mut WorkflowSource<'_>,
    node: usize,
    index: usize,
    links: &[PipelineLink],
) -> Result<StreamForm> {
    let reject = |message: &str| Err(stream_error(&source.workflow.nodes()[node], message));
    let Some(body) = source.bodies[node].take() else { return reject("its body is already used") };
    let stream_input = links.iter().find(|link| link.to == index).map(|link| link.input);
    let streams_lists = source.workflow.nodes()[node].registered.spec().streams_lists;
    match (body.streaming, stream_input, body.lift, body.whole) {
        (Some(stage @ Streaming::Stage(_)), None, ..) if streams_lists => Ok(StreamForm::Native(stage)),
        (Some(source @ Streaming::Source(_)), None, ..) => Ok(StreamForm::Native(source)),
        (Some(stage @ Streaming::Stage(_)), Some(_), ..) => Ok(StreamForm::Native(stage)),
        (_, Some(_), Some(_), Some(Whole::Scope(_))) => reject("a workflow cannot be a stage"),
        (_, Some(port), Some(adapter), Some(body)) => {
            if links.iter().any(|link| link.to == index && link.input != port) {
                return reject("it accepts a stream at one input only");
            }
            let definition = &source.workflow.nodes()[node];
            // `flow: { on_error: output }` adds a last output, which stays empty in a run.
            let has_errors =
                definition.options.flow.as_ref().is_some_and(|flow| flow.on_error == OnError::Output);
            let others = 1..definition.config.ports.outputs.len() - usize::from(has_errors);
            if adapter == StreamAdapter::PerBatch
                && links.iter().any(|link| link.from == index && others.contains(&link.output))
            {
                return reject("it streams from its first output only");
            }
            Ok(StreamForm::Adapted { body, adapter, port })
        }
        (_, Some(_), ..) => reject("it does not accept a stream"),
        (_, None, ..) => reject("it cannot start a stream"),
    }
}

/// Sorts the members so that each consumer follows its producers. Streams never form a cycle.
fn topological_order(count: usize, links: &[PipelineLink]) -> Vec<usize> {
    let mut in_degree = vec![0_usize; count];
    let mut successors = vec![Vec::new(); count];
    for link in links {
        in_degree[link.to] += 1;
        successors[link.from].push(link.to);
    }
    let mut order: Vec<usize> = (0..count).filter(|index| in_degree[*index] == 0).collect();
    let mut cursor = 0;
    while let Some(index) = order.get(cursor).copied() {
        cursor += 1;
        for next in &successors[index] {
            in_degree[*next] -= 1;
            if in_degree[*next] == 0 {
                order.push(*next);
            }
        }
    }
    order
}

fn stream_error(node: &Node, message: &str) -> Error {
    Error::invalid("connection.stream", message.to_owned()).at(node_location(node))
}
