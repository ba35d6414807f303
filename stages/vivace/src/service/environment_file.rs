//! Reads and edits an `EnvironmentFile` of systemd. Comments and other lines stay as they are.

use anyhow::{Context, Result};

/// The lines of the file.
#[derive(Debug)]
pub(super) struct EnvironmentFile(Vec<String>);

impl EnvironmentFile {
    pub(super) fn new(text: &str) -> Self {
        Self(text.lines().map(str::to_owned).collect())
    }

    pub(super) fn text(&self) -> String {
        self.0.join("\n") + "\n"
    }

    /// Names and values, in the order of the file.
    pub(super) fn variables(&self) -> Result<Vec<(String, String)>> {
        let read = |(name, value): (&str, &str)| {
            let value = unquoted(value)
                .with_context(|| format!("write the value of {name} on one line, in one pair of quotes"))?;
            Ok((name.to_owned(), value))
        };
        self.0.iter().filter_map(|line| split(line)).map(read).collect()
    }

    /// Replaces or adds a variable. An empty value removes it.
    pub(super) fn set(&mut self, name: &str, value: &str) {
        let sets_it = |line: &String| split(line).is_some_and(|(other, _)| other == name);
        let place = self.0.iter().position(sets_it).unwrap_or(self.0.len());
        self.0.retain(|line| !sets_it(line));
        if value.contains([' ', '"', '\'', '\\']) {
            self.0.insert(place, format!("{name}=\"{}\"", value.replace('\\', r"\\").replace('"', "\\\"")));
        } else if !value.is_empty() {
            self.0.insert(place, format!("{name}={value}"));
        }
    }
}

/// Parses an argument `NAME=VALUE`.
pub(super) fn assignment(text: &str) -> Result<(String, String), &'static str> {
    let pair = split(text).filter(|_| !text.contains(char::is_control));
    pair.map(|(name, value)| (name.into(), value.into()))
        .ok_or("expected NAME=VALUE on one line, such as VIVACE_DISK_LIMIT=50GB")
}

fn split(line: &str) -> Option<(&str, &str)> {
    let (name, value) = line.split_once('=').map(|(name, value)| (name.trim(), value.trim()))?;
    (!name.is_empty() && name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_'))
        .then_some((name, value))
}

/// Unlike a shell, systemd keeps spaces and quotes within a value that does not begin with a quote.
fn unquoted(value: &str) -> Option<String> {
    if value.starts_with(['"', '\'']) {
        return shlex::split(value).filter(|words| words.len() == 1)?.pop();
    }
    let (mut letters, mut plain) = (value.chars(), String::new());
    while let Some(letter) = letters.next() {
        plain.push(if letter == '\\' { letters.next()? } else { letter });
    }
    Some(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edit_changes_only_its_variable() {
        let mut file = EnvironmentFile::new("#A=0\nA=1\nB = { a = \"b\" }\r\nA=2\nC='x y'\nD=4");
        let query = r#"{ name =~ "it's \d$" }"#;
        for (name, value) in [("A", "80%"), ("D", ""), ("E", query)] {
            file.set(name, value);
        }
        assert!(file.text().starts_with("#A=0\nA=80%\nB = {"));
        let expected = [("A", "80%"), ("B", "{ a = \"b\" }"), ("C", "x y"), ("E", query)];
        assert_eq!(file.variables().unwrap(), expected.map(|(name, value)| (name.into(), value.into())));
    }

    #[test]
    fn values_of_several_lines_are_refused() {
        for text in ["A=\"1\n2\"", "A=1\\\n2"] {
            assert!(EnvironmentFile::new(text).variables().is_err() && assignment(text).is_err());
        }
    }
}
