//! What a release has stored still opens. `scripts/golden.py` makes the archive of a release;
//! `packaging/README.md` says when.

mod data;

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

/// For one release.
const LIMIT: Duration = Duration::from_secs(120);

/// The archives of all releases.
fn golden() -> Vec<PathBuf> {
    let files = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden")).unwrap();
    let archives: Vec<_> = files.map(|file| file.unwrap().path()).collect();
    assert!(!archives.is_empty(), "there are no golden archives");
    archives
}
