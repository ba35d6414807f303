//! The ports that are served while stages are still starting: the HTTP port and the admin port.
//! Owns: which pages each has from the beginning. Does not own: the routes that stages add.

use anyhow::Result;
use axum::Router;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::routing::get;
use tracing::info;
use vivace_access::Port;
use vivace_runtime::{AdminState, Listener, Supervisor, admin_router, health_router};

use crate::servers::{Ports, listen, serve};
use crate::settings::ProcessConfig;
use crate::stages::Phase;
use crate::start::LateRoutes;

/// Both ports, open.
#[derive(Debug)]
pub(crate) struct EarlyPorts {
    /// For clients, probes and Prometheus.
    pub(crate) http: Listener,
    /// The admin port.
    pub(crate) admin: Listener,
    admin_port: u16,
}

/// Where stages add their routes once they have started.
#[derive(Debug)]
pub(crate) struct StageRoutes {
    pub(crate) http: LateRoutes,
    pub(crate) admin: LateRoutes,
}

impl EarlyPorts {
    /// Opens them.
    pub(crate) fn open(config: &ProcessConfig) -> Result<Self> {
        let http = listen(config.http_listen, "VIVACE_HTTP_LISTEN")?;
        let admin = listen(config.admin_listen, "VIVACE_ADMIN_LISTEN")?;
        info!("settings in use, for operators: {}/status/config", admin.local_addr()?);
        Ok(Self { http, admin_port: admin.local_addr()?.port(), admin })
    }

    /// Serves health and the state of the process.
    pub(crate) fn serve(
        self,
        config: &ProcessConfig,
        ports: &Ports,
        state: AdminState,
        supervisor: &mut Supervisor,
    ) -> StageRoutes {
        let [http, admin] = [Port::Http, Port::Admin].map(|port| LateRoutes::new(port.name()));
        let routes = StageRoutes { http, admin };
        let http = health_router(state.clone()).merge(moved_pages(self.admin_port));
        let admin =
            admin_router(state).route("/status/usage-stats", get("Vivace reports no usage statistics\n"));
        let listed = [(routes.http.clone(), http.clone()), (routes.admin.clone(), admin.clone())];
        let endpoints = move || async move { listed.map(|(late, first)| late.endpoints(&first)).concat() };
        let admin = admin.route("/status/endpoints", get(endpoints));
        for (port, listener, first, late) in
            [(Port::Http, self.http, http, &routes.http), (Port::Admin, self.admin, admin, &routes.admin)]
        {
            let options = config.server(ports.guarded(port));
            let server = late.server(listener, first, options, ports.metrics.clone());
            supervisor.spawn_ordered(Phase::Serve as u8, port.name(), |shutdown| serve(server, shutdown));
        }
        routes
    }
}

/// Tempo has these pages on its HTTP port, and the first release had its settings there. They redirect to the admin
/// port, so who may see them is decided there.
fn moved_pages(admin_port: u16) -> Router {
    let redirect = move |uri: Uri, headers: HeaderMap| async move {
        let named = headers.get(header::HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
        let host = uri.host().or(named.as_ref().map(Authority::host)).unwrap_or("localhost");
        let page = uri.path_and_query().map_or("/", |page| page.as_str());
        let text = "this page is on the admin port (VIVACE_ADMIN_LISTEN)\n";
        (StatusCode::TEMPORARY_REDIRECT, [(header::LOCATION, format!("//{host}:{admin_port}{page}"))], text)
    };
    let pages = ["config", "endpoints", "runtime_config", "overrides", "overrides/{tenant}", "usage-stats"];
    pages.iter().fold(Router::new(), |router, page| router.route(&format!("/status/{page}"), get(redirect)))
}
