//! The files that the rules look at.

use std::fs;
use std::path::Path;

pub(crate) const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
/// Folders of what was built or stored; hidden ones are left out, too.
const LEFT_OUT: [&str; 3] = ["target", "vivace-data", "node_modules"];

/// A file of the repository.
#[derive(Debug)]
pub(crate) struct File {
    /// From the repository's root, with `/`.
    pub(crate) path: String,
    pub(crate) text: String,
}

impl File {
    /// Whether it has tests and nothing else.
    pub(crate) fn is_test(&self) -> bool {
        ["/tests/", "/tests.rs", "_tests.rs"].iter().any(|part| self.path.contains(part))
    }

    /// Its text up to the module of tests at its end.
    pub(crate) fn without_tests(&self) -> &str {
        self.text.split_once("#[cfg(test)]\nmod tests {").map_or(&self.text, |(text, _)| text)
    }
}

/// All files of the repository whose names end in that, by path.
pub(crate) fn files(extension: &str) -> Vec<File> {
    let mut found = Vec::new();
    add(Path::new(ROOT), "", extension, &mut found);
    assert!(found.len() > 10, "the repository has more files than {found:?}");
    found.sort_by(|a, b| a.path.cmp(&b.path));
    found
}

fn add(folder: &Path, prefix: &str, extension: &str, found: &mut Vec<File>) {
    for entry in fs::read_dir(folder).unwrap() {
        let entry = entry.unwrap();
        let name = entry.file_name().into_string().unwrap();
        if name.starts_with('.') || LEFT_OUT.contains(&name.as_str()) {
            continue;
        }
        let path = format!("{prefix}{name}");
        if entry.file_type().unwrap().is_dir() {
            add(&entry.path(), &format!("{path}/"), extension, found);
        } else if entry.path().extension().is_some_and(|found| found == extension) {
            found.push(File { text: fs::read_to_string(entry.path()).unwrap(), path });
        }
    }
}
