//! The extensions from which tonic's `Request` takes `remote_addr`, `local_addr` and `peer_certs`.
use std::net::SocketAddr;

use http::Extensions;
use proconsul_grpc_server::MethodFilter;
use proconsul_mux::{driver::Stream, internal::AttachmentExt as _};
use proconsul_types::GrpcRow;
use tonic::{
    Status,
    transport::server::{Connected, TcpConnectInfo},
};

use crate::context::Caller;

/// The extensions that every request of one connection gets.
pub(crate) struct ConnectInfo {
    caller: Caller,
    addresses: Option<TcpConnectInfo>,
    /// Any other extensions. This is `None` for a plaintext TCP connection, so that its calls do not have to clone a map.
    others: Option<Extensions>,
}

impl ConnectInfo {
    #[cfg_attr(not(feature = "tls"), expect(unused_variables, reason = "only TLS has certificates"))]
    pub(crate) fn of(grpc: &super::Grpc, caller: Caller, io: &mut Stream) -> Self {
        let mut extensions = io.attachment::<Extensions>().cloned().unwrap_or_default();
        if let Some(local) = io.local_address() {
            extensions.insert(TcpConnectInfo { local_addr: Some(local), remote_addr: Some(caller.address()) });
        }
        #[cfg(feature = "tls")]
        if grpc.has_peer_certs && !io.peer_certificates().is_empty() {
            let addresses = extensions.get().cloned().unwrap_or(TcpConnectInfo { local_addr: None, remote_addr: None });
            extensions.insert(proconsul_mux::internal::tls_connect_info(addresses, io.peer_certificates()));
        }
        Self { caller, addresses: extensions.remove(), others: (!extensions.is_empty()).then_some(extensions) }
    }

    pub(crate) fn in_memory(caller: Caller) -> Self {
        let addresses = TcpConnectInfo { local_addr: Some(caller.address()), remote_addr: Some(caller.address()) };
        Self { caller, addresses: Some(addresses), others: None }
    }
}

/// Lets a connection call every method.
impl MethodFilter for ConnectInfo {
    fn check(&self, _: &GrpcRow) -> Result<(), Status> {
        Ok(())
    }

    fn annotate(&self, extensions: &mut Extensions) {
        if let Some(others) = &self.others {
            extensions.extend(others.clone());
        }
        if let Some(addresses) = &self.addresses {
            extensions.insert(addresses.clone());
        }
        extensions.insert(self.caller.clone());
    }
}

/// Returns extensions that contain tonic's connection info for a connection that the user's listener has yielded.
pub(crate) fn extensions_of(io: &impl Connected) -> Extensions {
    let mut extensions = Extensions::new();
    extensions.insert(io.connect_info());
    extensions
}

/// Returns the address that `Request::remote_addr` finds in these extensions.
pub(crate) fn remote_address(extensions: &Extensions) -> Option<SocketAddr> {
    tonic::Request::from_parts(Default::default(), extensions.clone(), ()).remote_addr()
}
