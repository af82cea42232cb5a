//! Plots time series as SVG.
//!
//! ```text
//! PlotPanel: lines, marks, a limit ──┐
//! PlotPanel: ...                   ──┴──> stacked vertically, with the same time range
//! ```

mod axis;
mod draw;

pub(crate) use draw::svg;

/// A series of values, each with its time in microseconds since 1970.
pub(crate) struct PlotLine<'a> {
    pub(crate) name: &'a str,
    pub(crate) points: Vec<(i64, f64)>,
    pub(crate) colour: (u8, u8, u8),
}

/// A chart of lines over time, with optional annotations.
#[derive(Default)]
pub(crate) struct PlotPanel<'a> {
    pub(crate) title: &'a str,
    pub(crate) lines: Vec<PlotLine<'a>>,
    /// A shaded band, such as a prediction interval: time, lower value and upper value.
    pub(crate) band: Vec<(i64, f64, f64)>,
    /// Points to highlight with a ring.
    pub(crate) marks: Vec<(i64, f64)>,
    /// A threshold, drawn as a horizontal line.
    pub(crate) limit: Option<f64>,
    /// Whether a line is interrupted at a value that is NaN. Its points must then be few enough to be drawn as they are.
    pub(crate) shows_gaps: bool,
    /// The height relative to the other panels.
    pub(crate) weight: u32,
}

pub(crate) const BLUE: (u8, u8, u8) = (38, 84, 124);
pub(crate) const RED: (u8, u8, u8) = (200, 44, 44);
