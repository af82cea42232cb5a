//! Layered graph layout from left to right (Sugiyama, Tagawa, Toda 1981).
//!
//! ```text
//! edges ──layers──> layer per node ──order──> few crossings ──coordinates──> straight edges ──route──> curves
//!                   (an edge gets a bend in every layer that it crosses)
//! ```

mod coordinates;
mod layers;
mod order;
mod ports;
mod route;

use self::{layers::Layering, ports::PortOffsets};

/// The size of a node's box.
pub(crate) struct NodeSize {
    pub(crate) width: f64,
    pub(crate) height: f64,
}

/// An edge to route. Edges with the same port number share that port.
pub(crate) struct LayoutEdge {
    pub(crate) from: usize,
    pub(crate) to: usize,
    /// The port numbers of the output and of the input.
    pub(crate) ports: [usize; 2],
    /// The widths that the labels need at the source and at the target.
    pub(crate) label_widths: [f64; 2],
    /// Whether the document marks the edge as a back edge.
    pub(crate) back: bool,
}

/// A point, in pixels.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Point {
    pub(crate) x: f64,
    pub(crate) y: f64,
}

/// A segment of an edge's path.
#[derive(Debug)]
pub(crate) enum PathSegment {
    /// A straight line to a point.
    Straight(Point),
    /// A cubic Bézier curve: two control points and the end point.
    Curve(Point, Point, Point),
    /// A quadratic Bézier curve: one control point and the end point.
    Corner(Point, Point),
}

/// A routed edge.
#[derive(Debug)]
pub(crate) struct EdgePath {
    pub(crate) start: Point,
    pub(crate) segments: Vec<PathSegment>,
    pub(crate) end: Point,
    /// For a back edge: the midpoint of its path, and whether it passes below the nodes.
    pub(crate) middle: Option<(Point, bool)>,
}

/// The finished layout: the centres of the nodes and the paths of the edges.
pub(crate) struct GraphLayout {
    pub(crate) centres: Vec<Point>,
    pub(crate) paths: Vec<EdgePath>,
    /// The top left and bottom right corners of the bounding box.
    pub(crate) bounds: [Point; 2],
}

/// The vertical distance between the ports of a node.
pub(crate) const PORT_SPACING: f64 = 18.0;

/// Positions `nodes` and routes `edges`.
pub(crate) fn layout(nodes: &[NodeSize], edges: &[LayoutEdge]) -> GraphLayout {
    let mut layers = Layering::new(nodes.len(), edges);
    order::order(&mut layers);
    let mut heights: Vec<f64> = nodes.iter().map(|node| node.height).collect();
    heights.resize(layers.vertex_count(), coordinates::BEND_HEIGHT);
    let initial_y = coordinates::assign_y(&layers, &heights, &PortOffsets::centred(edges.len()));
    let ports = PortOffsets::new(edges, &layers, &initial_y);
    let y = coordinates::assign_y(&layers, &heights, &ports);
    route::route(nodes, edges, &layers, &y, &ports)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout_of(count: usize, edges: &[(usize, usize, bool)]) -> GraphLayout {
        let nodes: Vec<NodeSize> = (0..count).map(|_| NodeSize { width: 100.0, height: 46.0 }).collect();
        let to_edge = |(from, to, back): &(usize, usize, bool)| LayoutEdge {
            from: *from,
            to: *to,
            ports: [0, 0],
            label_widths: [0.0, 0.0],
            back: *back,
        };
        layout(&nodes, &edges.iter().map(to_edge).collect::<Vec<_>>())
    }

    #[test]
    fn chain_is_a_straight_line_from_left_to_right() {
        let layout = layout_of(3, &[(0, 1, false), (1, 2, false)]);
        let [a, b, c] = layout.centres[..] else { panic!("three nodes") };
        assert!((a.y - b.y).abs() < 0.5 && (b.y - c.y).abs() < 0.5, "{:?}", layout.centres);
        assert!(a.x < b.x && b.x < c.x);
    }

    #[test]
    fn nodes_of_a_layer_do_not_overlap() {
        let edges: Vec<_> = (1..9).flat_map(|node| [(0, node, false), (node, 9, false)]).collect();
        let layout = layout_of(10, &edges);
        let mut ys: Vec<f64> = (1..9).map(|node| layout.centres[node].y).collect();
        ys.sort_by(f64::total_cmp);
        assert!(ys.windows(2).all(|pair| pair[1] - pair[0] > 46.0), "{ys:?}");
    }

    #[test]
    fn back_edge_passes_outside_the_nodes() {
        let layout = layout_of(3, &[(0, 1, false), (1, 2, false), (2, 0, true), (1, 1, true)]);
        for path in &layout.paths[2..] {
            let (middle, _) = path.middle.unwrap();
            assert!(layout.centres.iter().all(|centre| (centre.y - middle.y).abs() > 23.0), "{middle:?}");
        }
    }

    #[test]
    fn unmarked_cycle_is_drawn_with_back_edges() {
        let layout = layout_of(3, &[(0, 1, false), (1, 2, false), (2, 0, false), (1, 1, false)]);
        assert_eq!(layout.paths.iter().filter(|path| path.middle.is_some()).count(), 2);
    }

    #[test]
    fn nodes_are_inside_the_bounding_box() {
        let layout = layout_of(4, &[(0, 1, false), (1, 2, false), (2, 0, true), (0, 3, false), (3, 0, true)]);
        let [min, max] = layout.bounds;
        for centre in &layout.centres {
            assert!(centre.x > min.x && centre.x < max.x && centre.y > min.y && centre.y < max.y);
        }
        assert!(layout_of(0, &[]).centres.is_empty());
    }
}
