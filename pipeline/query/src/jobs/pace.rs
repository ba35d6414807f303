//! Paces a search for the newest traces, which may end early and should read little in vain.
//! Owns: how many of its jobs read blocks at the same time.

/// What a job costs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum JobLoad {
    /// It searches blocks.
    Blocks,
    /// Its results are cached.
    Cached,
    /// It searches recent data.
    Recent,
    /// It returns summaries.
    Summaries,
}

/// The running jobs of a search, and what the finished ones have found.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// The number of traces that the search looks for.
    limit: usize,
    /// The jobs that read blocks at first.
    first: usize,
    /// Running jobs, by their load.
    running: [usize; 4],
    /// Jobs that began to read blocks before recent data had answered.
    early: usize,
    /// Finished jobs that have read blocks.
    answered: usize,
    found: usize,
}

impl Pace {
    pub(super) fn new(limit: usize, first: usize) -> Self {
        Self { limit, first: first.max(1), ..Self::default() }
    }

    /// Counts a job as running, unless it has to wait.
    pub(super) fn try_begin(&mut self, load: JobLoad) -> bool {
        if load == JobLoad::Blocks {
            // Cached results and recent data may show that no block has to be read.
            let [reading, cached, recent, _] = self.running;
            if cached > 0 || reading >= self.slots() || (recent > 0 && self.early >= self.first) {
                return false;
            }
            self.early += usize::from(recent > 0);
        }
        self.running[load as usize] += 1;
        true
    }

    /// Counts the end of a job that has returned this many traces.
    pub(super) fn end(&mut self, load: JobLoad, traces: usize) {
        self.running[load as usize] -= 1;
        self.answered += usize::from(load == JobLoad::Blocks);
        self.found += if load == JobLoad::Summaries { 0 } else { traces };
    }

    /// One more with each answer. After the first round, at least as many as it takes to find enough traces at the
    /// rate so far.
    fn slots(&self) -> usize {
        let needed =
            if self.answered < self.first { 0 } else { self.limit * self.answered / (self.found + 1) };
        (self.first + self.answered).max(needed.saturating_sub(self.answered))
    }
}
