//! The syntax of TraceQL.
//! Owns: the text of queries, their tree, and which trees are valid.
//! Does not own: what a query finds (vivace-traceql-evaluation).
//!
//! [`parse`] (`lex`, `parse`, `validate`) turns text into the tree of [`ast`]; `print` turns a tree into text.
//! [`ast::Visit`] traverses a tree.

pub mod ast;
mod lex;
mod names;
mod operator;
mod own_roles;
mod parse;
mod parse_error;
mod pattern;
mod print;
mod validate;

pub use parse::{TEXT_BYTES_MAX, compile_bytes, parse, parse_lenient_filter};
pub use parse_error::{ParseError, Position, clip};
pub use pattern::Pattern;
pub use pattern::go_syntax::from_go_syntax;
