//! Members of the gossip pools: listing, joining and leaving.
use std::{collections::BTreeMap, net::IpAddr};

use proconsul_agent::host::{Access, GossipPool, Member};
use proconsul_bexpr::{CREATE_PREFIX, Filter, selectable};
use serde::Serialize;

use super::{require, require_agent_write};
use crate::prelude::*;

/// Value of `?segment` that stands for every segment.
const ALL_SEGMENTS: &str = "_all";

/// A member in the form of `serf.Member`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct MemberRecord {
    name: String,
    addr: IpAddr,
    /// Go's `net.IP` is a list of bytes to a filter.
    #[serde(skip)]
    addr_bytes: Vec<u8>,
    port: u16,
    tags: BTreeMap<String, String>,
    status: i64,
    protocol_min: u8,
    protocol_max: u8,
    protocol_cur: u8,
    delegate_min: u8,
    delegate_max: u8,
    delegate_cur: u8,
}

selectable! {
    impl MemberRecord {
        "Name" => name,
        "Addr" => addr_bytes,
        "Port" => port,
        "Tags" => tags,
        "Status" => status,
        "ProtocolMin" => protocol_min,
        "ProtocolMax" => protocol_max,
        "ProtocolCur" => protocol_cur,
        "DelegateMin" => delegate_min,
        "DelegateMax" => delegate_max,
        "DelegateCur" => delegate_cur,
    }
}

impl From<Member> for MemberRecord {
    fn from(member: Member) -> Self {
        let [protocol_min, protocol_max, protocol_cur] = member.protocol;
        let [delegate_min, delegate_max, delegate_cur] = member.delegate;
        Self {
            name: member.name.to_string(),
            addr: member.address,
            addr_bytes: match member.address {
                IpAddr::V4(address) => address.octets().into(),
                IpAddr::V6(address) => address.octets().into(),
            },
            port: member.port,
            tags: BTreeMap::clone(&member.tags),
            status: member.status as i64,
            protocol_min,
            protocol_max,
            protocol_cur,
            delegate_min,
            delegate_max,
            delegate_cur,
        }
    }
}

/// The pool that `?wan` selects. Any value but an empty one means the WAN pool, even `false`.
fn pool(request: &Request) -> GossipPool {
    if request.param("wan").is_some() { GossipPool::Wan } else { GossipPool::Lan }
}

pub(super) async fn list(request: &Request) -> Result<Response> {
    let pool = pool(request);
    let names_segment = request.param("segment").is_some_and(|segment| *segment != *ALL_SEGMENTS);
    if names_segment && pool == GossipPool::Wan {
        return Err(Error::bad_request("Cannot provide a segment with wan=true"));
    }
    request.reject_partition()?;
    if let Some(segment) = request.param("segment").filter(|_| names_segment && !request.host().node().is_server) {
        return Err(Error::other(format!("segment {:?} not found", segment.to_str_lossy())));
    }
    if names_segment {
        return Err(Error::other("Network segments are not supported in this version of Consul"));
    }
    let (rights, mut members) = (request.rights().await?, request.host().members(pool));
    // Every pool has this agent as a member, so this one does not exist. Consul sends a nil list then.
    let is_missing = members.is_empty();
    let is_filtered =
        rights.filter(&mut members, |rights, it| rights.allows(Access::NodeRead(&GoStr::from(&*it.name))));
    // An anonymous caller does not learn that there are more members.
    request.set_filtered_by_acls(is_filtered && !request.token().is_anonymous());
    let mut members: Vec<_> = members.into_iter().map(MemberRecord::from).collect();
    let Some(expression) = request.param("filter").cloned() else {
        return Ok(Response::plain(&(!is_missing).then_some(members)));
    };
    // A filter may be costly, and never runs on the thread of a connection.
    proconsul_budget::run_on_pool(move || {
        let filter = Filter::<MemberRecord>::compile(expression.as_bytes());
        let filter = filter.map_err(|error| Error::other(format!("{CREATE_PREFIX}{error}")))?;
        filter.retain(&mut members).map_err(|error| Error::other(error.to_string()))?;
        Ok(Response::plain(&members))
    })
    .await
}

pub(super) async fn join(request: &Request) -> Result<Response> {
    require_agent_write(request).await?;
    request.reject_partition()?;
    request.host().join(pool(request), vec![request.argument().to_string()]).await?;
    Ok(Response::empty())
}

pub(super) async fn leave(request: &Request) -> Result<Response> {
    require_agent_write(request).await?;
    request.host().leave().await;
    Ok(Response::empty())
}

pub(super) async fn force_leave(request: &Request) -> Result<Response> {
    require(request, Access::OperatorWrite).await?;
    request.reject_partition()?;
    request.host().force_leave(&request.argument().to_str_lossy(), request.has("prune"), request.has("wan"))?;
    Ok(Response::empty())
}
