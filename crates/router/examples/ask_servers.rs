//! Asks a datacenter for its leader once a second, and shows its servers: `cargo run -p proconsul-router --example ask_servers --
//! DATACENTER ADDRESS…`. Stop a server to see the calls go elsewhere.
use std::time::Duration;

use proconsul_msgpack::from_slice;
use proconsul_router::{
    Area, Destination, Directory, ErrorChain, Order, Outgoing, Router, RouterOptions, ServerMeta, TcpConnect,
};
use tokio::time::sleep;

const LEADER: Outgoing<'_> = Outgoing {
    method: "Status.Leader",
    body: &[0x80],
    repeatable: true,
    waits: false,
    timeout: Some(Duration::from_secs(5)),
    caller: None,
};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let datacenter = arguments.next().ok_or("name a datacenter and the addresses of its servers")?;
    let directory = Directory::new(&datacenter, "example", Order::Balanced, 7);
    let router = Router::new(directory, TcpConnect::new(&*datacenter, None), RouterOptions::default());
    for address in arguments {
        router.upsert(Area::Wan, ServerMeta::at(&datacenter, &address, address.parse()?));
    }
    tokio::select! {
        () = router.run() => Ok(()),
        result = show(&router, &datacenter) => result,
    }
}

async fn show(router: &Router, datacenter: &str) -> Result<(), Box<dyn std::error::Error>> {
    loop {
        match router.call(Destination::Datacenter(datacenter), LEADER).await {
            Ok(reply) => println!("the leader is {}", from_slice::<String>(&reply)?),
            Err(error) => println!("{}", ErrorChain(&error)),
        }
        for server in router.view() {
            let state = if server.is_left_out { "left out" } else { "in use" };
            println!("  {}: {state}, {:?}, {} failures", server.name, server.latency, server.failures);
        }
        sleep(Duration::from_secs(1)).await;
    }
}
