//! Rules of single files.

use crate::sources::File;

/// Lines of code in a file. Blank lines and comments do not count, so that nobody saves on them.
const LINES_MAX: usize = 500;
/// Columns of a comment, which rustfmt leaves as it is. Code is rustfmt's.
const COLUMNS_MAX: usize = 120;

/// What is wrong with a Rust file.
pub(crate) fn violations(file: &File) -> Vec<String> {
    let mut found = Vec::new();
    let lines =
        file.text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with("//")).count();
    if lines > LINES_MAX {
        found.push(format!("{}: {lines} lines of code, more than {LINES_MAX}: split it", file.path));
    }
    if file.path.contains("/src/") && !file.is_test() && !file.text.starts_with("//! ") {
        found.push(format!("{}: does not begin with `//!` and what it owns", file.path));
    }
    for (index, line) in file.text.lines().enumerate() {
        let columns = line.chars().count();
        if columns > COLUMNS_MAX && line.trim_start().starts_with("//") {
            found.push(format!(
                "{}:{}: comment of {columns} columns, more than {COLUMNS_MAX}",
                file.path,
                index + 1
            ));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(path: &str, text: &str) -> Vec<String> {
        violations(&File { path: path.into(), text: text.into() })
    }

    #[test]
    fn a_long_file_is_found() {
        assert_eq!(found("a/src/b.rs", &format!("//! B.\n{}", "// C.\nc();\n\n".repeat(500))), [""; 0]);

        let long = found("a/src/b.rs", &format!("//! B.\n{}", "c();\n".repeat(501)));
        assert_eq!(long, ["a/src/b.rs: 501 lines of code, more than 500: split it"]);
    }

    #[test]
    fn a_file_without_a_header_is_found_but_tests_need_none() {
        assert_eq!(found("a/src/b.rs", "use c;\n").len(), 1);
        for path in ["a/src/b/tests.rs", "a/src/tests/b.rs", "a/tests/b.rs"] {
            assert_eq!(found(path, "use c;\n"), [""; 0], "{path}");
        }
    }

    #[test]
    fn a_wide_comment_is_found_but_code_is_left_to_rustfmt() {
        let wide = "é".repeat(121 - 8);
        assert_eq!(found("a/src/b.rs", &format!("//! B.\n    /// {wide}\n")).len(), 1);
        assert_eq!(found("a/src/b.rs", &format!("//! B.\n    // {wide}\n")), [""; 0]);
        assert_eq!(found("a/src/b.rs", &format!("//! B.\n    \"{wide}{wide}\"\n")), [""; 0]);
    }
}
