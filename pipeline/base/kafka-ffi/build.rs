//! Compiles librdkafka's `rdkafka_zstd.c` again, with `WITH_ZSTD_STATIC`, for which rdkafka-sys has no feature.
//!
//! zstd then knows the size of a batch. Otherwise producers and brokers set up megabytes for each batch, however small
//! it is, and readers decompress it again until their buffer is large enough.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::{env, fs};

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=build.rs");
    let root = env::var_os("DEP_RDKAFKA_ROOT").ok_or("rdkafka-sys has not built its own librdkafka")?;
    let build_folder = PathBuf::from(root).join("build");

    let cache = fs::read_to_string(build_folder.join("CMakeCache.txt"))?;
    let sources = cmake_path(&cache, "RdKafka_SOURCE_DIR")?.join("src");

    cc::Build::new()
        .file(sources.join("rdkafka_zstd.c"))
        .define("WITH_ZSTD_STATIC", "1")
        // The sources include `../config.h`.
        .include(build_folder.join("generated/dummy"))
        .include(cmake_path(&cache, "ZSTD_INCLUDE_DIR")?)
        .include(cmake_path(&cache, "ZLIB_INCLUDE_DIR")?)
        .include(cmake_path(&cache, "OPENSSL_INCLUDE_DIR")?)
        .warnings(false)
        // The linker then has these functions before it meets librdkafka, and leaves its object file out.
        .link_lib_modifier("+whole-archive")
        .try_compile("rdkafka_sized_zstd")?;
    Ok(())
}

/// The value of a line `NAME:TYPE=VALUE` of CMake's cache.
fn cmake_path<'a>(cache: &'a str, name: &str) -> Result<&'a Path, String> {
    let typed_value = cache.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    match typed_value.and_then(|text| text.split_once('=')) {
        Some((_, value)) => Ok(Path::new(value)),
        None => Err(format!("the build of librdkafka has no {name}")),
    }
}
