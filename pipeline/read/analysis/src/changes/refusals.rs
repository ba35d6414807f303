//! The refused requests of a series, by step and code.

use std::collections::BTreeMap;
use std::ops::Range;

#[derive(Debug, Default)]
pub(crate) struct Refusals {
    /// The steps in which they were counted.
    pub(crate) counted: Vec<Range<usize>>,
    by_code: BTreeMap<String, BTreeMap<usize, u64>>,
}

impl Refusals {
    pub(crate) fn add(&mut self, code: &str, by_step: &BTreeMap<usize, u64>) {
        let of_code = self.by_code.entry(code.to_owned()).or_default();
        for (step, requests) in by_step {
            *of_code.entry(*step).or_default() += requests;
        }
    }

    /// Adds those of another time.
    pub(crate) fn join(&mut self, other: Self) {
        self.counted.extend(other.counted);
        for (code, by_step) in &other.by_code {
            self.add(code, by_step);
        }
    }

    /// None if they were not counted.
    pub(crate) fn in_step(&self, step: usize) -> Option<u64> {
        let is_counted = self.counted.iter().any(|steps| steps.contains(&step));
        is_counted.then(|| self.by_code.values().filter_map(|by_step| by_step.get(&step)).sum())
    }

    /// The code that most of those in some steps have, if one does.
    pub(crate) fn main_code(&self, steps: &Range<usize>) -> Option<&str> {
        let count = |by_step: &BTreeMap<usize, u64>| {
            by_step.range(steps.clone()).map(|(_, count)| count).sum::<u64>()
        };
        let all: u64 = self.by_code.values().map(count).sum();

        let (code, _) = self.by_code.iter().find(|(_, by_step)| 3 * count(by_step) > 2 * all)?;
        Some(code)
    }
}
