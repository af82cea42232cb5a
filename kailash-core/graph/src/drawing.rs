//! The geometry of a diagram, for a client that draws it with live values.

use crate::{
    layout::{NodeSize, Point, layout},
    picture::Picture,
    svg::{layout_edges, node_size, path_data},
};

/// Room for one more line of text in each node.
const MIN_NODE_WIDTH: f64 = 150.0;
const EXTRA_NODE_HEIGHT: f64 = 22.0;

/// Where the parts of a [`Picture`] lie, in pixels.
#[derive(Clone, Debug)]
pub struct Drawing {
    /// The left, top, width and height of the whole.
    pub frame: [f64; 4],
    /// The same for each node of the picture.
    pub boxes: Vec<[f64; 4]>,
    /// For each of its lines, the data of an SVG path and its two ends.
    pub paths: Vec<(String, [[f64; 2]; 2])>,
}

impl Picture {
    /// Lays the diagram out. It takes as long as [`Picture::svg`].
    #[must_use]
    pub fn drawing(&self) -> Drawing {
        let edges = layout_edges(self);
        let enlarged = |size: NodeSize| NodeSize {
            width: size.width.max(MIN_NODE_WIDTH),
            height: size.height + EXTRA_NODE_HEIGHT,
        };
        let sizes: Vec<NodeSize> = self
            .nodes
            .iter()
            .enumerate()
            .map(|(index, node)| enlarged(node_size(index, node, &edges)))
            .collect();
        let layout = layout(&sizes, &edges);
        let [min, max] = layout.bounds;
        let node_box = |(centre, size): (&Point, &NodeSize)| {
            [centre.x - size.width / 2.0, centre.y - size.height / 2.0, size.width, size.height]
                .map(f64::round)
        };
        let paths = layout
            .paths
            .iter()
            .map(|path| (path_data(path), [path.start, path.end].map(|end| [end.x, end.y])));
        Drawing {
            frame: [min.x, min.y, max.x - min.x, max.y - min.y].map(f64::round),
            boxes: layout.centres.iter().zip(&sizes).map(node_box).collect(),
            paths: paths.collect(),
        }
    }
}
