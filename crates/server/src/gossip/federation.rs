//! Sends gossip to the servers of other datacenters through mesh gateways.
//!
//! Source: Consul 1.21.4, `agent/consul/wanfed`.
use std::{collections::HashMap, io, net::IpAddr, sync::Arc, time::Duration};

use parking_lot::Mutex;
use proconsul_gossip::{Connecting, Transport};
use proconsul_mux::{Route, driver::dial::Dialled, internal::InWords};
use proconsul_router::internal::dial_through_from;
use proconsul_tls::Tls;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    sync::mpsc::{Receiver, Sender, channel, error::TrySendError},
    time::timeout,
};

use super::{gateway::GATEWAY_IDLE_MAX, locator::Locator};

/// Most members to which packets are sent at a time. Packets for further ones are dropped.
pub const GATEWAY_MEMBERS_MAX: usize = 1024;

/// Packets that wait for the connection to one member. Further ones are dropped, as a network may drop them.
pub const GATEWAY_PACKETS_MAX: usize = 64;

/// Time limit for sending a packet.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);

/// Name of a server in the pool of all datacenters that stands for any server of its datacenter.
pub(super) fn any_server(datacenter: &str) -> String {
    format!("*.{datacenter}")
}

/// Way to the servers of other datacenters. Servers of the local datacenter are reached directly.
pub(crate) struct GatewayTransport {
    dialler: Arc<Dialler>,
    /// Queues of packets, each with a task that has a connection.
    packets: Mutex<HashMap<Arc<str>, Sender<Vec<u8>>>>,
}

struct Dialler {
    datacenter: String,
    source: IpAddr,
    tls: Tls,
    locator: Arc<Locator>,
}

impl GatewayTransport {
    pub(crate) fn new(datacenter: String, source: IpAddr, tls: Tls, locator: Arc<Locator>) -> Self {
        Self { dialler: Arc::new(Dialler { datacenter, source, tls, locator }), packets: Mutex::default() }
    }
}

impl Transport for GatewayTransport {
    fn leads_to(&self, name: &str) -> bool {
        name.rsplit_once('.').is_some_and(|(_, datacenter)| datacenter != self.dialler.datacenter)
    }

    fn send(&self, name: &Arc<str>, packet: Vec<u8>) {
        let mut packets = self.packets.lock();
        let packet = match packets.get(name) {
            Some(queue) => match queue.try_send(packet) {
                Ok(()) | Err(TrySendError::Full(_)) => return,
                Err(TrySendError::Closed(packet)) => packet, // it was idle for long
            },
            None => packet,
        };
        packets.retain(|_, queue| !queue.is_closed());
        if packets.len() >= GATEWAY_MEMBERS_MAX {
            return tracing::debug!(%name, "a gossip packet is dropped: {GATEWAY_MEMBERS_MAX} members have connections");
        }
        let (queue, waiting) = channel(GATEWAY_PACKETS_MAX);
        let _room = queue.try_send(packet);
        packets.insert(Arc::clone(name), queue);
        tokio::spawn(carry(Arc::clone(&self.dialler), Arc::clone(name), waiting));
    }

    fn connect(&self, name: &Arc<str>) -> Connecting {
        let (dialler, name) = (Arc::clone(&self.dialler), Arc::clone(name));
        Box::pin(async move { Ok(Box::new(dialler.dial(&name, Route::WanStream).await?) as _) })
    }
}

impl Dialler {
    /// Connects to a member, which the server name tells the gateways.
    async fn dial(&self, member: &str, route: Route) -> io::Result<InWords<Dialled>> {
        let (node, dc) = member.rsplit_once('.').unwrap_or((member, &self.datacenter));
        self.locator.discover(dc).await;
        let dialled = dial_through_from(Some(self.source), &self.locator, &self.tls, dc, node, route).await;
        dialled.map(InWords).map_err(|error| io::Error::other(format!("{error}: {}", error.cause)))
    }
}

/// Sends the packets for one member on a connection, until there are none for a while.
async fn carry(dialler: Arc<Dialler>, member: Arc<str>, mut packets: Receiver<Vec<u8>>) {
    let mut connection = None;
    while let Ok(Some(packet)) = timeout(GATEWAY_IDLE_MAX, next(&mut packets, &mut connection)).await {
        if let Err(error) = send(&dialler, &member, &packet, &mut connection).await {
            tracing::debug!(%member, %error, "no gossip packet gets through a mesh gateway");
            connection = None;
            // What waited meanwhile is outdated.
            while packets.try_recv().is_ok() {}
        }
    }
}

/// Waits for a packet. A connection that ends meanwhile is dropped.
async fn next(packets: &mut Receiver<Vec<u8>>, connection: &mut Option<InWords<Dialled>>) -> Option<Vec<u8>> {
    if let Some(open) = connection {
        tokio::select! {
            biased;
            packet = packets.recv() => return packet,
            _ended = open.read_u8() => *connection = None, // servers send nothing here
        }
    }
    packets.recv().await
}

async fn send(
    dialler: &Dialler,
    member: &str,
    packet: &[u8],
    connection: &mut Option<InWords<Dialled>>,
) -> io::Result<()> {
    let open = match connection {
        Some(open) => open,
        None => connection.insert(dialler.dial(member, Route::WanPacket).await?),
    };
    let length = u32::try_from(packet.len()).map_err(io::Error::other)?;
    let framed = [&length.to_be_bytes()[..], packet].concat();
    let sent = async {
        open.write_all(&framed).await?;
        open.flush().await
    };
    timeout(SEND_TIMEOUT, sent).await.map_err(io::Error::other)?
}
