//! Searches for the slowest traces.
