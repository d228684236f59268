//! Checks a builder's settings, puts the client together, and starts its background task.
use std::sync::Arc;

use futures_util::{StreamExt, future::BoxFuture, stream};
use proconsul_router::{
    Directory, Order, Policy, Router,
    internal::{DirectoryExt, RouterExt},
};

use super::ClientBuilder;
use crate::{
    BuildError,
    client::{
        Client, Outgoing, Servers, Shared, connector::Connector, discovery::Discovery, options::is_sendable,
        time_limits::ClientTimeout,
    },
};

/// The limit on a client's open connections, net/rpc and gRPC together. It is sized for up to 256 servers.
const CONNECTIONS_MAX: usize = 2048;

/// The router groups servers by Consul datacenter. This client has only one group, and gives it this name.
const DATACENTER: &str = "dc1";

impl ClientBuilder {
    /// Starts the client. The future is boxed, because every crate that awaits an `async fn` compiles it again, with all that it spawns.
    pub(super) fn start(self) -> BoxFuture<'static, Result<Client, BuildError>> {
        Box::pin(self.assemble())
    }

    async fn assemble(mut self) -> Result<Client, BuildError> {
        if self.token.as_ref().is_some_and(|token| !is_sendable(token.reveal())) {
            return Err(BuildError::Token);
        }
        if !self.without_standby {
            proconsul_layers::internal::Standby::start_thread();
        }
        self.load_certificates()?;
        let connects_by_address = self.open.is_some();
        self.choose_transport()?;
        let in_memory = self.in_memory.len() + usize::from(self.given.is_some());
        self.join_in_memory();
        if self.starts_empty {
            self.lists = self.lists.map(|lists| stream::iter([Vec::new()]).chain(lists).boxed());
        }

        let datacenter = Arc::<str>::from(DATACENTER);
        let observer = crate::client::measured::observer(self.service_name.as_deref(), &self.names);
        let mut directory = Directory::new(&datacenter, "", Order::Balanced, fastrand::u64(..))
            .with_balance(self.balance.unwrap_or_default())
            .with_service_name(self.service_name);
        if let Some(balancer) = self.balancer {
            directory = directory.with_balancer(balancer);
        }
        if let Some(is_fault) = self.fault_test {
            directory = directory.with_server_faults(is_fault);
        }
        if let Some((ratio, reserve)) = self.retry_budget {
            directory = directory.with_retry_budget(ratio, reserve);
        }
        self.options.pool.connections_max = CONNECTIONS_MAX;
        #[cfg(feature = "grpc")]
        let health = crate::client::channel::HealthClient::default();
        #[cfg(feature = "grpc")]
        let http2 = self.grpc.into_http2(self.dialler.has_tls(), self.options.pool.connect_timeout, &health);
        let dialler = Arc::new(self.dialler);
        #[cfg(feature = "tls")]
        let with_certificates = Arc::clone(&dialler);
        let looks_up = |server: &str| connects_by_address || dialler.looks_up(server);
        let connector = Connector {
            open: self.open,
            dialler: Arc::clone(&dialler),
            given: self.given.clone(),
            session: self.session,
        };
        let router = Router::with_policy(directory, connector, self.options, Policy::SERVICE);
        router.observe_calls(observer);
        let discovery = Discovery::new(router.clone(), Arc::clone(&datacenter), self.names, looks_up);
        discovery.add_in_memory(in_memory);
        discovery.start(self.lists.as_mut(), self.starts_empty).await?;

        let servers = Arc::new(Servers {
            #[cfg(feature = "grpc")]
            grpc: router.grpc(&datacenter, http2),
            #[cfg(feature = "grpc")]
            grpc_timeout: ClientTimeout {
                limit: self.grpc_timeout.unwrap_or(self.timeout.limit.filter(|_| !self.timeout.is_default)),
                is_default: self.replaces_timeouts,
            },
            router: router.clone(),
            datacenter,
            timeout: ClientTimeout { is_default: self.timeout.is_default || self.replaces_timeouts, ..self.timeout },
            replaces_timeouts: self.replaces_timeouts,
            inheritance: self.inheritance,
            methods: self.methods,
            token: self.token.into(),
            message_bytes_max: self.message_bytes_max,
            cancels_upload_with_replies: self.cancels_upload_with_replies,
            given: self.given,
            #[cfg(feature = "http-proxy")]
            dialler,
        });
        let dispatching = Arc::clone(&servers);
        let layers = self.layers.around(move |call: Outgoing| call.dispatch(Arc::clone(&dispatching)));
        let bound = router.bind_to_runtime();
        let maintenance = tokio::spawn(async move {
            let _bound = bound;
            #[cfg(feature = "tls")]
            let files = with_certificates.follow_certificates(&router);
            #[cfg(not(feature = "tls"))]
            let files = std::future::ready(());
            // Box the discovery future, so that its memory is freed when it finishes, which it does at once for a client with fixed
            // addresses.
            tokio::join!(router.run(), Box::pin(async move { discovery.follow(self.lists).await }), files);
        });
        let client = Client(
            Arc::new(Shared { servers, layers, maintenance, mock: Default::default(), closed: Default::default() }),
            None,
        );
        #[cfg(feature = "grpc")]
        health.set(&client);
        Ok(client)
    }
}
