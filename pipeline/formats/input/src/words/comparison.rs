//! Comparisons among words, such as `user_id=17`, `kind:SERVER` and `route=/cart*`.

use vivace_traceql::ast::{
    Attribute, BinaryOp, Field, FieldExpr, Intrinsic, IntrinsicType, Kind, Literal, Relative, Status, Target,
};

use super::conditions::{has_failed, in_order};
use super::known::Names;
use super::matching::{abbreviated, attribute_like, closest, key, services_for};
use super::syntax::{duration, literals, unquoted};

/// The operator with this symbol; `==` is `=`.
pub(super) fn operator(symbol: &str) -> Option<BinaryOp> {
    Some(match symbol {
        "=" | "==" => BinaryOp::Equal,
        "!=" => BinaryOp::NotEqual,
        "<" => BinaryOp::Less,
        "<=" => BinaryOp::LessOrEqual,
        ">" => BinaryOp::Greater,
        ">=" => BinaryOp::GreaterOrEqual,
        "=~" => BinaryOp::Matches,
        "!~" => BinaryOp::NotMatches,
        _ => return None,
    })
}

/// A value that does not suit its intrinsic stays a string, so that the search refuses it with advice.
pub(super) fn comparison(name: &str, op: BinaryOp, value: &str, names: &Names<'_>) -> FieldExpr {
    // Jaeger and Zipkin mark failures so.
    let is_error_tag = name.eq_ignore_ascii_case("error") && unquoted(value).eq_ignore_ascii_case("true");
    if is_error_tag && op == BinaryOp::Equal {
        return has_failed();
    }

    let attributes = attributes_for(name, names);
    FieldExpr::any(attributes.iter().map(|attribute| compare(attribute, op, value, names)))
}

/// `root.cause` is a key of its own, unless spans have only the key `cause`.
fn means_root(attribute: &Attribute, names: &Names<'_>) -> bool {
    let is_known = |sought: &str| names.attributes().iter().any(|known| key(known) == sought);
    is_known(key(&attribute.own())) && !is_known(&attribute.written) && !names.may_lack_attributes()
}

/// The attribute that was probably meant. If spans may also have the one that was written, that counts, too.
fn attributes_for(name: &str, names: &Names<'_>) -> Vec<Attribute> {
    let parsed = Attribute::parse(name).ok().filter(|parsed| !matches!(parsed.target, Target::Intrinsic(_)));
    let parsed = parsed.filter(|parsed| parsed.of != Relative::Root || means_root(parsed, names));
    let written = parsed.unwrap_or_else(|| Attribute::new(Target::Unscoped(name.into())));
    let Some(meant) = attribute_like(name, names) else { return vec![written] };

    // Services of one system may follow different versions of the conventions.
    let abbreviated = abbreviated(name, names);
    if abbreviated.contains(&meant) {
        return abbreviated;
    }

    // A plain word, such as `kind` or `service`, means what all spans have.
    if meant == written || !name.contains(['.', '_']) {
        return vec![meant];
    }

    let is_unscoped = matches!(written.target, Target::Unscoped(_));
    let is_another = |known: &Attribute| *known != meant && is_unscoped && key(known) == key(&written);
    if !names.may_lack_attributes() && !names.attributes().iter().any(is_another) {
        return vec![meant];
    }

    let covers_meant = is_unscoped && key(&meant) == key(&written) && meant != Attribute::service();
    if covers_meant { vec![written] } else { vec![meant, written] }
}

fn compare(attribute: &Attribute, op: BinaryOp, value: &str, names: &Names<'_>) -> FieldExpr {
    let text = unquoted(value);
    let value_type = match attribute.target {
        Target::Intrinsic(intrinsic) => Some(intrinsic.value_type()),
        _ => None,
    };

    let constant = match value_type {
        Some(IntrinsicType::Status) => {
            closest(&text, &Status::ALL, |status| status.name()).copied().map(Literal::Status)
        }
        Some(IntrinsicType::Kind) => {
            closest(&text, &Kind::ALL, |kind| kind.name()).copied().map(Literal::Kind)
        }
        Some(IntrinsicType::Duration) => duration(&text),
        Some(IntrinsicType::Bool) => text.parse().map(Literal::Bool).ok(),
        Some(IntrinsicType::Int) => text.parse().map(Literal::Int).ok(),
        _ if matches!(op, BinaryOp::Equal | BinaryOp::NotEqual) => {
            return equality(attribute, op, value, names);
        }
        _ if op.is_ordering() => literals(value).into_iter().next(),
        _ => None,
    };
    attribute.op(op, constant.unwrap_or_else(|| Literal::Text(text.into())))
}

/// `op` is `=` or `!=`.
fn equality(attribute: &Attribute, op: BinaryOp, value: &str, names: &Names<'_>) -> FieldExpr {
    let text = unquoted(value);
    if value == "nil" {
        return attribute.op(op, Literal::Nil);
    }
    if text == value && value.contains('*') {
        let matches = if op == BinaryOp::Equal { BinaryOp::Matches } else { BinaryOp::NotMatches };
        return attribute.op(matches, in_order(value.split('*')).as_str());
    }

    let spellings = known_spellings(attribute, &text, names);
    if !spellings.is_empty() {
        let each = spellings.iter().map(|spelling| attribute.op(op, spelling.as_str()));
        return if op == BinaryOp::Equal { FieldExpr::any(each) } else { FieldExpr::all(each) };
    }
    if matches!(attribute.target, Target::Intrinsic(_)) {
        return attribute.op(op, text.as_str());
    }

    // A value is unequal only to values of its own type, so these are alternatives for `!=`, too.
    FieldExpr::any(literals(value).into_iter().map(|literal| attribute.op(op, literal)))
}

/// The services or names of spans that a value stands for.
fn known_spellings(attribute: &Attribute, text: &str, names: &Names<'_>) -> Vec<String> {
    if *attribute == Attribute::service() {
        return services_for(text, names);
    }
    if attribute.target != Target::Intrinsic(Intrinsic::Name) {
        return Vec::new();
    }

    let lower_case = text.to_lowercase();
    let equal = names.values(&Intrinsic::Name.into()).iter().filter(|name| name.lower_case == lower_case);
    equal.map(|name| name.text.clone()).collect()
}
