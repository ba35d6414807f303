//! Makes jemalloc the allocator of a program that has `use vivace_allocator as _;`.
//! Every allocation passes through the crate that names the allocator. This one is optimised in each profile, so the
//! large crates of the programs need not be.

// jemalloc keeps freed memory for ten seconds and reuses it. Columns need hundreds of megabytes at a time, and fresh
// pages are expensive on virtual machines: compared with mimalloc, ingest takes a quarter less CPU time.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// jemalloc reads its options from this symbol, so they hold however the program is built.
///
/// With few arenas, what one blocking task frees is there for the next, on whichever thread it runs.
/// docs/design/memory.md#the-allocator
#[allow(unsafe_code, reason = "jemalloc declares the symbol as a weak pointer to a C string")]
#[cfg_attr(target_os = "linux", unsafe(export_name = "malloc_conf"))]
#[cfg_attr(not(target_os = "linux"), unsafe(export_name = "_rjem_malloc_conf"))]
#[used]
static OPTIONS: &[u8; 10] = b"narenas:2\0";
