//! What is known of an attribute without any span: its names in results, and which spans its value depends on.

use vivace_model::indexed_keys;
use vivace_model::schema::AttributeScope;

use super::{Attribute, Intrinsic, IntrinsicScope, IntrinsicType, Target};

impl Attribute {
    /// The name of the attribute in results: its key without the scope, or the intrinsic as written.
    #[must_use]
    pub fn answer_key(&self) -> &str {
        match &self.target {
            Target::Intrinsic(_) => &self.written,
            _ if !self.is_own() => &self.written,
            Target::Scoped(_, key) | Target::Event(key) | Target::Link(key) | Target::Unscoped(key) => key,
        }
    }

    /// Its name under the hint `columns`. Unlike [`Self::answer_key`], it tells `span.a` from `resource.a`.
    #[must_use]
    pub fn column_key(&self) -> String {
        format!("select({self})")
    }

    /// Whether the value depends on other spans of the trace. All others are properties of the span alone.
    #[must_use]
    pub const fn needs_trace(&self) -> bool {
        !self.is_own() || matches!(self.target, Target::Intrinsic(intrinsic) if intrinsic.needs_trace())
    }

    /// The field of the role that it is, if any.
    #[must_use]
    pub const fn role(&self) -> Option<Intrinsic> {
        match self.target {
            Target::Intrinsic(field) if field.role_reach().is_some() => Some(field),
            _ => None,
        }
    }

    /// Whether they differ at most in their spelling.
    #[must_use]
    pub fn is_same_as(&self, other: &Self) -> bool {
        self.of == other.of && self.target == other.target
    }

    /// Its position among attributes, in whatever spelling.
    #[must_use]
    pub fn position_in(&self, attributes: &[Self]) -> Option<usize> {
        attributes.iter().position(|other| other.is_same_as(self))
    }

    /// Whether it tells what other spans contain. Their times, services and places do not count. Nor do roles,
    /// which a hint keeps from hidden spans.
    #[must_use]
    pub fn reveals_other_spans(&self) -> bool {
        match self.target {
            _ if !self.is_own() => true,
            // Of the root, only the service is known to all: `rootName` is hidden, and so is any new intrinsic.
            Target::Intrinsic(Intrinsic::RootServiceName) => false,
            Target::Intrinsic(intrinsic) => {
                matches!(intrinsic.scope(), IntrinsicScope::Root | IntrinsicScope::Outline)
            }
            Target::Scoped(..) | Target::Event(_) | Target::Link(_) | Target::Unscoped(_) => false,
        }
    }
}

impl Target {
    /// The attribute under which lookups of tags list this one: `span.a.*.b` for `span.a.7.b`.
    #[must_use]
    pub fn with_common_name(&self) -> Self {
        let common = |key: &str| indexed_keys::common_name(key).into();
        match self {
            Self::Scoped(AttributeScope::Span, key) => Self::Scoped(AttributeScope::Span, common(key)),
            Self::Event(key) => Self::Event(common(key)),
            Self::Link(key) => Self::Link(common(key)),
            Self::Scoped(..) | Self::Intrinsic(_) | Self::Unscoped(_) => self.clone(),
        }
    }

    /// Whether it is text that every span has, be it empty.
    #[must_use]
    pub fn always_text(&self) -> bool {
        match self {
            Self::Intrinsic(intrinsic) => intrinsic.value_type() == IntrinsicType::TextOrEmpty,
            Self::Scoped(AttributeScope::Resource, key) => **key == *"service.name",
            Self::Scoped(..) | Self::Event(_) | Self::Link(_) | Self::Unscoped(_) => false,
        }
    }
}
