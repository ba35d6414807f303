//! Which file of a crate imports from which, and the circles among them.
//! A module and those inside it are one thing to Rust, so imports between them count for nothing. What a file only
//! passes on (`pub use`) is looked up where it comes from. Paths in the code count as imports, too.

use std::collections::{BTreeMap, BTreeSet};

use crate::sources::File;

/// A module, or something in it, by its names from the root of the crate.
type Names = Vec<String>;
/// What each module imports.
type Imports = BTreeMap<Names, Vec<Names>>;

/// Names that one import may be passed on by.
const HOPS_MAX: usize = 8;

/// What may form a circle.
#[derive(Clone, Copy)]
pub(crate) enum Unit {
    /// Single files.
    File,
    /// The modules at the top of a crate, each with all files in its folder.
    Folder,
}

/// Groups of modules of a crate that all reach each other by imports, each in order, as `a::b`.
pub(crate) fn circles(files: &[&File], unit: Unit) -> Vec<Vec<String>> {
    let modules: BTreeMap<Names, &File> =
        files.iter().filter_map(|file| Some((module(&file.path)?, *file))).collect();
    let imports: Imports = modules
        .iter()
        .map(|(module, file)| {
            let paths = paths(&file.text).into_iter();
            (module.clone(), paths.filter_map(|path| absolute(module, &path, &modules)).collect())
        })
        .collect();
    let uses = uses(&imports, unit);
    let reached: BTreeMap<&Names, BTreeSet<&Names>> =
        uses.keys().map(|module| (module, reach(module, &uses))).collect();
    let mut circles = Vec::new();
    let mut seen = BTreeSet::new();
    for (module, others) in reached.iter().filter(|(module, others)| others.contains(*module)) {
        if seen.contains(module) {
            continue;
        }
        let circle: Vec<&Names> =
            others.iter().copied().filter(|other| reached[other].contains(module)).collect();
        seen.extend(circle.iter().copied());
        circles.push(circle.into_iter().map(|module| module.join("::")).collect());
    }
    circles
}

/// `a/src/b/c.rs` is `b::c`; other binaries of the crate are none.
fn module(path: &str) -> Option<Names> {
    let (_, path) = path.split_once("/src/")?;
    match path.strip_suffix(".rs")? {
        "lib" | "main" => Some(Names::new()),
        path if path.starts_with("bin/") => None,
        path => Some(path.split('/').map(str::to_owned).collect()),
    }
}

/// The units that each unit imports from.
fn uses(imports: &Imports, unit: Unit) -> Imports {
    let unit_of = |module: &Names| match unit {
        Unit::File => module.clone(),
        Unit::Folder => module.iter().take(1).cloned().collect(),
    };

    let mut uses = Imports::new();
    for module in imports.keys() {
        let others = direct(module, imports).into_iter().map(unit_of);
        uses.entry(unit_of(module)).or_default().extend(others.filter(|other| *other != unit_of(module)));
    }
    uses
}

/// The units that one reaches by imports.
fn reach<'a>(from: &Names, uses: &'a Imports) -> BTreeSet<&'a Names> {
    let mut reached = BTreeSet::new();
    let mut next: Vec<_> = uses[from].iter().collect();
    while let Some(module) = next.pop() {
        if reached.insert(module) {
            next.extend(&uses[module]);
        }
    }
    reached
}

/// The modules that one imports from, but for those that it is in and those in it.
fn direct<'a>(module: &Names, imports: &'a Imports) -> Vec<&'a Names> {
    let owners = imports[module].iter().map(|path| owner(path, imports, HOPS_MAX));
    owners.filter(|owner| !module.starts_with(owner) && !owner.starts_with(module)).collect()
}

/// The module that something is declared in.
fn owner<'a>(path: &[String], imports: &'a Imports, hops: usize) -> &'a Names {
    let known = (0..=path.len()).rev().find_map(|length| imports.get_key_value(&path[..length]));
    let (module, imported) = known.expect("each crate has a root");
    let passed_on = path.get(module.len()).and_then(|name| {
        imported.iter().find(|import| import.last() == Some(name) && import.as_slice() != path)
    });
    match passed_on {
        Some(import) if hops > 0 => owner(import, imports, hops - 1),
        _ => module,
    }
}

/// A path of an import from the root of the crate; none if it is of another crate.
fn absolute(module: &Names, path: &[String], modules: &BTreeMap<Names, &File>) -> Option<Names> {
    match path.first()?.as_str() {
        "crate" => Some(path[1..].to_vec()),
        "self" => Some([module.as_slice(), &path[1..]].concat()),
        "super" => {
            let up = path.iter().take_while(|name| *name == "super").count();
            let outer = module.len().checked_sub(up)?;
            Some([&module[..outer], &path[up..]].concat())
        }
        _ => {
            let path = [module.as_slice(), path].concat();
            modules.contains_key(&path[..=module.len()]).then_some(path)
        }
    }
}

/// What a file imports, one path for each name, before its tests begin.
fn paths(text: &str) -> Vec<Names> {
    let lines: Vec<&str> =
        text.lines().map(|line| line.split("//").next().unwrap_or_default().trim()).collect();
    let tests = lines.windows(2).position(|pair| pair[0] == "#[cfg(test)]" && pair[1].ends_with('{'));
    let mut lines = lines[..tests.unwrap_or(lines.len())].iter();
    let mut paths = Vec::new();
    while let Some(line) = lines.next() {
        let Some(start) = without_visibility(line).strip_prefix("use ") else {
            paths.extend(paths_in_code(line));
            continue;
        };
        let mut tree = start.to_owned();
        while !tree.ends_with(';') {
            let Some(line) = lines.next() else {
                break;
            };
            tree.push_str(line);
        }
        expand(tree.trim_end_matches(';'), &[], &mut paths);
    }
    paths
}

/// The paths in a line that begin with `crate` or `super`.
fn paths_in_code(line: &str) -> impl Iterator<Item = Names> {
    without_visibility(line)
        .split(|letter: char| !(letter.is_alphanumeric() || "_:$".contains(letter)))
        .filter(|word| word.starts_with("crate::") || word.starts_with("super::"))
        .map(|path| path.split("::").map(str::to_owned).collect())
}

fn without_visibility(line: &str) -> &str {
    let Some(rest) = line.strip_prefix("pub") else {
        return line;
    };
    let within = rest.strip_prefix('(').and_then(|scope| scope.split_once(')'));
    within.map_or(rest, |(_, rest)| rest).trim_start()
}

/// Adds the paths of `a::{b, c::{d, e as f}}`.
fn expand(tree: &str, prefix: &[String], paths: &mut Vec<Names>) {
    let (path, group) = tree.split_once('{').map_or((tree, None), |(path, group)| (path, Some(group)));
    let path = path.split(" as ").next().unwrap_or_default();
    let names = path.split("::").map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned);
    let full: Names = prefix.iter().cloned().chain(names).collect();
    let Some((group, _)) = group.and_then(|group| group.rsplit_once('}')) else {
        paths.push(full);
        return;
    };
    let (mut depth, mut start) = (0_usize, 0);
    for (at, letter) in group.char_indices().chain([(group.len(), ',')]) {
        match letter {
            '{' => depth += 1,
            '}' => depth = depth.saturating_sub(1),
            ',' if depth == 0 => {
                if !group[start..at].trim().is_empty() {
                    expand(&group[start..at], &full, paths);
                }
                start = at + 1;
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(files: &[(&str, &str)]) -> Vec<Vec<String>> {
        found_among(Unit::File, files)
    }

    fn found_among(unit: Unit, files: &[(&str, &str)]) -> Vec<Vec<String>> {
        let file = |(path, text): &(&str, &str)| File { path: format!("a/src/{path}"), text: (*text).into() };
        let files: Vec<_> = files.iter().map(file).collect();
        circles(&files.iter().collect::<Vec<_>>(), unit)
    }

    #[test]
    fn two_files_that_import_each_other_are_found() {
        let lib = ("lib.rs", "mod b;\nmod c;\n");
        let b = ("b.rs", "use crate::c::C;\n");
        assert_eq!(found(&[lib, b, ("c.rs", "use std::fmt;\n")]), [[""; 0]; 0]);
        assert_eq!(found(&[lib, b, ("c.rs", "use super::{\n    b::{B, D},\n    e,\n};\n")]), [["b", "c"]]);
        let tests = "struct C;\n#[cfg(test)]\nmod tests {\n    use crate::b::B;\n}\n";
        assert_eq!(found(&[lib, b, ("c.rs", tests)]), [[""; 0]; 0]);
    }

    #[test]
    fn a_circle_through_what_the_root_passes_on_is_found() {
        let lib = ("lib.rs", "mod b;\nmod c;\npub use b::B;\npub(crate) use self::c::C as D;\n");
        assert_eq!(found(&[lib, ("b.rs", "use crate::c;\n"), ("c.rs", "use crate::B;\n")]), [["b", "c"]]);
    }

    #[test]
    fn a_circle_through_a_path_in_the_code_is_found() {
        let c = ("c.rs", "fn run() {\n    start(crate::b::NAME);\n}\n");
        assert_eq!(
            found(&[("lib.rs", "mod b;\nmod c;\n"), ("b.rs", "use crate::c::run;\n"), c]),
            [["b", "c"]]
        );
    }

    #[test]
    fn a_circle_through_a_file_in_a_folder_is_one_of_folders() {
        let files = [
            ("lib.rs", "mod b;\nmod c;\n"),
            ("b.rs", "use crate::c::d::D;\n"),
            ("c.rs", "mod d;\nuse crate::b::B;\n"),
            ("c/d.rs", "struct D;\n"),
        ];
        assert_eq!(found(&files), [[""; 0]; 0]);
        assert_eq!(found_among(Unit::Folder, &files), [["b", "c"]]);
    }

    #[test]
    fn a_module_and_its_parts_are_one_thing() {
        let b = ("b.rs", "mod c;\nuse c::C;\n");
        assert_eq!(found(&[("lib.rs", "mod b;\n"), b, ("b/c.rs", "use super::B;\n")]), [[""; 0]; 0]);
    }
}
