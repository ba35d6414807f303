//! Moves the bloom filters of each column together, so that one request reads them. The Parquet library writes filters
//! row group by row group.

use std::ops::Range;

use bytes::Bytes;

use super::{footer_within, replace_footer, walk_footer};
use crate::decoded::Decoded;
use crate::varint::{put_varint, zigzag};

/// A bloom filter.
struct Filter {
    row_group: usize,
    /// The number of its leaf column.
    leaf: usize,
    /// Where it is in the file.
    range: Range<u64>,
    /// Where the footer stores the filter's offset.
    field: Range<usize>,
}

/// Moves the bloom filters of `leaf` behind all others, and sorts the others of every `neighbours` row groups by
/// column. `tail` is the end of a file that was just written, with at least its filters, page indexes and footer.
/// Only the footer changes its size.
///
/// # Errors
/// If `tail` is not such an end of a file.
pub fn gather_filters(tail: &mut Vec<u8>, leaf: usize, neighbours: usize) -> Decoded<()> {
    let range = footer_within(tail)?;
    let footer = Bytes::copy_from_slice(&tail[range.clone()]);
    // The footer follows the last offset index.
    let (mut filters, mut footer_start, mut row_group) = (Vec::new(), 0, 0);
    walk_footer(
        &footer,
        |_| true,
        |group| {
            for (number, chunk) in group.chunks.iter().enumerate() {
                footer_start = footer_start.max(chunk.offset_index.end);
                let (range, field) = (chunk.filter.clone(), chunk.filter_field.clone());
                filters.extend((!range.is_empty()).then_some(Filter {
                    row_group,
                    leaf: number,
                    range,
                    field,
                }));
            }
            row_group += 1;
        },
    )?;
    let (Some(first), Some(last)) = (filters.first(), filters.last()) else { return Ok(()) };
    let all = first.range.start..last.range.end;
    let in_a_row = filters.windows(2).all(|pair| pair[0].range.end == pair[1].range.start);
    let tail_start = footer_start.checked_sub(range.start as u64);
    let tail_start = tail_start.filter(|start| in_a_row && *start <= all.start && all.end <= footer_start);
    let tail_start = tail_start.ok_or("its filters are not at its end")?;
    let local = |position: u64| (position - tail_start) as usize;

    let mut sorted: Vec<&mut Filter> = filters.iter_mut().collect();
    sorted.sort_by_key(|filter| (filter.leaf == leaf, filter.row_group / neighbours, filter.leaf));
    let (mut gathered, mut next) = (Vec::with_capacity((all.end - all.start) as usize), all.start);
    for filter in sorted {
        gathered.extend_from_slice(&tail[local(filter.range.start)..local(filter.range.end)]);
        filter.move_to(&mut next);
    }
    tail[local(all.start)..local(all.end)].copy_from_slice(&gathered);

    let (mut changed, mut copied) = (Vec::with_capacity(footer.len()), 0);
    for filter in filters {
        changed.extend_from_slice(&footer[copied..filter.field.start]);
        put_varint(&mut changed, zigzag(i64::try_from(filter.range.start)?));
        copied = filter.field.end;
    }
    changed.extend_from_slice(&footer[copied..]);
    replace_footer(tail, range.start, &changed)
}

impl Filter {
    /// Moves the filter to `next`, and advances `next` to its end.
    const fn move_to(&mut self, next: &mut u64) {
        self.range = *next..*next + (self.range.end - self.range.start);
        *next = self.range.end;
    }
}
