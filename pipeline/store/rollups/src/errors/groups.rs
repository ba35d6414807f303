//! Reads a table of errors as the groups of an answer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use vivace_model::IndirectSort;
use vivace_traceql_evaluation::LabelKey;

use super::cell::Cell;
use super::reasons::{DISTINCTIONS, template_at};
use super::table::Errors;
use super::template::{SEPARATOR, Template};
use crate::dictionary::{Decoder, UNKNOWN};

/// Errors that began in the same operation for the same reason.
#[derive(Debug)]
pub struct Group<'a> {
    /// The name of their service.
    pub service: LabelKey,
    /// Their `span:operation`.
    pub operation: LabelKey,
    /// One for each of the [`DISTINCTIONS`].
    pub templates: Arc<[Template]>,
    /// The hosts that its clients have called.
    pub hosts: BTreeSet<LabelKey>,
    /// A period may have several.
    pub cells: Vec<&'a Cell>,
    /// The sum of the cells.
    pub total: Cell,
}

impl Errors {
    /// The groups, sorted by service, operation and templates.
    #[must_use]
    pub fn groups(&self) -> Vec<Group<'_>> {
        let decoder = Decoder::new(self.dictionary.entries());
        let value = |entry, position| decoder.value(entry, position).cloned().unwrap_or(LabelKey::Nil);

        let mut all_templates = BTreeMap::<u32, Arc<[Template]>>::new();
        let mut groups = BTreeMap::new();
        for (key, cells) in self.cells.iter().filter(|(key, _)| key.service != UNKNOWN) {
            let templates = all_templates.entry(key.templates).or_insert_with(|| {
                (0..DISTINCTIONS.len())
                    .map(|position| template_at(position, value(key.templates, position)))
                    .collect()
            });
            let group = groups.entry((key.service, key.operation, key.templates)).or_insert_with(|| Group {
                service: value(key.service, 0),
                operation: value(key.operation, 0),
                templates: Arc::clone(templates),
                hosts: BTreeSet::new(),
                cells: Vec::new(),
                total: Cell::default(),
            });

            group.hosts.extend(Some(value(key.host, 0)).filter(|host| *host != LabelKey::Nil));
            for cell in cells {
                group.add(cell);
            }
        }

        let mut groups = Vec::from_iter(groups.into_values());
        groups.indirect_sort_by(|group, other| group.key().cmp(&other.key()));
        groups
    }

    /// The number of errors that are in no group, because there were too many groups.
    #[must_use]
    pub fn ungrouped(&self) -> u64 {
        let rest = self.cells.iter().filter(|(key, _)| key.service == UNKNOWN);
        rest.flat_map(|(_, cells)| cells).map(Cell::errors).sum()
    }

    /// Whether some of its spans stand for others, too.
    #[must_use]
    pub fn is_sampled(&self) -> bool {
        self.cells.values().flatten().any(Cell::is_sampled)
    }
}

impl<'a> Group<'a> {
    /// For each template, the values of its variables; none where the errors differ.
    #[must_use]
    pub fn variables(&self) -> Vec<Vec<Option<&str>>> {
        let mut values = self.total.variables.split(SEPARATOR);

        let mut variables = Vec::with_capacity(self.templates.len());
        for template in &*self.templates {
            let own = (0..template.variable_count()).map(|_| values.next().filter(|value| !value.is_empty()));
            variables.push(own.collect());
        }
        variables
    }

    fn add(&mut self, cell: &'a Cell) {
        if self.cells.is_empty() {
            self.total = cell.clone();
        } else {
            self.total.add(cell);
        }
        self.cells.push(cell);
    }

    fn key(&self) -> (&LabelKey, &LabelKey, &[Template]) {
        (&self.service, &self.operation, &self.templates)
    }
}
