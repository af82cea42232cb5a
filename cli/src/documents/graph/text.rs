//! Renders a workflow as plain text: each node with its outgoing connections.

use kailash_graph::Picture;

use crate::terminal::term::{columns, padded, sanitize};

/// Renders `picture` as text.
pub(super) fn draw(picture: &Picture) -> String {
    let mut outgoing: Vec<Vec<usize>> = vec![Vec::new(); picture.nodes.len()];
    for (index, line) in picture.lines.iter().enumerate() {
        outgoing[line.from].push(index);
    }
    let mut text = String::new();
    if !picture.title.is_empty() {
        text.push_str(&format!("{}\n\n", sanitize(&picture.title)));
    }
    for (node, outgoing) in picture.nodes.iter().zip(&outgoing) {
        text.push_str(&format!("{} ({})\n", sanitize(&node.id), sanitize(&node.kind)));
        let longest = outgoing.iter().map(|index| columns(&picture.lines[*index].output)).max().unwrap_or(0);
        for index in outgoing {
            let line = &picture.lines[*index];
            let arrow = match (&line.back, line.stream) {
                (Some(_), _) => "-->>",
                (None, true) => "====>",
                (None, false) => "--->",
            };
            let back = line.back.as_ref().map(|ending| format!("   back, {ending}")).unwrap_or_default();
            let to = &picture.nodes[line.to].id;
            let input = &line.input;
            let row = format!("    {} {arrow} {to}.{input}{back}", padded(&line.output, longest));
            text.push_str(&format!("{}\n", sanitize(&row)));
        }
    }
    text
}
