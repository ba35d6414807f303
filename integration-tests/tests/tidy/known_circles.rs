//! Circles of imports that are there already. This list only gets shorter: untie a new circle, usually by moving what
//! both sides need to a file of its own.

/// Crate, modules as the test names them, and what ties them.
pub(crate) const KNOWN_CIRCLES: &[(&str, &str, &str)] = &[
    (
        "pipeline/traceql",
        "eval::correlate eval::leaf eval::node eval::operand eval::vectors select spans",
        "expressions are recursive; of a span's values, the one that met the conditions is read",
    ),
    (
        "pipeline/traceql",
        "finish::compare finish::functions",
        "`compare` is one of the functions, and uses others",
    ),
    ("pipeline/traceql", "parse::metrics parse::outer", "the grammar is recursive"),
    ("pipeline/traceql", "select::execute select::scalar", "a scalar may contain a pipeline"),
];
