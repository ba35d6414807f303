//! The result of decoding a part of a file.

use std::error::Error;

/// What was decoded, or what is wrong with the file.
pub type Decoded<T> = Result<T, Box<dyn Error + Send + Sync>>;
