//! What a process says of itself on its HTTP port.

use std::time::Duration;

use anyhow::{Result, ensure};
use vivace_integration_tests::{Vivace, eventually};

const LIMIT: Duration = Duration::from_secs(90);

pub(crate) async fn page(vivace: &Vivace, path: &str) -> Result<String> {
    Ok(vivace.client().get(path).send_unchecked().await?.text())
}

/// Waits until a page has the text.
pub(crate) async fn shows(vivace: &Vivace, path: &str, text: &str) {
    let began = tokio::time::Instant::now();
    let look = || async {
        let page = page(vivace, path).await?;
        ensure!(page.contains(text), "{path} lacks {text}: {page}");
        Ok(())
    };
    eventually(LIMIT, look).await.expect("it is shown");
    eprintln!("{path} shows {} after {:.1?}", text.trim(), began.elapsed());
}
