//! Connects to a name's addresses concurrently, with staggered starts, so that an unresponsive address does not block the others (RFC
//! 8305, "Happy Eyeballs").
use std::{
    collections::VecDeque,
    future::poll_fn,
    io,
    net::SocketAddr,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use tokio::time::sleep;

/// How long to wait for the attempts in flight before also dialling the next address (RFC 8305, section 5).
const CONNECTION_ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Returns the first connection that succeeds, and cancels the other attempts.
///
/// If all attempts fail, it returns the first address's error, prefixed with that address if there were several. The first error is the
/// most useful, because the resolver sorts unreachable addresses last.
pub(super) async fn race<T, F: Future<Output = io::Result<T>>>(
    addresses: Vec<SocketAddr>,
    connect: impl Fn(SocketAddr) -> F,
) -> io::Result<T> {
    let has_several = addresses.len() > 1;
    let mut waiting = interleave_families(addresses);
    let first = waiting.front().copied();
    let mut attempts = Vec::new();
    let mut first_error = io::Error::new(io::ErrorKind::InvalidInput, "the name has no address");
    // Each iteration dials the next address. The loop iterates when the delay expires, or immediately when an attempt fails.
    loop {
        if let Some(address) = waiting.pop_front() {
            let attempt = connect(address);
            attempts.push(Box::pin(async move { (address, attempt.await) }));
        }
        if attempts.is_empty() {
            return Err(first_error);
        }
        tokio::select! {
            biased;
            (address, result) = poll_fn(|cx| poll_any(&mut attempts, cx)) => match result {
                Ok(connected) => return Ok(connected),
                Err(_) if Some(address) != first => {}
                Err(error) if has_several => first_error = io::Error::new(error.kind(), format!("{address}: {error}")),
                Err(error) => first_error = error,
            },
            () = sleep(CONNECTION_ATTEMPT_DELAY), if !waiting.is_empty() => {}
        }
    }
}

/// Removes the first attempt that has finished, and returns its result.
fn poll_any<F: Future>(attempts: &mut Vec<Pin<Box<F>>>, cx: &mut Context<'_>) -> Poll<F::Output> {
    for position in 0..attempts.len() {
        if let Poll::Ready(result) = attempts[position].as_mut().poll(cx) {
            attempts.remove(position);
            return Poll::Ready(result);
        }
    }
    Poll::Pending
}

/// Alternates between IPv6 and IPv4, beginning with the family that the resolver prefers (RFC 8305, section 4).
fn interleave_families(addresses: Vec<SocketAddr>) -> VecDeque<SocketAddr> {
    let prefers_ipv6 = addresses.first().is_some_and(SocketAddr::is_ipv6);
    let (preferred, mut others): (VecDeque<_>, VecDeque<_>) =
        addresses.into_iter().partition(|address| address.is_ipv6() == prefers_ipv6);
    let mut ordered = VecDeque::new();
    for address in preferred {
        ordered.push_back(address);
        ordered.extend(others.pop_front());
    }
    ordered.extend(others);
    ordered
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_next_address_is_dialled_after_a_delay_or_a_failure_and_the_first_success_wins() {
        const SILENT: (u64, bool) = (3_600_000, false);
        // Each address has the milliseconds of its attempt, and whether that succeeds.
        for (hosts, winner, millis) in [
            (&[(100, true), (0, true)][..], Some(0), 100),
            (&[SILENT, (10, true)], Some(1), 260),
            (&[SILENT, SILENT, (10, true)], Some(2), 510),
            (&[(20, false), (10, true)], Some(1), 30),
            (&[SILENT, (20, false), (10, true)], Some(2), 280),
            (&[(900, true), SILENT, (0, false)], Some(0), 900),
            (&[(900, false), (0, false)], None, 900),
            (&[], None, 0),
        ] {
            let began = Instant::now();
            let addresses = (0..).take(hosts.len()).map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
            let connected = race(addresses.collect(), |address| async move {
                let (millis, succeeds) = hosts[usize::from(address.port())];
                sleep(Duration::from_millis(millis)).await;
                if succeeds { Ok(address.port()) } else { Err(io::ErrorKind::ConnectionRefused.into()) }
            });
            assert_eq!((connected.await.ok(), began.elapsed().as_millis()), (winner, millis), "{hosts:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_address_supplies_the_error_however_late_it_fails() {
        for millis in [0, 900] {
            let addresses = ["127.0.0.1:1", "[::1]:1"].map(|address| address.parse().unwrap());
            let failed = race(addresses.into(), |address| async move {
                if address.is_ipv6() {
                    return Err::<(), _>(io::ErrorKind::NetworkUnreachable.into());
                }
                sleep(Duration::from_millis(millis)).await;
                Err(io::ErrorKind::ConnectionRefused.into())
            });
            let error = failed.await.unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
            assert!(error.to_string().starts_with("127.0.0.1:1: "), "{error}");
        }
    }

    #[test]
    fn the_families_alternate_and_keep_their_order() {
        let parse = |text: &'static str| text.split(' ').map(|address| address.parse::<SocketAddr>().unwrap());
        for (resolved, expected) in [
            ("[::1]:1 [::1]:2 [::1]:3 127.0.0.1:4", "[::1]:1 127.0.0.1:4 [::1]:2 [::1]:3"),
            ("127.0.0.1:1 [::1]:2 [::1]:3 [::1]:4", "127.0.0.1:1 [::1]:2 [::1]:3 [::1]:4"),
        ] {
            assert_eq!(interleave_families(parse(resolved).collect()), VecDeque::from_iter(parse(expected)));
        }
    }
}
