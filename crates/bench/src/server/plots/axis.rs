//! A linear or logarithmic axis with round ticks and short labels.

use plotters::coord::ranged1d::{KeyPointHint, NoDefaultFormatting, Ranged, ValueFormatter};
use std::ops::Range;

/// The space beyond the outermost values of a logarithmic axis, as a factor.
const LOGARITHMIC_MARGIN: f64 = 1.5;
/// The space above the highest value of a linear axis, as a factor.
const LINEAR_MARGIN: f64 = 1.1;
const MAX_TICKS: usize = 10;

/// An axis whose scale is chosen at run time; the axes of `plotters` fix it in their type.
#[derive(Debug, Clone)]
pub struct Axis {
    range: Range<f64>,
    is_logarithmic: bool,
}

impl Axis {
    /// Returns an axis that covers `values`. A linear axis always includes zero.
    ///
    /// # Errors
    /// If a value cannot be shown on the scale.
    pub fn covering(
        values: impl Iterator<Item = f64>,
        is_logarithmic: bool,
    ) -> Result<Self, String> {
        let mut low = f64::INFINITY;
        let mut high = f64::NEG_INFINITY;
        for value in values {
            if !value.is_finite() || (is_logarithmic && value <= 0.0) {
                return Err(format!("cannot plot the value {value}"));
            }
            low = low.min(value);
            high = high.max(value);
        }
        let range = if is_logarithmic {
            low / LOGARITHMIC_MARGIN..high * LOGARITHMIC_MARGIN
        } else {
            low.min(0.0)..high.max(1.0) * LINEAR_MARGIN
        };
        Ok(Self {
            range,
            is_logarithmic,
        })
    }

    fn ticks(&self) -> Vec<f64> {
        let Range { start, end } = self.range;
        let mut ticks: Vec<f64> = if self.is_logarithmic {
            let factors: &[f64] = match end / start {
                1e3.. => &[1.0],
                1e1.. => &[1.0, 2.0, 5.0],
                _ => &[1.0, 2.0, 3.0, 5.0, 7.0],
            };
            round_numbers(factors).collect()
        } else {
            let step =
                round_numbers(&[1.0, 2.0, 5.0]).find(|step| step * MAX_TICKS as f64 > end - start);
            let step = step.unwrap_or(end - start);
            let first = (start / step).floor();
            (0..=MAX_TICKS).map(|i| (first + i as f64) * step).collect()
        };
        ticks.retain(|tick| self.range.contains(tick));
        ticks
    }
}

/// Returns the products of `factors` and the powers of ten, in ascending order.
fn round_numbers(factors: &[f64]) -> impl Iterator<Item = f64> {
    (-3..12).flat_map(move |power| {
        factors
            .iter()
            .map(move |factor| factor * 10_f64.powi(power))
    })
}

impl Ranged for Axis {
    type FormatOption = NoDefaultFormatting;
    type ValueType = f64;

    fn map(&self, value: &f64, (first, last): (i32, i32)) -> i32 {
        let scale = |value: f64| {
            if self.is_logarithmic {
                value.ln()
            } else {
                value
            }
        };
        let start = scale(self.range.start);
        let end = scale(self.range.end);
        first + (f64::from(last - first) * (scale(*value) - start) / (end - start)).round() as i32
    }

    fn key_points<Hint: KeyPointHint>(&self, hint: Hint) -> Vec<f64> {
        if hint.weight().allow_light_points() {
            Vec::new()
        } else {
            self.ticks()
        }
    }

    fn range(&self) -> Range<f64> {
        self.range.clone()
    }
}

impl ValueFormatter<f64> for Axis {
    fn format(value: &f64) -> String {
        let (unit, suffix) = match value.abs() {
            1e6.. => (1e6, "M"),
            1e3.. => (1e3, "k"),
            _ => (1.0, ""),
        };
        format!("{}{suffix}", (value / unit * 1e3).round() / 1e3)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(values: [f64; 2], is_logarithmic: bool) -> String {
        let axis = Axis::covering(values.into_iter(), is_logarithmic).unwrap();
        axis.ticks()
            .iter()
            .map(Axis::format)
            .collect::<Vec<_>>()
            .join(" ")
    }

    #[test]
    fn ticks_are_round_numbers_that_cover_the_values() {
        assert_eq!(labels([1e4, 1e7], true), "10k 100k 1M 10M");
        assert_eq!(labels([0.2, 9.0], true), "0.2 0.5 1 2 5 10");
        assert_eq!(labels([30.0, 50.0], true), "20 30 50 70");
        assert_eq!(labels([1.0, 9.0], false), "0 1 2 3 4 5 6 7 8 9");
        assert_eq!(labels([170.0, 2_400.0], false), "0 500 1k 1.5k 2k 2.5k");
    }

    #[test]
    fn value_outside_the_scale_is_an_error() {
        assert!(Axis::covering([1.0, 0.0].into_iter(), true).is_err());
        assert!(Axis::covering([1.0, f64::NAN].into_iter(), false).is_err());
    }
}
