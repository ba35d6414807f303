//! Constructors for trees, so that programs build queries without pasting text together.
//! Guarantee: a string stays a string, whatever characters it contains.

use vivace_model::schema::AttributeScope;

use super::{
    Attribute, BinaryOp, Body, FieldExpr, Intrinsic, Kind, Literal, Pipeline, Query, Relation, Relative,
    SpansetExpr, SpansetOp, Stage, Status, Target,
};

/// A longer chain of operands is halved, which keeps the tree shallow.
const CHAIN_MAX: usize = 32;

impl Attribute {
    /// The key of an attribute of events that is computed, and not stored: the name of the last event that logs an
    /// error. Errors are grouped by it, because a label cannot choose an event. It is not meant for conditions.
    pub const LOGGED_ERROR: &str = "vivace.logged_error";

    /// `span.key`
    #[must_use]
    pub fn span(key: &str) -> Self {
        Self::new(Target::Scoped(AttributeScope::Span, key.into()))
    }

    /// `resource.key`
    #[must_use]
    pub fn resource(key: &str) -> Self {
        Self::new(Target::Scoped(AttributeScope::Resource, key.into()))
    }

    /// `resource.service.name`
    #[must_use]
    pub fn service() -> Self {
        Self::resource("service.name")
    }

    /// `parent.resource.service.name`
    #[must_use]
    pub fn parent_service() -> Self {
        Self::service().of_parent()
    }

    /// The same attribute of a span's parent.
    #[must_use]
    pub fn of_parent(self) -> Self {
        self.of_relative(Relative::Parent)
    }

    /// The same attribute of the root of a span's trace.
    #[must_use]
    pub fn of_root(self) -> Self {
        self.of_relative(Relative::Root)
    }

    /// The same attribute of the span itself.
    #[must_use]
    pub fn own(&self) -> Self {
        Self::new(self.target.clone())
    }
}

/// An operand of a filter: an attribute, an intrinsic, a constant or an expression.
pub trait Field {
    /// The operand as a tree.
    fn expr(&self) -> FieldExpr;

    /// `self op right`
    fn op(&self, op: BinaryOp, right: impl Field) -> FieldExpr {
        FieldExpr::Binary { op, left: Box::new(self.expr()), right: Box::new(right.expr()) }
    }

    /// `self = value`
    fn equals(&self, value: impl Field) -> FieldExpr {
        self.op(BinaryOp::Equal, value)
    }

    /// `self != nil`
    fn is_present(&self) -> FieldExpr {
        self.op(BinaryOp::NotEqual, Literal::Nil)
    }

    /// `self = nil`
    fn is_absent(&self) -> FieldExpr {
        self.equals(Literal::Nil)
    }
}

macro_rules! fields {
    ($($type:ty: |$it:ident| $expr:expr;)*) => {$(
        impl Field for $type {
            fn expr(&self) -> FieldExpr {
                let $it = self;
                $expr
            }
        }
    )*};
}

fields! {
    FieldExpr: |it| it.clone();
    Attribute: |it| FieldExpr::Attribute(it.clone());
    Intrinsic: |it| FieldExpr::Attribute((*it).into());
    Literal: |it| FieldExpr::Literal(it.clone());
    &str: |it| FieldExpr::Literal(Literal::Text((*it).into()));
    bool: |it| FieldExpr::Literal(Literal::Bool(*it));
    i64: |it| FieldExpr::Literal(Literal::Int(*it));
    Kind: |it| FieldExpr::Literal(Literal::Kind(*it));
    Status: |it| FieldExpr::Literal(Literal::Status(*it));
}

impl FieldExpr {
    /// `a && b && …`; `true` without conditions.
    pub fn all(conditions: impl IntoIterator<Item = Self>) -> Self {
        Self::chain(BinaryOp::And, conditions.into_iter().collect())
    }

    /// `a || b || …`; `false` without conditions.
    pub fn any(conditions: impl IntoIterator<Item = Self>) -> Self {
        Self::chain(BinaryOp::Or, conditions.into_iter().collect())
    }

    /// The condition that a span is the root of its trace.
    #[must_use]
    pub fn is_root() -> Self {
        Intrinsic::NestedSetParent.op(BinaryOp::Less, 0)
    }

    /// The nearest condition to `span:request` that needs no trace: a server, a consumer, or a root that is no client.
    #[must_use]
    pub fn is_request() -> Self {
        Self::any([
            Intrinsic::Kind.equals(Kind::Server),
            Intrinsic::Kind.equals(Kind::Consumer),
            Self::all([Self::is_root(), Intrinsic::Kind.op(BinaryOp::NotEqual, Kind::Client)]),
        ])
    }

    fn chain(op: BinaryOp, mut operands: Vec<Self>) -> Self {
        let join = |left, right| Self::Binary { op, left: Box::new(left), right: Box::new(right) };
        if operands.len() > CHAIN_MAX {
            let right = operands.split_off(operands.len() / 2);
            return join(Self::chain(op, operands), Self::chain(op, right));
        }
        operands.into_iter().reduce(join).unwrap_or(Self::Literal(Literal::Bool(op == BinaryOp::And)))
    }
}

impl Pipeline {
    /// `{ a && b && … }`; all spans without conditions.
    pub fn filter(conditions: impl IntoIterator<Item = FieldExpr>) -> Self {
        Self { stages: vec![Stage::Spansets(SpansetExpr::Filter(FieldExpr::all(conditions)))] }
    }

    /// Its condition, if it is a single filter.
    #[must_use]
    pub fn as_filter(&self) -> Option<&FieldExpr> {
        match &self.stages[..] {
            [Stage::Spansets(SpansetExpr::Filter(condition))] => Some(condition),
            _ => None,
        }
    }

    /// Its spans that also meet a condition. A single filter stays one.
    #[must_use]
    pub fn and(self, condition: FieldExpr) -> Self {
        match self.as_filter().filter(|own| **own != FieldExpr::all([])) {
            Some(own) => Self::filter([own.clone(), condition]),
            None => self.then(&Self::filter([condition])),
        }
    }

    /// `self | next`
    #[must_use]
    pub fn then(&self, next: &Self) -> Self {
        if *self == Self::filter([]) {
            return next.clone();
        }
        Self { stages: self.stages.iter().cloned().chain([Stage::Spansets(next.operand())]).collect() }
    }

    /// `(self) op (right)`
    #[must_use]
    pub fn join(&self, op: SpansetOp, right: &Self) -> Self {
        let (left, right) = (Box::new(self.operand()), Box::new(right.operand()));
        Self { stages: vec![Stage::Spansets(SpansetExpr::Binary { op, left, right })] }
    }

    /// Its spans that are a child, a parent, … of one of `others`.
    #[must_use]
    pub fn that_are(&self, relation: Relation, others: &Self) -> Self {
        others.join(SpansetOp::Structural { relation, negated: false, union: false }, self)
    }

    /// Its spans that are a child, a parent, … of none of `others`.
    #[must_use]
    pub fn that_are_not(&self, relation: Relation, others: &Self) -> Self {
        others.join(SpansetOp::Structural { relation, negated: true, union: false }, self)
    }

    fn operand(&self) -> SpansetExpr {
        match &self.stages[..] {
            [Stage::Spansets(only)] => only.clone(),
            _ => SpansetExpr::Pipeline(Box::new(self.clone())),
        }
    }
}

impl From<Intrinsic> for Attribute {
    fn from(intrinsic: Intrinsic) -> Self {
        Self::new(Target::Intrinsic(intrinsic))
    }
}

impl From<Pipeline> for Query {
    fn from(spans: Pipeline) -> Self {
        Self { body: Body::Spans(spans), hints: Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_built_tree_is_the_one_that_its_text_parses_to() {
        let odd = Pipeline::filter([
            Attribute::span("a b").equals("\" }"),
            Attribute::parent_service().is_present(),
        ]);
        let long = Pipeline::filter([FieldExpr::any((0..1000).map(|it| Attribute::service().equals(it)))]);
        let nested = odd.then(&long).that_are_not(Relation::Ancestor, &odd.join(SpansetOp::Or, &odd));
        for query in [Pipeline::filter([]), odd, long, nested].map(Query::from) {
            assert_eq!(crate::parse(&query.to_string()).unwrap(), query);
        }
    }

    #[test]
    fn an_attribute_of_the_root_is_read_back_as_the_same() {
        for (own, written) in [
            (".customer.id", "root.customer.id"),
            ("span.a", "root.span.a"),
            ("name", "root.name"),
            (".name", "root..name"),
            (".span.a", "root..span.a"),
        ] {
            assert_eq!(Attribute::parse(own).unwrap().of_root(), Attribute::parse(written).unwrap());
        }
    }
}
