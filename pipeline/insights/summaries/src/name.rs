//! Values of attributes that name something: a service, a host, a session.

use std::collections::HashSet;

use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr};

/// Names of different types differ, even if they read alike.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Name {
    /// As people read it.
    pub text: String,
    value: LabelKey,
}

/// The names that an answer has used so far.
#[derive(Debug, Default)]
pub struct UniqueNames(HashSet<String>);

impl Name {
    /// The name that a value stands for.
    pub fn of(value: &LabelKey) -> Self {
        Self { text: value.literal().plain().into_owned(), value: value.clone() }
    }

    /// The name that a string stands for.
    pub fn of_text(text: &str) -> Self {
        Self::of(&LabelKey::Text(text.into()))
    }

    /// Its value, with its type.
    pub const fn label(&self) -> &LabelKey {
        &self.value
    }

    /// The condition that an attribute has this value.
    pub fn is_in(&self, attribute: &Attribute) -> FieldExpr {
        attribute.equals(self.value.literal())
    }
}

impl UniqueNames {
    /// The name if it is still free, otherwise `name (kind)`, `name (kind 2)`, ….
    pub fn give(&mut self, name: &str, kind: &str) -> String {
        let mut unique = name.to_owned();
        let mut collisions = 0;
        while !self.0.insert(unique.clone()) {
            collisions += 1;
            unique = match collisions {
                1 => format!("{name} ({kind})"),
                _ => format!("{name} ({kind} {collisions})"),
            };
        }
        unique
    }
}
