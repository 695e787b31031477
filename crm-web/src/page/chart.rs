//! Draws the traffic of the last hour.

use super::parts::bytes;
use crate::traffic::{HOUR_MS, SAMPLE_MS, Sample};
use maud::{Markup, html};
use std::collections::VecDeque;
use std::fmt::Write as _;

/// The size of the drawing, in its own units. The style sheet stretches it.
const SIZE: (u64, u64) = (720, 100);

/// What is drawn of a sample.
type Series = fn(&Sample) -> Option<u64>;

/// The samples of one volume.
#[derive(Clone, Copy)]
pub(super) struct Chart<'a> {
    pub(super) samples: &'a VecDeque<Sample>,
    pub(super) now_ms: u64,
}

pub(super) fn duration(us: u64) -> String {
    if us < 1_000 { format!("{us} µs") } else { format!("{}.{} ms", us / 1_000, us / 100 % 10) }
}

fn rate(count: u64) -> String {
    format!("{}/s", bytes(count))
}

impl Chart<'_> {
    /// Returns the time that the drawing covers. A young history gets a shorter one.
    fn span_ms(self) -> u64 {
        let age = self.samples.front().map_or(0, |first| self.now_ms.saturating_sub(first.time_ms));
        [HOUR_MS / 60, HOUR_MS / 12, HOUR_MS / 4]
            .into_iter()
            .find(|span| age < *span)
            .unwrap_or(HOUR_MS)
    }

    fn top(self, all: &[(&str, Series)]) -> u64 {
        all.iter()
            .flat_map(|(_, series)| self.samples.iter().filter_map(series))
            .max()
            .unwrap_or(0)
            .max(1)
    }

    /// Returns a line, with a gap where nothing was measured. It takes every `step`th sample.
    fn path(self, series: Series, top: u64, step: usize) -> String {
        let (mut path, mut last_ms) = (String::new(), None::<u64>);
        for sample in self.samples.iter().rev().step_by(step) {
            let Some(value) = series(sample) else { continue };
            let x = SIZE.0.saturating_sub(
                self.now_ms.saturating_sub(sample.time_ms) * SIZE.0 / self.span_ms(),
            );
            let y = SIZE.1 - 2 - value.saturating_mul(SIZE.1 - 4) / top;
            let joined =
                last_ms.is_some_and(|ms| ms.abs_diff(sample.time_ms) < 3 * SAMPLE_MS * step as u64);
            let _infallible =
                if joined { write!(path, "L{x} {y}") } else { write!(path, "M{x} {y}h0") };
            last_ms = Some(sample.time_ms);
        }
        path
    }

    fn lines(self, label: &str, all: &[(&str, Series)], step: usize) -> Markup {
        html! {
            svg viewBox={ "0 0 " (SIZE.0) " " (SIZE.1) } preserveAspectRatio="none" role="img" aria-label=(label) {
                @for (index, (_, series)) in all.iter().enumerate().rev() {
                    path.{ "line" (index) } d=(self.path(*series, self.top(all), step)) {}
                }
            }
        }
    }

    fn figure(self, title: &str, all: &[(&str, Series)], unit: fn(u64) -> String) -> Markup {
        html! {
            figure.chart {
                figcaption {
                    strong { (title) }
                    @for (index, (name, series)) in all.iter().enumerate() {
                        span.key.{ "line" (index) } {
                            (name) " " (self.samples.back().and_then(series).map_or_else(|| "–".to_owned(), unit))
                        }
                    }
                }
                p.axis { span { "up to " (unit(self.top(all))) } }
                (self.lines(title, all, 1))
                p.axis { span { (self.span_ms() / 60_000) " min ago" } span { "now" } }
            }
        }
    }

    /// Returns the throughput and the latency.
    pub(super) fn figures(self) -> Markup {
        html! {
            div.columns {
                (self.figure("Throughput", &[("written", |s| Some(s.written)), ("read", |s| Some(s.read))], rate))
                (self.figure("Duration of a write", &[("mean", |s| s.write_us)], duration))
            }
        }
    }

    /// Returns a small drawing of the throughput, with the last values.
    pub(super) fn spark(self) -> Markup {
        let step = 1 + self.samples.len() / 60;
        html! {
            div.spark {
                (self.lines("Throughput", &[("", |s| Some(s.written + s.read))], step))
                @if let Some(last) = self.samples.back() {
                    span { (rate(last.read + last.written)) @if let Some(us) = last.write_us { " · " (duration(us)) } }
                }
            }
        }
    }
}
