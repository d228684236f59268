//! Probes of the gossip ports. They are the same as a member's probes: a ping over TCP, then one over UDP.
use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow};
use base64::{Engine, engine::general_purpose::STANDARD};
use proconsul_gossip::{Assembler, Keyring, Probe, Reply, Status};
use proconsul_server::{GossipConfig, PortAt, SERF_LAN_PORT_DEFAULT, SERF_WAN_PORT_DEFAULT};
use proconsul_types::Secret;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpStream, UdpSocket},
    time::timeout,
};

use super::{
    Arguments,
    dial::unconnected,
    facts::{GossipFacts, Heard, Pool, Unconnected},
};

/// Pings over UDP, since single packets get lost. `--timeout` covers all pings.
const PACKETS: u32 = 3;

/// Largest UDP packet.
const PACKET_BYTES: usize = 65_536;

/// Bytes of an answer that are read at a time.
const PIECE_BYTES: usize = 16 * 1024;

/// First bytes of an answer that are kept, to name another protocol.
const KEPT_BYTES: usize = 64;

/// Environment variable for the key.
const KEY_VAR: &str = "PROCONSUL_GOSSIP_KEY";

/// Tests of the gossip ports.
#[derive(Debug)]
pub(super) struct Tester {
    pub(super) ports: [PortToTest; 2],
    pub(super) probe: Probe,
    /// See [`GossipFacts::key_given`].
    pub(super) key_given: bool,
    /// Also asks for the members, to compare their datacenter with the expected one.
    pub(super) lists_members: bool,
    pub(super) timeout: Duration,
}

/// Port of a pool; 0: it is left alone.
#[derive(Clone, Copy, Debug)]
pub(super) struct PortToTest {
    pub(super) pool: Pool,
    pub(super) port: u16,
    /// See [`GossipFacts::given`].
    pub(super) given: bool,
}

impl Tester {
    /// Takes ports and key of the flags, or else of the configuration file.
    ///
    /// # Errors
    /// The key has no valid form. The message does not quote it.
    pub(super) fn new(arguments: &Arguments, file: Option<&GossipConfig>, datacenter: Option<&str>) -> Result<Self> {
        let port = |pool, flag: Option<u16>, in_file: Option<PortAt>, default| PortToTest {
            pool,
            port: flag.or(in_file.map(number)).unwrap_or(default),
            given: flag.is_some(),
        };
        let lan = file.map(|file| file.lan.port);
        let wan = file.map(|file| file.wan.as_ref().map_or(PortAt::Off, |wan| wan.port));
        let named = named_key(arguments.gossip_key.as_ref())?;
        let key_given = named.is_some();
        let in_file = || Keyring::new([file?.encrypt.as_ref()?.reveal()]).ok();
        // The name by which servers know a sender of this datacenter.
        let source = datacenter.map(|datacenter| format!("doctor.{datacenter}")).unwrap_or_default();
        Ok(Self {
            ports: [
                port(Pool::Lan, arguments.serf_lan_port, lan, SERF_LAN_PORT_DEFAULT),
                port(Pool::Wan, arguments.serf_wan_port, wan, SERF_WAN_PORT_DEFAULT),
            ],
            probe: Probe::new(source, named.or_else(in_file).unwrap_or_default()),
            key_given,
            lists_members: datacenter.is_some(),
            timeout: arguments.timeout,
        })
    }

    /// Tests both ports of a server.
    pub(super) async fn test_all(&self, server: IpAddr) -> Vec<GossipFacts> {
        let [lan, wan] = self.ports;
        let (lan, wan) = tokio::join!(self.test(server, lan), self.test(server, wan));
        lan.into_iter().chain(wan).collect()
    }

    async fn test(&self, server: IpAddr, PortToTest { pool, port, given }: PortToTest) -> Option<GossipFacts> {
        if port == 0 {
            return None;
        }
        let address = SocketAddr::new(server, port);
        let tcp = self.ask(address, &self.probe.stream()).await;
        let is_member = tcp == Heard::Reply(Reply::Ack);
        let may_answer = match &tcp {
            Heard::Unconnected(why) => *why != Unconnected::Refused,
            // A pool whose keys rotate may know the given key, and answer with a newer one.
            Heard::Reply(reply) => matches!(reply, Reply::Ack | Reply::OtherKey),
            _ => false,
        };
        let udp = if may_answer { Some(self.ask_by_packet(address).await) } else { None };
        let datacenters =
            if is_member && self.lists_members { self.datacenters(address).await } else { BTreeSet::new() };
        Some(GossipFacts { pool, port, given, key_given: self.key_given, tcp, udp, datacenters })
    }

    /// Sends a request over TCP and reads the answer.
    async fn ask(&self, address: SocketAddr, request: &[u8]) -> Heard {
        let mut tcp = match timeout(self.timeout, TcpStream::connect(address)).await {
            Err(_) => return Heard::Unconnected(Unconnected::Late),
            Ok(Err(error)) => return Heard::Unconnected(unconnected(&error)),
            Ok(Ok(tcp)) => tcp,
        };
        let answer = async {
            // A side that closes before it has read may still have answered.
            let _closed = tcp.write_all(request).await;
            let (mut assembler, mut first, mut piece) = (Assembler::default(), Vec::new(), vec![0; PIECE_BYTES]);
            loop {
                let count = match tcp.read(&mut piece).await {
                    Ok(0) | Err(_) if first.is_empty() => return Heard::Closed,
                    Ok(0) | Err(_) => return Heard::Other(first),
                    Ok(count) => count,
                };
                first.extend(piece[..count].iter().take(KEPT_BYTES - first.len()));
                match assembler.feed(&piece[..count]) {
                    Ok(false) => {}
                    Ok(true) => match self.probe.read_stream(assembler.into_message(), Instant::now()) {
                        Reply::Foreign => return Heard::Other(first),
                        reply => return Heard::Reply(reply),
                    },
                    Err(_) => return Heard::Other(first),
                }
            }
        };
        timeout(self.timeout, answer).await.unwrap_or(Heard::Silent)
    }

    /// Sends pings over UDP until one is answered. An answer may come from another address of the server, as members accept it.
    async fn ask_by_packet(&self, address: SocketAddr) -> Heard {
        let own: SocketAddr = match address {
            SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
            SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
        };
        let socket = match UdpSocket::bind(own).await {
            Ok(socket) => socket,
            Err(error) => return Heard::Unconnected(unconnected(&error)),
        };
        let (ping, mut packet) = (self.probe.packet(), vec![0; PACKET_BYTES]);
        for _ in 0..PACKETS {
            if let Err(error) = socket.send_to(&ping, address).await {
                return Heard::Unconnected(unconnected(&error));
            }
            let answer = async {
                loop {
                    match socket.recv_from(&mut packet).await {
                        Err(error) => return Heard::Unconnected(unconnected(&error)),
                        Ok((count, _)) => match self.probe.read_packet(&packet[..count]) {
                            Reply::Foreign => {}
                            reply => return Heard::Reply(reply),
                        },
                    }
                }
            };
            if let Ok(heard) = timeout(self.timeout / PACKETS, answer).await {
                return heard;
            }
        }
        Heard::Silent
    }

    /// Datacenters of the members that have not left; empty if the server does not tell.
    async fn datacenters(&self, address: SocketAddr) -> BTreeSet<String> {
        let Heard::Reply(Reply::Members(members)) = self.ask(address, &self.probe.members_request()).await else {
            return BTreeSet::new();
        };
        let present = members.iter().filter(|member| member.status != Status::Left);
        present.map(|member| member.tag("dc").to_owned()).filter(|datacenter| !datacenter.is_empty()).collect()
    }
}

/// Number of a configured port; 0: it is off, or unknown before the server starts.
fn number(port: PortAt) -> u16 {
    match port {
        PortAt::Off => 0,
        PortAt::At(port) => port,
    }
}

/// Reads the key of `--gossip-key`, or else of [`KEY_VAR`].
fn named_key(flag: Option<&Secret>) -> Result<Option<Keyring>> {
    let (source, key) = match flag {
        Some(key) => ("--gossip-key", key.clone()),
        None => (KEY_VAR, std::env::var(KEY_VAR).unwrap_or_default().into()),
    };
    if key.is_empty() {
        return Ok(None);
    }
    let keyring = STANDARD.decode(key.reveal()).ok().and_then(|key| Keyring::new([key]).ok());
    let error = || anyhow!("{source}: a key has 16, 24 or 32 bytes in base64: `proconsul keygen` makes one");
    keyring.ok_or_else(error).map(Some)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        arguments: Arguments,
    }

    #[test]
    fn ports_come_from_flags_then_from_the_file() {
        let off = GossipConfig { wan: None, ..GossipConfig::dev() };
        let mut moved = GossipConfig::dev();
        moved.lan.port = PortAt::At(9301);
        for (flags, file, expected) in [
            (&[][..], None, [(8301, false), (8302, false)]),
            (&["--serf-lan-port=0", "--serf-wan-port=9302"], None, [(0, true), (9302, true)]),
            (&[], Some(&off), [(8301, false), (0, false)]),
            (&[], Some(&moved), [(9301, false), (8302, false)]),
            (&["--serf-lan-port=8301"], Some(&moved), [(8301, true), (8302, false)]),
        ] {
            let line = Line::parse_from(["doctor", "localhost"].iter().chain(flags));
            let tester = Tester::new(&line.arguments, file, None).unwrap();
            assert_eq!(tester.ports.map(|one| (one.port, one.given)), expected, "{flags:?}");
        }
    }

    #[test]
    fn a_key_is_read_and_an_invalid_one_is_not_quoted() {
        for bytes in [16, 24, 32] {
            let key = Secret::new(STANDARD.encode(vec![7; bytes]));
            assert_eq!(named_key(Some(&key)).unwrap().unwrap().keys()[0].reveal(), vec![7; bytes]);
        }
        assert!(named_key(Some(&Secret::default())).unwrap().is_none(), "an empty key is none");
        for invalid in ["c2VjcmV0", "no base64"] {
            let error = named_key(Some(&invalid.into())).unwrap_err().to_string();
            assert!(error.starts_with("--gossip-key:") && !error.contains(invalid), "{error}");
        }
    }
}
