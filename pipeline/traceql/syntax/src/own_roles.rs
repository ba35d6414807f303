//! Rewrites a query for callers that see one span at a time, such as recording rules, and for masked lookups.
//! `span:operation` and `span:outcome` then are what the span says by itself, without its request's unit of work.

use crate::ast::{Attribute, Intrinsic, Query, Target, Visit};

impl Query {
    /// The query, in which operation and outcome depend on no other span. Labels keep their names.
    #[must_use]
    pub fn with_own_roles(mut self) -> Self {
        for attribute in self.attributes_mut() {
            attribute.target = attribute.clone().with_own_role().target;
        }
        self
    }
}

impl Attribute {
    /// The same for one attribute, which is then written as what it has become.
    #[must_use]
    pub fn with_own_role(self) -> Self {
        match self.target {
            Target::Intrinsic(Intrinsic::Operation) => {
                Self::from(Intrinsic::OwnOperation).of_relative(self.of)
            }
            Target::Intrinsic(Intrinsic::Outcome) => Self::from(Intrinsic::OwnOutcome).of_relative(self.of),
            _ => self,
        }
    }
}
