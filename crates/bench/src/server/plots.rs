//! The command `plots`: measures the servers, and writes SVG plots and a CSV file of their points.

mod axis;
mod cost;
mod draw;
mod latency;
mod points;

use std::path::{Path, PathBuf};
use std::time::Duration;

use self::points::{Point, Recorder};
use super::systems::{self, System};
use crate::Fallible;
use crate::report::Options;

const POINTS_FILE: &str = "points.csv";
const PLOTS: [Plot; 3] = [latency::PLOT, cost::KEYS_PLOT, cost::NODES_PLOT];

/// One SVG file.
struct Plot {
    /// The file name without its extension.
    name: &'static str,
    title: &'static str,
    /// The conditions of the measurement, shown below the title.
    conditions: &'static str,
    is_x_logarithmic: bool,
    is_y_logarithmic: bool,
    measure: fn(&Run, &mut Recorder) -> Result<(), String>,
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
    let selected: Vec<&Plot> = PLOTS
        .iter()
        .filter(|plot| plot.file().contains(only))
        .collect();
    if selected.is_empty() {
        let files = PLOTS.map(|plot| plot.file()).join(", ");
        return Err(format!("--only {only:?} matches none of {files}").into());
    }
    let failure = |error| format!("cannot use {}: {error}", directory.display());
    std::fs::create_dir_all(directory).map_err(failure)?;
    let mut all = points::read(&directory.join(POINTS_FILE))?;
    let run = Run {
        program: systems::program()?,
        quick: options.quick,
    };
    let mut failed = Vec::new();
    for plot in selected {
        if let Err(error) = plot.update(&run, directory, &mut all) {
            eprintln!("{} failed: {error}", plot.file());
            failed.push(plot.file());
        }
    }
    match failed.is_empty() {
        true => Ok(()),
        false => Err(format!("failed plots: {}", failed.join(", ")).into()),
    }
}

impl Plot {
    fn file(&self) -> String {
        format!("{}.svg", self.name)
    }

    /// Measures this plot, replaces its points in `all`, and writes both files.
    fn update(&self, run: &Run, directory: &Path, all: &mut Vec<Point>) -> Fallible<()> {
        let mut recorder = Recorder::new(self.name);
        (self.measure)(run, &mut recorder)?;
        points::replace(all, self.name, recorder.points());
        points::write(&directory.join(POINTS_FILE), all)?;
        let file = directory.join(self.file());
        std::fs::write(&file, draw::svg(self, recorder.points(), run.quick)?)?;
        println!("wrote {}", file.display());
        Ok(())
    }
}

/// Turns a peer that did not start into an error, because a plot must not lack a series.
fn required(peer: Option<System>) -> Result<System, String> {
    peer.ok_or_else(|| "the server did not start".into())
}
