//! A client agent: a member of the LAN pool that calls the servers which it finds there.
mod certificates; // the certificates of the files, and the certificate that the servers issue
pub(crate) mod defaults; // default policies that are inherited from the servers
mod enrollment; // the first certificate, by auto_encrypt or auto_config
mod renewal; // renews the agent's certificate
mod reports; // coordinates and full syncs
mod stored; // the file auto-config.json

use std::{net::SocketAddr, sync::Arc, time::Duration};

use crate::remote::{RateLimit, Remote, RemoteSettings};
use futures_util::future::BoxFuture;
use proconsul_admin::Recorded;
use proconsul_agent::{Agent, host::Rights};
use proconsul_backend::{CallError, SharedBackend};
use proconsul_config::{ClientSettings, Loaded, internal::HasParts};
use proconsul_dns::driver::Answerer;
use proconsul_gossip::Pool;
use proconsul_http::IssuedCertificate;
use proconsul_os::SAVE_WAIT_MAX;
use proconsul_server::{
    Config,
    internal::{Client, ClientIdentity, ClientSetup, NodeAcls, ServerLinks},
};
use proconsul_services::acl::{AclSettings, AclTokens};
use proconsul_structs::{Token, query::QuerySource};
use tokio::task::spawn_blocking;

use self::{
    certificates::Certificates,
    defaults::{SavedDefault, follows_acl_default},
    enrollment::{Credentials, Enroller},
    renewal::Renewal,
    stored::AutoConfigFile,
};
use crate::{Addresses, StartError, dns, error::text};

/// What a client agent has before it opens a port.
pub(crate) struct Prepared {
    settings: ClientSettings,
    identity: ClientIdentity,
    certificates: Certificates,
    /// `None`: the servers do not issue this agent's certificate.
    enrolled: Option<Enrolled>,
}

/// What the renewal of an issued certificate starts from.
struct Enrolled {
    enroller: Enroller,
    credentials: Credentials,
    /// `None` with `auto_encrypt`.
    file: Option<AutoConfigFile>,
}

impl Prepared {
    /// Reads the data directory and the certificates. With `auto_encrypt`, and at the first start with `auto_config`, it asks the servers
    /// until one has answered; `config` then includes what `auto_config` has received. `None`: the node is a server.
    pub(crate) async fn load(config: &mut Loaded) -> Result<Option<Self>, StartError> {
        let Some(settings) = config.client.clone() else { return Ok(None) };
        let load = |config: &Loaded| {
            let identity = ClientIdentity::load(&config.server, config.features.acl.clone(), &settings.data_dir)?;
            Ok::<_, StartError>((identity, Certificates::load(config)?))
        };
        let (mut identity, mut certificates) = load(config)?;
        let Some(enrollment) = &settings.enrollment else {
            return Ok(Some(Self { settings, identity, certificates, enrolled: None }));
        };
        let file = enrollment.auto_config.as_ref().map(|it| AutoConfigFile::new(&it.file, &config.parts().source));
        let stored = file.as_ref().map(AutoConfigFile::read).transpose().map_err(StartError::AutoConfig)?;
        let credentials = match stored.flatten() {
            Some(credentials) => credentials,
            None => {
                let (enroller, token) = (Enroller::new(config, enrollment), identity.acl.tokens.for_agent().clone());
                let credentials = enroller.obtain(&certificates, &|| token.clone(), None).await;
                if let Some(file) = &file {
                    let saving = file.write(&credentials).map_err(StartError::AutoConfig)?;
                    let _retried = saving.wait(SAVE_WAIT_MAX).await;
                    *config =
                        config.parts().source.read().map_err(|error| StartError::ReceivedConfig(Box::new(error)))?;
                    (identity, certificates) = load(config)?;
                }
                credentials
            }
        };
        certificates.apply(&credentials)?;
        let enrolled = Some(Enrolled { enroller: Enroller::new(config, enrollment), credentials, file });
        Ok(Some(Self { settings, identity, certificates, enrolled }))
    }
}

/// A running client agent, without the node's own services, HTTP and DNS.
pub(crate) struct ClientRole {
    pub(crate) client: Client,
    pub(crate) remote: Remote,
    pub(crate) answerer: Arc<Answerer<SharedBackend>>,
    pub(crate) addresses: Addresses,
    certificates: Certificates,
    /// Taken when the renewal of the certificate starts.
    enrolled: Option<Enrolled>,
}

impl ClientRole {
    /// Starts gossip, the admin listeners and the gRPC ports. It does not wait for a server.
    pub(crate) async fn start(
        config: &Loaded,
        Prepared { settings, identity, certificates, enrolled }: Prepared,
        recorded: Option<Arc<dyn Recorded>>,
    ) -> Result<Self, StartError> {
        let (own, tls) = (config.server_config(), certificates.tls().clone());
        let links = ServerLinks::default();
        let connect =
            links.track(Remote::tcp(&own.datacenter, Some(tls.clone())).with_source(own.bind_addr), tls.clone());
        let (saved_default, servers_default) =
            follows_acl_default(config).then(|| SavedDefault::load(&settings.data_dir)).unzip();
        let mut calls = remote_settings(config, &identity.acl);
        calls.acl.servers_default = servers_default;
        let remote = Remote::new(&calls, connect);
        let setup = ClientSetup {
            identity,
            gossip: config.gossip.clone(),
            reconnect_timeout: settings.advertise_reconnect_timeout,
            tls,
            router: remote.router().clone(),
            links,
            acls: Arc::new(RemoteAcls { remote: remote.clone(), audit: config.features.admin_audit.clone() }),
        };
        let mut client = Client::start(&own, setup).await?;
        let running = remote.clone();
        client.spawn("calls to the servers", Box::pin(async move { running.run().await }));
        if let Some(file) = saved_default {
            client.spawn("saved default policy", Box::pin(file.keep_current()));
        }

        let (datacenter, node) = (own.datacenter.as_str().into(), own.node_name.as_str().into());
        let source = QuerySource { datacenter, node, ..QuerySource::default() };
        let answerer = Arc::new(Answerer::new(remote.backend(), source, dns::responses(config, config)));
        client.serve(Arc::clone(&answerer), config.grpc_max_conns_per_client, recorded);

        let [grpc, grpc_tls] = client.grpc_addresses();
        let addresses = Addresses {
            rpc: own.server_address(),
            advertised: SocketAddr::new(own.advertise.lan.unwrap_or(own.bind_addr), own.server_port),
            serf_lan: client.local().lan().map(Pool::address),
            serf_wan: None,
            grpc,
            grpc_tls,
        };
        tracing::info!(node = own.node_name, datacenter = own.datacenter, "client agent started");
        Ok(Self { client, remote, answerer, addresses, certificates, enrolled })
    }

    /// Gives HTTPS the certificate that the servers have issued, and keeps it renewed.
    pub(crate) fn start_renewal(&mut self, https: IssuedCertificate, config: &Loaded) -> Result<(), StartError> {
        let Some(Enrolled { enroller, credentials, file }) = self.enrolled.take() else { return Ok(()) };
        self.certificates.serve_https(https);
        self.certificates.apply(&credentials)?;
        let renewal = Renewal {
            enroller,
            file,
            certificates: self.certificates.clone(),
            remote: self.remote.clone(),
            local: self.client.local().clone(),
            source: config.parts().source.clone(),
        };
        self.client.spawn("certificate renewal", Box::pin(renewal.run(credentials)));
        Ok(())
    }

    /// Starts the tasks that report the node to the servers.
    pub(crate) fn start_reports(&mut self, agent: &Agent) {
        let syncs = reports::sync_with_new_servers(agent.clone(), self.remote.clone(), self.client.server_arrivals());
        self.client.spawn("full syncs", Box::pin(syncs));
        self.client.spawn("coordinates", Box::pin(reports::send_coordinates(agent.clone())));
    }

    /// Applies certificates, limits and `node_meta`. `own` has the names of the start.
    pub(crate) async fn reload(&self, own: Config, config: &Loaded) -> Result<(), String> {
        self.remote.set_rpc_rate(rpc_rate(config));
        self.remote.set_entry_fetch_rate(entry_fetch_rate(config));
        self.remote.set_call_timeout(own.rpc_client_timeout);
        self.client.set_node_meta(&own);
        let certificates = self.certificates.clone();
        spawn_blocking(move || certificates.update(&own)).await.map_err(text)?.map_err(text)
    }

    pub(crate) async fn stop(self, grace: Duration) {
        self.client.stop(grace).await;
        self.remote.close().await;
    }
}

pub(crate) fn remote_settings(config: &Loaded, acl: &AclSettings) -> RemoteSettings {
    let own = &config.server;
    let mut settings = RemoteSettings::new(own.datacenter.as_str(), own.node_name.as_str());
    settings.acl = acl.clone();
    settings.time_limits.call_timeout = own.rpc_client_timeout;
    settings.time_limits.hold = own.rpc_hold_timeout;
    settings.time_limits.default_query_time = own.query_times.default;
    settings.time_limits.max_query_time = own.query_times.max;
    settings.rpc_rate = rpc_rate(config);
    settings.entry_fetch_rate = entry_fetch_rate(config);
    settings.use_streaming_backend = config.parts().http.use_streaming_backend;
    settings
}

fn rpc_rate(config: &Loaded) -> RateLimit {
    config.node.rpc_rate.map_or(RateLimit::NONE, |rate| RateLimit::new(rate, config.node.rpc_max_burst))
}

pub(crate) fn entry_fetch_rate(config: &Loaded) -> RateLimit {
    config.node.entry_fetch_rate.map_or(RateLimit::NONE, |rate| RateLimit::new(rate, config.node.entry_fetch_max_burst))
}

/// ACLs whose tokens are resolved at the servers.
struct RemoteAcls {
    remote: Remote,
    audit: Option<proconsul_backend::audit::AuditLog>,
}

impl NodeAcls for RemoteAcls {
    fn tokens(&self) -> Arc<AclTokens> {
        self.remote.resolver().tokens()
    }

    fn set_tokens(&self, tokens: AclTokens) {
        self.remote.resolver().set_tokens(tokens);
    }

    fn rights<'a>(&'a self, token: &'a Token) -> BoxFuture<'a, Result<Rights, CallError>> {
        Box::pin(self.remote.rights(token))
    }

    fn auditor(&self) -> Option<proconsul_backend::audit::Auditor> {
        self.audit.clone().map(|log| self.remote.resolver().auditor(log))
    }
}
