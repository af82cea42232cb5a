//! Renders a workflow as a self-contained SVG image: no scripts, no fonts, light and dark styles.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    fmt::Write,
};

use crate::{
    layout::{EdgePath, GraphLayout, LayoutEdge, NodeSize, PORT_SPACING, PathSegment, Point, layout},
    picture::{Line, Picture, Shape},
    style::{PALETTE, palette_index},
    text_width::{truncate, width},
};

const MARGIN: f64 = 28.0;
const ID_FONT_SIZE: f64 = 13.5;
const TYPE_FONT_SIZE: f64 = 11.0;
const LABEL_FONT_SIZE: f64 = 10.5;
/// The width of bold text relative to regular text.
const BOLD_WIDTH_FACTOR: f64 = 1.17;
const MAX_NODE_WIDTH: f64 = 240.0;

/// Renders `picture` as SVG.
pub(crate) fn render(picture: &Picture) -> String {
    let edges = layout_edges(picture);
    let sizes: Vec<NodeSize> =
        picture.nodes.iter().enumerate().map(|(index, node)| node_size(index, node, &edges)).collect();
    let layout = layout(&sizes, &edges);
    let mut svg = String::new();
    let categories: BTreeSet<usize> = picture.nodes.iter().map(|node| palette_index(node.category)).collect();
    let legend = build_legend(picture, &categories);
    draw_frame(&mut svg, picture, &layout, &legend, &categories);
    let mut arrowheads = HashSet::new();
    for (line, path) in picture.lines.iter().zip(&layout.paths) {
        draw_line(&mut svg, line, path, &mut arrowheads, picture);
    }
    for ((node, centre), size) in picture.nodes.iter().zip(&layout.centres).zip(&sizes) {
        draw_node(&mut svg, node, *centre, size);
    }
    let mut written = HashSet::new();
    for (line, path) in picture.lines.iter().zip(&layout.paths) {
        draw_labels(&mut svg, line, path, &mut written);
    }
    svg.push_str("</g>\n</svg>\n");
    svg
}

pub(crate) fn layout_edges(picture: &Picture) -> Vec<LayoutEdge> {
    let mut numbers = HashMap::new();
    let to_edge = |line| {
        let Line { from, to, output, input, named, back, .. }: &Line = line;
        LayoutEdge {
            from: *from,
            to: *to,
            ports: [
                port_number(&mut numbers, (0, *from, output)),
                port_number(&mut numbers, (1, *to, input)),
            ],
            label_widths: [
                if named[0] { width(&truncate_label(output), LABEL_FONT_SIZE) + 10.0 } else { 0.0 },
                if named[1] { width(&truncate_label(input), LABEL_FONT_SIZE) + 14.0 } else { 0.0 },
            ],
            back: back.is_some(),
        }
    };
    picture.lines.iter().map(to_edge).collect()
}

fn port_number<'p>(
    numbers: &mut HashMap<(usize, usize, &'p str), usize>,
    end: (usize, usize, &'p str),
) -> usize {
    let next = numbers.len();
    *numbers.entry(end).or_insert(next)
}

fn truncate_label(label: &str) -> String {
    truncate(label, LABEL_FONT_SIZE, 110.0)
}

#[expect(clippy::cast_precision_loss, reason = "ports are few")]
pub(crate) fn node_size(index: usize, node: &Shape, edges: &[LayoutEdge]) -> NodeSize {
    let text = (width(&node.id, ID_FONT_SIZE) * BOLD_WIDTH_FACTOR).max(width(&node.kind, TYPE_FONT_SIZE));
    let ports = |end: usize| {
        let attached =
            edges.iter().filter(|edge| if end == 0 { edge.from == index } else { edge.to == index });
        attached.map(|edge| edge.ports[end]).collect::<HashSet<_>>().len()
    };
    let max_ports = ports(0).max(ports(1)).max(1);
    NodeSize {
        width: (text + 36.0).clamp(96.0, MAX_NODE_WIDTH),
        height: (46.0_f64).max((max_ports - 1) as f64 * PORT_SPACING + 26.0),
    }
}

struct SvgLegend {
    markup: String,
    width: f64,
    height: f64,
}

/// Builds the legend of colours and stroke styles, which is shown at the bottom.
fn build_legend(picture: &Picture, categories: &BTreeSet<usize>) -> SvgLegend {
    let mut markup = String::new();
    let mut x = 0.0;
    let mut add = |mark: &str, name: &str| {
        push(&mut markup, format_args!("<g transform=\"translate({x:.0} 0)\">{mark}"));
        push(
            &mut markup,
            format_args!("<text class=\"label\" x=\"20\" y=\"4\">{}</text></g>", escape_xml(name)),
        );
        x += 20.0 + width(name, LABEL_FONT_SIZE) + 18.0;
    };
    for index in categories {
        let name = if PALETTE[*index].name.is_empty() { "other" } else { PALETTE[*index].name };
        add(
            &format!("<rect class=\"n t{index}\" x=\"0\" y=\"-6\" width=\"14\" height=\"12\" rx=\"4\"/>"),
            name,
        );
    }
    if picture.lines.iter().any(|line| line.stream) {
        add("<path class=\"e stream\" d=\"M0 0H14\"/>", "stream");
    }
    if picture.lines.iter().any(|line| line.back.is_some()) {
        add("<path class=\"e back\" d=\"M0 0H14\"/>", "back edge");
    }
    SvgLegend { markup, width: x, height: 34.0 }
}

fn draw_frame(
    svg: &mut String,
    picture: &Picture,
    layout: &GraphLayout,
    legend: &SvgLegend,
    categories: &BTreeSet<usize>,
) {
    let [min, max] = layout.bounds;
    let title = if picture.title.is_empty() { 0.0 } else { 30.0 };
    let name = truncate(&picture.title, 15.0, 900.0);
    let inner = (max.x - min.x).max(legend.width).max(width(&name, 15.0) * BOLD_WIDTH_FACTOR);
    let total_width = inner + 2.0 * MARGIN;
    let height = max.y - min.y + 2.0 * MARGIN + title + legend.height;
    push(
        svg,
        format_args!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {total_width:.0} {height:.0}\""
        ),
    );
    push(svg, format_args!(" width=\"{total_width:.0}\" height=\"{height:.0}\" role=\"img\">\n"));
    push(svg, format_args!("<title>{}</title>\n<style>\n", escape_xml(&picture.title)));
    svg.push_str(include_str!("style.css"));
    for index in categories {
        let colors = &PALETTE[*index];
        let strong = colors.strong;
        let light = colors.light;
        let dark = colors.dark;
        push(svg, format_args!(".n.t{index}{{fill:{light};stroke:{strong}}}.m.t{index}{{fill:{strong}}}\n"));
        push(svg, format_args!("@media (prefers-color-scheme:dark){{.n.t{index}{{fill:{dark}}}}}\n"));
    }
    push(
        svg,
        format_args!(
            "</style>\n<rect class=\"page\" width=\"{total_width:.0}\" height=\"{height:.0}\" rx=\"12\"/>\n"
        ),
    );
    if title > 0.0 {
        let y = MARGIN + 8.0;
        push(
            svg,
            format_args!("<text class=\"title\" x=\"{MARGIN}\" y=\"{y}\">{}</text>\n", escape_xml(&name)),
        );
    }
    let legend_y = height - MARGIN + 4.0;
    let left = MARGIN - min.x + (inner - (max.x - min.x)) / 2.0;
    let top = MARGIN + title - min.y;
    push(svg, format_args!("<g transform=\"translate({MARGIN} {legend_y:.0})\">{}</g>\n", legend.markup));
    push(svg, format_args!("<g transform=\"translate({left:.1} {top:.1})\">\n"));
}

fn draw_line(
    svg: &mut String,
    line: &Line,
    path: &EdgePath,
    arrowheads: &mut HashSet<(i64, i64)>,
    picture: &Picture,
) {
    let class = match (line.back.is_some() || path.middle.is_some(), line.stream) {
        (true, _) => "e back",
        (false, true) => "e stream",
        (false, false) => "e",
    };
    push(svg, format_args!("<path class=\"{class}\" d=\"{}", path_data(path)));
    let from = &picture.nodes[line.from].id;
    let to = &picture.nodes[line.to].id;
    let tooltip = format!("{from}.{} → {to}.{}", line.output, line.input);
    push(svg, format_args!("\"><title>{}</title></path>\n", escape_xml(&tooltip)));
    let Point { x, y } = path.end;
    #[expect(clippy::cast_possible_truncation, reason = "tenths of a pixel")]
    let position = ((x * 10.0) as i64, (y * 10.0) as i64);
    if arrowheads.insert(position) {
        push(svg, format_args!("<path class=\"head\" d=\"M{x:.1} {y:.1}l-9-4.5v9z\"/>\n"));
    }
}

pub(crate) fn path_data(path: &EdgePath) -> String {
    let Point { x, y } = path.start;
    let mut data = format!("M{x:.1} {y:.1}");
    for segment in &path.segments {
        match segment {
            PathSegment::Straight(to) => push(&mut data, format_args!("L{:.1} {:.1}", to.x, to.y)),
            PathSegment::Curve(a, b, to) => {
                push(
                    &mut data,
                    format_args!("C{:.1} {:.1} {:.1} {:.1} {:.1} {:.1}", a.x, a.y, b.x, b.y, to.x, to.y),
                );
            }
            PathSegment::Corner(a, to) => {
                push(&mut data, format_args!("Q{:.1} {:.1} {:.1} {:.1}", a.x, a.y, to.x, to.y));
            }
        }
    }
    data
}

fn draw_labels(svg: &mut String, line: &Line, path: &EdgePath, written: &mut HashSet<String>) {
    let mut write = |text: String| {
        if written.insert(text.clone()) {
            svg.push_str(&text);
        }
    };
    let Point { x, y } = path.start;
    if line.named[0] {
        let x = x + 6.0;
        let y = y - 5.0;
        let name = escape_xml(&truncate_label(&line.output));
        write(format!("<text class=\"label\" x=\"{x:.1}\" y=\"{y:.1}\">{name}</text>\n"));
    }
    let Point { x, y } = path.end;
    if line.named[1] {
        let x = x - 12.0;
        let y = y - 5.0;
        let name = escape_xml(&truncate_label(&line.input));
        write(format!("<text class=\"label end\" x=\"{x:.1}\" y=\"{y:.1}\">{name}</text>\n"));
    }
    if let (Some((middle, below)), Some(exit_condition)) = (path.middle, &line.back) {
        let y = if below { middle.y + 13.0 } else { middle.y - 6.0 };
        let exit_condition = escape_xml(&truncate(exit_condition, LABEL_FONT_SIZE, 320.0));
        write(format!(
            "<text class=\"label mid\" x=\"{:.1}\" y=\"{y:.1}\">{exit_condition}</text>\n",
            middle.x
        ));
    }
}

fn draw_node(svg: &mut String, node: &Shape, centre: Point, size: &NodeSize) {
    let x = centre.x - size.width / 2.0;
    let y = centre.y - size.height / 2.0;
    let width = size.width;
    let height = size.height;
    let category = palette_index(node.category);
    let tooltip = if node.summary.is_empty() { "unknown node type" } else { node.summary };
    let tooltip = escape_xml(&format!("{} ({}): {tooltip}", node.id, node.kind));
    push(svg, format_args!("<g transform=\"translate({x:.1} {y:.1})\"><title>{tooltip}</title>"));
    push(
        svg,
        format_args!("<rect class=\"n t{category}\" width=\"{width:.1}\" height=\"{height:.1}\" rx=\"9\"/>"),
    );
    let bar = height - 20.0;
    let middle = height / 2.0;
    push(
        svg,
        format_args!(
            "<rect class=\"m t{category}\" x=\"8\" y=\"10\" width=\"3.5\" height=\"{bar:.1}\" rx=\"1.75\"/>"
        ),
    );
    let max_text_width = width - 34.0;
    let id = escape_xml(&truncate(&node.id, ID_FONT_SIZE * BOLD_WIDTH_FACTOR, max_text_width));
    let kind = escape_xml(&truncate(&node.kind, TYPE_FONT_SIZE, max_text_width));
    push(svg, format_args!("<text class=\"id\" x=\"20\" y=\"{:.1}\">{id}</text>", middle - 2.5));
    push(svg, format_args!("<text class=\"kind\" x=\"20\" y=\"{:.1}\">{kind}</text></g>\n", middle + 12.5));
}

fn push(svg: &mut String, text: std::fmt::Arguments<'_>) {
    let written = svg.write_fmt(text);
    debug_assert!(written.is_ok(), "writing to a string cannot fail");
}

/// Escapes `text` for XML 1.0, which cannot represent most control characters.
#[doc(hidden)]
#[must_use]
pub fn escape_xml(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            '\n' | '\t' => escaped.push(' '),
            c if c.is_control() || matches!(c, '\u{fffe}' | '\u{ffff}') => escaped.push('\u{fffd}'),
            c => escaped.push(c),
        }
    }
    escaped
}
