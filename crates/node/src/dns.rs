//! The DNS ports, in front of the answerer that the server's gRPC DNS service uses.
use std::{io, net::SocketAddr, sync::Arc};

use futures_util::future::BoxFuture;
use proconsul_dns::{
    ListenerSettings, Request, Settings, Transport,
    driver::{Answerer, Client, Ports, Respond, Serving},
};
use proconsul_server::Server;
use proconsul_services::{ServerBackend, Services};

/// Ports that are bound and not served yet.
pub(crate) struct DnsPorts(Ports);

/// Ports that are served.
pub(crate) struct Dns {
    answerer: Arc<Answerer<ServerBackend>>,
    serving: Option<Serving>,
}

/// Answers with the permissions of `acl.tokens.dns`, or else of the default token: a DNS query carries no token.
struct Responder {
    answerer: Arc<Answerer<ServerBackend>>,
    services: Arc<Services>,
}

impl DnsPorts {
    pub(crate) fn bind(settings: &ListenerSettings) -> io::Result<Self> {
        Ports::bind(settings).map(Self)
    }

    pub(crate) fn addresses(&self) -> &[SocketAddr] {
        self.0.addresses()
    }

    pub(crate) fn serve(self, server: &Server, settings: ListenerSettings) -> Dns {
        let answerer = Arc::clone(server.dns());
        answerer.configure(answerer.settings(), settings);
        let responder = Responder { answerer: Arc::clone(&answerer), services: Arc::clone(server.services()) };
        let serving = self.0.serve(&(Arc::new(responder) as Arc<dyn Respond>));
        Dns { answerer, serving: serving.inspect_err(|error| tracing::error!(%error, "DNS is not served")).ok() }
    }
}

impl Dns {
    /// Applies `dns_config` and `recursors`, from the next query on.
    pub(crate) fn reload(&self, responses: Settings, listener: ListenerSettings) {
        self.answerer.configure(responses, listener);
    }

    pub(crate) fn stop(self) {
        drop(self.serving);
    }
}

impl Respond for Responder {
    fn respond(
        self: Arc<Self>,
        client: SocketAddr,
        transport: Transport,
        query: Vec<u8>,
        request: Request,
    ) -> BoxFuture<'static, Vec<u8>> {
        let client = Client::new(self.services.acl.tokens().for_dns().clone(), Some(client), transport);
        Box::pin(async move { self.answerer.answer(&client, &query, &request).await })
    }
}
