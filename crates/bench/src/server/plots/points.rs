//! Measured points, and the CSV file that holds the points of all plots.

use serde::{Deserialize, Serialize};
use std::path::Path;

/// One measurement, and one line of the CSV file.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Point {
    pub plot: String,
    pub panel: String,
    pub series: String,
    /// The number of connections, if it varies within the series.
    pub connections: Option<usize>,
    pub x_axis: String,
    pub x: f64,
    pub y_axis: String,
    pub y: f64,
}

/// The title and the axis labels of one chart in a plot.
#[derive(Debug, Clone, Copy)]
pub struct Panel {
    pub title: &'static str,
    pub x_axis: &'static str,
    pub y_axis: &'static str,
}

/// Collects the points of one plot, and prints each as it arrives.
#[derive(Debug)]
pub struct Recorder {
    plot: &'static str,
    points: Vec<Point>,
}

impl Recorder {
    pub const fn new(plot: &'static str) -> Self {
        let points = Vec::new();
        Self { plot, points }
    }

    pub fn points(&self) -> &[Point] {
        &self.points
    }

    pub fn add(
        &mut self,
        panel: Panel,
        series: &str,
        connections: Option<usize>,
        (x, y): (f64, f64),
    ) {
        let Panel {
            title,
            x_axis,
            y_axis,
        } = panel;
        let plot = self.plot;
        let x = x.round();
        let y = (y * 1e3).round() / 1e3;
        let clients = connections.map_or_else(String::new, |n| format!("connections = {n}; "));
        println!("{plot}: {title}: {series}: {clients}{x_axis} = {x}; {y_axis} = {y}");
        self.points.push(Point {
            plot: plot.into(),
            panel: title.into(),
            series: series.into(),
            connections,
            x_axis: x_axis.into(),
            x,
            y_axis: y_axis.into(),
            y,
        });
    }
}

/// Replaces the points of `plot`. The order of the plots does not depend on which ran last.
pub fn replace(all: &mut Vec<Point>, plot: &str, points: &[Point]) {
    all.retain(|point| point.plot != plot);
    all.extend_from_slice(points);
    all.sort_by(|one, other| one.plot.cmp(&other.plot));
}

/// Reads a CSV file of points. A missing file has no points.
pub fn read(file: &Path) -> Result<Vec<Point>, String> {
    if !file.exists() {
        return Ok(Vec::new());
    }
    csv::Reader::from_path(file)
        .and_then(|reader| reader.into_deserialize().collect())
        .map_err(|error| format!("cannot read {}: {error}", file.display()))
}

pub fn write(file: &Path, points: &[Point]) -> Result<(), String> {
    let written = csv::Writer::from_path(file).and_then(|mut writer| {
        points
            .iter()
            .try_for_each(|point| writer.serialize(point))?;
        Ok(writer.flush()?)
    });
    written.map_err(|error| format!("cannot write {}: {error}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measured(plot: &'static str, connections: Option<usize>, y: f64) -> Vec<Point> {
        let panel = Panel {
            title: "SET, on disk",
            x_axis: "keys",
            y_axis: "CPU, µs",
        };
        let mut recorder = Recorder::new(plot);
        recorder.add(panel, "Redis x3, fsync", connections, (10.0, y));
        recorder.points
    }

    #[test]
    fn replacing_one_plot_keeps_the_other_plots_in_the_file() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("points.csv");
        let kept = measured("b", Some(4), 1.5);
        let new = measured("a", None, 3.25);
        for points in [&measured("a", None, 2.0), &kept, &new] {
            let mut all = read(&file).unwrap();
            replace(&mut all, &points[0].plot, points);
            write(&file, &all).unwrap();
        }
        assert_eq!(read(&file).unwrap(), [new, kept].concat());
    }
}
