//! Restriction of peered clusters to one service.
//!
//! A peered cluster shows no certificate. It connects with a server name of a special form and authenticates by a secret. So a connection
//! with that name reaches only the service that checks the secret.
//! Source: Consul 1.21, the restriction of endpoints by server name on its external gRPC ports.
use proconsul_grpc_server::MethodFilter;
use proconsul_proto::pbpeerstream::peer_stream_service_server::PeerStreamServiceServer;
use proconsul_types::GrpcRow;
use tonic::{Status, server::NamedService};

use crate::peer_stream::PeerStreams;

/// Services that a connection may call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Every service of its surface.
    All,
    /// `PeerStreamService` only.
    PeerStreams,
}

impl Reach {
    /// Decides by the server name (SNI) of the client's TLS handshake.
    ///
    /// A peer's is `server.DATACENTER.peering.TRUST-DOMAIN`. Consul compares the whole name. Any trust domain is accepted here, as a
    /// restore may change it after a handshake that asked for no client certificate.
    pub fn of(server_name: Option<&str>, datacenter: &str) -> Self {
        let prefix = format!("server.{datacenter}.peering.");
        let is_peering = |name: &str| name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(&prefix));
        if server_name.is_some_and(is_peering) { Self::PeerStreams } else { Self::All }
    }
}

impl MethodFilter for Reach {
    fn check(&self, row: &GrpcRow) -> Result<(), Status> {
        match self {
            Self::PeerStreams if row.row.service() != PeerStreamServiceServer::<PeerStreams>::NAME => {
                Err(Status::permission_denied("invalid permissions to the specified endpoint"))
            }
            Self::All | Self::PeerStreams => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peering_name_reaches_streams_of_peers_only() {
        let trust = "server.dc1.peering.11111111-2222-3333-4444-555555555555.consul";
        assert_eq!(Reach::of(Some(trust), "dc1"), Reach::PeerStreams);
        assert_eq!(Reach::of(Some("server.DC1.peering.x.consul"), "dc1"), Reach::PeerStreams);
        for other in ["server.dc1.consul", "server.dc2.peering.x.consul", "dc1.peering.x.consul", "server.é"] {
            assert_eq!(Reach::of(Some(other), "dc1"), Reach::All, "{other}");
        }
        assert_eq!(Reach::of(None, "dc1"), Reach::All);
    }

    #[test]
    fn what_is_out_of_reach_is_refused_in_consuls_words() {
        let row = |path: &str| proconsul_proto::methods::all().find(|row| row.path == path).expect("a row");
        let stream = row("/hashicorp.consul.internal.peerstream.PeerStreamService/ExchangeSecret");
        let other = row("/hashicorp.consul.serverdiscovery.ServerDiscoveryService/WatchServers");
        assert!(Reach::PeerStreams.check(stream).is_ok());
        let refused = Reach::PeerStreams.check(other).expect_err("out of reach");
        assert_eq!(
            (refused.code(), refused.message()),
            (tonic::Code::PermissionDenied, "invalid permissions to the specified endpoint")
        );
        assert!(Reach::All.check(other).is_ok());
    }
}
