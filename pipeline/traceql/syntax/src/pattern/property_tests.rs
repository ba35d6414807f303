//! Compares patterns with the regex engine, which gets them with an anchor at each end.

use arrow::array::StringArray;
use proptest::prelude::*;
use proptest::sample::select;

use super::Pattern;
use super::go_syntax::from_go_syntax;

/// Most have `.*` at an end. The Kelvin sign is a `k` if case is ignored.
fn pattern() -> impl Strategy<Value = String> {
    let any_text = select(&["", ".*", ".*", ".*", "(.*)", ".*?", ".+", "(?-s:.*)", "^", "$"][..]);
    let atom = select(
        &["a", "ab", "k", "é", "\n", "(ab|bb)", "(a|)", "[ab]", "b?", ".*", r"\b", r"\B", "(?m:^)"][..],
    );

    let middle = prop::collection::vec(atom, 0..3).prop_map(|atoms| atoms.concat());
    let branch =
        (any_text.clone(), middle, any_text).prop_map(|(start, middle, end)| format!("{start}{middle}{end}"));

    let flags = select(&["", "", "(?i)", "(?-s)"][..]);
    (flags, prop::collection::vec(branch, 1..3))
        .prop_map(|(flags, branches)| flags.to_owned() + &branches.join("|"))
}

proptest! {
    #[test]
    fn a_pattern_means_what_the_anchored_regex_does(
        pattern in pattern(),
        texts in prop::collection::vec("[abAk\u{212a}é\n]{0,5}", 1..40),
    ) {
        let expected = regex::Regex::new(&format!(r"(?s)\A(?:{})\z", from_go_syntax(&pattern))).unwrap();
        let pattern = Pattern::new(&pattern).unwrap();

        // A slice does not begin with the bytes of its array.
        let array = StringArray::from(texts.clone()).slice(1, texts.len() - 1);
        let candidates = pattern.candidates(&array);

        for (position, text) in texts[1..].iter().enumerate() {
            let matches = expected.is_match(text);
            prop_assert_eq!(pattern.is_match(text), matches, "{:?}", text);
            prop_assert!(!matches || candidates.contains(&position), "{:?} is no candidate", text);
        }
    }
}

#[test]
fn only_strings_in_which_the_word_begins_are_candidates() {
    let texts = StringArray::from(vec!["", "a word", "other", "wo", "rd", "", "wordword", ""]);
    assert_eq!(Pattern::new(".*word.*").unwrap().candidates(&texts), [1, 3, 6]);
}

#[test]
fn no_match_lies_within_a_character() {
    assert!(!Pattern::new(r".*\B.*").unwrap().is_match("aéa"));
}
