//! Opens the TCP connection for a dial.
use std::{
    io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use tokio::{
    net::{TcpSocket, TcpStream, ToSocketAddrs, lookup_host},
    time::{Instant as Deadline, timeout_at},
};

use super::happy_eyeballs;
use crate::driver::accept::send_promptly;

/// Connects to an address of `server` from `source`, by the rules of [`dial_from`](super::dial_from).
pub async fn connect_from(source: Option<IpAddr>, server: impl ToSocketAddrs) -> io::Result<TcpStream> {
    let addresses = lookup_host(server).await?.collect();
    let connect = |address| with_fresh_attempts(move || connect_once(source, address));
    let tcp = happy_eyeballs::race(addresses, connect).await?;
    send_promptly(&tcp)?;
    Ok(tcp)
}

/// Runs `connect`, and races it against a new attempt every second if it has not finished after 1.5 s.
///
/// TCP retransmits a SYN with exponential backoff, so a single attempt would notice the end of an outage seconds late. Each extra
/// attempt is abandoned after one second. The first attempt keeps running, so that a link with a longer round trip can still connect.
async fn with_fresh_attempts<T, F: Future<Output = io::Result<T>>>(connect: impl Fn() -> F) -> io::Result<T> {
    const FIRST_AFTER: Duration = Duration::from_millis(1500);
    const INTERVAL: Duration = Duration::from_secs(1);
    let fresh = async {
        let mut due = Deadline::now() + FIRST_AFTER;
        loop {
            tokio::time::sleep_until(due).await;
            due = Deadline::now() + INTERVAL;
            if let Ok(Ok(connected)) = Box::pin(timeout_at(due, connect())).await {
                return Ok(connected);
            }
        }
    };
    tokio::select! {
        biased;
        result = connect() => result,
        result = fresh => result,
    }
}

async fn connect_once(source: Option<IpAddr>, address: SocketAddr) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if let Some(source) = source.filter(|source| !source.is_unspecified())
        && source.is_ipv4() == address.is_ipv4()
        && (!source.is_loopback() || address.ip().is_loopback())
    {
        socket.bind(SocketAddr::new(source, 0))?;
    }
    socket.connect(address).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_dial_notices_the_end_of_an_outage_within_a_second_and_outlasts_a_slow_link() {
        for (outage, round_trip) in [(7, 0), (0, 5)] {
            let began = Deadline::now();
            let connect = || async {
                let is_lost = began.elapsed().as_secs() < outage;
                tokio::time::sleep(Duration::from_secs(if is_lost { 60 } else { round_trip })).await;
                Ok(())
            };
            with_fresh_attempts(connect).await.unwrap();
            assert_eq!(began.elapsed().as_secs(), outage + round_trip);
        }
    }
}
