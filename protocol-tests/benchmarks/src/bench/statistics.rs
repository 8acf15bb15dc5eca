//! Medians and their confidence intervals.

use protocol_tests::SeededRandom;
use protocol_tests::measure::median;

/// The number of resamples of the bootstrap.
const DRAWS: usize = 2000;

/// A median with its 90 % confidence interval, computed by bootstrapping.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Estimate {
    pub median: f64,
    pub low: f64,
    pub high: f64,
    pub samples: usize,
}

impl Estimate {
    /// Computes the estimate; `None` if there are no samples.
    pub fn from_samples(samples: &[f64]) -> Option<Self> {
        if samples.is_empty() {
            return None;
        }
        let mut random = SeededRandom::from_seed(1);
        let mut medians: Vec<f64> = (0..DRAWS)
            .map(|_| {
                let draw = samples
                    .iter()
                    .map(|_| samples[random.number_below(samples.len())]);
                median(draw.collect())
            })
            .collect();
        medians.sort_by(f64::total_cmp);
        Some(Self {
            median: median(samples.to_vec()),
            low: medians[DRAWS / 20],
            high: medians[DRAWS - 1 - DRAWS / 20],
            samples: samples.len(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_is_in_the_middle() {
        assert_eq!(median(vec![3.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(vec![4.0, 1.0, 2.0, 3.0]), 2.5);
        assert_eq!(Estimate::from_samples(&[]), None);
    }

    #[test]
    fn the_interval_holds_the_median_and_narrows() {
        let few = Estimate::from_samples(&[1.0, 1.2, 0.8]).unwrap();
        assert!(few.low <= few.median && few.median <= few.high);
        let mut random = SeededRandom::from_seed(5);
        let many: Vec<f64> = (0..200)
            .map(|_| 0.8 + random.number_below(401) as f64 / 1000.0)
            .collect();
        let many = Estimate::from_samples(&many).unwrap();
        assert!(many.low <= many.median && many.median <= many.high);
        assert!(many.high - many.low < few.high - few.low);
        assert!((many.median - 1.0).abs() < 0.05);
    }

    #[test]
    fn one_outlier_moves_the_median_little() {
        let estimate = Estimate::from_samples(&[1.0, 1.0, 1.0, 1.0, 50.0]).unwrap();
        assert_eq!(estimate.median, 1.0);
    }
}
