//! Nodes joined by stream connections, as one unit.

use kailash_core::{
    Error, Result,
    exec::OnError,
    node::{StreamAdapter, Streaming, Whole},
    workflow::{Edge, Node, Qos},
};

use super::{
    Link, PipelineMember, PipelinePlan,
    compile::position,
    model::Form,
    scope::{Source, place},
};

/// Plans `nodes`, taking their bodies. `wired` says which of them a connection without `stream` enters.
pub(super) fn plan(
    source: &mut Source<'_>,
    nodes: &[usize],
    edges: &[&Edge],
    wired: &[bool],
) -> Result<PipelinePlan> {
    let workflow = source.workflow;
    let within = |node: usize| nodes.iter().position(|n| *n == node);
    let mut links = Vec::new();
    for edge in edges {
        let (Some(from), Some(to)) = (within(edge.from), within(edge.to)) else { continue };
        let target = &workflow.nodes()[edge.to];
        let refuse = |message| Err(refused(target, message));
        match edge.stream {
            Some(link) if link.qos == Qos::Reliable => {}
            Some(_) => {
                return refuse(
                    "its link is durable or leaves items out, which only flows do (`kailash flow run`, `FlowRuntime`)",
                );
            }
            None => return refuse("it waits for the end of a node that it is joined to by streams"),
        }
        let required = target.config.ports.inputs.get(edge.input).is_some_and(|input| input.required);
        links.push(Link { from, output: edge.output, to, input: edge.input, required });
    }
    let mut first_input = 0;
    let mut members = Vec::with_capacity(nodes.len());
    for (at, node) in nodes.iter().enumerate() {
        let described = &workflow.nodes()[*node];
        let form = form(source, *node, at, &links)?;
        let ports = &described.config.ports;
        let flows_on = links.iter().any(|link| link.from == at);
        // Where items flow on, a list of them costs memory: it is made only for whom it is connected to.
        let collects = ports.outputs.iter().enumerate().map(|(output, port)| {
            let has_items = port.streams || matches!(form, Form::Lifted { .. });
            has_items && (!flows_on || source.whole_outputs.contains(&(*node, output)))
        });
        let inputs = first_input..first_input + described.inputs.len();
        first_input = inputs.end;
        members.push(PipelineMember {
            open: (source.outermost && ports.open_inputs).then(|| position(*node)),
            inputs,
            wired: wired[at],
            null_if_dead: ports.open_inputs,
            collects: collects.collect(),
            form,
        });
    }
    let order = order(nodes.len(), &links);
    Ok(PipelinePlan { members, links, order })
}

/// How `node`, member `at` of a pipeline, works there.
fn form(source: &mut Source<'_>, node: usize, at: usize, links: &[Link]) -> Result<Form> {
    let refuse = |message: &str| Err(refused(&source.workflow.nodes()[node], message));
    let Some(body) = source.bodies[node].take() else { return refuse("its body is already used") };
    let fed = links.iter().find(|link| link.to == at).map(|link| link.input);
    match (body.streaming, fed, body.lift, body.whole) {
        (Some(source @ Streaming::Source(_)), None, ..) => Ok(Form::Own(source)),
        (Some(stage @ Streaming::Stage(_)), Some(_), ..) => Ok(Form::Own(stage)),
        (_, Some(_), Some(_), Some(Whole::Scope(_))) => refuse("a workflow cannot be a stage"),
        (_, Some(port), Some(lift), Some(body)) => {
            if links.iter().any(|link| link.to == at && link.input != port) {
                return refuse("it can take a stream at one input only");
            }
            let described = &source.workflow.nodes()[node];
            // `flow: { on_error: output }` adds a last output, which stays empty in a run.
            let has_errors =
                described.options.flow.as_ref().is_some_and(|flow| flow.on_error == OnError::Output);
            let others = 1..described.config.ports.outputs.len() - usize::from(has_errors);
            if lift == StreamAdapter::PerBatch
                && links.iter().any(|link| link.from == at && others.contains(&link.output))
            {
                return refuse("it streams from its first output only");
            }
            Ok(Form::Lifted { body, lift, port })
        }
        (_, Some(_), ..) => refuse("it cannot take a stream"),
        (_, None, ..) => refuse("it cannot start a stream"),
    }
}

/// The members, each behind those that it takes items from. No stream leads back.
fn order(count: usize, links: &[Link]) -> Vec<usize> {
    let (mut waits, mut after) = (vec![0_usize; count], vec![Vec::new(); count]);
    for link in links {
        waits[link.to] += 1;
        after[link.from].push(link.to);
    }
    let mut order: Vec<usize> = (0..count).filter(|at| waits[*at] == 0).collect();
    let mut done = 0;
    while let Some(at) = order.get(done).copied() {
        done += 1;
        for next in &after[at] {
            waits[*next] -= 1;
            if waits[*next] == 0 {
                order.push(*next);
            }
        }
    }
    order
}

fn refused(node: &Node, message: &str) -> Error {
    Error::invalid("connection.stream", message.to_owned()).at(place(node))
}
