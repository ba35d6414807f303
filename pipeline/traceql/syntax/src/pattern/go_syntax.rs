//! Translates regular expressions from the syntax of Go, which Tempo's users write, into that of the crate `regex`.
//! Owns: where the two differ. Does not own: errors. What is wrong in both is passed on, and the parser names it.

use regex_syntax::escape_into;

/// The pattern with the meaning that it has in Go, where:
/// - a brace that starts no repetition is a character;
/// - `\d`, `\s`, `\w` and `\b` know only ASCII;
/// - `\Q…\E` quotes, `\101` is octal, and `\<` is a character;
/// - classes neither nest nor have operators, and a `-` that makes no range is a character.
#[must_use]
pub fn from_go_syntax(pattern: &str) -> String {
    let mut translator = Translator { rest: pattern, out: String::with_capacity(pattern.len()) };
    while !translator.rest.is_empty() {
        translator.token();
    }
    translator.out
}

struct Translator<'a> {
    rest: &'a str,
    out: String,
}

impl<'a> Translator<'a> {
    /// Translates the next token outside of classes.
    fn token(&mut self) {
        match self.take(1) {
            "\\" if self.skip("Q") => escape_into(self.take_until(r"\E"), &mut self.out),
            "\\" if self.skip("b") => self.out.push_str(r"(?-u:\b)"),
            "\\" if self.skip("B") => self.out.push_str(r"(?-u:\B)"),
            "\\" => self.escape(),
            "[" => self.class(),
            "{" if !is_repetition(self.rest) => self.out.push_str(r"\{"),
            other => self.out.push_str(other),
        }
    }

    /// Translates what follows a `[`. A `]` in the first place is a character.
    fn class(&mut self) {
        let start = if self.skip("^") { "[^" } else { "[" };
        self.out.push_str(start);
        while !self.rest.is_empty() {
            if let Some(length) = named_class_length(self.rest) {
                self.copy(length);
            } else {
                let is_set = starts_with_set(self.rest);
                self.class_item();
                if !is_set && self.rest.starts_with('-') && !self.rest.starts_with("-]") {
                    self.copy(1);
                    // No range ends with a set: the parser refuses it as it is written.
                    if starts_with_set(self.rest) { self.copy(2) } else { self.class_item() }
                }
            }
            if self.rest.starts_with(']') {
                return self.copy(1);
            }
        }
    }

    fn class_item(&mut self) {
        match self.take(1) {
            "\\" => self.escape(),
            other => escape_into(other, &mut self.out),
        }
    }

    /// Translates what follows a backslash.
    fn escape(&mut self) {
        let octal = self.rest.bytes().take(3).take_while(|digit| (b'0'..=b'7').contains(digit)).count();
        // Another single digit would be a backreference.
        if octal > 1 || self.rest.starts_with('0') {
            let code = self.take(octal).bytes().fold(0, |code, digit| code * 8 + u32::from(digit - b'0'));
            return self.out.push_str(&format!(r"\x{{{code:x}}}"));
        }
        match self.take(1) {
            "d" => self.out.push_str("[0-9]"),
            "D" => self.out.push_str("[^0-9]"),
            "s" => self.out.push_str(r"[\t\n\f\r\x20]"),
            "S" => self.out.push_str(r"[^\t\n\f\r\x20]"),
            "w" => self.out.push_str("[0-9A-Za-z_]"),
            "W" => self.out.push_str("[^0-9A-Za-z_]"),
            angle @ ("<" | ">") => self.out.push_str(angle),
            letter @ ("p" | "P") if self.skip("{^") => {
                self.out.push_str(if letter == "p" { r"\P{" } else { r"\p{" });
                self.copy_through_brace();
            }
            letter => {
                self.out.extend(["\\", letter]);
                match letter {
                    "p" | "P" | "x" | "u" | "U" if self.rest.starts_with('{') => self.copy_through_brace(),
                    "p" | "P" => self.copy(1),
                    "x" => self.copy(2),
                    _ => {}
                }
            }
        }
    }

    /// Takes up to this many characters.
    fn take(&mut self, characters: usize) -> &'a str {
        let end = self.rest.char_indices().nth(characters).map_or(self.rest.len(), |(at, _)| at);
        let taken;
        (taken, self.rest) = self.rest.split_at(end);
        taken
    }

    /// Takes all before `end`, and skips that; without it, takes the rest.
    fn take_until(&mut self, end: &str) -> &'a str {
        let taken;
        (taken, self.rest) = self.rest.split_once(end).unwrap_or((self.rest, ""));
        taken
    }

    fn skip(&mut self, start: &str) -> bool {
        self.rest.strip_prefix(start).map(|rest| self.rest = rest).is_some()
    }

    fn copy(&mut self, characters: usize) {
        let taken = self.take(characters);
        self.out.push_str(taken);
    }

    fn copy_through_brace(&mut self) {
        self.copy(self.rest.chars().take_while(|c| *c != '}').count() + 1);
    }
}

/// Whether a `{` before this text starts `{2}`, `{2,}` or `{2,5}`.
fn is_repetition(text: &str) -> bool {
    let is_digit = |c: char| c.is_ascii_digit();
    let rest = text.trim_start_matches(is_digit);
    rest.len() < text.len()
        && rest.strip_prefix(',').unwrap_or(rest).trim_start_matches(is_digit).starts_with('}')
}

/// The length of a class such as `[:alpha:]` at the start of the text.
fn named_class_length(text: &str) -> Option<usize> {
    let rest = text.strip_prefix("[:")?.trim_start_matches(|c: char| c == '^' || c.is_ascii_lowercase());
    Some(text.len() - rest.strip_prefix(":]")?.len())
}

/// Whether the text starts with an escape that stands for several characters.
fn starts_with_set(text: &str) -> bool {
    text.strip_prefix('\\').is_some_and(|rest| rest.starts_with(|letter| "dDsSwWpP".contains(letter)))
}
