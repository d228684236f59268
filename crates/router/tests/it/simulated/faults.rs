//! Random faults of machines, links and gossip.
use std::{net::SocketAddr, sync::Arc, time::Duration};

use fastrand::Rng;
use proconsul_gossip::{Member, MemberChange};
use proconsul_router::{Area, Router};
use proconsul_types::WireText;
use tokio::time::{advance, sleep};

use super::{
    network::{Condition, Network},
    servers,
};

const MS: Duration = Duration::from_millis(1);

pub(crate) const DATACENTERS: [&str; 5] = ["dc1", "dc2", "dc3", "dc4", "dc5"];
pub(crate) const NODES: [&str; 5] = ["a", "b", "c", "d", "e"];

/// Address of a server port.
pub(crate) fn address(datacenter: usize, node: usize) -> SocketAddr {
    ([10, 0, datacenter as u8 + 1, node as u8 + 1], 8300).into()
}

/// Gossip member of a server.
pub(crate) fn member(datacenter: usize, node: usize) -> Member {
    renamed(datacenter, node, NODES[node])
}

/// The same server with another name, and with the same node id.
fn renamed(datacenter: usize, node: usize, name: &str) -> Member {
    let SocketAddr::V4(address) = address(datacenter, node) else { unreachable!("addresses are of version 4") };
    let mut member = servers::member(Area::Wan, DATACENTERS[datacenter], name, address.ip().octets(), address.port());
    Arc::make_mut(&mut member.tags).insert("id".to_owned(), format!("id of {}", NODES[node]));
    member
}

/// Usual time to a datacenter's machines and back.
pub(crate) fn round_trip(datacenter: usize) -> Duration {
    MS * [1, 10, 30, 80, 150][datacenter]
}

/// Something that goes wrong, or right again.
#[derive(Clone, Copy, Debug)]
enum Fault {
    /// A machine changes its condition.
    Machine(Condition),
    /// Nothing reaches a datacenter.
    Partition,
    /// The connections of a machine are reset.
    Reset,
    /// The way to a machine takes twenty times as long.
    SlowLink,
    /// A server answers this to every call.
    Refusal(&'static str),
    /// A server is cut off from its leader.
    NoLeader,
    /// Gossip takes a server for failed, whether it is or not.
    GossipFailed,
    /// A node has the id and the address of another one, and one contradicts itself.
    Duplicate,
    /// This process is suspended for this time.
    ClockJump(Duration),
}

impl Fault {
    fn any(random: &mut Rng) -> Self {
        match random.u32(..15) {
            0 | 1 => Self::Machine(Condition::Down),
            2 | 3 => Self::Machine(Condition::Frozen),
            4 => Self::Machine(Condition::CutOff),
            5 | 6 => Self::Machine(Condition::Up),
            7 => Self::Partition,
            8 => Self::Reset,
            9 => Self::SlowLink,
            10 => Self::Refusal(REFUSALS[random.usize(..REFUSALS.len())]),
            11 => Self::GossipFailed,
            12 => Self::Duplicate,
            13 => Self::NoLeader,
            _ => Self::ClockJump(MS * random.u32(1000..30_000)),
        }
    }
}

/// Texts of a server that has no leader, has too much to do, or does not like the caller.
const REFUSALS: [&str; 3] =
    ["No cluster leader", "rate limit exceeded, try again later or against a different server", "Permission denied"];

/// Makes one fault after the other.
pub(crate) async fn make(count: usize, network: &Network, router: &Router, random: &mut Rng) {
    for _ in 0..count {
        let (datacenter, node) = (random.usize(..DATACENTERS.len()), random.usize(..NODES.len()));
        let fault = Fault::any(random);
        network.log(|| format!("{} in {}: {fault:?}", NODES[node], DATACENTERS[datacenter]));
        match fault {
            Fault::ClockJump(time) => advance(time).await,
            fault => happen(fault, datacenter, node, network, router),
        }
        sleep(MS * random.u32(..2000)).await;
    }
}

fn happen(fault: Fault, datacenter: usize, node: usize, network: &Network, router: &Router) {
    let address = address(datacenter, node);
    match fault {
        Fault::Machine(condition) => network.world().set(address, condition),
        Fault::Partition => {
            for node in 0..NODES.len() {
                network.world().set(self::address(datacenter, node), Condition::CutOff);
            }
        }
        Fault::Reset => network.world().reset(address),
        Fault::SlowLink => with_machine(network, address, |machine| machine.round_trip = round_trip(datacenter) * 20),
        Fault::Refusal(text) => {
            with_machine(network, address, |machine| machine.refusal = Some(WireText::other(text)));
        }
        Fault::NoLeader => with_machine(network, address, |machine| machine.has_leader = false),
        Fault::GossipFailed => router.member_changed(Area::Wan, MemberChange::Failed, &member(datacenter, node)),
        Fault::Duplicate => {
            router.member_changed(Area::Wan, MemberChange::Joined, &renamed(datacenter, node, "new"));
            let stranger = Member { name: "a.nowhere".into(), ..member(datacenter, node) };
            router.member_changed(Area::Wan, MemberChange::Joined, &stranger);
        }
        Fault::ClockJump(_) => {}
    }
}

pub(super) fn with_machine(network: &Network, address: SocketAddr, change: impl FnOnce(&mut super::network::Machine)) {
    if let Some(machine) = network.world().machines.get_mut(&address) {
        change(machine);
    }
}

/// Ends all faults.
pub(crate) fn heal(network: &Network, router: &Router) {
    for (datacenter, name) in DATACENTERS.iter().enumerate() {
        for node in 0..NODES.len() {
            let address = address(datacenter, node);
            network.world().set(address, Condition::Up);
            with_machine(network, address, |machine| {
                (machine.round_trip, machine.refusal) = (round_trip(datacenter), None);
                machine.has_leader = true;
            });
            router.member_changed(Area::Wan, MemberChange::Joined, &member(datacenter, node));
        }
        router.remove(Area::Wan, name, &format!("new.{name}"));
    }
}
