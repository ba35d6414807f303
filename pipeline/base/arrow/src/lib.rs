//! The parts of Arrow that Vivace uses: arrays, buffers, types, IPC, and the kernels that select rows. The crate
//! `arrow` also brings casts, comparisons, arithmetic, sorting and string functions: unused here, and a seventh of the
//! build time.
//! Owns: nothing; each name means what it means in `arrow`.

pub use arrow_ipc as ipc;

/// Arrays and their builders.
pub mod array {
    pub use arrow_array::builder::*;
    pub use arrow_array::cast::*;
    pub use arrow_array::*;
    pub use arrow_data::ArrayData;
}

/// Memory of arrays.
pub mod buffer {
    pub use arrow_buffer::buffer::*;
}

/// Kernels that select and combine rows.
pub mod compute {
    pub use arrow_select::concat::{concat, concat_batches};
    pub use arrow_select::filter::filter_record_batch;
    pub use arrow_select::interleave::interleave;
    pub use arrow_select::take::{take, take_record_batch};
}

/// Types and schemas.
pub mod datatypes {
    pub use arrow_array::types::*;
    pub use arrow_schema::*;
}

/// Errors.
pub mod error {
    pub use arrow_schema::ArrowError;
}

/// Iterates over bits in words.
pub mod util {
    pub use arrow_buffer::bit_chunk_iterator;
}
