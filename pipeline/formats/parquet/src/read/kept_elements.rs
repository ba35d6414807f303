//! Keeps only those elements of lists whose text passes a test. The values of the others are never copied out of their
//! dictionaries, and these are often far larger than the text: a stack trace beside its key.

use std::fmt;

use arrow::array::{Array, AsArray, UInt32Array};

use super::Decoded;
use crate::column::Column;

/// A predicate on strings.
pub type TextTest<'a> = &'a (dyn Fn(&str) -> bool + Sync);

/// Which elements of lists are decoded.
#[derive(Clone, Copy)]
pub(super) struct ElementFilter<'a> {
    /// Members of lists that are texts; at most one of each list.
    pub(super) leaves: &'a [usize],
    pub(super) test: TextTest<'a>,
}

impl fmt::Debug for ElementFilter<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ElementFilter").field("leaves", &self.leaves).finish_non_exhaustive()
    }
}

impl ElementFilter<'_> {
    /// The elements that pass, ascending.
    pub(super) fn passing(&self, texts: &Column) -> Decoded<UInt32Array> {
        let passes = |texts: &dyn Array| -> Decoded<Vec<bool>> {
            let texts = texts.as_string_opt::<i32>().ok_or("elements are chosen by what is no text")?;
            Ok(texts.iter().map(|text| text.is_some_and(self.test)).collect())
        };
        let mut kept = Vec::new();
        match texts {
            Column::Array(texts) => {
                kept.extend((0..).zip(passes(texts)?).filter_map(|(at, is)| is.then_some(at)))
            }
            Column::Encoded(texts) => {
                let passes = passes(texts.values())?;
                texts.each(|at, number| kept.extend(passes[number as usize].then_some(at as u32)));
            }
        }
        Ok(kept.into())
    }
}

/// Changes the offsets of lists, which ascend, to those among the kept elements.
pub(super) fn renumber(offsets: &mut [i32], kept: &UInt32Array) {
    let (kept, mut before) = (kept.values(), 0);
    for offset in offsets {
        before += kept[before..].iter().take_while(|element| element.cast_signed() < *offset).count();
        *offset = before as i32;
    }
}
