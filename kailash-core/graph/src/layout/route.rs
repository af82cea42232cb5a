//! Edge routing: curves between layers, and lanes above or below the nodes for back edges.

use super::{
    EdgePath, GraphLayout, LayoutEdge, NodeSize, PathSegment, Point,
    layers::Layering,
    ports::{PortOffsets, passes_below},
};

/// The horizontal gap between two layers, not counting labels.
const LAYER_GAP: f64 = 60.0;
/// The vertical gap between the lanes of back edges.
const LANE_GAP: f64 = 20.0;
const CORNER_RADIUS: f64 = 12.0;

/// The left and right x of a layer, and the padding beside it in which edges run straight for their labels.
#[derive(Clone, Copy)]
struct LayerColumn {
    left: f64,
    right: f64,
    left_padding: f64,
    right_padding: f64,
}

struct LayerColumns(Vec<LayerColumn>);

impl LayerColumns {
    fn new(nodes: &[NodeSize], edges: &[LayoutEdge], layers: &Layering) -> Self {
        let mut columns = Vec::with_capacity(layers.rows.len());
        let mut x = 0.0;
        for (index, row) in layers.rows.iter().enumerate() {
            let width =
                row.iter().filter_map(|vertex| nodes.get(*vertex)).map(|node| node.width).fold(0.0, f64::max);
            let label_width = |end: usize| {
                let attached = edges
                    .iter()
                    .filter(|edge| layers.layer_of[if end == 0 { edge.from } else { edge.to }] == index);
                attached.map(|edge| edge.label_widths[end]).fold(0.0, f64::max)
            };
            let right_padding = label_width(0);
            let left_padding = label_width(1);
            x += if index > 0 { left_padding } else { 0.0 };
            columns.push(LayerColumn { left: x, right: x + width, left_padding, right_padding });
            let steps = layers.steps().filter(|(_, from, _)| layers.layer_of[*from] == index).count();
            #[expect(clippy::cast_precision_loss, reason = "lines are few")]
            let extra_gap = (steps as f64 * 1.5).min(60.0);
            x += width + right_padding + LAYER_GAP + extra_gap;
        }
        Self(columns)
    }
}

/// Routes every edge and assembles the layout.
pub(super) fn route(
    nodes: &[NodeSize],
    edges: &[LayoutEdge],
    layers: &Layering,
    y: &[f64],
    ports: &PortOffsets,
) -> GraphLayout {
    let columns = LayerColumns::new(nodes, edges, layers);
    let middle = |vertex: usize| {
        let LayerColumn { left, right, .. } = columns.0[layers.layer_of[vertex]];
        Point { x: f64::midpoint(left, right), y: y[vertex] }
    };
    let centres: Vec<Point> = (0..nodes.len()).map(middle).collect();
    let lanes = assign_lanes(nodes, edges, layers, y);
    let mut paths = Vec::with_capacity(edges.len());
    for (index, (edge, lane)) in edges.iter().zip(lanes).enumerate() {
        let from = Point {
            x: centres[edge.from].x + nodes[edge.from].width / 2.0,
            y: centres[edge.from].y + ports.source[index],
        };
        let to = Point {
            x: centres[edge.to].x - nodes[edge.to].width / 2.0,
            y: centres[edge.to].y + ports.target[index],
        };
        paths.push(match lane {
            Some(lane) => {
                let last = columns.0[layers.layer_of[edge.from]];
                let first = columns.0[layers.layer_of[edge.to]];
                route_back(
                    [from, to],
                    [last.right + last.right_padding, first.left - first.left_padding],
                    lane,
                )
            }
            None => route_forward(from, to, &layers.chains[index], layers, &columns, y),
        });
    }
    let bounds = bounding_box(nodes, &centres, &paths);
    GraphLayout { centres, paths, bounds }
}

fn route_forward(
    from: Point,
    to: Point,
    chain: &[usize],
    layers: &Layering,
    columns: &LayerColumns,
    y: &[f64],
) -> EdgePath {
    let mut segments = Vec::with_capacity(2 * chain.len());
    let mut cursor = from;
    let straight = |cursor: &mut Point, x: f64, segments: &mut Vec<PathSegment>| {
        if x > cursor.x + 0.5 {
            cursor.x = x;
            segments.push(PathSegment::Straight(*cursor));
        }
    };
    for step in chain.windows(2) {
        let column = columns.0[layers.layer_of[step[0]]];
        straight(&mut cursor, column.right + column.right_padding, &mut segments);
        let column = columns.0[layers.layer_of[step[1]]];
        let left = column.left - column.left_padding;
        let entry = Point { x: left, y: if step[1] < layers.node_count { to.y } else { y[step[1]] } };
        let half = f64::midpoint(cursor.x, left);
        segments.push(PathSegment::Curve(
            Point { x: half, y: cursor.y },
            Point { x: half, y: entry.y },
            entry,
        ));
        cursor = entry;
    }
    straight(&mut cursor, to.x, &mut segments);
    EdgePath { start: from, segments, end: to, middle: None }
}

/// Routes a back edge from the right side of its source along a lane to the left side of its target.
fn route_back(ends: [Point; 2], sides: [f64; 2], lane: BackEdgeLane) -> EdgePath {
    let [from, to] = ends;
    let BackEdgeLane { y: lane, number, below } = lane;
    let right_x = sides[0] + 16.0 + 7.0 * number;
    let left_x = sides[1] - 22.0 - 7.0 * number;
    let points = [
        from,
        Point { x: right_x, y: from.y },
        Point { x: right_x, y: lane },
        Point { x: left_x, y: lane },
        Point { x: left_x, y: to.y },
        to,
    ];
    let mut segments = Vec::with_capacity(9);
    for corner in points.windows(3) {
        let [a, b, c] = [corner[0], corner[1], corner[2]];
        segments.push(PathSegment::Straight(toward(b, a)));
        segments.push(PathSegment::Corner(b, toward(b, c)));
    }
    segments.push(PathSegment::Straight(to));
    let middle = Point { x: f64::midpoint(right_x, left_x), y: lane };
    EdgePath { start: from, segments, end: to, middle: Some((middle, below)) }
}

/// Returns the point one corner radius away from `from`, in the direction of `to`.
fn toward(from: Point, to: Point) -> Point {
    let dx = to.x - from.x;
    let dy = to.y - from.y;
    let length = dx.hypot(dy).max(0.001);
    let fraction = CORNER_RADIUS.min(length / 2.0) / length;
    Point { x: from.x + dx * fraction, y: from.y + dy * fraction }
}

/// The horizontal lane in which a back edge passes the nodes.
#[derive(Clone, Copy)]
struct BackEdgeLane {
    y: f64,
    /// The number of lanes between this one and the nodes.
    number: f64,
    below: bool,
}

/// Assigns a lane to each back edge. The shortest edges are closest to the nodes.
fn assign_lanes(
    nodes: &[NodeSize],
    edges: &[LayoutEdge],
    layers: &Layering,
    y: &[f64],
) -> Vec<Option<BackEdgeLane>> {
    let row_extent = |row: &Vec<usize>| {
        row.iter().fold((f64::MAX, f64::MIN), |(top, bottom), vertex| {
            let half = nodes.get(*vertex).map_or(4.0, |node| node.height / 2.0);
            (top.min(y[*vertex] - half), bottom.max(y[*vertex] + half))
        })
    };
    let extents: Vec<(f64, f64)> = layers.rows.iter().map(row_extent).collect();
    let mut back: Vec<usize> = (0..edges.len()).filter(|index| layers.chains[*index].is_empty()).collect();
    back.sort_by_key(|index| layers.span(&edges[*index]));
    let mut used: Vec<(usize, usize, bool, f64)> = Vec::new();
    let mut lanes = vec![None; edges.len()];
    for index in back {
        let edge = &edges[index];
        let below = passes_below(edge, layers, y);
        let first = layers.layer_of[edge.to];
        let last = layers.layer_of[edge.from];
        let overlaps =
            |lane: &&(usize, usize, bool, f64)| lane.2 == below && lane.0 <= last && first <= lane.1;
        let number = used.iter().filter(overlaps).map(|lane| lane.3 + 1.0).fold(0.0, f64::max);
        used.push((first, last, below, number));
        let (top, bottom) = extents[first..=last]
            .iter()
            .fold((f64::MAX, f64::MIN), |(top, bottom), extent| (top.min(extent.0), bottom.max(extent.1)));
        let distance = 26.0 + LANE_GAP * number;
        lanes[index] =
            Some(BackEdgeLane { y: if below { bottom + distance } else { top - distance }, number, below });
    }
    lanes
}

fn bounding_box(nodes: &[NodeSize], centres: &[Point], paths: &[EdgePath]) -> [Point; 2] {
    if nodes.is_empty() {
        return [Point::default(); 2];
    }
    let mut min = Point { x: f64::MAX, y: f64::MAX };
    let mut max = Point { x: f64::MIN, y: f64::MIN };
    let mut include = |x: f64, y: f64| {
        min = Point { x: min.x.min(x), y: min.y.min(y) };
        max = Point { x: max.x.max(x), y: max.y.max(y) };
    };
    for (centre, size) in centres.iter().zip(nodes) {
        include(centre.x - size.width / 2.0, centre.y - size.height / 2.0);
        include(centre.x + size.width / 2.0, centre.y + size.height / 2.0);
    }
    for path in paths {
        for segment in &path.segments {
            let (PathSegment::Straight(end) | PathSegment::Curve(.., end) | PathSegment::Corner(_, end)) =
                segment;
            include(end.x, end.y);
        }
        if let Some((middle, below)) = path.middle {
            include(middle.x, if below { middle.y + 18.0 } else { middle.y - 18.0 });
        }
    }
    [min, max]
}
