//! The floor: a server that makes the system calls of a write, an event or a read, with proconsul's TLS, and does nothing else.
//!
//! It has one thread and no timers. It decodes nothing, keeps no data and checks no permission. All that one turn has for a connection
//! goes out in one write. `tests/interop/go/cmd/floor` starts it, and is its client.
//!
//! ```text
//! floor DIRECTORY [LEADER]
//! ```
//!
//! The directory gets the log. If it has `server.pem`, `server-key.pem` and `ca.pem`, the server port uses TLS. With the address of a
//! leader, writes and reads are forwarded there. The first line of the output has the addresses of the server port, HTTP and UDP.
mod link; // a connection, its TLS and its messages
mod server; // what each message causes

use std::{env, path::PathBuf};

use anyhow::{Context, Result};

fn main() -> Result<()> {
    let mut arguments = env::args().skip(1);
    let directory = PathBuf::from(arguments.next().context("usage: floor DIRECTORY [LEADER]")?);
    let mut server = server::Server::start(&directory, arguments.next().as_deref())?;
    println!("{}", server.addresses()?);
    loop {
        server.turn()?;
    }
}
