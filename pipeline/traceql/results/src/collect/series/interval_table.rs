//! A table of counts and values, with a cell for each series and interval.
//! Owns: its memory. A job covers a short part of the time range, so cells are allocated in pages, where there is data.

use super::dictionary::DROPPED;

/// How the values of a cell are combined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fold {
    /// Only count.
    Count,
    /// Their sum.
    Sum,
    /// The least.
    Min,
    /// The greatest.
    Max,
}

impl Fold {
    /// The initial value.
    pub(crate) const fn start(self) -> f64 {
        match self {
            Self::Count | Self::Sum => 0.0,
            Self::Min => f64::INFINITY,
            Self::Max => f64::NEG_INFINITY,
        }
    }

    pub(crate) fn fold(self, into: &mut f64, value: f64) {
        match self {
            Self::Count => {}
            Self::Sum => *into += value,
            Self::Min => *into = into.min(value),
            Self::Max => *into = into.max(value),
        }
    }
}

/// Intervals of a page.
const PAGE_INTERVALS: u32 = 32;
const NO_PAGE: u32 = u32::MAX;

/// Counts and combined values by slot (a series or one of its parts) and interval.
#[derive(Debug)]
pub(crate) struct IntervalTable {
    fold: Fold,
    page_shift: u32,
    pages_per_slot: usize,
    /// The page of each slot and range of intervals.
    pages: Vec<u32>,
    /// Pages of removed slots; their cells are empty.
    free_pages: Vec<u32>,
    counts: Vec<u64>,
    values: Vec<f64>,
    cells_max: usize,
    /// Something was left out.
    pub(crate) full: bool,
    /// Something was left out because there was no cell left.
    out_of_cells: bool,
}

impl IntervalTable {
    pub(crate) fn new(fold: Fold, intervals: u32, cells_max: usize) -> Self {
        let page_shift = intervals.clamp(1, PAGE_INTERVALS).next_power_of_two().trailing_zeros();
        let pages_per_slot = (intervals.max(1) as usize).div_ceil(1 << page_shift);
        let (pages, free_pages, counts, values) = Default::default();
        Self {
            fold,
            page_shift,
            pages_per_slot,
            pages,
            free_pages,
            counts,
            values,
            cells_max,
            full: false,
            out_of_cells: false,
        }
    }

    /// Adds one to the cell of each pair of slot and interval.
    pub(crate) fn count(&mut self, slots: &[u32], intervals: &[u32]) {
        let mut at = 0;
        loop {
            at += self.count_in_pages(&slots[at..], &intervals[at..]);
            let Some((slot, interval)) = slots.get(at).zip(intervals.get(at)) else { return };
            self.add(*slot, *interval, 1, 0.0);
            at += 1;
        }
    }

    /// Counts pairs up to the first without a page, and returns how many. As nothing grows, all stays in registers.
    fn count_in_pages(&mut self, slots: &[u32], intervals: &[u32]) -> usize {
        let (pages, counts) = (self.pages.as_slice(), self.counts.as_mut_slice());
        let (shift, pages_per_slot) = (self.page_shift, self.pages_per_slot);
        let mut counted = 0;
        for (slot, interval) in slots.iter().zip(intervals) {
            // `DROPPED` lies beyond the pages, and `NO_PAGE` beyond the cells.
            let page = pages.get(*slot as usize * pages_per_slot + (interval >> shift) as usize);
            let cell =
                page.map(|page| ((*page as usize) << shift) + (interval & ((1 << shift) - 1)) as usize);
            let Some(count) = cell.and_then(|cell| counts.get_mut(cell)) else { break };
            *count += 1;
            counted += 1;
        }
        counted
    }

    /// Adds one and a value to the cell of each pair of slot and interval.
    pub(crate) fn fold(&mut self, slots: &[u32], intervals: &[u32], values: &[f64]) {
        for ((slot, interval), value) in slots.iter().zip(intervals).zip(values) {
            if let Some(cell) = self.cell(*slot, *interval) {
                self.counts[cell] += 1;
                self.fold.fold(&mut self.values[cell], *value);
            }
        }
    }

    /// As [`Self::count`] or [`Self::fold`], with a count for each pair. A sum has a value once for each `unit` of it.
    pub(crate) fn weigh(
        &mut self,
        slots: &[u32],
        intervals: &[u32],
        values: &[f64],
        counts: impl Iterator<Item = u64>,
        unit: f64,
    ) {
        for (at, ((slot, interval), count)) in slots.iter().zip(intervals).zip(counts).enumerate() {
            let Some(cell) = self.cell(*slot, *interval) else { continue };
            self.counts[cell] = self.counts[cell].saturating_add(count);
            match self.fold {
                Fold::Count => {}
                Fold::Sum => self.values[cell] += values[at] * (count as f64 / unit),
                Fold::Min | Fold::Max => self.fold.fold(&mut self.values[cell], values[at]),
            }
        }
    }

    /// Adds a count to one cell, and a value if the table has values. Returns false if there is no cell left.
    pub(crate) fn add(&mut self, slot: u32, interval: u32, count: u64, value: f64) -> bool {
        let Some(cell) = self.cell(slot, interval) else { return false };

        self.counts[cell] = self.counts[cell].saturating_add(count);
        if let Some(combined) = self.values.get_mut(cell) {
            self.fold.fold(combined, value);
        }
        true
    }

    /// Empties the cells of a slot, and frees them for others.
    pub(crate) fn remove(&mut self, slot: u32) {
        let start = slot as usize * self.pages_per_slot;
        let pages = self.pages.get_mut(start..start + self.pages_per_slot).unwrap_or_default();
        for page in pages.iter_mut().filter(|page| **page != NO_PAGE) {
            let cells = (*page as usize) << self.page_shift..(*page as usize + 1) << self.page_shift;
            self.values.get_mut(cells.clone()).unwrap_or_default().fill(self.fold.start());
            self.counts[cells].fill(0);
            self.free_pages.push(std::mem::replace(page, NO_PAGE));
        }
    }

    #[inline]
    fn cell(&mut self, slot: u32, interval: u32) -> Option<usize> {
        if slot == DROPPED {
            self.full = true;
            return None;
        }
        let index = slot as usize * self.pages_per_slot + (interval >> self.page_shift) as usize;
        let page = match self.pages.get(index) {
            Some(page) if *page != NO_PAGE => *page,
            _ => self.new_page(index)?,
        };
        Some(((page as usize) << self.page_shift) + (interval & ((1 << self.page_shift) - 1)) as usize)
    }

    #[cold]
    fn new_page(&mut self, index: usize) -> Option<u32> {
        let page = self.free_pages.pop().or_else(|| self.allocate_page())?;
        if self.pages.len() <= index {
            self.pages.resize((index / self.pages_per_slot + 1) * self.pages_per_slot, NO_PAGE);
        }
        self.pages[index] = page;
        Some(page)
    }

    fn allocate_page(&mut self) -> Option<u32> {
        let page_cells = 1 << self.page_shift;
        if self.counts.len() + page_cells > self.cells_max {
            self.full = true;
            self.out_of_cells = true;
            return None;
        }
        let page = u32::try_from(self.counts.len() >> self.page_shift).expect("bounded by the cells");
        self.counts.resize(self.counts.len() + page_cells, 0);
        if self.fold != Fold::Count {
            self.values.resize(self.counts.len(), self.fold.start());
        }
        Some(page)
    }

    /// Whether its values are sums.
    pub(crate) fn has_sums(&self) -> bool {
        self.fold == Fold::Sum
    }

    /// Whether there are values besides counts.
    pub(crate) fn has_values(&self) -> bool {
        self.fold != Fold::Count
    }

    /// Bytes of memory; `usize::MAX` if there was no cell left.
    pub(crate) const fn bytes(&self) -> usize {
        if self.out_of_cells { usize::MAX } else { self.allocated_bytes() }
    }

    /// Bytes of memory.
    pub(crate) const fn allocated_bytes(&self) -> usize {
        (self.pages.capacity() + self.free_pages.capacity()) * size_of::<u32>()
            + self.counts.capacity() * size_of::<u64>()
            + self.values.capacity() * size_of::<f64>()
    }

    /// Number of slots that may have data.
    pub(crate) fn slots(&self) -> u32 {
        u32::try_from(self.pages.len() / self.pages_per_slot).expect("slots have numbers of 32 bits")
    }

    /// Calls `take` for each cell of a slot that has data, by interval: interval, count, combined value.
    pub(crate) fn each(&self, slot: u32, mut take: impl FnMut(u32, u64, f64)) {
        let start = slot as usize * self.pages_per_slot;
        let pages = self.pages.get(start..start + self.pages_per_slot).unwrap_or_default();
        for (number, page) in (0u32..).zip(pages).filter(|(_, page)| **page != NO_PAGE) {
            for within in 0..1u32 << self.page_shift {
                let cell = ((*page as usize) << self.page_shift) + within as usize;
                if self.counts[cell] > 0 {
                    let value = self.values.get(cell).copied().unwrap_or_default();
                    take((number << self.page_shift) + within, self.counts[cell], value);
                }
            }
        }
    }

    /// Total count of a slot.
    #[cfg(test)]
    pub(crate) fn total(&self, slot: u32) -> u64 {
        let mut total = 0;
        self.each(slot, |_, count, _| total += count);
        total
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(cells: &IntervalTable, slot: u32) -> Vec<(u32, u64, f64)> {
        let mut found = Vec::new();
        cells.each(slot, |interval, count, value| found.push((interval, count, value)));
        found
    }

    #[test]
    fn cells_add_up_apart() {
        let mut cells = IntervalTable::new(Fold::Max, 100, 1000);
        cells.fold(&[0, 2, 2, 2], &[99, 0, 33, 33], &[1.0, 2.0, 5.0, -3.0]);
        assert_eq!(of(&cells, 0), [(99, 1, 1.0)]);
        assert_eq!(of(&cells, 1), []);
        assert_eq!(of(&cells, 2), [(0, 1, 2.0), (33, 2, 5.0)]);
        assert_eq!(of(&cells, 9), []);
        assert_eq!(cells.slots(), 3);
        assert_eq!(cells.total(2), 3);
        assert!(!cells.full);
    }

    #[test]
    fn cells_of_a_removed_slot_serve_another() {
        let mut cells = IntervalTable::new(Fold::Max, 100, 64);
        cells.fold(&[0, 0], &[0, 99], &[5.0, 5.0]);
        cells.remove(0);
        cells.fold(&[1, 2], &[3, 0], &[-1.0, -2.0]);
        assert_eq!([0, 1, 2].map(|slot| of(&cells, slot)), [vec![], vec![(3, 1, -1.0)], vec![(0, 1, -2.0)]]);
        assert!(!cells.full);
    }

    #[test]
    fn memory_is_bounded() {
        let mut cells = IntervalTable::new(Fold::Count, 100, 64);
        cells.count(&[0, 1, 2, 0], &[0, 0, 0, 1]);
        assert!(cells.full);
        assert_eq!((cells.total(0), cells.total(1), cells.total(2)), (2, 1, 0));
        let mut cells = IntervalTable::new(Fold::Count, 1, 64);
        cells.count(&[DROPPED, 3], &[0, 0]);
        assert!(cells.full);
        assert_eq!(cells.total(3), 1);
    }
}
