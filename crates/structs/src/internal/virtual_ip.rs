//! Virtual IPs, by which the mesh reaches a service regardless of its instances' addresses.

use std::net::IpAddr;

use bytes::Bytes;
use proconsul_msgpack::{GoStr, Wire};

use crate::{List, exported::PeeredServiceName, query::DcSpecificRequest, raft::RaftIndex, rpc::rpc_info};

/// An IP address in the form of Go's `net.IP`: 4 or 16 bytes, or nil for no address.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct IpBytes(pub Option<Bytes>);

impl IpBytes {
    /// Returns the address, or `None` unless there are exactly 4 or 16 bytes. An IPv4-mapped IPv6 address is returned as IPv4.
    pub fn addr(&self) -> Option<IpAddr> {
        let bytes: &[u8] = self.0.as_ref()?;
        match *bytes {
            [a, b, c, d] => Some(IpAddr::from([a, b, c, d])),
            _ => Some(IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_canonical()),
        }
    }
}

impl From<IpAddr> for IpBytes {
    fn from(addr: IpAddr) -> Self {
        Self(Some(match addr {
            IpAddr::V4(addr) => Bytes::copy_from_slice(&addr.octets()),
            IpAddr::V6(addr) => Bytes::copy_from_slice(&addr.octets()),
        }))
    }
}

/// The virtual IPs of a service. It is a snapshot record, and also the Raft log entry that assigns manual virtual IPs.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceVirtualIp {
    /// The service.
    pub service: PeeredServiceName,
    /// The automatically assigned virtual IP, as an offset from the start of the virtual IP range. It is not the address that clients see.
    #[wire("IP")]
    pub ip: IpBytes,
    /// Virtual IPs that were assigned to the service manually.
    #[wire("ManualIPs")]
    pub manual_ips: List<GoStr>,
    /// Raft indexes at which this record was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// Snapshot record of the virtual IP allocator: either a released address that can be reused, or the counter of the last allocated address.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct FreeVirtualIp {
    /// The address.
    #[wire("IP")]
    pub ip: IpBytes,
    /// True if this record is the allocation counter (the last allocated address), and false if it is a released address.
    pub is_counter: bool,
}

/// Request of `Internal.AssignManualServiceVIPs`, which assigns manual virtual IPs to a service and removes them from any other service
/// that had them.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AssignServiceManualVipsRequest {
    /// The service.
    pub service: GoStr,
    /// The complete list of manual virtual IPs that the service is to have.
    #[wire("ManualVIPs")]
    pub manual_vips: List<GoStr>,
    /// The datacenter that handles the request, and the common read options such as the ACL token.
    #[wire(embed)]
    pub dc_specific: DcSpecificRequest,
}

/// Reply of `Internal.AssignManualServiceVIPs`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AssignServiceManualVipsResponse {
    /// True if the service has a virtual IP; otherwise nothing was done.
    pub found: bool,
    /// Services that had some of the addresses before.
    pub unassigned_from: List<PeeredServiceName>,
}

rpc_info!(dc: AssignServiceManualVipsRequest);
