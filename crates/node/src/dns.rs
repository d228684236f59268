//! The node's DNS ports. They share their query handler with the node's gRPC DNS service.
use std::{io, net::SocketAddr, sync::Arc};

use futures_util::future::BoxFuture;
use proconsul_backend::Backend;
use proconsul_config::Loaded;
use proconsul_dns::{
    Domains, ListenerSettings, Request, Settings, Transport,
    driver::{Answerer, Client, Ports, Respond, Serving},
};
use proconsul_server::internal::NodeAcls;

/// Ports that are bound and not served yet.
pub(crate) struct DnsPorts(Ports);

/// Ports that are served.
pub(crate) struct Dns {
    /// Configures the answerer, whose type depends on the node's role.
    configure: Box<dyn Fn(Settings, ListenerSettings) + Send + Sync>,
    serving: Option<Serving>,
}

/// Answers with the permissions of `acl.tokens.dns`, or else of the default token: a DNS query carries no token.
struct Responder<B> {
    answerer: Arc<Answerer<B>>,
    acls: Arc<dyn NodeAcls>,
}

impl DnsPorts {
    pub(crate) fn bind(settings: &ListenerSettings) -> io::Result<Self> {
        Ports::bind(settings).map(Self)
    }

    pub(crate) fn addresses(&self) -> &[SocketAddr] {
        self.0.addresses()
    }

    pub(crate) fn serve<B: Backend + 'static>(
        self,
        answerer: Arc<Answerer<B>>,
        acls: Arc<dyn NodeAcls>,
        settings: ListenerSettings,
    ) -> Dns {
        answerer.configure(answerer.settings(), settings);
        let responder = Responder { answerer: Arc::clone(&answerer), acls };
        let serving = self.0.serve(&(Arc::new(responder) as Arc<dyn Respond>));
        Dns {
            configure: Box::new(move |responses, listener| answerer.configure(responses, listener)),
            serving: serving.inspect_err(|error| tracing::error!(%error, "DNS is not served")).ok(),
        }
    }
}

impl Dns {
    /// Applies `dns_config` and `recursors`, from the next query on.
    pub(crate) fn reload(&self, responses: Settings, listener: ListenerSettings) {
        (self.configure)(responses, listener);
    }

    pub(crate) fn stop(self) {
        drop(self.serving);
    }
}

impl<B: Backend + 'static> Respond for Responder<B> {
    fn respond(
        self: Arc<Self>,
        client: SocketAddr,
        transport: Transport,
        query: Vec<u8>,
        request: Request,
    ) -> BoxFuture<'static, Vec<u8>> {
        let client = Client::new(self.acls.tokens().for_dns().clone(), Some(client), transport);
        Box::pin(async move { self.answerer.answer(&client, &query, &request).await })
    }
}

/// Settings of DNS responses. The domains and the datacenter keep their values from the start.
pub(crate) fn responses(started: &Loaded, current: &Loaded) -> Settings {
    Settings {
        domains: Domains::new(&started.server.domain, &started.server.alt_domain),
        datacenter: started.server.datacenter.clone(),
        ..current.server.dns.clone()
    }
}
