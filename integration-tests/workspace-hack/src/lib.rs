//! Unifies the features of third-party crates, so that every command shares one build of them. It has no code.
//!
//! Cargo chooses features by the packages that a command selects, and builds a crate again for each choice. Every crate
//! of the workspace has this one as a dev-dependency, and `make run` selects it beside the binary. Packages and
//! `cargo install` do not include it. Cargo's `resolver.feature-unification` can replace it once that is stable.
