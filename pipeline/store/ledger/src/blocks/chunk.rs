//! A few hundred blocks in columns. A number is stored as its distance from the least of its column, in as many bytes
//! as the greatest distance needs (frame of reference).
//! Guarantee: a block that keeps the rules is unpacked as it was packed.

use std::ops::Range;

use vivace_model::{BlockId, Offset, OffsetRange, Partition, Sharding, TenantId, UnixNanos};

use crate::account::{Account, Charge};
use crate::{BlockMeta, Hint};

const COLUMNS: usize = 15;
const START_MIN: usize = 0;
const END_MAX: usize = 1;
const RETIRED: usize = 2;
/// Numbers are read and written as words of this many bytes.
const WORD: usize = size_of::<u64>();
/// The size classes of the allocator add about this fraction.
const SLACK_ONE_IN: usize = 12;

/// Blocks, sorted by id. A chunk never changes.
pub(super) struct Chunk {
    pub(super) ids: Box<[BlockId]>,
    pub(super) owners: Box<[u32]>,
    columns: [Column; COLUMNS],
    /// The columns one after the other, and a word of padding.
    packed: Box<[u8]>,
    _charge: Charge,
}

struct Column {
    min: u64,
    max: u64,
    start: u32,
    width: u32,
}

/// A block as plain numbers.
#[derive(Clone, Copy)]
pub(super) struct Row {
    pub(super) id: BlockId,
    /// Stands for the tenant and the sharding.
    pub(super) owner: u32,
    numbers: [u64; COLUMNS],
}

impl Chunk {
    /// Packs at least one row.
    pub(super) fn new(rows: &[Row], account: &Account) -> Self {
        let mut packed = Vec::with_capacity(size_of_val(rows));
        let columns = std::array::from_fn(|column| {
            let numbers = rows.iter().map(|row| row.numbers[column]);
            let (min, max) = numbers.clone().fold((u64::MAX, 0), |(min, max), n| (n.min(min), n.max(max)));
            let (start, width) = (packed.len() as u32, (u64::BITS - (max - min).leading_zeros()).div_ceil(8));
            for number in numbers {
                packed.extend_from_slice(&(number - min).to_le_bytes()[..width as usize]);
            }
            Column { min, max, start, width }
        });
        packed.extend([0; WORD]);
        let bytes = size_of::<Self>() + rows.len() * (size_of::<BlockId>() + size_of::<u32>()) + packed.len();
        Self {
            _charge: account.charge(bytes + bytes / SLACK_ONE_IN),
            ids: rows.iter().map(|row| row.id).collect(),
            owners: rows.iter().map(|row| row.owner).collect(),
            columns,
            packed: packed.as_slice().into(),
        }
    }

    pub(super) fn row(&self, index: usize) -> Row {
        let numbers = std::array::from_fn(|column| self.number(column, index));
        Row { id: self.ids[index], owner: self.owners[index], numbers }
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = Row> + Send {
        (0..self.ids.len()).map(|index| self.row(index))
    }

    /// Passes the index and the end of each block of an owner that overlaps a time to `found`.
    pub(super) fn select(&self, owner: u32, range: &Range<UnixNanos>, mut found: impl FnMut(usize, u64)) {
        let overlaps = |start_min, end_max| start_min < range.end.0 && end_max >= range.start.0;
        if !overlaps(self.columns[START_MIN].min, self.columns[END_MAX].max) || !self.owners.contains(&owner)
        {
            return;
        }
        for index in (0..self.owners.len()).filter(|index| self.owners[*index] == owner) {
            let end_max = self.number(END_MAX, index);
            if overlaps(self.number(START_MIN, index), end_max) {
                found(index, end_max);
            }
        }
    }

    pub(super) const fn retired_min(&self) -> UnixNanos {
        UnixNanos(self.columns[RETIRED].min)
    }

    fn number(&self, column: usize, index: usize) -> u64 {
        let Column { min, start, width, .. } = self.columns[column];
        let word =
            self.packed[start as usize + index * width as usize..].first_chunk().expect("it is padded");
        min + (u64::from_le_bytes(*word) & u64::MAX.unbounded_shr(u64::BITS - 8 * width))
    }
}

impl Row {
    pub(super) fn new(block: &BlockMeta, owner: u32, retired: UnixNanos) -> Self {
        let numbers = [
            block.start_min.0,
            block.end_max.0,
            retired.0,
            block.created.0,
            pack_date(&block.date),
            block.partition.0.into(),
            block.incarnation.into(),
            block.level.into(),
            block.offsets.start.0,
            block.offsets.end.0,
            block.rows,
            block.traces,
            block.bytes,
            block.kept_minutes.0.into(),
            block.backlog_seconds.0.into(),
        ];
        Self { id: block.id, owner, numbers }
    }

    pub(super) fn block(&self, tenant: TenantId, sharding: Sharding) -> BlockMeta {
        let [start_min, end_max, _, created, date, partition, incarnation, level, rest @ ..] = self.numbers;
        let [start, end, rows, traces, bytes, kept_minutes, backlog_seconds] = rest;
        BlockMeta {
            id: self.id,
            tenant,
            date: unpack_date(date),
            partition: Partition(partition as u32),
            sharding,
            incarnation: incarnation as u32,
            offsets: OffsetRange { start: Offset(start), end: Offset(end) },
            level: level as u32,
            rows,
            traces,
            bytes,
            start_min: UnixNanos(start_min),
            end_max: UnixNanos(end_max),
            created: UnixNanos(created),
            kept_minutes: Hint(kept_minutes as u32),
            backlog_seconds: Hint(backlog_seconds as u32),
        }
    }

    pub(super) const fn retired(&self) -> UnixNanos {
        UnixNanos(self.numbers[RETIRED])
    }
}

/// The digits of `yyyy-mm-dd`, in four bits each.
fn pack_date(date: &str) -> u64 {
    date.bytes().filter(u8::is_ascii_digit).fold(0, |packed, digit| packed << 4 | u64::from(digit - b'0'))
}

fn unpack_date(packed: u64) -> String {
    let digit = |place: u32| b'0' + (packed >> (4 * place) & 0xf) as u8;
    let date = [digit(7), digit(6), digit(5), digit(4), b'-', digit(3), digit(2), b'-', digit(1), digit(0)];
    String::from_utf8_lossy(&date).into_owned()
}
