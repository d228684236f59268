use std::net::SocketAddr;

use hickory_proto::{
    op::{Message, MessageType, ResponseCode},
    rr::{
        RData, Record,
        rdata::{CNAME, SRV},
    },
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, UdpSocket},
};

use super::{World, ok};
use crate::srv::message::records;

fn respond(query: &[u8], over_udp: bool) -> Vec<u8> {
    let mut message = Message::from_vec(query).unwrap();
    message.metadata.message_type = MessageType::Response;
    let name = message.queries[0].name.clone();
    let srv = |priority, port, target: &str| RData::SRV(SRV::new(priority, 1, port, target.parse().unwrap()));
    let mut answers = Vec::new();
    match name.to_string().as_str() {
        "_serf._tcp.dc.test." => {
            answers.push(RData::CNAME(CNAME(name.clone())));
            answers.extend([srv(2, 1, "a.dc.test."), srv(1, 2, "b.dc.test."), srv(1, 3, ".")]);
        }
        "_large._udp.dc.test." if !over_udp => answers.push(srv(1, 4, "c.dc.test.")),
        "_large._udp.dc.test." => message.metadata.truncation = true,
        "_broken._tcp.dc.test." => message.metadata.response_code = ResponseCode::ServFail,
        _ => message.metadata.response_code = ResponseCode::NXDomain,
    }
    message.add_answers(answers.into_iter().map(|data| Record::from_rdata(name.clone(), 1, data))).to_vec().unwrap()
}

/// Starts a name server. Before each response over UDP, it sends one with another ID.
async fn name_server() -> SocketAddr {
    let (udp, tcp) = loop {
        let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
        if let Ok(udp) = UdpSocket::bind(tcp.local_addr().unwrap()).await {
            break (udp, tcp);
        }
    };
    let address = udp.local_addr().unwrap();
    tokio::spawn(async move {
        let mut query = [0; 512];
        while let Ok((length, client)) = udp.recv_from(&mut query).await {
            let mut stray = query[..length].to_vec();
            (stray[0], stray[2]) = (!stray[0], 0x80);
            udp.send_to(&stray, client).await.unwrap();
            udp.send_to(&respond(&query[..length], true), client).await.unwrap();
        }
    });
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = tcp.accept().await {
            let mut query = vec![0; stream.read_u16().await.unwrap().into()];
            stream.read_exact(&mut query).await.unwrap();
            let response = respond(&query, false);
            stream.write_u16(response.len().try_into().unwrap()).await.unwrap();
            stream.write_all(&response).await.unwrap();
        }
    });
    address
}

#[tokio::test]
async fn targets_are_looked_up_as_resolv_conf_says() {
    let world = World::new(|_| ok("")).await;
    assert!(world.look_up("provider=srv service=serf domain=dc.test").await.contains("has no nameserver"));
    world.write(
        "etc/resolv.conf",
        format!("# a\nnameserver {}\nsearch other test\noptions ndots:5", name_server().await),
    );
    for (arguments, expected) in [
        ("service=serf domain=dc.test", "b.dc.test:2 a.dc.test:1"),
        ("service=serf domain=dc", "b.dc.test:2 a.dc.test:1"),
        ("service=serf domain=dc.", "error: _serf._tcp.dc.: it has no SRV records"),
        ("service=large proto=udp domain=dc.test.", "c.dc.test:4"),
        ("service=broken domain=dc.test", "reported a failure"),
    ] {
        let found = world.look_up(&format!("provider=srv {arguments}")).await;
        assert!(found.contains(expected), "{arguments}: {found}");
    }
}

#[test]
fn a_loop_of_pointers_is_malformed() {
    assert_eq!(records(&[0, 0, 0x80, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0xc0, 12, 0, 33, 0, 1]), None);
}
