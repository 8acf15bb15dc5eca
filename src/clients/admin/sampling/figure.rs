//! A number that may be unknown, incomplete or estimated, and arithmetic that keeps track of this.

use std::iter::Sum;
use std::ops::{Add, Div, Mul};

/// A measured or computed number that is not negative. The default is unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Figure {
    value: Option<f64>,
    /// The true value may be higher, as when a term of a sum is unknown.
    is_lower_bound: bool,
    is_estimate: bool,
}

impl Figure {
    pub const UNKNOWN: Self = Self {
        value: None,
        is_lower_bound: false,
        is_estimate: false,
    };

    pub fn exact(value: f64) -> Self {
        Some(value).into()
    }

    /// The same value as an estimate.
    pub fn estimated(mut self) -> Self {
        self.is_estimate = true;
        self
    }

    /// The same value as a lower bound.
    pub fn or_more(mut self) -> Self {
        self.is_lower_bound = true;
        self
    }

    /// The value, if it is known. A lower bound of 0 says nothing, and counts as unknown.
    pub fn value(self) -> Option<f64> {
        self.value.filter(|it| *it > 0.0 || !self.is_lower_bound)
    }

    /// The value, unless it is unknown or only a lower bound.
    pub fn complete(self) -> Option<f64> {
        self.value.filter(|_| !self.is_lower_bound)
    }

    /// Applies a function that never falls when its argument rises.
    pub fn map(mut self, function: impl FnOnce(f64) -> f64) -> Self {
        self.value = self.value.map(function);
        self
    }

    /// Orders figures from the highest to the lowest, and unknown ones between 0 and the others.
    pub fn descending(self, other: Self) -> std::cmp::Ordering {
        let rank = |figure: Self| figure.value().unwrap_or(f64::MIN_POSITIVE);
        rank(other).total_cmp(&rank(self))
    }

    /// The value in a format, after `>` if it is a lower bound or `~` if it is an estimate, or `?`.
    pub fn show(self, format: impl FnOnce(f64) -> String) -> String {
        match self.value() {
            None => "?".to_owned(),
            Some(value) if self.is_lower_bound => format!(">{}", format(value)),
            Some(value) if self.is_estimate => format!("~{}", format(value)),
            Some(value) => format(value),
        }
    }

    /// A figure with `value` that is a lower bound or an estimate if either operand is.
    fn combine(self, other: Self, value: Option<f64>) -> Self {
        Self {
            value,
            is_lower_bound: self.is_lower_bound || other.is_lower_bound,
            is_estimate: self.is_estimate || other.is_estimate,
        }
    }
}

impl From<Option<f64>> for Figure {
    fn from(value: Option<f64>) -> Self {
        Self {
            value,
            ..Self::UNKNOWN
        }
    }
}

impl Add for Figure {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        match (self.value, other.value) {
            (Some(left), Some(right)) => self.combine(other, Some(left + right)),
            (Some(_), None) => self.or_more(),
            (None, _) => other.or_more(),
        }
    }
}

impl Sum for Figure {
    fn sum<I: Iterator<Item = Self>>(terms: I) -> Self {
        terms.fold(Self::exact(0.0), Add::add)
    }
}

impl Mul for Figure {
    type Output = Self;

    /// A factor of exactly 0 decides the product: an idle topic needs no record size.
    fn mul(self, other: Self) -> Self {
        if [self, other].iter().any(|it| it.complete() == Some(0.0)) {
            return Self::exact(0.0);
        }
        let factors = self.value.zip(other.value);
        self.combine(other, factors.map(|(left, right)| left * right))
    }
}

impl Div for Figure {
    type Output = Self;

    /// The quotient is unknown if the divisor is 0 or only a lower bound.
    fn div(self, other: Self) -> Self {
        let operands = self.value.zip(other.complete().filter(|it| *it > 0.0));
        self.combine(other, operands.map(|(left, right)| left / right))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_unknown_never_becomes_a_plain_number() {
        let zero = Figure::exact(0.0);
        let two = Figure::exact(2.0);
        let unknown = Figure::UNKNOWN;
        let cases = [
            (two + two, "4"),
            (two + unknown, ">2"),
            (unknown + two + two, ">4"),
            (zero + unknown, "?"),
            (two + two.estimated(), "~4"),
            (two * unknown, "?"),
            (zero * unknown, "0"),
            ((zero + unknown) * two, "?"),
            (two.or_more() * two, ">4"),
            (two / zero, "?"),
            (two / two.or_more(), "?"),
        ];
        for (figure, shown) in cases {
            assert_eq!(figure.show(|it| it.to_string()), shown, "{figure:?}");
        }
    }
}
