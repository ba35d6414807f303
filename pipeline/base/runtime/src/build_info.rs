//! Version, commit and compiler of the binary.

use std::fmt;

/// Which build this is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BuildInfo {
    /// Semantic version.
    pub version: &'static str,
    /// Commit, from `BUILD_REVISION` or [`of_commit`](Self::of_commit).
    pub revision: &'static str,
    /// Branch, from `BUILD_BRANCH`.
    pub branch: &'static str,
    /// Who built it, from `BUILD_USER`.
    pub build_user: &'static str,
    /// Build date, from `BUILD_DATE`; else the date of the commit.
    pub build_date: &'static str,
    /// Version of the compiler.
    pub compiler: &'static str,
}

/// Length of a shortened commit id.
const REVISION_CHARS: usize = 12;

const fn build_variable(value: Option<&'static str>) -> &'static str {
    match value {
        Some(value) => value,
        None => "",
    }
}

impl BuildInfo {
    /// This build, of the program whose version is given: `env!("CARGO_PKG_VERSION")`.
    #[must_use]
    pub const fn new(version: &'static str) -> Self {
        Self {
            version,
            revision: build_variable(option_env!("BUILD_REVISION")),
            branch: build_variable(option_env!("BUILD_BRANCH")),
            build_user: build_variable(option_env!("BUILD_USER")),
            build_date: build_variable(option_env!("BUILD_DATE")),
            compiler: concat!("rustc ", env!("RUSTC_VERSION")),
        }
    }

    /// Sets the commit, unless `BUILD_REVISION` did.
    #[must_use]
    pub const fn of_commit(mut self, revision: &'static str, date: &'static str) -> Self {
        if self.revision.is_empty() {
            self.revision = revision;
        }
        if self.build_date.is_empty() {
            self.build_date = date;
        }
        self
    }

    /// Version, the start of the commit's id and the date, as far as they are known:
    /// `1.2.3 (0f1e2d3c4b5a, 2026-03-01)`.
    #[must_use]
    pub fn summary(&self) -> String {
        let revision = self.revision.get(..REVISION_CHARS).unwrap_or(self.revision);
        let known: Vec<_> = [revision, self.build_date].into_iter().filter(|text| !text.is_empty()).collect();
        if known.is_empty() {
            self.version.to_owned()
        } else {
            format!("{} ({})", self.version, known.join(", "))
        }
    }

    /// Names and values, as labels of the metric `vivace_build_info`.
    pub(crate) const fn labels(&self) -> [(&'static str, &'static str); 4] {
        [
            ("version", self.version),
            ("revision", self.revision),
            ("branch", self.branch),
            ("goversion", self.compiler),
        ]
    }
}

/// With the field names that Prometheus uses.
impl fmt::Display for BuildInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { version, revision, branch, build_user, build_date, compiler } = self;
        writeln!(f, "vivace, version {version} (branch: {branch}, revision: {revision})")?;
        writeln!(f, "  build user:       {build_user}")?;
        writeln!(f, "  build date:       {build_date}")?;
        writeln!(f, "  rust version:     {compiler}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_build_names_its_commit_as_far_as_it_is_known() {
        let unknown = BuildInfo { revision: "", build_date: "", ..BuildInfo::new("1.2.3") };
        assert_eq!(unknown.summary(), "1.2.3");
        let known = unknown.of_commit("0f1e2d3c4b5a69788796a5b4c3d2e1f001234567", "2026-03-01");
        assert_eq!(known.summary(), "1.2.3 (0f1e2d3c4b5a, 2026-03-01)");
        assert_eq!(known.of_commit("other", "later"), known, "what is known stays");
    }
}
