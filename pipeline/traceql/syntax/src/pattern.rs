//! Compiles the regular expressions of queries.
//! Owns: their dialect, their size limits, and compiling each of them once.
//! Does not own: where they may be used in a query.
//! Guarantee: a pattern takes at most [`SIZE_MAX`] bytes, and [`DFA_BYTES_MAX`] more for each thread that runs it.

mod anchors;
mod cache;
pub(crate) mod go_syntax;
#[cfg(test)]
mod property_tests;

use std::cell::RefCell;
use std::collections::HashSet;
use std::sync::Arc;
use std::thread::{self, ThreadId};

use arrow::array::{Array, StringArray};
use regex_automata::nfa::thompson::WhichCaptures;
use regex_automata::util::prefilter::Prefilter;
use regex_automata::{MatchKind, meta};
use regex_syntax::ParserBuilder;
use thread_local::ThreadLocal;

/// Bytes of a compiled pattern in one direction. Refuses bombs such as `(a{1000}){1000}`.
const SIZE_MAX: usize = 1 << 20;

/// Bytes of the DFA cache of a thread. Patterns run once for each value of a dictionary, so a larger cache would not
/// make them faster.
const DFA_BYTES_MAX: usize = 256 << 10;

/// Maximum nesting of groups.
const NESTING_MAX: u32 = 64;

/// Patterns in one query.
const PATTERNS_MAX: usize = 100;

/// Bytes of all patterns of a query, once compiled.
const QUERY_BYTES_MAX: usize = 32 << 20;

thread_local! {
    /// Cheaper than asking for it with each string.
    static THREAD: ThreadId = thread::current().id();
}

/// A compiled pattern. Clones share it.
#[derive(Clone, Debug)]
pub struct Pattern(Arc<Compiled>);

#[derive(Debug)]
struct Compiled {
    regex: meta::Regex,
    /// A regex lends its cache without locking only to the first thread that uses it, so each has a clone.
    clones: ThreadLocal<RefCell<(ThreadId, meta::Regex)>>,
    /// Finds the literals with which a match begins; none if there are no such literals, or too many.
    prefilter: Option<Prefilter>,
    bytes: usize,
}

impl Pattern {
    /// Compiles a pattern as `=~` means it: it matches the full text, and a dot matches line breaks too. Uses the
    /// cache.
    ///
    /// # Errors
    /// One line that says what is wrong with the pattern.
    pub fn new(pattern: &str) -> Result<Self, Arc<str>> {
        cache::PATTERNS.get(pattern, compile)
    }

    /// Whether it matches the full text.
    pub fn is_match(&self, text: &str) -> bool {
        let thread = THREAD.with(|thread| *thread);
        let new_clone = || (thread, self.0.regex.clone());

        let (owner, regex) = &mut *self.0.clones.get_or(|| RefCell::new(new_clone())).borrow_mut();
        // A new thread inherits the slot of one that has ended.
        if *owner != thread {
            (*owner, *regex) = new_clone();
        }
        regex.is_match(text)
    }

    /// The positions of the strings that may match, ascending. It searches the bytes of all strings at once.
    pub fn candidates(&self, texts: &StringArray) -> Vec<usize> {
        let Some(prefilter) = &self.0.prefilter else { return (0..texts.len()).collect() };
        let offset = |position: usize| texts.value_offsets()[position] as usize;
        let end = offset(texts.len());

        let mut candidates = Vec::new();
        let mut next = 0;
        while let Some(found) = prefilter.find(texts.value_data(), (offset(next)..end).into()) {
            while offset(next) <= found.start {
                next += 1;
            }
            candidates.push(next - 1);
        }
        candidates
    }

    /// The cost of matching a string, in units of work of a query. If a pattern is too large for
    /// the DFA cache, each byte goes through all of it.
    pub fn units(&self, text: &str) -> usize {
        8 + text.len().saturating_mul(self.0.bytes >> 14)
    }

    /// Bytes of memory, without the DFA caches of threads.
    fn bytes(&self) -> usize {
        self.0.bytes
    }
}

/// The budget for all patterns of a query.
#[derive(Debug, Default)]
pub(crate) struct PatternBudget {
    patterns: usize,
    /// Equal patterns count once.
    seen: HashSet<Arc<str>>,
    bytes: usize,
}

impl PatternBudget {
    /// Charges one more pattern.
    ///
    /// # Errors
    /// The query has too many patterns, or this one is invalid.
    pub(crate) fn take(&mut self, pattern: &Arc<str>) -> Result<(), PatternError> {
        self.patterns += 1;
        if self.patterns > PATTERNS_MAX {
            return Err(PatternError::TooMany(format!(
                "the query has more than {PATTERNS_MAX} regular expressions"
            )));
        }
        if self.bytes > QUERY_BYTES_MAX {
            return Err(Self::too_large());
        }
        if self.seen.contains(pattern) {
            return Ok(());
        }
        let compiled = Pattern::new(pattern).map_err(PatternError::Bad)?;
        self.seen.insert(Arc::clone(pattern));
        self.bytes = self.bytes.saturating_add(compiled.bytes());
        if self.bytes > QUERY_BYTES_MAX { Err(Self::too_large()) } else { Ok(()) }
    }

    fn too_large() -> PatternError {
        PatternError::TooMany(format!(
            "the regular expressions of the query take more than {} MiB once compiled: use fewer of them, or smaller repetitions",
            QUERY_BYTES_MAX >> 20
        ))
    }
}

/// Why a pattern is refused.
#[derive(Debug)]
pub(crate) enum PatternError {
    /// The pattern is invalid, or too large by itself.
    Bad(Arc<str>),
    /// All patterns of the query together are too large or too many.
    TooMany(String),
}

fn compile(pattern: &str) -> Result<Pattern, String> {
    let mut parser = ParserBuilder::new();
    parser.dot_matches_new_line(true).nest_limit(NESTING_MAX);
    let parsed = parser.build().parse(&go_syntax::from_go_syntax(pattern)).map_err(|error| {
        // The message shows the pattern on several lines; its last line says what is wrong.
        error.to_string().lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned()
    })?;
    let searched = anchors::for_search(parsed);

    let config = meta::Config::new()
        .which_captures(WhichCaptures::None)
        .nfa_size_limit(Some(SIZE_MAX))
        .hybrid_cache_capacity(DFA_BYTES_MAX);
    let regex =
        meta::Builder::new().configure(config).build_from_hir(&searched).map_err(|error| {
            match error.size_limit() {
                Some(_) => "it is too big".to_owned(),
                None => error.to_string(),
            }
        })?;

    let prefilter =
        Prefilter::from_hir_prefix(MatchKind::LeftmostFirst, &searched).filter(Prefilter::is_fast);
    let bytes = regex.memory_usage() + prefilter.as_ref().map_or(0, Prefilter::memory_usage);
    Ok(Pattern(Arc::new(Compiled { regex, clones: ThreadLocal::new(), prefilter, bytes })))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(pattern: &str, text: &str) -> bool {
        Pattern::new(pattern).unwrap().is_match(text)
    }

    #[test]
    fn patterns_are_of_the_whole_text() {
        let pattern = Pattern::new("a|b.c").unwrap();
        assert!(pattern.is_match("a") && pattern.is_match("b\nc"));
        assert!(!pattern.is_match("aa") && !pattern.is_match("a\n") && !pattern.is_match("xa"));
        assert!(matches("", "") && !matches("", "a"));
        assert!(matches("(?i)ABC", "abc") && matches("(?-s)a.c", "abc") && !matches("(?-s)a.c", "a\nc"));
        assert!(matches("^a$", "a") && matches("é+", "éé"));
    }

    #[test]
    fn patterns_have_the_syntax_of_go() {
        for (pattern, matching, other) in [
            ("GET /users/{id}", "GET /users/{id}", "GET /users/7"),
            ("{a{2}b{1,}c{0,1}d{,2}{}{", "{aabbd{,2}{}{", "{aabbdd{}{"),
            (r"[\w-.]+", "web-1.eu", "ü"),
            (r"\Qa.[b\E+\Q*", "a.[bb*", "ax[b*"),
            ("[[]a]", "[a]", "a"),
            ("[]a&&b~~-]+", "]&~-", "c"),
            ("[^]+--]", "a", ","),
            (r"[a-c-e\x41-\x{43}\pN-z]+", "b-eB٣z", "d"),
            (r"[[:alpha:]-9][^\D]\W\S", "-1ü\u{a0}", "a٣üa"),
            (r"é\ba\Bb\s?", "éab", "éab\u{a0}"),
            (r"\p{Greek}\p{^Greek}\P{^Greek}", "αaα", "ααα"),
            (r"\<\101\0\>\{1}", "<A\0>{1}", "A"),
        ] {
            assert!(matches(pattern, matching) && !matches(pattern, other), "{pattern}");
        }
        for wrong in ["[a", "[]", "[a-", "a\\", r"(a)\1", r"\p{L", "[z-a]", r"[a-\d]", "{2}", r"\xé"] {
            assert!(Pattern::new(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn what_is_no_pattern_or_a_bomb_is_refused() {
        let refused = |pattern: &str| Pattern::new(pattern).map(drop).unwrap_err();
        assert_eq!(&*refused("a)(b"), "unopened group");
        assert_eq!(&*refused("(a{1000}){1000}"), "it is too big");
        refused(&"(".repeat(1_000));
        refused(&format!("{}a{}", "(".repeat(1_000), ")".repeat(1_000)));
        assert!(Pattern::new(r"^Timeout after [0-9]+ at (?:[0-9]{1,3}\.){3}[0-9]{1,3}$").is_ok());
    }

    #[test]
    fn a_pattern_is_compiled_once() {
        let (first, again) = (Pattern::new("once (a|b)+").unwrap(), Pattern::new("once (a|b)+").unwrap());
        assert!(Arc::ptr_eq(&first.0, &again.0));
    }

    #[test]
    fn patterns_of_a_query_have_a_budget_of_bytes() {
        let mut budget = PatternBudget::default();
        let large = |number: usize| Arc::from(format!("(u|.){{0,800}}{number}"));
        let equal: Arc<str> = large(0);
        for _ in 0..50 {
            assert!(budget.take(&equal).is_ok(), "the same pattern counts once");
        }
        let refused = (1..50).find_map(|number| budget.take(&large(number)).err());
        let Some(PatternError::TooMany(text)) = refused else { panic!("all fit: {budget:?}") };
        assert!(text.contains("more than 32 MiB once compiled"), "{text}");
        assert!(budget.bytes < QUERY_BYTES_MAX + 4 * SIZE_MAX, "{} bytes", budget.bytes);
        assert!(budget.take(&Arc::from("x")).is_err(), "nothing is compiled for a query that is refused");
    }
}
