//! Finds the quotes of values that only the traces of a redaction have. It must run before they are removed.
//! A value that other spans have too, such as the name of a service, is not what the redaction is about.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use vivace_block::BlockError;
use vivace_ledger::BlockMeta;
use vivace_model::schema::AttributeScope;
use vivace_model::{ErrorKind, TenantId};
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::common::{AnyValue, KeyValue};
use vivace_proto::otlp::trace::TracesData;
use vivace_spans::to_traces_data;
use vivace_traceql_evaluation::ScanPlan;
use vivace_traceql_syntax::ast::{Literal, Target};

use super::full_traces::selected;
use super::journal::RedactedTraces;
use super::locate::{Locator, open};
use super::search::plan;
use super::{Affected, ROUNDS_MAX, Redaction, Redactor, live_blocks, too_many_merges};
use crate::OperateError;
use crate::quotes::Quote;

/// The fields that most quotes are about. A value is looked for there, besides the fields that had it.
const NAME_FIELDS: [&str; 2] = ["resource.service.name", "name"];

/// The values of one tenant's redacted spans that are quoted.
struct QuotedValues<'a> {
    quotes: &'a [&'a Quote],
    /// By value: the fields that have it, in TraceQL.
    fields: BTreeMap<String, BTreeSet<String>>,
}

impl Redactor {
    /// The checksums of the quotes that have a value which only the traces that were found have.
    pub(crate) async fn quoting(
        &self,
        found: &Redaction,
        quotes: &BTreeSet<Quote>,
    ) -> Result<BTreeSet<u32>, OperateError> {
        let mut locator = found.locator.clone();
        let quotes = Vec::from_iter(quotes);
        let mut checksums = BTreeSet::new();

        'tenants: for quotes in quotes.chunk_by(|first, second| first.tenant == second.tenant) {
            for _ in 0..ROUNDS_MAX {
                let round = Box::pin(self.quoting_in_tenant(&mut locator, &quotes[0].tenant, quotes)).await;
                if let Some(quoting) = self.unless_replaced(round).await? {
                    checksums.extend(quoting);
                    continue 'tenants;
                }
            }
            return Err(too_many_merges());
        }
        Ok(checksums)
    }

    async fn quoting_in_tenant(
        &self,
        locator: &mut Locator,
        tenant: &TenantId,
        quotes: &[&Quote],
    ) -> Result<Vec<u32>, OperateError> {
        let mut blocks = live_blocks(&self.bucket.states(None).await?);
        blocks.retain(|block| block.tenant == *tenant);

        let mut values = QuotedValues { quotes, fields: BTreeMap::new() };
        for affected in locator.affected(&self.reader, &blocks).await? {
            unless_damaged(self.read_values(&affected, &mut values).await)?;
        }
        for copy in self.kept_copies(locator.traces()).await? {
            let Some(id) = copy.trace_id().filter(|_| copy.tenant == *tenant) else { continue };
            match self.read_copy(&copy, id).await {
                // A damaged copy must not prevent its own deletion.
                Err(OperateError::Refused(_)) => {}
                trace => values.add_spans(&trace?),
            }
        }

        let mut checksums = Vec::new();
        for (value, fields) in &values.fields {
            if !self.remains(value, fields, &blocks, locator.traces()).await? {
                checksums
                    .extend(quotes.iter().filter(|quote| quote.has(value)).map(|quote| quote.checksum()));
            }
        }
        Ok(checksums)
    }

    async fn read_values(
        &self,
        Affected { block, traces, .. }: &Affected,
        values: &mut QuotedValues<'_>,
    ) -> Result<(), OperateError> {
        let scan = open(&self.reader, block).await?;
        for group in 0..scan.row_groups() {
            let runs = scan.runs(group).await?;
            let redacted = (0..runs.len()).filter(|trace| traces.contains(&runs.ids()[*trace]));
            let ranges: Vec<_> = redacted.map(|trace| runs.rows_of(trace)).collect();
            let (Some(first), Some(last)) = (ranges.first(), ranges.last()) else { continue };

            let batch = scan.all_columns(group, first.start..last.end).await?;
            for rows in &ranges {
                let trace = batch.slice(rows.start - first.start, rows.len());
                values.add_spans(&to_traces_data(&[trace]).map_err(BlockError::from)?);
            }
        }
        Ok(())
    }

    /// Whether a trace that is not redacted has the value in one of the fields.
    async fn remains(
        &self,
        value: &str,
        fields: &BTreeSet<String>,
        blocks: &[Arc<BlockMeta>],
        redacted: &RedactedTraces,
    ) -> Result<bool, OperateError> {
        let literal = Literal::Text(value.into());
        let fields = fields.iter().map(String::as_str).chain(NAME_FIELDS);
        let conditions: Vec<_> = fields.map(|field| format!("{field} = {literal}")).collect();
        // What no query can find counts as gone.
        let Ok(plan) = plan(&format!("{{ {} }}", conditions.join(" || "))) else { return Ok(false) };

        for block in blocks {
            if unless_damaged(self.matches_others(&plan, block, redacted).await)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn matches_others(
        &self,
        plan: &ScanPlan,
        block: &BlockMeta,
        redacted: &RedactedTraces,
    ) -> Result<bool, OperateError> {
        let scan = open(&self.reader, block).await?;
        for group in 0..scan.row_groups() {
            let runs = scan.runs(group).await?;
            let batch = scan.columns(group, plan.filter_columns(), None).await?;
            if selected(plan, &batch, &runs)?.iter().any(|id| !redacted.contains(&block.tenant, id)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// The rewrite reports the damage that matters. No other damage must prevent an erasure.
fn unless_damaged<T: Default>(result: Result<T, OperateError>) -> Result<T, OperateError> {
    match result {
        Err(error @ OperateError::Block(BlockError::Missing { .. })) => Err(error),
        Err(error) if error.kind() == ErrorKind::Corrupt => Ok(T::default()),
        result => result,
    }
}

impl QuotedValues<'_> {
    fn add_spans(&mut self, trace: &TracesData) {
        let scoped = |scope| move |key| Target::Scoped(scope, key);

        for group in &trace.resource_spans {
            if let Some(resource) = &group.resource {
                self.add_attributes(&resource.attributes, scoped(AttributeScope::Resource));
            }
            for span in group.scope_spans.iter().flat_map(|scope| &scope.spans) {
                self.add_text(&span.name, "name");
                self.add_attributes(&span.attributes, scoped(AttributeScope::Span));
                if let Some(status) = &span.status {
                    self.add_text(&status.message, "statusMessage");
                }
                for event in &span.events {
                    self.add_text(&event.name, "event:name");
                    self.add_attributes(&event.attributes, Target::Event);
                }
                for link in &span.links {
                    self.add_attributes(&link.attributes, Target::Link);
                }
            }
        }
    }

    fn add_attributes(&mut self, attributes: &[KeyValue], target: impl Fn(Arc<str>) -> Target) {
        for attribute in attributes {
            if let Some(value) = &attribute.value {
                self.add_value(value, &target(attribute.key.as_str().into()).to_string());
            }
        }
    }

    /// Numbers are left out: most of those in a query are thresholds.
    fn add_value(&mut self, value: &AnyValue, field: &str) {
        match &value.value {
            Some(Value::StringValue(text)) => self.add_text(text, field),
            Some(Value::ArrayValue(list)) => list.values.iter().for_each(|item| self.add_value(item, field)),
            _ => {}
        }
    }

    fn add_text(&mut self, text: &str, field: &str) {
        if self.quotes.iter().any(|quote| quote.has(text)) {
            self.fields.entry(text.to_owned()).or_default().insert(field.to_owned());
        }
    }
}
