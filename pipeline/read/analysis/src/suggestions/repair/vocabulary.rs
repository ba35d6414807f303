//! The names and values that the words of a query may stand for.

use std::sync::Arc;

use crate::suggestions::names::Names;
use crate::suggestions::values::Values;

/// What the spans of the caller have. The other modules of `repair` add the methods that read tokens with it.
#[derive(Debug)]
pub(in crate::suggestions) struct Vocabulary {
    pub(in crate::suggestions) names: Arc<Names>,
    pub(in crate::suggestions) services: Values,
    pub(in crate::suggestions) operations: Values,
}
