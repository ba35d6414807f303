//! The stored form of a catalog: a head that is replaced, and immutable files of days.
//! Owns: their bytes, and dividing a catalog among them. Does not own: reading and writing them (`folder`).
//! Guarantee: any file of a day is a valid base for any catalog, because the head has all that differs from it.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use vivace_digest::{DigestId, RetiredDigest};
use vivace_model::{BlockId, Partition, TenantId};

use super::{DayFile, Lag, ListedFile, RollupCatalog, Summary, memory_bytes};
use crate::FORMAT;
use crate::sources::{DaySources, Source, Sources, SourcesByDay};
use crate::windows::{Window, WindowSums, Windows};

/// The first bytes of a day file. They tell it from a rollup file, which has values of spans.
pub(crate) const DAY_MAGIC: &[u8] = b"vivace catalog day\n";
/// A file with more JSON counts as damaged.
const JSON_BYTES_MAX: u64 = 256 << 20;
const ZSTD_LEVEL: i32 = 1;

/// The contents of day files.
pub(crate) type Bases = BTreeMap<DigestId, Arc<Day>>;

/// All of a catalog that its day files lack.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Head {
    attributes: Vec<String>,
    first_day: u32,
    /// Without their blocks.
    partitions: BTreeMap<Partition, Sources>,
    pub(crate) day_files: BTreeMap<u32, DayFile>,
    deltas: BTreeMap<u32, Delta>,
    lagging: BTreeMap<Window, Lag>,
    orphans: Windows,
    retired: Vec<RetiredDigest>,
}

/// What differs from an earlier version of a day. None removes a source of that.
type Delta = Day<BTreeMap<BlockId, Option<Source>>>;

/// The part of a catalog that belongs to one day.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Day<S = Arc<DaySources>> {
    /// Only the partitions that have any.
    sources: BTreeMap<Partition, S>,
    tokens: WindowSums,
    files: Vec<ListedFile>,
    summary: Option<Summary>,
}

impl Head {
    /// `bases` must have the day files of the catalog.
    pub(crate) fn of(catalog: &RollupCatalog, bases: &Bases) -> io::Result<Self> {
        let mut days = catalog.by_day();
        let mut deltas = BTreeMap::new();
        for (number, file) in &catalog.day_files {
            let day = days.remove(number).unwrap_or_default();
            let base = base_of(file, bases)?;
            if day != *base {
                deltas.insert(*number, day.delta_from(base));
            }
        }
        deltas.extend(days.into_iter().map(|(number, day)| (number, day.delta_from(&Day::default()))));

        let partitions = catalog.partitions.iter().map(|(partition, sources)| {
            (*partition, Sources { blocks: SourcesByDay::default(), ..**sources })
        });
        Ok(Self {
            attributes: catalog.attributes.clone(),
            first_day: catalog.first_day,
            partitions: partitions.collect(),
            day_files: catalog.day_files.clone(),
            deltas,
            lagging: catalog.lagging.clone(),
            orphans: catalog.orphans.clone(),
            retired: catalog.retired.clone(),
        })
    }

    /// The inverse of [`Self::of`].
    pub(crate) fn into_catalog(self, bases: &Bases) -> io::Result<RollupCatalog> {
        let mut days = BTreeMap::new();
        for (number, file) in &self.day_files {
            days.insert(*number, base_of(file, bases)?.clone());
        }
        for (number, delta) in self.deltas {
            days.entry(number).or_default().apply(delta);
        }

        let mut catalog = RollupCatalog {
            attributes: self.attributes,
            first_day: self.first_day,
            partitions: self.partitions.into_iter().map(|(id, sources)| (id, Arc::new(sources))).collect(),
            tokens: days.values().flat_map(|day| day.tokens.iter()).collect(),
            day_files: self.day_files,
            lagging: self.lagging,
            orphans: self.orphans,
            retired: self.retired,
            ..RollupCatalog::default()
        };
        for (number, day) in days {
            catalog.insert_day(number, day)?;
        }
        Ok(catalog)
    }

    /// The day that takes most of it; none if all days equal their files.
    pub(crate) fn largest_delta(&self) -> Option<u32> {
        let json_bytes = |delta: &Delta| serde_json::to_vec(delta).map_or(0, |json| json.len());
        self.deltas.iter().max_by_key(|(_, delta)| json_bytes(delta)).map(|(number, _)| *number)
    }

    pub(crate) fn encode(&self, tenant: &TenantId) -> io::Result<Vec<u8>> {
        encode(self, tenant)
    }

    /// The head of another format is empty, so that its rollups are made again.
    pub(crate) fn decode(file: &[u8], tenant: &TenantId) -> io::Result<Self> {
        Ok(decode(file, tenant)?.unwrap_or_default())
    }
}

impl Day {
    fn delta_from(self, base: &Self) -> Delta {
        let mut sources = BTreeMap::<Partition, BTreeMap<_, _>>::new();
        let none = Arc::default();
        for partition in BTreeSet::from_iter(self.sources.keys().chain(base.sources.keys())) {
            let own = self.sources.get(partition).unwrap_or(&none);
            let known = base.sources.get(partition).unwrap_or(&none);

            for id in own.keys().chain(known.keys()).filter(|id| own.get(id) != known.get(id)) {
                sources.entry(*partition).or_default().insert(*id, own.get(id).cloned());
            }
        }
        Delta { sources, tokens: self.tokens, files: self.files, summary: self.summary }
    }

    fn apply(&mut self, delta: Delta) {
        for (partition, changes) in delta.sources {
            let sources = Arc::make_mut(self.sources.entry(partition).or_default());
            for (id, source) in changes {
                match source {
                    Some(source) => sources.insert(id, source),
                    None => sources.remove(&id),
                };
            }
        }
        self.sources.retain(|_, sources| !sources.is_empty());
        self.tokens = delta.tokens;
        self.files = delta.files;
        self.summary = delta.summary;
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        memory_bytes(self.sources.values().flat_map(|sources| sources.values()), &self.files, &self.tokens)
    }

    pub(crate) fn encode(&self, tenant: &TenantId) -> io::Result<Vec<u8>> {
        Ok([DAY_MAGIC, &encode(self, tenant)?].concat())
    }

    pub(crate) fn decode(file: &[u8], tenant: &TenantId) -> io::Result<Self> {
        let frame = file.strip_prefix(DAY_MAGIC).ok_or_else(|| io::Error::other("it is no day file"))?;
        decode(frame, tenant)?.ok_or_else(|| io::Error::other("it has another format than its head"))
    }
}

impl RollupCatalog {
    /// The days with a source or a token.
    pub(super) fn days(&self) -> BTreeSet<u32> {
        let of_sources = self.partitions.values().flat_map(|sources| sources.blocks.0.keys().copied());
        of_sources.chain(self.tokens.windows().days()).collect()
    }

    pub(crate) fn by_day(&self) -> BTreeMap<u32, Day> {
        let mut days = BTreeMap::<u32, Day>::new();
        for (partition, sources) in &self.partitions {
            for (number, of_day) in &sources.blocks.0 {
                days.entry(*number).or_default().sources.insert(*partition, Arc::clone(of_day));
            }
        }

        let tokens = Vec::from_iter(self.tokens.iter());
        for of_day in tokens.chunk_by(|(window, _), (next, _)| window.day() == next.day()) {
            let (first_window, _) = of_day[0];
            days.entry(first_window.day()).or_default().tokens = of_day.iter().copied().collect();
        }

        for file in &self.files {
            days.entry(file.day).or_default().files.push(file.clone());
        }
        for (number, summary) in &self.summaries {
            days.entry(*number).or_default().summary = Some(summary.clone());
        }
        days
    }

    /// Takes all of a day but its tokens.
    fn insert_day(&mut self, number: u32, day: Day) -> io::Result<()> {
        for (partition, sources) in day.sources {
            let known = self.partitions.get_mut(&partition);
            let known = known.ok_or_else(|| io::Error::other("a source has no watermark"))?;
            Arc::make_mut(known).blocks.0.insert(number, sources);
        }

        self.files.extend(day.files);
        self.summaries.extend(day.summary.map(|summary| (number, summary)));
        Ok(())
    }
}

fn base_of<'a>(file: &DayFile, bases: &'a Bases) -> io::Result<&'a Day> {
    let base = bases.get(&file.id).map(Arc::as_ref);
    base.ok_or_else(|| io::Error::other(format!("the day file {} was not read", file.id)))
}

fn encode(content: &impl Serialize, tenant: &TenantId) -> io::Result<Vec<u8>> {
    let mut text = format!("\"{FORMAT}\"\n\"{tenant}\"\n").into_bytes();
    serde_json::to_writer(&mut text, content)?;

    let mut compressor = zstd::bulk::Compressor::new(ZSTD_LEVEL)?;
    compressor.include_checksum(true)?;
    compressor.compress(&text)
}

/// None if the file has another format.
fn decode<T: DeserializeOwned>(file: &[u8], tenant: &TenantId) -> io::Result<Option<T>> {
    let mut text = String::new();
    zstd::Decoder::with_buffer(file)?.take(JSON_BYTES_MAX).read_to_string(&mut text)?;

    let (found, rest) = text.split_once('\n').ok_or_else(|| io::Error::other("it names no format"))?;
    if found.trim_matches('"') != FORMAT {
        return Ok(None);
    }

    // The sources of another tenant could pass for the inputs of merges.
    let json = rest.strip_prefix(&format!("\"{tenant}\"\n"));
    let json = json.ok_or_else(|| io::Error::other("it is of another tenant"))?;
    Ok(Some(serde_json::from_str(json)?))
}
