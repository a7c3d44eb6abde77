//! The command `plots`: measures the servers, and writes SVG plots and a CSV file of their points.

mod axis;
mod cost;
mod draw;
mod latency;
mod points;
pub mod ratios;

use std::path::{Path, PathBuf};
use std::time::Duration;

pub use self::points::Point;
use self::points::Recorder;
use super::systems::{self, System};
use crate::Fallible;
use crate::report::Options;

const POINTS_FILE: &str = "points.csv";
const PLOTS: [(Plot, Measure); 3] = [
    (latency::PLOT, latency::measure),
    (cost::KEYS_PLOT, cost::against_keys),
    (cost::NODES_PLOT, cost::against_nodes),
];

type Measure = fn(&Run, &mut Recorder) -> Result<(), String>;

/// One SVG file.
pub struct Plot {
    /// The file name without its extension.
    pub name: &'static str,
    pub title: &'static str,
    /// The conditions of the measurement, shown below the title.
    pub conditions: &'static str,
    pub is_x_logarithmic: bool,
    pub is_y_logarithmic: bool,
}

/// The settings that all measurements share.
struct Run {
    program: PathBuf,
    quick: bool,
}

impl Run {
    /// Returns how long the load of one point lasts.
    const fn duration(&self) -> Duration {
        Duration::from_millis(if self.quick { 200 } else { 1_500 })
    }

    /// Returns the number of keys for the plots that do not vary it.
    const fn keys(&self) -> u64 {
        if self.quick {
            2_000
        } else {
            super::throughput::KEYS
        }
    }
}

/// Measures the selected plots, and writes each to `directory` as soon as it is complete.
///
/// A plot that fails keeps its previous file and points, and the remaining plots still run.
///
/// # Errors
/// If `options` select no plot, `directory` is unusable, or any plot fails.
pub fn write(options: &Options, directory: &Path) -> Fallible<()> {
    let only = options.only.as_deref().unwrap_or_default();
    let selected: Vec<_> = PLOTS
        .iter()
        .filter(|(plot, _)| plot.file().contains(only))
        .collect();
    if selected.is_empty() {
        let files = PLOTS.map(|(plot, _)| plot.file()).join(", ");
        return Err(format!("--only {only:?} matches none of {files}").into());
    }
    // An unusable directory must fail before the measurements.
    stored_points(directory)?;
    let run = Run {
        program: systems::program()?,
        quick: options.quick,
    };
    let mut failed = Vec::new();
    for (plot, measure) in selected {
        if let Err(error) = plot.update(*measure, &run, directory) {
            eprintln!("{} failed: {error}", plot.file());
            failed.push(plot.file());
        }
    }
    if failed.is_empty() {
        Ok(())
    } else {
        Err(format!("failed plots: {}", failed.join(", ")).into())
    }
}

impl Plot {
    fn file(&self) -> String {
        format!("{}.svg", self.name)
    }

    fn update(&self, measure: Measure, run: &Run, directory: &Path) -> Fallible<()> {
        let mut recorder = Recorder::new(self.name);
        measure(run, &mut recorder)?;
        let file = self.save(recorder.points(), directory, run.quick)?;
        println!("wrote {}", file.display());
        Ok(())
    }

    /// Replaces this plot's points in the CSV file, writes the SVG file, and returns its path.
    ///
    /// # Errors
    /// If `directory` is unusable, or a point does not fit the scale of its axis.
    pub fn save(&self, measured: &[Point], directory: &Path, quick: bool) -> Fallible<PathBuf> {
        let mut all = stored_points(directory)?;
        points::replace(&mut all, self.name, measured);
        points::write(&directory.join(POINTS_FILE), &all)?;
        let file = directory.join(self.file());
        std::fs::write(&file, draw::svg(self, measured, quick)?)?;
        Ok(file)
    }
}

/// Creates `directory` if it is missing, and returns the points of all plots in it.
fn stored_points(directory: &Path) -> Result<Vec<Point>, String> {
    let failure = |error| format!("cannot use {}: {error}", directory.display());
    std::fs::create_dir_all(directory).map_err(failure)?;
    points::read(&directory.join(POINTS_FILE))
}

/// Turns a peer that did not start into an error, because a plot must not lack a series.
fn required(peer: Option<System>) -> Result<System, String> {
    peer.ok_or_else(|| "the server did not start".into())
}
