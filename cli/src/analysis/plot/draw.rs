//! Draws panels with the `plotters` crate.

use anyhow::{Result, anyhow};
use plotters::{
    prelude::*,
    style::{Color, RGBColor, ShapeStyle, TextStyle},
};

use super::{
    PlotPanel,
    axis::{clamp_value, downsample, downsample_band, format_time, format_value, range, time_ticks},
};

/// The width of a plot, and the height of a panel of weight 1, in pixels.
const WIDTH: u32 = 1100;
const PANEL_HEIGHT: u32 = 110;
/// The height of the title.
const TITLE_HEIGHT: u32 = 34;

/// Renders `panels` as one SVG image, stacked vertically.
pub(crate) fn svg(title: &str, panels: &[PlotPanel<'_>]) -> Result<String> {
    let mut text = String::new();
    let height = TITLE_HEIGHT + PANEL_HEIGHT * panels.iter().map(|panel| panel.weight.max(1)).sum::<u32>();
    {
        let root = SVGBackend::with_string(&mut text, (WIDTH, height)).into_drawing_area();
        draw(&root, title, panels).map_err(|error| anyhow!("cannot draw the plot: {error}"))?;
        root.present().map_err(|error| anyhow!("cannot draw the plot: {error}"))?;
    }
    Ok(text)
}

type SvgArea<'a> = DrawingArea<SVGBackend<'a>, plotters::coord::Shift>;
type DrawResult = Result<(), DrawingAreaErrorKind<std::io::Error>>;

fn draw(root: &SvgArea<'_>, title: &str, panels: &[PlotPanel<'_>]) -> DrawResult {
    root.fill(&WHITE)?;
    let title_style = TextStyle::from(("sans-serif", 17).into_font()).color(&BLACK);
    root.draw(&Text::new(title.to_owned(), (14, 10), title_style))?;
    let times = panels.iter().flat_map(|panel| {
        let lines = panel.lines.iter().flat_map(|line| line.points.iter().map(|(at, _)| *at));
        lines.chain(panel.band.iter().map(|(at, ..)| *at))
    });
    let (from, to) = times.fold((i64::MAX, i64::MIN), |(from, to), at| (from.min(at), to.max(at)));
    // Centre a single point in a range of two seconds.
    let padding = if from == to { 1_000_000 } else { 0 };
    let time_range = if from > to { (0, 1) } else { (from - padding, to + padding) };
    let (_, mut rest) = root.split_vertically(TITLE_HEIGHT);
    for panel in panels {
        let (area, below) = rest.split_vertically(PANEL_HEIGHT * panel.weight.max(1));
        draw_panel(&area, panel, time_range)?;
        rest = below;
    }
    Ok(())
}

fn draw_panel(area: &SvgArea<'_>, panel: &PlotPanel<'_>, (from, to): (i64, i64)) -> DrawResult {
    let values = panel.lines.iter().flat_map(|line| line.points.iter().map(|(_, value)| *value));
    let bands = panel.band.iter().flat_map(|(_, low, high)| [*low, *high]);
    let (low, high) = range(values.chain(bands).chain(panel.limit));
    let mut chart = ChartBuilder::on(area)
        .margin_right(24)
        .margin_bottom(6)
        .x_label_area_size(20)
        .y_label_area_size(70)
        .caption(panel.title, TextStyle::from(("sans-serif", 13).into_font()).color(&BLACK.mix(0.7)))
        .build_cartesian_2d((from..to).with_key_points(time_ticks(from, to)), low..high)?;
    chart
        .configure_mesh()
        .light_line_style(TRANSPARENT)
        .bold_line_style(BLACK.mix(0.08))
        .axis_style(BLACK.mix(0.3))
        .y_labels((panel.weight.max(1) * 2) as usize)
        .x_label_formatter(&|at| format_time(*at, to - from))
        .y_label_formatter(&|at| format_value(*at, high - low))
        .draw()?;
    if !panel.band.is_empty() {
        // Wider columns keep the band of a short peak visible behind its line.
        let band = downsample_band(&panel.band, WIDTH as usize / 3);
        let upper = band.iter().map(|(at, _, high)| (*at, clamp_value(*high)));
        let lower = band.iter().rev().map(|(at, low, _)| (*at, clamp_value(*low)));
        let shape: Vec<_> = upper.chain(lower).collect();
        chart.draw_series([Polygon::new(shape, BLUE.mix(0.15))])?;
    }
    if let Some(limit) = panel.limit.map(clamp_value) {
        chart.draw_series(LineSeries::new([(from, limit), (to, limit)], RED.mix(0.5)))?;
    }
    for line in &panel.lines {
        let (red, green, blue) = line.colour;
        let style = ShapeStyle::from(RGBColor(red, green, blue)).stroke_width(1);
        if panel.shows_gaps {
            for part in line.points.split(|(_, value)| value.is_nan()).filter(|part| !part.is_empty()) {
                let part = downsample(part, WIDTH as usize);
                // A part without a length would not be seen.
                chart.draw_series([Circle::new(part[0], 1, style)])?;
                chart.draw_series(LineSeries::new(part, style))?;
            }
            continue;
        }

        let series = chart.draw_series(LineSeries::new(downsample(&line.points, WIDTH as usize), style))?;
        if panel.lines.len() > 1 {
            series.label(line.name).legend(move |(x, y)| PathElement::new([(x, y), (x + 16, y)], style));
        }
    }
    let ring = ShapeStyle::from(RED).stroke_width(2);
    let marks = panel.marks.iter().map(|(at, value)| (*at, clamp_value(*value)));
    chart.draw_series(marks.map(|point| Circle::new(point, 6, ring)))?;
    if panel.lines.len() > 1 {
        chart
            .configure_series_labels()
            .background_style(WHITE.mix(0.8))
            .border_style(BLACK.mix(0.2))
            .draw()?;
    }
    Ok(())
}
