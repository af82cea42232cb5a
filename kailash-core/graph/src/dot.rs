//! Renders a workflow as a Graphviz digraph.

use crate::{
    picture::Picture,
    style::{PALETTE, palette_index},
};

/// Renders `picture` in the DOT language.
pub(crate) fn render(picture: &Picture) -> String {
    let mut text = format!("digraph \"{}\" {{\n", escape(&picture.title));
    text.push_str(
        "    rankdir=LR;\n    node [shape=box, style=\"rounded,filled\", fontname=\"sans-serif\"];\n",
    );
    text.push_str("    edge [fontname=\"sans-serif\", fontsize=10, color=\"#64748b\"];\n");
    for (index, node) in picture.nodes.iter().enumerate() {
        let colors = &PALETTE[palette_index(node.category)];
        let label = format!("{}\\n{}", escape(&node.id), escape(&node.kind));
        let light = colors.light;
        let strong = colors.strong;
        text.push_str(&format!(
            "    n{index} [label=\"{label}\", fillcolor=\"{light}\", color=\"{strong}\"];\n"
        ));
    }
    for line in &picture.lines {
        let mut attributes = Vec::new();
        let label = match &line.back {
            Some(exit_condition) => format!("{}\n{exit_condition}", line.label()).trim().to_owned(),
            None => line.label(),
        };
        if !label.is_empty() {
            attributes.push(format!("label=\"{}\"", escape(&label)));
        }
        if line.back.is_some() {
            attributes.push("style=dashed, constraint=false".to_owned());
        }
        if line.stream {
            attributes.push("penwidth=3".to_owned());
        }
        let attributes =
            if attributes.is_empty() { String::new() } else { format!(" [{}]", attributes.join(", ")) };
        text.push_str(&format!("    n{} -> n{}{attributes};\n", line.from, line.to));
    }
    text.push_str("}\n");
    text
}

/// Escapes `text` for a quoted string of the DOT language.
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for c in text.chars() {
        match c {
            '"' => escaped.push_str("\\\""),
            '\\' => escaped.push_str("\\\\"),
            '\n' => escaped.push_str("\\n"),
            c if c.is_control() => escaped.push(' '),
            c => escaped.push(c),
        }
    }
    escaped
}
