//! Renders workflows as SVG, Mermaid or Graphviz diagrams.
//!
//! ```text
//! document ──> Picture (nodes, lines) ──> mermaid | dot
//!                                   └───> layout ──> svg | drawing
//! ```
//! Rendering uses the unvalidated document, so an invalid workflow can be drawn too.

mod dot;
mod drawing;
mod layout;
mod mermaid;
mod picture;
mod style;
mod svg;
mod text_width;

pub use drawing::Drawing;
pub use picture::{Line, MAX_DRAWN, Picture, Shape};
pub use svg::escape_xml;
