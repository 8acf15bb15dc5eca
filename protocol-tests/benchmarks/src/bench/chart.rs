//! Draws the summary as an SVG chart.

use std::fmt::Write as _;

use super::report::rounded;
use super::summary::Row;

const LABELS: f64 = 320.0;
const PLOT: f64 = 520.0;
const ROW: f64 = 20.0;
const TOP: f64 = 42.0;
const FONT: &str = "font-family=\"sans-serif\" font-size=\"12\"";

const COLOUR: &str = "#0b6e4f";

struct Axis {
    low: f64,
    high: f64,
    length: f64,
}

impl Axis {
    /// Creates an axis between powers of ten that contains all values.
    fn for_values(values: impl Iterator<Item = f64>, length: f64) -> Self {
        let mut low = f64::MAX;
        let mut high = f64::MIN;
        for value in values.filter(|value| *value > 0.0) {
            low = low.min(value);
            high = high.max(value);
        }
        if low > high {
            low = 0.1;
            high = 10.0;
        }
        Self {
            low: 10_f64.powf(low.log10().floor()),
            high: 10_f64.powf((high * 1.001).log10().ceil()),
            length,
        }
    }

    fn position_of(&self, value: f64) -> f64 {
        let part = (value / self.low).ln() / (self.high / self.low).ln();
        part.clamp(0.0, 1.0) * self.length
    }

    fn ticks(&self) -> Vec<f64> {
        let mut ticks = vec![self.low];
        // Rounding errors must not add a tick at the end of the axis.
        while ticks[ticks.len() - 1] * 10.0 < self.high * 0.99 {
            ticks.push(ticks[ticks.len() - 1] * 10.0);
        }
        ticks
    }
}

/// Draws each figure of Barnabas relative to that of Apache Kafka.
pub fn cost_chart(rows: &[Row]) -> String {
    let ratio = |row: &Row| row.barnabas / row.kafka;
    let axis = Axis::for_values(rows.iter().map(ratio).chain([1.0]), PLOT);
    let bottom = TOP + ROW * rows.len() as f64;
    let mut body = heading("Barnabas in relation to Apache Kafka (1 is the same, left is less)");
    for tick in axis.ticks() {
        let x = LABELS + axis.position_of(tick);
        draw_vertical_line(&mut body, x, bottom, tick == 1.0);
        draw_text(&mut body, x, bottom + 18.0, "middle", &tick_label(tick));
    }
    for (at, row) in rows.iter().enumerate() {
        let x = LABELS + axis.position_of(ratio(row));
        let y = TOP + ROW * (at as f64 + 0.5);
        draw_text(&mut body, LABELS - 12.0, y + 4.0, "end", row.title);
        let _ = writeln!(
            body,
            "<circle cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"5\" fill=\"{COLOUR}\"/>"
        );
        draw_text(&mut body, x + 9.0, y + 4.0, "start", &rounded(ratio(row)));
    }
    svg_document(&body, bottom + 34.0)
}

fn tick_label(tick: f64) -> String {
    if tick >= 1.0 {
        format!("{tick:.0}")
    } else {
        let text = format!("{tick:.5}");
        text.trim_end_matches('0').to_owned()
    }
}

fn heading(title: &str) -> String {
    format!(
        "<text x=\"16\" y=\"24\" font-family=\"sans-serif\" font-size=\"15\" font-weight=\"bold\">{title}</text>\n"
    )
}

fn draw_text(body: &mut String, x: f64, y: f64, anchor: &str, words: &str) {
    let _ = writeln!(
        body,
        "<text x=\"{x:.1}\" y=\"{y:.1}\" {FONT} text-anchor=\"{anchor}\">{words}</text>"
    );
}

fn draw_vertical_line(body: &mut String, x: f64, bottom: f64, strong: bool) {
    let stroke = if strong { "#555" } else { "#ddd" };
    let _ = writeln!(
        body,
        "<line x1=\"{x:.1}\" y1=\"{TOP}\" x2=\"{x:.1}\" y2=\"{bottom:.1}\" stroke=\"{stroke}\"/>"
    );
}

fn svg_document(body: &str, height: f64) -> String {
    let width = LABELS + PLOT + 30.0;
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width}\" height=\"{height}\" viewBox=\"0 0 {width} {height}\">\n\
         <rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n{body}</svg>\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_axis_spans_its_values() {
        let axis = Axis::for_values([0.03, 4.0].into_iter(), 300.0);
        assert_eq!((axis.low, axis.high), (0.01, 10.0));
        assert!((axis.position_of(0.1) - 100.0).abs() < 0.001);
        assert_eq!(axis.position_of(1000.0), 300.0);
        assert_eq!(axis.ticks().len(), 3, "0.01, 0.1, 1");
    }

    #[test]
    fn ticks_are_plain_numbers() {
        assert_eq!(
            [0.01, 0.1, 1.0, 1000.0].map(tick_label),
            ["0.01", "0.1", "1", "1000"]
        );
    }

    #[test]
    fn a_chart_without_samples_is_valid_svg() {
        assert!(cost_chart(&[]).ends_with("</svg>\n"));
    }
}
