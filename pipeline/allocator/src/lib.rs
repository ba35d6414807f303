//! Makes jemalloc the allocator of a program that has `use vivace_allocator as _;`.
//! Every allocation passes through the crate that names the allocator. This one is optimised in each profile, so the
//! large crates of the programs need not be.

// jemalloc keeps freed memory for ten seconds and reuses it. Columns need hundreds of megabytes at a time, and fresh
// pages are expensive on virtual machines: compared with mimalloc, ingest takes a quarter less CPU time.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;
