//! Writes a text file next to the blocks, for people who find the folder and want to read the files.

use object_store::{Error, ObjectStore, PutMode, PutOptions};
use tracing::warn;

use crate::block_meta::blocks_readme;

const TEXT: &str = "\
Spans of Vivace, as Parquet files that any reader opens.

Do not read all files of this folder: a file that was merged into a larger one stays for a while, so its spans would
count twice. These commands name the files that count now, each span once:

    vivace blocks --files     their paths, for pyarrow, polars, pandas, Spark
    vivace blocks --duckdb    SQL that makes them the view `spans` in DuckDB

Spark needs spark.sql.legacy.parquet.nanosAsLong=true, since times are in nanoseconds.
What the columns mean is in docs/guides/sql.md of Vivace's sources.
";

/// Writes `blocks/README.txt` unless it exists.
pub async fn write_blocks_readme(store: &dyn ObjectStore) {
    match store.put_opts(&blocks_readme(), TEXT.into(), PutOptions::from(PutMode::Create)).await {
        Ok(_) | Err(Error::AlreadyExists { .. }) => {}
        // The process ends early, for example because a port is in use.
        Err(Error::JoinError { source }) if source.is_cancelled() => {}
        Err(error) => warn!(%error, "cannot write blocks/README.txt; the next start tries again"),
    }
}

#[cfg(test)]
mod tests {
    use object_store::ObjectStoreExt;
    use object_store::memory::InMemory;

    use super::*;

    #[tokio::test]
    async fn it_is_put_once() {
        let store = InMemory::new();
        let text = async || store.get(&blocks_readme()).await.unwrap().bytes().await.unwrap();
        write_blocks_readme(&store).await;
        assert_eq!(text().await, TEXT);
        store.put(&blocks_readme(), "a person's own".into()).await.unwrap();
        write_blocks_readme(&store).await;
        assert_eq!(text().await, "a person's own");
    }
}
