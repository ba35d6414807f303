//! A group of errors, and how a page stores it.

use std::collections::BTreeMap;

use prost::Message;
use vivace_model::Weight;
use vivace_model::time_units::MINUTE;
use vivace_proto::internal::{Exemplar, LabelValue};
use vivace_traceql::LabelKey;

use crate::origins::{LABELS, Template, Variables, generalize, template_of};

/// About the memory of a string without its bytes, and of a group without its strings.
const STRING_BYTES: usize = 2 * size_of::<String>();
const GROUP_BYTES: usize = 1024;

/// What the origins of a group have in common.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    /// One for each of [`LABELS`].
    pub(super) templates: Vec<Template>,
    pub(super) environments: Vec<String>,
    /// The items of a service name that is a list. Its label is the whole list, but a filter matches any item.
    pub(super) listed_services: Vec<String>,
}

/// The origins of one group and hour.
#[derive(Debug)]
pub(super) struct Group {
    /// By the minute since 1970.
    pub(super) cells: BTreeMap<u64, Cell>,
    /// The earliest and the latest. A range that cuts the hour has one of them.
    pub(super) first: Exemplar,
    pub(super) last: Exemplar,
}

/// Some origins of a group. Times are Unix nanoseconds.
#[derive(Clone, Debug)]
pub(super) struct Cell {
    pub(super) all: Amount,
    pub(super) healed: Amount,
    pub(super) first_start: u64,
    pub(super) last_end: u64,
    /// Those of all templates.
    pub(super) variables: Variables,
}

/// A number of origins.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Amount {
    pub(super) stored: u64,
    /// The sum of their sampling weights.
    pub(super) millionths: u64,
}

#[derive(Message)]
pub(super) struct StoredPage {
    #[prost(message, repeated, tag = "1")]
    pub(super) groups: Vec<StoredGroup>,
}

/// The lists of numbers have an item for each minute with origins.
#[derive(Message)]
pub(super) struct StoredGroup {
    /// The values of [`LABELS`]. Each message and name stands in for all of the hour.
    #[prost(message, repeated, tag = "1")]
    labels: Vec<LabelValue>,
    #[prost(string, repeated, tag = "2")]
    pub(super) environments: Vec<String>,
    #[prost(message, required, tag = "3")]
    pub(super) first: Exemplar,
    #[prost(message, required, tag = "4")]
    pub(super) last: Exemplar,
    #[prost(uint64, repeated, tag = "5")]
    counts: Vec<u64>,
    #[prost(uint64, repeated, tag = "6")]
    healed: Vec<u64>,
    /// The first start, as the difference to that of the minute before.
    #[prost(uint64, repeated, tag = "7")]
    starts: Vec<u64>,
    /// From the first start to the last end.
    #[prost(uint64, repeated, tag = "8")]
    lengths: Vec<u64>,
    /// For each minute: its value of each variable that differs within the hour. Empty: it differs within the minute.
    #[prost(string, repeated, tag = "9")]
    variables: Vec<String>,
    #[prost(string, repeated, tag = "10")]
    pub(super) listed_services: Vec<String>,
    /// The weights of `counts` and of `healed`, in millionths of spans.
    #[prost(uint64, repeated, tag = "11")]
    weights: Vec<u64>,
    #[prost(uint64, repeated, tag = "12")]
    healed_weights: Vec<u64>,
}

/// The template of each of the [`LABELS`], and the variables of all.
pub(super) fn templates_of(values: impl Iterator<Item = LabelKey>) -> (Vec<Template>, Variables) {
    let mut templates = Vec::with_capacity(LABELS.len());
    let mut all_variables = Vec::new();

    for (label, value) in LABELS.iter().zip(values) {
        let (template, variables) = template_of(label, &value);
        templates.push(template);
        all_variables.extend(variables);
    }
    (templates, all_variables)
}

/// The inverse of [`templates_of`].
pub(super) fn stand_ins(templates: &[Template], mut variables: &[Option<String>]) -> Vec<LabelKey> {
    let mut labels = Vec::with_capacity(templates.len());
    for template in templates {
        let (own, later) = variables.split_at(template.variable_count());
        labels.push(template.stand_in(own));
        variables = later;
    }
    labels
}

/// The estimated memory of a group with these templates.
pub(super) fn template_bytes(templates: &[Template]) -> usize {
    let bytes_of = |template: &Template| match template {
        Template::Exact(value) => value.bytes(),
        Template::Message { fixed, .. } | Template::Name { fixed } => {
            fixed.iter().map(|part| STRING_BYTES + part.len()).sum()
        }
    };
    GROUP_BYTES + templates.iter().map(bytes_of).sum::<usize>()
}

impl Key {
    pub(super) fn bytes(&self) -> usize {
        let names = self.environments.iter().chain(&self.listed_services);
        template_bytes(&self.templates) + names.map(String::len).sum::<usize>()
    }
}

impl Amount {
    const fn add(&mut self, other: Self) {
        self.stored = self.stored.saturating_add(other.stored);
        self.millionths = self.millionths.saturating_add(other.millionths);
    }

    /// Whether some of them stand for others, too.
    pub(super) const fn is_sampled(self) -> bool {
        self.millionths != self.stored.saturating_mul(Weight::ONE.millionths())
    }
}

impl Cell {
    pub(super) fn merge(&mut self, other: &Self) {
        self.all.add(other.all);
        self.healed.add(other.healed);
        self.first_start = self.first_start.min(other.first_start);
        self.last_end = self.last_end.max(other.last_end);
        generalize(&mut self.variables, &other.variables);
    }

    pub(super) fn bytes(&self) -> usize {
        let text_bytes: usize = self.variables.iter().flatten().map(String::len).sum();
        2 * size_of::<Self>() + self.variables.len() * STRING_BYTES + text_bytes
    }
}

impl Group {
    pub(super) fn to_stored(&self, key: &Key) -> StoredGroup {
        let mut cells = self.cells.values();
        let mut common = cells.next().map(|cell| cell.variables.clone()).unwrap_or_default();
        for cell in cells {
            generalize(&mut common, &cell.variables);
        }

        let labels = stand_ins(&key.templates, &common);
        let mut stored = StoredGroup {
            labels: labels.iter().map(|label| label.message().unwrap_or_default()).collect(),
            environments: key.environments.clone(),
            listed_services: key.listed_services.clone(),
            first: self.first.clone(),
            last: self.last.clone(),
            ..StoredGroup::default()
        };

        let mut previous_start = 0;
        for cell in self.cells.values() {
            stored.counts.push(cell.all.stored);
            stored.weights.push(cell.all.millionths);
            stored.healed.push(cell.healed.stored);
            stored.healed_weights.push(cell.healed.millionths);
            stored.starts.push(cell.first_start - previous_start);
            stored.lengths.push(cell.last_end.wrapping_sub(cell.first_start));
            previous_start = cell.first_start;

            let differing = cell.variables.iter().zip(&common).filter(|(_, common)| common.is_none());
            stored.variables.extend(differing.map(|(own, _)| own.clone().unwrap_or_default()));
        }
        stored
    }
}

impl StoredGroup {
    /// Takes its labels. Returns their templates, and the variables of the whole hour; none if it is invalid.
    pub(super) fn take_templates(&mut self) -> Option<(Vec<Template>, Variables)> {
        let is_valid = self.labels.len() == LABELS.len() && !self.counts.is_empty();
        is_valid.then(|| templates_of(self.labels.drain(..).map(|value| LabelKey::of_message(Some(value)))))
    }

    /// Its minutes, ascending, without their variables.
    pub(super) fn cells(&self) -> impl Iterator<Item = Cell> {
        let mut first_start = 0_u64;
        let amount = |(&stored, &millionths): (&u64, &u64)| Amount { stored, millionths };
        let all = self.counts.iter().zip(&self.weights).map(amount);
        let counts = all.zip(self.healed.iter().zip(&self.healed_weights).map(amount));
        let times = self.starts.iter().zip(&self.lengths);

        counts.zip(times).map(move |((all, healed), (&delay, &length))| {
            first_start = first_start.saturating_add(delay);
            Cell {
                all,
                healed,
                first_start,
                last_end: first_start.wrapping_add(length),
                variables: Vec::new(),
            }
        })
    }

    /// The variables of one of its [`Self::cells`], given those of the whole hour.
    pub(super) fn variables_of(&self, cell: usize, common: &[Option<String>]) -> Variables {
        let differing = common.iter().filter(|variable| variable.is_none()).count();
        let mut own = self.variables.iter().skip(cell * differing);

        let mut variables = common.to_vec();
        for variable in variables.iter_mut().filter(|variable| variable.is_none()) {
            *variable = own.next().filter(|value| !value.is_empty()).cloned();
        }
        variables
    }

    /// The inverse of [`Group::to_stored`]; none if it is invalid.
    pub(super) fn into_group(mut self) -> Option<(Key, Group)> {
        let (templates, common) = self.take_templates()?;

        let mut cells = BTreeMap::new();
        for (number, cell) in self.cells().enumerate() {
            cells.insert(
                cell.first_start / MINUTE,
                Cell { variables: self.variables_of(number, &common), ..cell },
            );
        }

        let key = Key { templates, environments: self.environments, listed_services: self.listed_services };
        Some((key, Group { cells, first: self.first, last: self.last }))
    }
}
