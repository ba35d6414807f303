//! The pages of the manual: an index has each one, and links lead somewhere.

use std::path::Path;

use crate::sources::{File, ROOT};

const INDEX: &str = "docs/README.md";
const DESIGN_INDEX: &str = "ARCHITECTURE.md";

/// What is wrong with the pages, and with the mentions of them in other files.
pub(crate) fn violations(pages: &[File], others: &[File]) -> Vec<String> {
    let mut found = Vec::new();
    let mut indexed = vec![INDEX.to_owned()];
    for page in pages {
        for link in links(&page.text) {
            let target = resolved(&page.path, &link);
            found.extend(missing(&target, pages).map(|what| format!("{}: {what}", page.path)));
            if page.path == INDEX || page.path == DESIGN_INDEX && target.starts_with("docs/design/") {
                indexed.push(target);
            }
        }
    }
    let manual = pages.iter().filter(|page| page.path.starts_with("docs/"));
    let unlisted = manual.filter(|page| !indexed.contains(&page.path));
    found.extend(unlisted.map(|page| format!("{}: give it a row in {INDEX}", page.path)));
    for file in others {
        let gone = mentions(&file.text).filter_map(|target| missing(target, pages));
        found.extend(gone.map(|what| format!("{}: {what}", file.path)));
    }
    found
}

/// The lines outside of blocks of code.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    let mut in_code = false;
    text.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        in_code ^= is_fence;
        !in_code && !is_fence
    })
}

/// The links within the repository.
fn links(text: &str) -> Vec<String> {
    let starts = prose(text).flat_map(|line| line.split("](").skip(1));
    let targets = starts.filter_map(|rest| Some(rest.split_once(')')?.0.to_owned()));
    targets.filter(|target| !target.contains(':')).collect()
}

/// The pages that a file of code names, each perhaps with its heading.
fn mentions(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"/.#-_".contains(c));
    words
        .map(|word| word.trim_end_matches('.'))
        .filter(|word| word.starts_with("docs/") && word.contains(".md"))
}

/// The target of a link from the root of the repository.
fn resolved(page: &str, link: &str) -> String {
    if link.starts_with('#') {
        return format!("{page}{link}");
    }
    let mut parts: Vec<_> = page.split('/').collect();
    parts.pop();
    for part in link.split('/') {
        match part {
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    parts.join("/")
}

/// Says what a target lacks.
fn missing(target: &str, pages: &[File]) -> Option<String> {
    let (path, anchor) = target.split_once('#').unwrap_or((target, ""));
    match pages.iter().find(|page| page.path == path) {
        Some(page) if anchor.is_empty() || anchors(&page.text).any(|own| own == anchor) => None,
        Some(_) => Some(format!("{path} has no heading #{anchor}")),
        None => (!Path::new(ROOT).join(path).exists()).then(|| format!("there is no {path}")),
    }
}

/// The anchors of the headings, as GitHub makes them.
fn anchors(text: &str) -> impl Iterator<Item = String> {
    prose(text).filter(|line| line.starts_with('#')).map(|line| {
        let heading = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        heading.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).collect()
    })
}

#[test]
fn each_rule_finds_its_page() {
    let file = |path: &str, text: &str| File { path: format!("docs/{path}"), text: text.into() };
    let pages = [
        file("README.md", "[a](a.md) [licence](../LICENSE) [away](https://a.example)"),
        file(
            "a.md",
            "## From `x`, now\n[up](#from-x-now) [b](in/b.md#b)\n```sh\n# B\n[no](link)\n```\n[code](#b)",
        ),
        file("in/b.md", "# B\n[a](../a.md) [gone](c.md)"),
    ];
    let code = File { path: "a.rs".into(), text: format!("// See {0}/a.md#gone, and {0}/a.md.", "docs") };
    let found = violations(&pages, &[code]).join("\n").replace("docs/", "");
    let expected = "a.md: a.md has no heading #b\nin/b.md: there is no in/c.md\n\
        in/b.md: give it a row in README.md\n\
        a.rs: a.md has no heading #gone";
    assert_eq!(found, expected);
}
