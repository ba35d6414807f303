//! New processes of the stages that read, whose caches are empty.

use std::collections::HashMap;
use std::path::PathBuf;

use anyhow::Result;
use tokio::sync::Semaphore;
use vivace_integration_tests::Stage;

use super::installation::{Installation, Pod};
use super::proxy::Route;

/// The stages that read.
pub(super) struct Readers {
    pub(super) frontend: Pod,
    pub(super) queriers: Vec<Pod>,
}

impl Readers {
    /// Starts `count` queriers. The store serves `requests_max` of each at once, and its proxy serves `files` itself.
    pub(super) async fn start(
        installation: &Installation<'_>,
        files: &HashMap<String, PathBuf>,
        count: usize,
        requests_max: usize,
        settings: &[(&str, String)],
    ) -> Result<Self> {
        let querier = |_| {
            let route = Route {
                permits: Semaphore::new(requests_max),
                files: files.clone(),
                ..installation.route()?
            };
            installation.launch(Stage::Querier, settings, route)
        };
        let mut queriers = (0..count).map(querier).collect::<Result<Vec<_>>>()?;
        for querier in &mut queriers {
            querier.vivace.wait_ready().await?;
        }

        let addresses: Vec<_> = queriers.iter().map(|querier| querier.vivace.internal()).collect();
        let settings = [&[("VIVACE_QUERY_FRONTEND_QUERIERS", addresses.join(","))], settings].concat();
        let frontend = installation.start_stage(Stage::QueryFrontend, &settings).await?;

        // A search that reads no block connects the stages to each other and to the broker.
        frontend.vivace.client().search("{}", 1..2).await?;
        Ok(Self { frontend, queriers })
    }
}
