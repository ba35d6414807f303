//! Edits the text of a credentials file. Does not own: the file on disk.
//! Guarantee: an edit changes only the login that it names, and comment lines stay. Each edit is read back to prove it.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::json;
use vivace_model::TenantId;
use vivace_runtime::{EncodingError, WatchedError, decode_text, read_file};

use crate::credentials::{Credentials, new_entry, new_secret};
use crate::edit_error::EditError;
use crate::entries::{self, Entry, WrittenTenants};
use crate::permissions::Verb;
use crate::secret_hash::SecretHash;
use crate::sections::{is_comment, sections};

/// The text of a credentials file, and what a server makes of it.
#[derive(Debug)]
pub struct CredentialsFile {
    text: String,
    credentials: Credentials,
}

impl CredentialsFile {
    /// Reads a file as a server does, also if it has mistakes.
    ///
    /// # Errors
    /// If it cannot be read, is too large, or has another encoding than UTF-8 or UTF-16.
    pub fn read(path: &Path) -> Result<Self, WatchedError> {
        read_file(path).map(Self::new)
    }

    /// Reads the content of a file, also if it has mistakes.
    ///
    /// # Errors
    /// If it has another encoding than UTF-8 or UTF-16.
    pub fn from_bytes(content: &[u8]) -> Result<Self, EncodingError> {
        decode_text(content).map(Self::new)
    }

    fn new(text: String) -> Self {
        Self { credentials: Credentials::read(&text), text }
    }

    /// The content, with all edits.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The valid entries, by name.
    #[must_use]
    pub const fn logins(&self) -> &BTreeMap<String, Entry> {
        &self.credentials.entries
    }

    /// What is wrong with the other entries.
    #[must_use]
    pub fn mistakes(&self) -> &[String] {
        &self.credentials.mistakes
    }

    /// Adds a login as [`new_entry`] makes it, and returns its secret.
    ///
    /// # Errors
    /// If the name is taken, the entry would not be valid, or it has no tenants while other logins have their own.
    pub fn add(
        &mut self,
        name: &str,
        tenants: &[TenantId],
        verbs: &[Verb],
        mask: Option<&str>,
    ) -> Result<String, EditError> {
        if self.has(name) {
            return Err(EditError::Exists(name.to_owned()));
        }

        if tenants.is_empty() && self.names_tenants() {
            return Err(EditError::TenantsMissing);
        }

        let (secret, entry) = new_entry(name, tenants, verbs, mask)?;
        let line_end = if self.text.is_empty() || self.text.ends_with('\n') { "" } else { "\n" };
        let text = format!("{}{line_end}{entry}", self.text);

        let expected = Credentials::read(&entry).entries.remove(name);
        self.accept(text, name, expected.as_ref())?;
        Ok(secret)
    }

    /// Replaces all secrets of a login by a new one, and returns it. Of several entries with the name, the last stays.
    ///
    /// # Errors
    /// If there is no such login, it has no secret, or its entry has another mistake.
    pub fn reset(&mut self, name: &str) -> Result<String, EditError> {
        self.require(name)?;
        let copies = sections(&self.text).iter().filter(|section| section.key == Some(name)).count();
        let text = without_entries(&self.text, name, copies.saturating_sub(1));

        let (mut entries, _) = entries::read(&text);
        let entry = entries.remove(name).ok_or_else(|| EditError::HasMistake(name.to_owned()))?;
        if entry.secrets.is_empty() {
            return Err(EditError::NoSecret(name.to_owned()));
        }

        let secret = new_secret();
        let hash = SecretHash::of(&secret).to_string();
        let text = match &entry.secrets[..] {
            [only] if only.parse::<SecretHash>().is_ok() => text.replace(only, &hash),
            _ => with_only_secret(&text, name, &hash),
        };

        self.accept(text, name, Some(&Entry { secrets: vec![hash], ..entry }))?;
        Ok(secret)
    }

    /// Removes all entries with this name, valid or not.
    ///
    /// # Errors
    /// If there is no such login, or other logins depend on its entry.
    pub fn revoke(&mut self, name: &str) -> Result<(), EditError> {
        self.require(name)?;
        self.accept(without_entries(&self.text, name, usize::MAX), name, None)
    }

    /// Whether a login has a tenant that only multi-tenancy knows.
    fn names_tenants(&self) -> bool {
        self.logins().values().any(|entry| match &entry.tenants {
            WrittenTenants::Names(names) => names.iter().any(|name| name != TenantId::DEFAULT),
            WrittenTenants::Word(_) => false,
        })
    }

    fn has(&self, name: &str) -> bool {
        self.logins().contains_key(name)
            || sections(&self.text).iter().any(|section| section.key == Some(name))
    }

    fn require(&self, name: &str) -> Result<(), EditError> {
        if self.has(name) { Ok(()) } else { Err(EditError::NotFound(name.to_owned())) }
    }

    /// Takes the edited text if it has the expected entry for the name, and all else is as before.
    fn accept(&mut self, text: String, name: &str, expected: Option<&Entry>) -> Result<(), EditError> {
        let edited = Self::new(text);

        let mut others = self.logins().keys().chain(edited.logins().keys()).filter(|other| *other != name);
        if let Some(other) = others.find(|other| self.logins().get(*other) != edited.logins().get(*other)) {
            return Err(EditError::ChangesOther(other.clone()));
        }

        if edited.logins().get(name) != expected || edited.mistakes().len() > self.mistakes().len() {
            return Err(EditError::UnsupportedStyle(name.to_owned()));
        }

        *self = edited;
        Ok(())
    }
}

/// The text without the first `count` entries of a name.
fn without_entries(text: &str, name: &str, mut count: usize) -> String {
    let mut edited = String::new();

    for section in sections(text) {
        let lines = &text[section.range];
        if section.key == Some(name) && count > 0 {
            count -= 1;
            edited.extend(lines.split_inclusive('\n').filter(|line| is_comment(line)));
        } else {
            edited.push_str(lines);
        }
    }
    edited
}

/// The text with a new field `secrets` in the entry of a name. The old field may have several lines.
fn with_only_secret(text: &str, name: &str, hash: &str) -> String {
    let mut edited = String::new();

    for section in sections(text) {
        // Set while the lines belong to the old field.
        let mut field_indent = None;

        for line in text[section.range].split_inclusive('\n') {
            let content = line.trim_start();
            let indent = &line[..line.len() - content.len()];
            let continues_field =
                field_indent.is_some_and(|width| indent.len() > width || content.starts_with(['-', ']']));

            if section.key != Some(name) || is_comment(line) {
                edited.push_str(line);
            } else if content.starts_with("secrets:") {
                let comment = content.find(" #").map_or("", |start| content[start..].trim_end());
                edited.push_str(&format!("{indent}secrets: {}{comment}\n", json!([hash])));
                field_indent = Some(indent.len());
            } else if !continues_field {
                edited.push_str(line);
                field_indent = None;
            }
        }
    }
    edited
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(name: &str, secret: &str) -> String {
        format!(
            "{name}:\n  secrets: ['{}'] # rotated\n  tenants: all\n  verbs: [read]\n",
            SecretHash::of(secret)
        )
    }

    fn admits(file: &CredentialsFile, secret: &str) -> bool {
        Credentials::read(&file.text).of_token(secret).is_some()
    }

    #[test]
    fn edits_keep_comments_and_other_logins() {
        let original = format!("# The team\n{}\n# Dashboards\n{}", entry("ann", "a"), entry("bob", "b"));
        let mut file = CredentialsFile::new(original.trim_end().to_owned());

        let added = file.add("cy", &[], &[Verb::Write], None).unwrap();
        assert!(file.text.starts_with(&original) && admits(&file, &added));
        assert!(
            file.add("cy", &[], &[Verb::Read], None).unwrap_err().to_string().contains("access reset cy")
        );

        let reset = file.reset("bob").unwrap();
        assert!(admits(&file, &reset) && !admits(&file, "b") && admits(&file, "a"));

        file.revoke("ann").unwrap();
        file.revoke("cy").unwrap();
        assert_eq!(file.text, format!("# The team\n\n# Dashboards\n{}", entry("bob", &reset)));
        assert!(file.revoke("ann").unwrap_err().to_string().contains("no login ann"));
    }

    #[test]
    fn a_reset_replaces_all_secrets_however_they_are_written() {
        let [old, older] = ["old", "older"].map(SecretHash::of);
        let rest = "  tenants: [shop]\n  verbs: [read]\n  mask: '{ name = \"x\" }'\n";

        for text in [
            format!("ann:\n  secrets: ['{old}', '{older}'] # note\n{rest}"),
            format!("ann:\n  secrets:\n  - {old}\n  # note\n  - {older}\n{rest}"),
            format!("ann:\n{rest}  secrets: [ # note\n    '{old}',\n    '{older}'\n    ]\n"),
            format!("ann:\n  secrets: [old] # note\n{rest}"),
            format!("{}ann:\n  secrets: ['{old}'] # note\n{rest}", entry("ann", "older")),
        ] {
            let mut file = CredentialsFile::new(text.clone());
            let secret = file.reset("ann").expect(&text);

            assert!(admits(&file, &secret) && !admits(&file, "old") && !admits(&file, "older"), "{text}");
            assert!(file.text.contains("# note") && file.logins()["ann"].mask.is_some(), "{text}");
            assert!(file.mistakes().is_empty(), "{text}");
        }
    }

    #[test]
    fn a_mistake_elsewhere_does_not_prevent_a_revocation() {
        let text = [entry("ann", "a"), entry("bob", "b"), entry("ann", "c"), "broken: [\n".into()].concat();
        let mut file = CredentialsFile::new(text);

        file.revoke("bob").unwrap();
        file.revoke("ann").unwrap();
        assert_eq!(file.text, "broken: [\n");
    }

    #[test]
    fn an_edit_that_would_leave_the_secret_valid_is_refused() {
        let shared = entry("ann", "a") + &entry("bob", "a");
        let json = json!({ "ann": { "secrets": [SecretHash::of("a").to_string()], "tenants": "all", "verbs": ["read"] } });

        for text in [shared, json.to_string()] {
            let mut file = CredentialsFile::new(text.clone());
            assert!(file.revoke("ann").unwrap_err().to_string().contains("by hand"), "{text}");
            assert_eq!(file.text, text);
        }
    }

    #[test]
    fn a_file_in_utf_16_is_edited() {
        let kept = entry("ann", "a") + "# Müller left\n";
        let text = format!("\u{feff}{kept}{}", entry("bob", "b"));
        let content: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();

        let mut file = CredentialsFile::from_bytes(&content).unwrap();
        file.revoke("bob").unwrap();
        assert_eq!(file.text(), kept);
    }
}
