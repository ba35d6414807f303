//! The table of intrinsics: the properties that are built into the language.
//! Owns: their spellings, scopes, types and columns. Parsing, validation, plans and lookups of tags follow from these.
//! Does not own: computing a value that is not stored as it is (vivace-traceql-evaluation).

use vivace_model::schema;

/// Declares [`Intrinsic`] and [`TABLE`] from the same rows.
macro_rules! intrinsics {
    ($($(#[$doc:meta])*
        $variant:ident $scope:ident $(($reach:ident))? $type:ident [$($column:ident),*] $($name:literal)+;
    )*) => {
        /// Built-in properties. `duration` and `span:duration` are the same.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum Intrinsic {
            $(#[doc = concat!($("`", $name, "`. "),+)] $(#[$doc])* $variant,)*
        }

        /// In the order of the variants.
        const TABLE: &[Definition] = &[$(Definition {
            intrinsic: Intrinsic::$variant,
            scope: IntrinsicScope::$scope $((Reach::$reach))?,
            value_type: IntrinsicType::$type,
            columns: &[$(schema::$column),*],
            names: &[$($name),+],
        }),*];
    };
}

intrinsics! {
    // Variant             scope type        columns             spellings; the first is printed
    Duration               Span  Duration    [DURATION_NANOS]    "duration" "span:duration";
    Name                   Span  Text        [NAME]              "name" "span:name";
    Kind                   Span  Kind        [KIND]              "kind" "span:kind";
    Status                 Span  Status      [STATUS_CODE]       "status" "span:status";
    StatusMessage          Span  TextOrEmpty [STATUS_MESSAGE]    "statusMessage" "span:statusMessage";
    SpanId                 Span  SpanId      [SPAN_ID]           "span:id";
    /// Nil for a root.
    ParentId               Span  SpanId      [PARENT_SPAN_ID]    "span:parentID";
    /// Unix nanoseconds.
    StartTime              Span  Int         [START_TIME]        "span:startTime";
    /// Unix nanoseconds.
    EndTime                Span  Int         [START_TIME, DURATION_NANOS] "span:endTime";
    /// The minute since 1970 in which a long span ends; nil for the others. Incidents of long spans go by it.
    EndMinute              Span  Int         [START_TIME, DURATION_NANOS] "span:endMinute";
    /// The same for the hour.
    EndHour                Span  Int         [START_TIME, DURATION_NANOS] "span:endHour";
    ChildCount             Tree  Int         [NESTED_SET_LEFT, NESTED_SET_PARENT] "span:childCount";
    /// The time in which it waited for no other span.
    SelfTime               Outline Duration  []                  "span:selfTime";
    /// The time in which the trace waited for the span itself.
    CriticalTime           Outline Duration  []                  "span:criticalTime";
    /// Whether work enters a service with it.
    Request                Role(Instance) Bool []                 "span:request";
    /// Whether it is a probe, or part of one.
    HealthCheck            Role(Instance) Bool []                 "span:healthCheck";
    /// Whether it lasts as long as a connection.
    Connection             Role(Instance) Bool []                 "span:connection";
    /// Its name without ids, with its route or its job's class. A request has that of its unit of work.
    Operation              Role(Instance) Text []                 "span:operation";
    /// `ok`, `refused` or `failed`.
    Outcome                Role(Instance) Text []                 "span:outcome";
    /// `database`, `queue`, `receive`, `remote`, or nil.
    Call                   Role(Instance) Text []                 "span:call";
    /// The database or broker that it calls, or nil.
    PeerSystem             Role(Span)    Text []                 "span:peerSystem";
    /// The host that it calls, or nil.
    Peer                   Role(Span)    Text []                 "span:peer";
    /// The queue or topic to which it sends messages, or from which it takes them; or nil.
    Queue                  Role(Span)    Text []                 "span:queue";
    /// Whether it is a request for a message that has been delivered before.
    Redelivery             Role(Instance) Bool []                 "span:redelivery";
    /// The service that answered it, or nil.
    Callee                 Role(Trace)   Text []                 "span:callee";
    /// The namespace of that service, or nil.
    CalleeNamespace        Role(Trace)   Text []                 "span:calleeNamespace";
    /// Whether a failure began here.
    Origin                 Role(Trace)   Bool []                 "span:origin";
    /// Whether it is an origin whose request succeeded all the same.
    Healed                 Role(Trace)   Bool []                 "span:healed";
    /// Whether it consumes several messages. Only the detector asks for it.
    Batch                  Role(Span)    Bool []                 "span:batch";
    /// About how long its message waited, if it continues a trace. Only the detector asks for it.
    WaitSeconds            Role(Trace)   Int  []                 "span:waitSeconds";
    /// As the span states it by itself. Only rewritten queries have it.
    OwnOperation           Role(Span)    Text []                 "span:ownOperation";
    /// As the span states it by itself. Only rewritten queries have it.
    OwnOutcome             Role(Span)    Text []                 "span:ownOutcome";
    TraceId                Span  TraceId     [TRACE_ID]          "trace:id";
    TraceDuration          Trace Duration    [START_TIME, DURATION_NANOS] "traceDuration" "trace:duration";
    RootName               Root  TextOrEmpty [ROOT_SPAN_NAME]    "rootName" "trace:rootName";
    RootServiceName        Root  TextOrEmpty [ROOT_SERVICE_NAME] "rootServiceName" "trace:rootService";
    NestedSetLeft          Tree  Int         [NESTED_SET_LEFT]   "nestedSetLeft";
    NestedSetRight         Tree  Int         [NESTED_SET_RIGHT]  "nestedSetRight";
    /// -1 for a root.
    NestedSetParent        Tree  Int         [NESTED_SET_PARENT] "nestedSetParent";
    EventName              Event Text        [EVENTS]            "event:name";
    EventTimeSinceStart    Event Duration    [EVENTS, START_TIME] "event:timeSinceStart";
    LinkTraceId            Link  TraceId     [LINKS]             "link:traceID";
    LinkSpanId             Link  SpanId      [LINKS]             "link:spanID";
    InstrumentationName    Span  TextOrEmpty [SCOPE_NAME]        "instrumentation:name";
    InstrumentationVersion Span  TextOrEmpty [SCOPE_VERSION]     "instrumentation:version";
    /// It parses, but validation rejects it.
    Parent                 Span  Nil         []                  "parent";
}

/// A row of the table.
struct Definition {
    intrinsic: Intrinsic,
    scope: IntrinsicScope,
    value_type: IntrinsicType,
    columns: &'static [&'static str],
    names: &'static [&'static str],
}

/// What the value of an intrinsic comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IntrinsicScope {
    /// The span alone.
    Span,
    /// Each event of the span.
    Event,
    /// Each link of the span.
    Link,
    /// The root span of its trace.
    Root,
    /// All spans of its trace.
    Trace,
    /// Its place in the tree of its trace.
    Tree,
    /// The outline of its trace, which depends on the times, kinds, statuses, names and services of all its spans.
    Outline,
    /// Its role in its trace.
    Role(Reach),
}

/// The spans that a part of the role depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    /// The span alone.
    Span,
    /// The spans of its trace that are in the same instance of its service.
    Instance,
    /// Also those of other instances.
    Trace,
}

/// The type of an intrinsic, and of its column if it is stored as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IntrinsicType {
    /// True or false.
    Bool,
    /// Text; a dictionary that has nulls only if the intrinsic is optional.
    Text,
    /// Text that is empty if it was not sent; a dictionary with nulls.
    TextOrEmpty,
    /// An integer; 32 bits with a sign, unless it is a time.
    Int,
    /// Nanoseconds; 64 bits with a sign.
    Duration,
    /// A status; OTLP's number.
    Status,
    /// A kind; OTLP's number.
    Kind,
    /// 16 hex digits; 8 bytes.
    SpanId,
    /// 32 hex digits; 16 bytes.
    TraceId,
    /// No value.
    Nil,
}

impl Intrinsic {
    /// The parts of the role.
    pub const ROLES: [Self; 16] = [
        Self::Request,
        Self::HealthCheck,
        Self::Connection,
        Self::Operation,
        Self::Outcome,
        Self::Call,
        Self::PeerSystem,
        Self::Peer,
        Self::Queue,
        Self::Redelivery,
        Self::Callee,
        Self::CalleeNamespace,
        Self::Origin,
        Self::Healed,
        Self::Batch,
        Self::WaitSeconds,
    ];

    /// Finds an intrinsic by any spelling.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        TABLE.iter().find(|row| row.names.contains(&name)).map(|row| row.intrinsic)
    }

    /// All spellings of those that have a value.
    pub fn spellings() -> impl Iterator<Item = &'static str> {
        let is_offered = |row: &&Definition| {
            !matches!(
                row.intrinsic,
                Self::Parent
                    | Self::Batch
                    | Self::WaitSeconds
                    | Self::OwnOperation
                    | Self::OwnOutcome
                    | Self::EndMinute
                    | Self::EndHour
            )
        };
        TABLE.iter().filter(is_offered).flat_map(|row| row.names).copied()
    }

    /// The spellings that are listed as tags, sorted. Numbers of the tree, times and roles are not listed.
    #[must_use]
    pub fn tag_names() -> Vec<&'static str> {
        let unlisted = [Self::Parent, Self::StartTime, Self::EndTime, Self::EndMinute, Self::EndHour];
        let listed = TABLE.iter().filter(|row| {
            row.scope != IntrinsicScope::Tree
                && !row.intrinsic.is_derived()
                && !unlisted.contains(&row.intrinsic)
        });
        let mut names: Vec<_> = listed.flat_map(|row| row.names).copied().collect();
        names.sort_unstable();
        names
    }

    /// The name that is printed.
    #[must_use]
    pub const fn name(self) -> &'static str {
        TABLE[self as usize].names[0]
    }

    /// What its value comes from.
    #[must_use]
    pub const fn scope(self) -> IntrinsicScope {
        TABLE[self as usize].scope
    }

    /// The type of its value.
    #[must_use]
    pub const fn value_type(self) -> IntrinsicType {
        TABLE[self as usize].value_type
    }

    /// None unless it is a part of the role.
    #[must_use]
    pub const fn role_reach(self) -> Option<Reach> {
        if let IntrinsicScope::Role(reach) = self.scope() { Some(reach) } else { None }
    }

    /// Whether it is added to a batch as a column with its name, before it is read.
    pub const fn is_derived(self) -> bool {
        matches!(self.scope(), IntrinsicScope::Outline | IntrinsicScope::Role(_))
    }

    /// The columns that it is read or computed from, unless it is derived.
    pub const fn columns(self) -> &'static [&'static str] {
        TABLE[self as usize].columns
    }

    /// Whether its value depends on other spans, so that it differs between a fragment and the full trace.
    pub const fn needs_trace(self) -> bool {
        !self.is_of_records()
            && !matches!(self.scope(), IntrinsicScope::Span | IntrinsicScope::Role(Reach::Span))
    }

    /// Whether it is a property of events or links.
    #[must_use]
    pub const fn is_of_records(self) -> bool {
        matches!(self.scope(), IntrinsicScope::Event | IntrinsicScope::Link)
    }

    /// Whether a span may have no value. A stored one has none if its first column is null.
    #[must_use]
    pub const fn is_optional(self) -> bool {
        self.is_of_records()
            || matches!(
                self,
                Self::ParentId
                    | Self::Call
                    | Self::PeerSystem
                    | Self::Peer
                    | Self::Callee
                    | Self::CalleeNamespace
                    | Self::Queue
                    | Self::WaitSeconds
                    | Self::EndMinute
                    | Self::EndHour
            )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ast::{Attribute, Target};

    /// Clients get this list. The tests of the web UI read it here.
    const TAG_NAMES: [&str; 25] = [
        "duration",
        "event:name",
        "event:timeSinceStart",
        "instrumentation:name",
        "instrumentation:version",
        "kind",
        "link:spanID",
        "link:traceID",
        "name",
        "rootName",
        "rootServiceName",
        "span:duration",
        "span:id",
        "span:kind",
        "span:name",
        "span:parentID",
        "span:status",
        "span:statusMessage",
        "status",
        "statusMessage",
        "trace:duration",
        "trace:id",
        "trace:rootName",
        "trace:rootService",
        "traceDuration",
    ];

    #[test]
    fn names_are_found_in_both_directions() {
        for row in TABLE {
            assert_eq!(Intrinsic::from_name(row.intrinsic.name()), Some(row.intrinsic));
            for name in row.names {
                assert_eq!(
                    Attribute::parse(name).unwrap().target,
                    Target::Intrinsic(row.intrinsic),
                    "{name}"
                );
            }
        }
        assert_eq!(Intrinsic::tag_names(), TAG_NAMES);
    }
}
