//! The syntax tree of a TraceQL query.
//! Owns: the nodes and their names. Does not own: parsing (`parse`), which trees are valid (`validate`), their meaning
//! (vivace-traceql-evaluation).

mod attribute;
mod build;
mod function;
mod inspect;
mod intrinsic;
mod unit;
mod visit;

use std::sync::Arc;

use vivace_model::named_enum;
use vivace_model::schema::AttributeScope;

pub use self::build::Field;
pub use self::function::{MetricsFunction, SimpleFunction};
pub use self::intrinsic::{Intrinsic, IntrinsicScope, IntrinsicType, Reach};
pub use self::unit::{Unit, Units};
pub use self::visit::{TreeNode, TreeNodeMut, Visit};

/// Tempo's names of the hint that asks for a sample. Here all of them sample traces.
pub const SAMPLE_HINTS: [&str; 3] = ["sample", "trace_sample", "span_sample"];
/// The hint with which a mask reaches queriers, so that roles depend only on the spans that match it.
pub const VISIBLE_HINT: &str = "visible";

/// A query: what it selects and how it should be run.
#[derive(Clone, Debug, PartialEq)]
pub struct Query {
    /// The body of the query.
    pub body: Body,
    /// `with(key = value, …)`, in order. Unknown ones are kept and have no effect.
    pub hints: Vec<(String, Literal)>,
}

impl Query {
    /// Whether it has the hint `buckets="tempo"`: quantiles from buckets between powers of two.
    #[must_use]
    pub fn wants_tempo_quantiles(&self) -> bool {
        self.hints.iter().any(|(name, value)| name == "buckets" && value.plain() == "tempo")
    }

    /// Whether it has the hint `slowest=true`, for clients such as Grafana that cannot send an order.
    #[must_use]
    pub fn asks_for_slowest(&self) -> bool {
        self.hints.iter().any(|(name, value)| name == "slowest" && matches!(value, Literal::Bool(true)))
    }

    /// The hint `extrapolate`: whether a sampled span counts for all that it stands for.
    #[must_use]
    pub fn extrapolates(&self) -> Option<bool> {
        self.hints.iter().rev().find_map(|(name, value)| match value {
            Literal::Bool(value) if name == "extrapolate" => Some(*value),
            _ => None,
        })
    }

    /// Adds the hint `sample=true`. A sample that the query names itself stays.
    pub fn allow_estimates(&mut self) {
        if self.hints.iter().all(|(name, _)| !SAMPLE_HINTS.contains(&name.as_str())) {
            self.hints.push(("sample".to_owned(), Literal::Bool(true)));
        }
    }

    /// The query for all spans that meet the filter; none: for all spans.
    #[must_use]
    pub fn of_filter(filter: Option<FieldExpr>) -> Self {
        let filter = filter.unwrap_or(FieldExpr::Literal(Literal::Bool(true)));
        let stages = vec![Stage::Spansets(SpansetExpr::Filter(filter))];
        Self { body: Body::Spans(Pipeline { stages }), hints: Vec::new() }
    }
}

/// What a query returns.
#[derive(Clone, Debug, PartialEq)]
pub enum Body {
    /// Spansets.
    Spans(Pipeline),
    /// Series.
    Metrics(MetricsExpr),
}

/// Stages, each of which turns spansets into spansets: `a | b | c`. Never empty.
#[derive(Clone, Debug, PartialEq)]
pub struct Pipeline {
    /// From first to last.
    pub stages: Vec<Stage>,
}

/// One stage of a pipeline.
#[derive(Clone, Debug, PartialEq)]
pub enum Stage {
    /// `{ … }` and operators between them.
    Spansets(SpansetExpr),
    /// `count() > 2`: keeps spansets for which the comparison holds.
    ScalarFilter {
        /// A comparison.
        op: BinaryOp,
        /// Left side.
        left: ScalarExpr,
        /// Right side.
        right: ScalarExpr,
    },
    /// `by(expr)`: splits each spanset by the value.
    By(FieldExpr),
    /// `coalesce()`: all spansets of a trace become one.
    Coalesce,
    /// `select(a, b)`: adds attributes to the answer.
    Select(Vec<Attribute>),
}

/// Spansets of one trace.
#[derive(Clone, Debug, PartialEq)]
pub enum SpansetExpr {
    /// `{ expr }`; `{ }` is `{ true }`.
    Filter(FieldExpr),
    /// An operator between two sides.
    Binary {
        /// The operator.
        op: SpansetOp,
        /// Left side.
        left: Box<Self>,
        /// Right side.
        right: Box<Self>,
    },
    /// `( pipeline )` as an operand.
    Pipeline(Box<Pipeline>),
}

/// An operator between spansets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SpansetOp {
    /// `&&`: if both sides have spans in the trace, the spans of both.
    And,
    /// `||`: the spans of both sides.
    Or,
    /// `>`, `>>`, `<`, `<<`, `~`, negated (`!>`) or as a union (`&>`). Without union the result is spans of the right
    /// side.
    Structural {
        /// Which relation.
        relation: Relation,
        /// `!`: spans of the right side without such a relative on the left side.
        negated: bool,
        /// `&`: the related spans of both sides.
        union: bool,
    },
}

/// The relation of the right span to the left span.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Relation {
    /// `>`: right is a child of left.
    Child,
    /// `<`: right is the parent of left.
    Parent,
    /// `>>`: right is a descendant of left.
    Descendant,
    /// `<<`: right is an ancestor of left.
    Ancestor,
    /// `~`: another child of the same parent.
    Sibling,
}

/// An expression over one span.
#[derive(Clone, Debug, PartialEq)]
pub enum FieldExpr {
    /// A constant.
    Literal(Literal),
    /// A property of the span.
    Attribute(Attribute),
    /// `!a`.
    Not(Box<Self>),
    /// `-a`.
    Negate(Box<Self>),
    /// Two operands.
    Binary {
        /// Operator.
        op: BinaryOp,
        /// Left operand.
        left: Box<Self>,
        /// Right operand.
        right: Box<Self>,
    },
}

/// Operators between values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[allow(missing_docs, reason = "their names say it")]
pub enum BinaryOp {
    And,
    Or,
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Matches,
    NotMatches,
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulo,
    Power,
}

/// A constant.
#[derive(Clone, Debug, PartialEq)]
pub enum Literal {
    /// `nil`: no value.
    Nil,
    /// `true`, `false`.
    Bool(bool),
    /// An integer.
    Int(i64),
    /// A number with a fraction or exponent.
    Float(f64),
    /// Text.
    Text(Arc<str>),
    /// Nanoseconds.
    Duration(i64),
    /// `ok`, `error`, `unset`.
    Status(Status),
    /// `server`, `client`, ….
    Kind(Kind),
}

named_enum! {
    /// Status of a span, in the order of OTLP's numbers.
    #[derive(PartialOrd, Ord)]
    #[allow(missing_docs, reason = "their names say it")]
    #[repr(u8)]
    pub enum Status {
        Unset = "unset",
        Ok = "ok",
        Error = "error",
    }
}

named_enum! {
    /// Kind of a span, in the order of OTLP's numbers.
    #[derive(PartialOrd, Ord)]
    #[allow(missing_docs, reason = "their names say it")]
    #[repr(u8)]
    pub enum Kind {
        Unspecified = "unspecified",
        Internal = "internal",
        Server = "server",
        Client = "client",
        Producer = "producer",
        Consumer = "consumer",
    }
}

/// A property of a span, as it was written.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Attribute {
    /// The span that has it.
    pub of: Relative,
    /// Which property.
    pub target: Target,
    /// The text in the query, without surrounding blanks. It names labels and returned attributes.
    pub written: Arc<str>,
}

/// The span from which a property is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Relative {
    /// The span itself.
    Own,
    /// Its parent: `parent.span.foo`, `parent.foo`, `parent.duration`.
    Parent,
    /// The earliest root of its trace, which may be the span itself: `root.span.foo`, `root.foo`, `root.duration`.
    Root,
}

impl Relative {
    /// What comes before the name of a property.
    #[must_use]
    pub const fn prefix(self) -> &'static str {
        match self {
            Self::Own => "",
            Self::Parent => "parent.",
            Self::Root => "root.",
        }
    }
}

impl Attribute {
    /// Whether it is a property of the span itself.
    #[must_use]
    pub const fn is_own(&self) -> bool {
        matches!(self.of, Relative::Own)
    }

    /// Whether its values are known to be nanoseconds.
    #[must_use]
    pub fn is_duration(&self) -> bool {
        self.target.intrinsic_type() == Some(IntrinsicType::Duration)
    }
}

/// Which property of a span.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Target {
    /// Built in.
    Intrinsic(Intrinsic),
    /// `resource.x`, `span.x`, `instrumentation.x`.
    Scoped(AttributeScope, Arc<str>),
    /// `event.x`: of any event of the span.
    Event(Arc<str>),
    /// `link.x`: of any link of the span.
    Link(Arc<str>),
    /// `.x`: of the first of span, resource, event, link and instrumentation that has it.
    Unscoped(Arc<str>),
}

impl Target {
    /// The type of an intrinsic; none for attributes, which may have any.
    pub const fn intrinsic_type(&self) -> Option<IntrinsicType> {
        match self {
            Self::Intrinsic(intrinsic) => Some(intrinsic.value_type()),
            Self::Scoped(..) | Self::Event(_) | Self::Link(_) | Self::Unscoped(_) => None,
        }
    }
}

/// A number of a spanset.
#[derive(Clone, Debug, PartialEq)]
pub enum ScalarExpr {
    /// A constant.
    Literal(Literal),
    /// `count()`, `avg(duration)`, ….
    Aggregate(Aggregate, Option<FieldExpr>),
    /// Arithmetic.
    Binary {
        /// Operator.
        op: BinaryOp,
        /// Left operand.
        left: Box<Self>,
        /// Right operand.
        right: Box<Self>,
    },
    /// `({ … } | count())`: a number of the spans that a nested pipeline selects in the trace.
    Pipeline(Box<Pipeline>, Box<Self>),
}

named_enum! {
    /// Aggregates of a spanset. All but `Count` have a field.
    #[allow(missing_docs, reason = "their names say it")]
    pub enum Aggregate {
        Count = "count",
        Sum = "sum",
        Min = "min",
        Max = "max",
        Avg = "avg",
    }
}

/// Series.
#[derive(Clone, Debug, PartialEq)]
pub enum MetricsExpr {
    /// A function over the spans that a pipeline selects.
    Pipeline {
        /// Selects the spans.
        spans: Pipeline,
        /// The function.
        function: MetricsFunction,
        /// `by(a, b)`; empty without.
        by: Vec<Attribute>,
    },
    /// A second stage on series: `… | topk(3)`.
    Stage {
        /// The series.
        input: Box<Self>,
        /// The stage.
        stage: SecondStage,
    },
    /// A number in math.
    Number(Literal),
    /// `(a) + (b)`.
    Binary {
        /// An arithmetic operator.
        op: BinaryOp,
        /// Left operand.
        left: Box<Self>,
        /// Right operand.
        right: Box<Self>,
    },
}

impl MetricsExpr {
    /// Whether its function is `compare()`.
    #[must_use]
    pub const fn is_comparison(&self) -> bool {
        matches!(self, Self::Pipeline { function: MetricsFunction::Compare { .. }, .. })
    }

    /// Spells the fields in `by()` as Tempo names their labels: `name` for `span:name`. Returns whether any changed.
    pub fn use_tempo_labels(&mut self) -> bool {
        let mut changed = false;
        self.visit_mut(|node| {
            let TreeNodeMut::Metrics(Self::Pipeline { by, .. }) = node else { return };
            for attribute in by {
                if let (Target::Intrinsic(field), Relative::Own) = (&attribute.target, attribute.of) {
                    changed |= *attribute.written != *field.name();
                    attribute.written = field.name().into();
                }
            }
        });
        changed
    }
}

/// Second stages of metrics.
#[derive(Clone, Debug, PartialEq)]
pub enum SecondStage {
    /// `topk(n)`.
    TopK(usize),
    /// `bottomk(n)`.
    BottomK(usize),
    /// `> 10`.
    Filter(BinaryOp, Literal),
}
