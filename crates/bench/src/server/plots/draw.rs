//! Draws the points of one plot as a row of panels in an SVG image.

use plotters::coord::Shift;
use plotters::prelude::*;

use super::Plot;
use super::axis::Axis;
use super::points::Point;
use crate::Fallible;

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;

pub const FONT: &str = "sans-serif";
const IMAGE_PIXELS: (u32, u32) = (1_140, 500);
const HEADER_PIXELS: u32 = 60;
const LEGEND_PIXELS: u32 = 76;
const LEGEND_LINE_PIXELS: i32 = 18;
pub const GRID: RGBColor = RGBColor(225, 225, 225);

/// Colours from the palette of Okabe and Ito, which suits readers with colour blindness.
pub const OUR_COLOURS: [RGBColor; 2] = [RGBColor(0, 114, 178), RGBColor(86, 180, 233)];
pub const PEER_COLOURS: [RGBColor; 4] = [
    RGBColor(213, 94, 0),
    RGBColor(204, 121, 167),
    RGBColor(0, 158, 115),
    RGBColor(230, 159, 0),
];

/// Returns the SVG text. Panels and series appear in the order of their first points.
pub fn svg(plot: &Plot, points: &[Point], quick: bool) -> Fallible<String> {
    let mut text = String::new();
    {
        let image = SVGBackend::with_string(&mut text, IMAGE_PIXELS).into_drawing_area();
        image.fill(&WHITE)?;
        let (header, body) = image.split_vertically(HEADER_PIXELS);
        let note = if quick { " (quick run)" } else { "" };
        header.draw_text(
            &format!("{}{note}", plot.title),
            &(FONT, 24).into(),
            (16, 12),
        )?;
        header.draw_text(plot.conditions, &(FONT, 15).into(), (16, 40))?;
        let panels = distinct(points, |point| &point.panel);
        let series = coloured_series(points);
        for (title, area) in panels.iter().zip(body.split_evenly((1, panels.len()))) {
            let points: Vec<&Point> = points
                .iter()
                .filter(|point| point.panel == *title)
                .collect();
            panel(&area, plot, &points, &series)?;
        }
        image.present()?;
    }
    Ok(text)
}

/// Draws one panel and its legend.
fn panel(
    area: &Area<'_>,
    plot: &Plot,
    points: &[&Point],
    all_series: &[(&str, RGBColor)],
) -> Fallible<()> {
    let (area, legend) = area.split_vertically(area.dim_in_pixel().1 - LEGEND_PIXELS);
    let x = Axis::covering(points.iter().map(|point| point.x), plot.is_x_logarithmic)?;
    let y = Axis::covering(points.iter().map(|point| point.y), plot.is_y_logarithmic)?;
    let mut chart = ChartBuilder::on(&area)
        .caption(&points[0].panel, (FONT, 19))
        .margin(10)
        .x_label_area_size(42)
        .y_label_area_size(54)
        .build_cartesian_2d(x, y)?;
    chart
        .configure_mesh()
        .bold_line_style(GRID)
        .label_style((FONT, 14))
        .axis_desc_style((FONT, 16))
        .x_desc(&points[0].x_axis)
        .y_desc(&points[0].y_axis)
        .draw()?;
    let mut legend_y = LEGEND_LINE_PIXELS / 2;
    for (name, colour) in all_series {
        let series: Vec<_> = points
            .iter()
            .filter(|point| point.series == *name)
            .collect();
        if series.is_empty() {
            continue;
        }
        let line = series.iter().map(|point| (point.x, point.y));
        chart.draw_series(LineSeries::new(line, colour.filled().stroke_width(2)).point_size(3))?;
        chart.draw_series(series.iter().filter_map(|point| {
            let style = (FONT, 12).into_font().color(colour);
            let label = Text::new(point.connections?.to_string(), (5, 3), style);
            Some(EmptyElement::at((point.x, point.y)) + label)
        }))?;
        legend.draw(&PathElement::new(
            [(64, legend_y), (88, legend_y)],
            colour.stroke_width(3),
        ))?;
        legend.draw_text(name, &(FONT, 16).into(), (96, legend_y - 5))?;
        legend_y += LEGEND_LINE_PIXELS;
    }
    Ok(())
}

/// Returns the series of a plot with their colours. Our series are first, in blue.
fn coloured_series(points: &[Point]) -> Vec<(&str, RGBColor)> {
    let names = distinct(points, |point| &point.series).into_iter();
    let is_ours = |name: &&str| name.starts_with("replicad") || *name == "crdt";
    let (ours, peers): (Vec<_>, Vec<_>) = names.partition(is_ours);
    let ours = ours.into_iter().zip(OUR_COLOURS.into_iter().cycle());
    let peers = peers.into_iter().zip(PEER_COLOURS.into_iter().cycle());
    ours.chain(peers).collect()
}

/// Returns the distinct values of a field, in the order of their first occurrence.
fn distinct(points: &[Point], field: fn(&Point) -> &str) -> Vec<&str> {
    let mut values = Vec::new();
    for value in points.iter().map(field) {
        if !values.contains(&value) {
            values.push(value);
        }
    }
    values
}
