//! Renders a workflow as a Mermaid flowchart.

use std::collections::BTreeSet;

use crate::{
    picture::Picture,
    style::{PALETTE, palette_index},
};

/// Renders `picture` as Mermaid source text.
pub(crate) fn render(picture: &Picture) -> String {
    let mut text = String::from("flowchart LR\n");
    for (index, node) in picture.nodes.iter().enumerate() {
        let id = escape(&node.id);
        let kind = escape(&node.kind);
        let class = format!("c{}", palette_index(node.category));
        text.push_str(&format!("    n{index}[\"<b>{id}</b><br/>{kind}\"]:::{class}\n"));
    }
    for line in &picture.lines {
        let label = match &line.back {
            Some(exit_condition) if line.label().is_empty() => exit_condition.clone(),
            Some(exit_condition) => format!("{}, {exit_condition}", line.label()),
            None => line.label(),
        };
        let arrow = match (line.back.is_some(), line.stream) {
            (true, _) => "-.->",
            (false, true) => "==>",
            (false, false) => "-->",
        };
        let label = if label.is_empty() { String::new() } else { format!("|\"{}\"|", escape(&label)) };
        text.push_str(&format!("    n{} {arrow}{label} n{}\n", line.from, line.to));
    }
    let used: BTreeSet<usize> = picture.nodes.iter().map(|node| palette_index(node.category)).collect();
    for index in used {
        let colors = &PALETTE[index];
        text.push_str(&format!(
            "    classDef c{index} fill:{},stroke:{},color:#1f2937\n",
            colors.light, colors.strong
        ));
    }
    text
}

/// Escapes `text` for a quoted Mermaid label. Characters that could end the label or form markup become entities.
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for c in text.chars() {
        match c {
            '"' => escaped.push_str("#quot;"),
            '<' => escaped.push_str("#lt;"),
            '>' => escaped.push_str("#gt;"),
            '&' => escaped.push_str("#amp;"),
            '#' => escaped.push_str("#35;"),
            '`' => escaped.push_str("#96;"),
            c if c.is_control() => escaped.push(' '),
            c => escaped.push(c),
        }
    }
    escaped
}
