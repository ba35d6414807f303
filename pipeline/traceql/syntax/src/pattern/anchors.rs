//! Turns a pattern for the full text into one that is searched in the text: `word` becomes `^word$`, and `.*word.*`
//! becomes `word`. The engine finds the latter by a substring search, while it takes `^.*word.*$` through every byte.
//! Guarantee: the result is found in exactly the strings that the pattern matches in full.

use regex_syntax::hir::{Class, ClassUnicodeRange, Hir, HirKind, Look};

/// An end of a pattern.
#[derive(Clone, Copy, Debug)]
enum Side {
    Start,
    End,
}

impl Side {
    fn anchor(self, pattern: Hir) -> Hir {
        match self {
            Self::Start => Hir::concat(vec![Hir::look(Look::Start), pattern]),
            Self::End => Hir::concat(vec![pattern, Hir::look(Look::End)]),
        }
    }

    /// The parts of a concatenation without the `^` or `$` on this side, which a match of the full text implies.
    fn without_anchor(self, parts: &[Hir]) -> &[Hir] {
        match (self, parts) {
            (Self::Start, [first, rest @ ..]) if *first.kind() == HirKind::Look(Look::Start) => rest,
            (Self::End, [rest @ .., last]) if *last.kind() == HirKind::Look(Look::End) => rest,
            _ => parts,
        }
    }
}

/// The pattern with an anchor at each end, or without the `.*` that is there.
pub(super) fn for_search(pattern: Hir) -> Hir {
    let searched = anchored(anchored(pattern.clone(), Side::Start), Side::End);

    // `\B` also holds between the bytes of a character, where no `.*` ends.
    let may_split_character = searched.properties().minimum_len().is_none_or(|length| length == 0)
        && pattern.properties().look_set().contains_word();
    if may_split_character {
        return Side::End.anchor(Side::Start.anchor(pattern));
    }
    searched
}

fn anchored(pattern: Hir, side: Side) -> Hir {
    without_any_text(&pattern, side).unwrap_or_else(|| side.anchor(pattern))
}

/// The pattern without the `.*` on this side; none if there is none. Alternatives that have none get an anchor.
fn without_any_text(pattern: &Hir, side: Side) -> Option<Hir> {
    match pattern.kind() {
        HirKind::Repetition(repetition) => {
            let is_any_text = repetition.min == 0 && repetition.max.is_none() && is_dot(&repetition.sub);
            is_any_text.then(Hir::empty)
        }
        HirKind::Capture(capture) => without_any_text(&capture.sub, side),
        HirKind::Concat(parts) => {
            // A concatenation has at least two parts, so one is left.
            let parts = side.without_anchor(parts);
            let outermost = match side {
                Side::Start => 0,
                Side::End => parts.len() - 1,
            };
            let open = without_any_text(&parts[outermost], side)?;

            let mut parts = parts.to_vec();
            parts[outermost] = open;
            Some(Hir::concat(parts))
        }
        HirKind::Alternation(branches) => {
            let opened: Vec<_> = branches.iter().map(|branch| without_any_text(branch, side)).collect();
            if opened.iter().all(Option::is_none) {
                return None;
            }

            let branches = branches.iter().zip(opened);
            let branches = branches.map(|(branch, open)| open.unwrap_or_else(|| side.anchor(branch.clone())));
            Some(Hir::alternation(branches.collect()))
        }
        HirKind::Empty | HirKind::Literal(_) | HirKind::Class(_) | HirKind::Look(_) => None,
    }
}

/// Whether it matches every character. After `(?-s)`, a dot does not match a line break.
fn is_dot(pattern: &Hir) -> bool {
    let HirKind::Class(Class::Unicode(class)) = pattern.kind() else { return false };
    class.ranges() == [ClassUnicodeRange::new('\0', char::MAX)]
}

#[cfg(test)]
mod tests {
    use regex_syntax::parse;

    use super::*;

    #[test]
    fn any_text_at_an_end_replaces_the_anchor() {
        for (pattern, searched) in [
            ("word", "^word$"),
            (".*word.*", "word"),
            ("^.*word.*$", "word"),
            ("^(.*word.*)$", "word"),
            ("(?m)^.*word.*$", "^(?m:^).*word.*(?m:$)$"),
            ("word.*", "^word"),
            ("(.*?word)", "word$"),
            ("(?i).*word.*", "(?i)word"),
            (".*(?:one|two).*", "one|two"),
            (".*one.*|.*two.*", "one|two"),
            (".*one|two", "(?:one|^two)$"),
            ("one|two", "^(?:one|two)$"),
            ("(?-s).*word.+", "(?-s)^.*word.+$"),
        ] {
            let parsed = |pattern: &str| parse(&format!("(?s){pattern}")).unwrap();
            assert_eq!(for_search(parsed(pattern)), parsed(searched), "{pattern}");
        }
    }
}
