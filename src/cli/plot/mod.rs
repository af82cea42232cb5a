//! Plots time series as SVG.
//!
//! ```text
//! PlotPanel: lines, marks, a limit ──┐
//! PlotPanel: ...                   ──┴──> stacked vertically, with the same time range
//! ```

mod axis;
mod draw;

pub(super) use draw::svg;

/// A series of values, each with its time in microseconds since 1970.
pub(super) struct PlotLine<'a> {
    pub(super) name: &'a str,
    pub(super) points: Vec<(i64, f64)>,
    pub(super) colour: (u8, u8, u8),
}

/// A chart of lines over time, with optional annotations.
#[derive(Default)]
pub(super) struct PlotPanel<'a> {
    pub(super) title: &'a str,
    pub(super) lines: Vec<PlotLine<'a>>,
    /// A shaded band, such as a prediction interval: time, lower value and upper value.
    pub(super) band: Vec<(i64, f64, f64)>,
    /// Points to highlight with a ring.
    pub(super) marks: Vec<(i64, f64)>,
    /// A threshold, drawn as a horizontal line.
    pub(super) limit: Option<f64>,
    /// The height relative to the other panels.
    pub(super) weight: u32,
}

pub(super) const BLUE: (u8, u8, u8) = (38, 84, 124);
pub(super) const RED: (u8, u8, u8) = (200, 44, 44);
