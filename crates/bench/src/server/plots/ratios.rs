//! The command `ratios`: plots saved rows as bars, each relative to the best peer of its row.

use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};
use serde::Deserialize;
use std::fs;
use std::path::Path;

use super::axis::Axis;
use super::draw::{FONT, GRID, OUR_COLOURS, PEER_COLOURS};
use crate::Fallible;

const WIDTH_PIXELS: u32 = 1_000;
const NAME_PIXELS: u32 = 500;
const AXIS_PIXELS: u32 = 50;
const BAR_PIXELS: u32 = 26;

/// A line of `--json`. The summary line has no name, and a row without peers has no ratio.
#[derive(Deserialize)]
struct Line {
    row: Option<String>,
    ratio: Option<f64>,
}

/// Plots the rows in `file` into an SVG file of the same name.
///
/// # Errors
/// If a file is unusable, or no row has a ratio that fits a logarithmic axis.
pub fn write(file: &Path) -> Fallible<()> {
    let bars = read(file).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
    if bars.is_empty() {
        return Err(format!("{} has no row with a positive `ratio`", file.display()).into());
    }

    let image = file.with_extension("svg");
    draw(&bars, &image)?;
    println!("wrote {}", image.display());
    Ok(())
}

fn read(file: &Path) -> Fallible<Vec<(String, f64)>> {
    let text = fs::read_to_string(file)?;
    let mut bars = Vec::new();
    for line in serde_json::Deserializer::from_str(text.trim_start_matches('\u{feff}')).into_iter()
    {
        let Line { row, ratio } = line?;
        bars.extend(row.zip(ratio.filter(|ratio| *ratio > 0.0)));
    }
    Ok(bars)
}

fn draw(bars: &[(String, f64)], file: &Path) -> Fallible<()> {
    let axis = Axis::covering(bars.iter().map(|(_, ratio)| *ratio).chain([1.0]), true)?;
    let height = AXIS_PIXELS + BAR_PIXELS * bars.len() as u32;
    let image = SVGBackend::new(file, (WIDTH_PIXELS, height)).into_drawing_area();
    image.fill(&WHITE)?;

    let mut chart = ChartBuilder::on(&image)
        .margin_left(NAME_PIXELS)
        .margin_right(20)
        .x_label_area_size(AXIS_PIXELS)
        .build_cartesian_2d(axis, 0.0..bars.len() as f64)?;
    chart
        .configure_mesh()
        .disable_y_mesh()
        .bold_line_style(GRID)
        .label_style((FONT, 16))
        .x_desc("Ratio to the best peer; above 1, ours is faster or smaller")
        .draw()?;

    let style = TextStyle::from((FONT, 16)).pos(Pos::new(HPos::Right, VPos::Center));
    for (index, (name, ratio)) in bars.iter().rev().enumerate() {
        let middle = index as f64 + 0.5;
        let colour = if *ratio < 1.0 {
            PEER_COLOURS[0]
        } else {
            OUR_COLOURS[0]
        };
        let corners = [(1.0, middle - 0.3), (*ratio, middle + 0.3)];
        chart.draw_series([Rectangle::new(corners, colour.filled())])?;
        let (_, y) = chart.backend_coord(&(1.0, middle));
        image.draw_text(name, &style, (NAME_PIXELS as i32 - 10, y))?;
    }
    Ok(image.present()?)
}
