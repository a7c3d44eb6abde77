//! The plot of the note's cost against its number of sessions.

use std::path::Path;

use super::sessions::Life;
use crate::Fallible;
use crate::server::plots::{Plot, Point};

const PLOT: Plot = Plot {
    name: "ageing",
    title: "Cost against the age of a note",
    conditions: "A formatted note of 2,000 characters, with undo, patches and autosave. Each \
                 session reopens the note and makes 100 edits. Both axes are logarithmic.",
    is_x_logarithmic: true,
    is_y_logarithmic: true,
};

pub fn write(lives: &[Life; 3], directory: &Path, quick: bool) -> Fallible<()> {
    let mut points = Vec::new();
    for (series, life) in ["crdt", "yrs", "loro"].into_iter().zip(lives) {
        for checkpoint in &life.checkpoints {
            let point = |panel: &str, y_axis: &str, y: f64| Point {
                plot: PLOT.name.into(),
                panel: panel.into(),
                series: series.into(),
                connections: None,
                x_axis: "sessions".into(),
                x: checkpoint.sessions as f64,
                y_axis: y_axis.into(),
                y: (y * 1e3).round() / 1e3,
            };
            points.push(point("Saved size", "bytes", checkpoint.saved_bytes));
            points.push(point("Keystroke", "CPU, µs", checkpoint.edit_micros));
        }
    }
    // Standard output holds only the rows, which may be JSON.
    eprintln!("wrote {}", PLOT.save(&points, directory, quick)?.display());
    Ok(())
}
