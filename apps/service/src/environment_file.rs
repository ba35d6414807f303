//! Reads and edits an `EnvironmentFile` as systemd does. Comments and other lines stay as they are.
//! Owns: finding the lines that systemd skips without a word, or that do not set what they seem to.

use anyhow::{Context, Result, ensure};

use crate::variable_names::{SettingNames, is_read};

/// What systemd trims. A no-break space, as web pages have them, is part of a name.
const BLANKS: [char; 2] = [' ', '\t'];
const BYTE_ORDER_MARK: char = '\u{feff}';

/// The lines of the file. Those of a value that spans several count as one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EnvironmentFile(Vec<String>);

impl EnvironmentFile {
    pub(crate) fn new(text: &str) -> Self {
        // For systemd, a carriage return alone ends a line, too.
        let lines: Vec<_> = text.lines().flat_map(|line| line.split('\r')).collect();

        let mut joined = Vec::new();
        let mut rest = &lines[..];
        while !rest.is_empty() {
            let (first, others) = rest.split_at(lines_of_first_value(rest));
            joined.push(first.join("\n"));
            rest = others;
        }
        Self(joined)
    }

    pub(crate) fn text(&self) -> String {
        self.0.join("\n") + "\n"
    }

    /// Names and values, in the order of the file.
    pub(crate) fn variables(&self) -> Result<Vec<(String, String)>> {
        ensure!(!self.text().contains('\0'), "it has NUL bytes, so systemd ignores it: save it as UTF-8");

        let read = |(name, written): (&str, &str)| Ok((name.to_owned(), read_value(name, written)?));
        self.0.iter().filter_map(|line| split(line)).map(read).collect()
    }

    /// The value of one variable, whatever mistakes other lines have.
    pub(crate) fn value(&self, name: &str) -> Result<Option<String>> {
        let last = self.0.iter().filter_map(|line| split(line)).rfind(|(other, _)| *other == name);
        last.map(|(_, written)| read_value(name, written)).transpose()
    }

    /// Replaces or adds a variable, also where a line only tries to set it. An empty value removes it.
    pub(crate) fn set(&mut self, name: &str, value: &str) {
        let is_replaced = |line: &String| match split(line) {
            Some((other, _)) if is_read(other) => other == name,
            _ => intended_name(line).is_some_and(|other| other.eq_ignore_ascii_case(name)),
        };
        let place = self.0.iter().position(is_replaced).unwrap_or(self.0.len());
        self.0.retain(|line| !is_replaced(line));

        if value.contains([' ', '"', '\'', '\\']) {
            self.0.insert(place, format!("{name}=\"{}\"", value.replace('\\', r"\\").replace('"', "\\\"")));
        } else if !value.is_empty() {
            self.0.insert(place, format!("{name}={value}"));
        }
        if self.continues_comment(place) {
            self.0.insert(place, String::new());
        }
    }

    /// A sentence for each line that does not set what it seems to. None has a value, which may be a secret.
    pub(crate) fn mistakes(&self, settings: &SettingNames) -> Vec<String> {
        let describe = |index: usize| {
            Some(format!("line {} {}", self.line_number(index), self.mistake(index, settings)?))
        };
        (0..self.0.len()).filter_map(describe).collect()
    }

    fn mistake(&self, index: usize, settings: &SettingNames) -> Option<String> {
        let line = &self.0[index];
        if is_comment(line) {
            return None;
        }
        let Some((name, value)) = split(line) else {
            return Some(format!("sets nothing: {}", why_skipped(line, settings)));
        };

        if !is_read(name) {
            let advice = settings.meant_by(name).map(|setting| format!(". Did you mean {setting}?"));
            return Some(format!("sets nothing: {name} is no setting{}", advice.unwrap_or_default()));
        }

        let last = self.0.iter().rposition(|later| split(later).is_some_and(|(other, _)| other == name))?;
        if split(&self.0[last]) != Some((name, value)) {
            return Some(format!("sets nothing: line {} sets {name} again", self.line_number(last)));
        }

        if self.continues_comment(index) {
            return Some(format!(
                "may not set {name}: before systemd 254, a backslash continues the comment above it"
            ));
        }

        let has_more = value.contains(" #") || value.contains("\t#") || value.contains(" VIVACE_");
        let is_quoted = value.starts_with(['"', '\'']) && value.ends_with(['"', '\'']);
        (has_more && !is_quoted)
            .then(|| format!("has more than a value: all the rest of the line is part of {name}"))
    }

    fn line_number(&self, index: usize) -> usize {
        let lines_before: usize = self.0[..index].iter().map(|line| line.split('\n').count()).sum();
        lines_before + 1
    }

    fn continues_comment(&self, index: usize) -> bool {
        self.0[..index].last().is_some_and(|line| is_comment(line) && line.ends_with('\\'))
    }
}

/// Parses an argument `NAME=VALUE`.
pub(crate) fn assignment(text: &str) -> Result<(String, String), &'static str> {
    let pair = split(text).filter(|_| !text.contains(char::is_control));
    pair.map(|(name, value)| (name.into(), value.into()))
        .ok_or("expected NAME=VALUE on one line, such as VIVACE_DISK_LIMIT=50GB")
}

/// How many lines the first one and its value have. A value that never ends, or only beyond another setting, lacks a
/// quote. It gets one line, so that replacing it removes nothing else.
fn lines_of_first_value(lines: &[&str]) -> usize {
    let Some((_, start)) = lines[0].split_once('=').filter(|_| !is_comment(lines[0])) else { return 1 };
    let mut written = start.to_owned();
    let mut count = 1;

    while unquoted(&written).is_none() {
        let is_setting = |line: &str| split(line).is_some_and(|(name, _)| is_read(name));
        let Some(next) = lines.get(count).filter(|next| !is_setting(next)) else { return 1 };

        written.push('\n');
        written.push_str(next);
        count += 1;
    }
    count
}

fn read_value(name: &str, written: &str) -> Result<String> {
    unquoted(written).with_context(|| {
        format!("the value of {name} does not end: close its quote, or remove its last backslash")
    })
}

fn is_comment(line: &str) -> bool {
    let line = line.trim_start_matches(BYTE_ORDER_MARK).trim();
    line.is_empty() || line.starts_with(['#', ';'])
}

/// The name and the written value of a line that systemd accepts.
fn split(line: &str) -> Option<(&str, &str)> {
    let (name, value) = line.split_once('=')?;
    let name = name.trim_matches(BLANKS);

    let is_valid = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_');
    is_valid.then(|| (name, value.trim_matches(BLANKS)))
}

/// The name that a person would read in a line, whatever systemd makes of it.
fn intended_name(line: &str) -> Option<&str> {
    if is_comment(line) {
        return None;
    }
    let mut words = line.split(|letter: char| !letter.is_ascii_alphanumeric() && !"_-.".contains(letter));
    words.find(|word| !["", "-", "export", "set", "Environment"].contains(word))
}

fn why_skipped(line: &str, settings: &SettingNames) -> String {
    let reason = if line.starts_with(BYTE_ORDER_MARK) {
        "it begins with an invisible byte order mark"
    } else if line.split_whitespace().next() == Some("export") {
        "systemd does not know `export`"
    } else if line.split('=').next().is_some_and(|name| !name.is_ascii()) {
        "its name has a character outside of ASCII, which may be invisible"
    } else {
        "it is no assignment"
    };

    let name = intended_name(line)
        .and_then(|name| if is_read(name) { Some(name.to_owned()) } else { settings.meant_by(name) });
    format!("{reason}. Write {}=VALUE", name.as_deref().unwrap_or("NAME"))
}

/// The value that systemd reads; `None` if it goes on in the next line. Unlike a shell, systemd keeps the spaces and
/// quotes within unquoted text.
fn unquoted(written: &str) -> Option<String> {
    let mut value = String::new();
    let mut letters = written.chars();
    let mut is_plain = false;

    while let Some(letter) = letters.next() {
        match letter {
            ' ' | '\t' if !is_plain => {}
            '"' | '\'' if !is_plain => read_quoted(&mut letters, letter, &mut value)?,
            '\\' => {
                is_plain = true;
                value.extend(Some(letters.next()?).filter(|escaped| *escaped != '\n'));
            }
            _ => {
                is_plain = true;
                value.push(letter);
            }
        }
    }
    Some(value)
}

fn read_quoted(letters: &mut impl Iterator<Item = char>, quote: char, value: &mut String) -> Option<()> {
    loop {
        match letters.next()? {
            letter if letter == quote => return Some(()),
            '\\' if quote == '"' => {
                let escaped = letters.next()?;
                if escaped == '\n' {
                    continue;
                }
                if !"\"\\`$".contains(escaped) {
                    value.push('\\');
                }
                value.push(escaped);
            }
            letter => value.push(letter),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAME: &str = "VIVACE_COMPACTOR_RETENTION";

    fn mistakes(file: &EnvironmentFile) -> String {
        file.mistakes(&SettingNames::of_manual()).join("\n")
    }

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
    fn a_value_of_several_lines_is_read_and_removed_as_one() {
        for (written, value) in [
            ("'{\n \"type\": \"x\"\n\n# a=b\n}'", "{\n \"type\": \"x\"\n\n# a=b\n}"),
            ("\"1\\\"\n2\\\n3\"", "1\"\n23"),
            ("1\\\n2", "12"),
        ] {
            let mut file = EnvironmentFile::new(&format!("# it='s\nGOOGLE_KEY={written}\nexport TZ=UTC\n"));
            assert_eq!(file.variables().unwrap(), [("GOOGLE_KEY".into(), value.into())]);
            assert!(
                mistakes(&file).starts_with(&format!("line {} sets nothing", written.lines().count() + 2))
            );
            assert!(assignment(&format!("GOOGLE_KEY={written}")).is_err());

            file.set("GOOGLE_KEY", "");
            assert_eq!(file.text(), "# it='s\nexport TZ=UTC\n");
        }
    }

    #[test]
    fn a_missing_quote_takes_no_other_setting_with_it() {
        for rest in [format!("{NAME}=90d\n"), format!("{NAME}=90d\nTZ=UTC'\n")] {
            let mut file = EnvironmentFile::new(&format!("AWS_REGION='north\n{rest}"));
            assert!(file.variables().unwrap_err().to_string().contains("AWS_REGION does not end"));
            assert_eq!(file.value(NAME).unwrap().as_deref(), Some("90d"));

            file.set("AWS_REGION", "");
            assert_eq!(file.text(), rest);
        }
    }

    #[test]
    fn a_line_that_sets_nothing_is_named_and_setting_its_variable_replaces_it() {
        for (line, reason) in [
            (format!("export {NAME}=90d"), "`export`"),
            (format!("{NAME}: 90d"), "no assignment"),
            (format!("{NAME} 90d"), "no assignment"),
            (format!("- {NAME}=90d"), "no assignment"),
            (format!("\"{NAME}=90d\""), "no assignment"),
            (format!("{}=90d", NAME.to_lowercase()), "is no setting"),
            (format!("\u{feff}{NAME}=90d"), "byte order mark"),
            (format!("{NAME}\u{a0}=90d"), "outside of ASCII"),
            (format!("Environment={NAME}=90d"), "is no setting"),
            (format!("{NAME}=90d\n{NAME}=7d"), "line 2 sets"),
        ] {
            let mut file = EnvironmentFile::new(&line);
            assert!(
                !file.variables().unwrap().last().is_some_and(|(name, value)| name == NAME && value == "90d")
            );

            let named = mistakes(&file);
            assert!(named.starts_with("line 1 sets nothing") && named.contains(reason), "{line}: {named}");
            assert!(!named.contains("90d"), "{named}");

            file.set(NAME, "30d");
            assert_eq!(file.text(), format!("{NAME}=30d\n"), "{line}");
        }
    }

    #[test]
    fn comments_are_only_whole_lines() {
        let sound =
            format!("\u{feff}# a\n; b\n\n  {NAME} = '9d'\r\nBACKUP_AWS_REGION=\"a #1\"\nVIVACE_LOG_LEVEL=\n");
        assert_eq!(mistakes(&EnvironmentFile::new(&sound)), "");

        let file = EnvironmentFile::new("AWS_REGION='north' # ours");
        assert_eq!(file.variables().unwrap(), [("AWS_REGION".into(), "north# ours".into())]);
        assert!(mistakes(&file).starts_with("line 1 has more than a value"));

        let mut file = EnvironmentFile::new(&format!("# C:\\\n{NAME}=9d"));
        assert!(mistakes(&file).starts_with("line 2 may not set"));
        file.set(NAME, "9d");
        assert_eq!(mistakes(&file), "");
    }
}
