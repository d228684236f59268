//! One server among scripted peers that speak the wire, on a paused clock.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]
mod backlog; // a long log that is committed in one step
mod bad_input; // bytes that no server would send
mod buffering; // connections that hold bytes until a flush
mod catching_up; // followers that need snapshots
mod durability; // deposed leaders, old snapshots, entries that cannot be applied
mod economy; // messages, syncs and waits that a server does without
mod go_rules; // expectations of hashicorp/raft's servers
mod lab; // the server under test
mod leaderless; // the warning of a server that finds no leader
mod leases; // no second leader during a lease
mod light_entries; // entries that are applied on Raft's own thread
mod link; // a peer's end of a connection, and its messages
mod machine; // a list of commands
mod membership; // new voters catch up before they vote
mod peer; // a follower that behaves as Go's
mod peers_file; // recovery by peers.json
mod pipelining; // round trips of writes, and several requests in flight
mod reads; // the end of a lease, confirmations, catching up
mod restores; // restores that the cluster takes, and that it does not
mod strangers; // candidates and leaders that are not known as voters
