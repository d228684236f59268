//! Gossip and TLS of this server, as auto-config reports them to agents.
use std::net::SocketAddr;

use proconsul_gossip::{Pool, internal::PoolInternals};
use proconsul_proto::pbconfig;
use proconsul_services::auto_config::Network;
use proconsul_tls::{MinVersion, Tls, internal::TlsExt as _};

use crate::PoolConfig;

pub(crate) struct AgentNetwork {
    pub(crate) tls: Tls,
    /// `None`: the server has no gossip.
    pub(crate) lan: Option<(Pool, PoolConfig)>,
}

impl Network for AgentNetwork {
    fn gossip(&self) -> pbconfig::Gossip {
        let Some((pool, config)) = &self.lan else { return pbconfig::Gossip::default() };
        let PoolConfig { verify_incoming, verify_outgoing, .. } = *config;
        let servers = pool.servers();
        pbconfig::Gossip {
            encryption: pool.primary_key().map(|key| pbconfig::GossipEncryption {
                key,
                verify_incoming,
                verify_outgoing,
            }),
            retry_join_lan: servers
                .iter()
                .map(|server| SocketAddr::new(server.address, server.port).to_string())
                .collect(),
        }
    }

    fn tls(&self) -> pbconfig::Tls {
        let policy = self.tls.settings().internal_rpc;
        let min_version = match policy.min_version {
            MinVersion::Tls12 => "tls12",
            MinVersion::Tls13 => "tls13",
        };
        pbconfig::Tls {
            verify_outgoing: self.tls.verify_outgoing(),
            verify_server_hostname: self.tls.verify_server_hostname(),
            cipher_suites: policy.cipher_suites.join(","),
            min_version: min_version.into(),
            ..Default::default()
        }
    }

    fn authorities(&self) -> Vec<String> {
        self.tls.manual_ca_pems()
    }
}
