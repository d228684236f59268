//! The loads of the main run, and the figures that each has in the table.

use super::samples::Side;
use crate::interop::servers::Server;

/// One load of the generator, and the figures of it that have a row in the table.
pub(crate) struct Load {
    /// Name in the table. [`UNITS_MARK`] stands for the number of units.
    pub(crate) name: &'static str,
    /// The generator's arguments.
    pub(crate) args: &'static [&'static str],
    /// Number of connections, queries or keys, for a load that has one.
    pub(crate) units: Option<u32>,
    /// Kind of port that it runs on.
    pub(crate) port: Port,
    /// True if every round needs a new server process, as measurements of memory do.
    pub(crate) fresh: bool,
    /// True if the floor server can run it.
    pub(crate) floor: bool,
    /// Figures in the table.
    pub(crate) figures: &'static [Figure],
}

/// Placeholder for the number of units in a load's name.
const UNITS_MARK: char = '#';

/// Divisor of the number of units with `--quick`.
const QUICK_DIVISOR: u32 = 10;

impl Load {
    /// A load on a port without TLS, for both servers, whose processes serve all rounds.
    const fn new(name: &'static str, args: &'static [&'static str], figures: &'static [Figure]) -> Self {
        Self { name, args, units: None, port: Port::Plain, fresh: false, floor: true, figures }
    }

    /// Moves the load to another kind of port.
    const fn on(self, port: Port) -> Self {
        Self { port, ..self }
    }

    /// Sets the number of units, and a new server process for each round.
    const fn with_units(self, units: u32) -> Self {
        Self { units: Some(units), fresh: true, ..self }
    }

    /// Leaves the floor server out.
    const fn without_floor(self) -> Self {
        Self { floor: false, ..self }
    }

    /// Number of units: the one asked for, else the load's own, which `quick` divides by [`QUICK_DIVISOR`].
    pub(crate) fn count(&self, asked: Option<u32>, quick: bool) -> Option<u32> {
        self.units.map(|units| asked.unwrap_or(if quick { units / QUICK_DIVISOR } else { units }))
    }

    /// Its name, with the number of units filled in.
    pub(crate) fn title(&self, asked: Option<u32>, quick: bool) -> String {
        let count = self.count(asked, quick).map(grouped).unwrap_or_default();
        self.name.replace(UNITS_MARK, &count)
    }
}

/// A number with a comma after every third digit from the right.
fn grouped(number: u32) -> String {
    let digits = number.to_string();
    let mut out = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// Configuration of a server's port. Paths in the arguments start at `tests/golden`; all certificates are P-256.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Port {
    /// No certificate.
    Plain,
    /// A certificate; clients need none.
    Tls,
    /// `verify_incoming`.
    MutualTls,
    /// No certificate, and the load goes to the gRPC port.
    Grpc,
    /// A certificate, clients need none, and the load goes to the gRPC port in TLS.
    GrpcTls,
    /// gRPC behind type byte 8 of the server port. The server to compare with is a bare `tonic` port, not the Go floor.
    GrpcBesideBare,
}

impl Port {
    /// Parses the value of `--against-port`.
    pub(crate) fn named(name: &str) -> Option<Self> {
        match name {
            "plain" => Some(Self::Plain),
            "tls" => Some(Self::Tls),
            "mtls" => Some(Self::MutualTls),
            "grpc" => Some(Self::Grpc),
            _ => None,
        }
    }

    /// Arguments for our server.
    pub(crate) fn server_args(self) -> &'static [&'static str] {
        match self {
            Self::Plain | Self::Grpc | Self::GrpcBesideBare => &[],
            Self::GrpcTls => &["--config-file", "variants/tls-open.hcl", "--grpc-tls-port", "0"],
            Self::Tls => &["--config-file", "variants/tls-open.hcl"],
            Self::MutualTls => &["--config-file", "variants/tls.hcl"],
        }
    }

    /// Arguments for the Go server.
    pub(crate) fn floor_args(self) -> &'static [&'static str] {
        const TLS: [&str; 7] =
            ["-cert", "certs/server.pem", "-key", "certs/server-key.pem", "-ca", "certs/ca.pem", "-verify-incoming"];
        match self {
            Self::Plain | Self::Grpc | Self::GrpcBesideBare => &[],
            Self::Tls | Self::GrpcTls => TLS.split_at(6).0,
            Self::MutualTls => &TLS,
        }
    }

    /// Name of the server that ours is compared with.
    pub(crate) fn floor_name(self) -> &'static str {
        match self {
            Self::GrpcBesideBare => "bare tonic",
            _ => "Go floor",
        }
    }

    /// Address on a server that the load goes to, and further arguments for the generator.
    pub(crate) fn target(self, server: &Server, side: Side) -> (&str, &'static [&'static str]) {
        match (self, side) {
            (Self::GrpcBesideBare, Side::Ours) => (server.addr(), &["-grpc-by", "byte"]),
            (Self::GrpcTls, Side::Ours) => (server.grpc_tls_addr(), &[]),
            (Self::Grpc | Self::GrpcTls, _) => (server.grpc_addr(), &[]),
            _ => (server.addr(), &[]),
        }
    }
}

/// One figure of a load's line.
pub(crate) struct Figure {
    /// Its key in the line.
    pub(crate) key: &'static str,
    /// Name in the table, with the unit.
    pub(crate) label: &'static str,
}

/// The key of resident memory per connection or query.
const MEMORY: &str = "rss_bytes_per_unit";
/// The key of the most resident memory that a server has had.
const PEAK: &str = "peak_rss_mb";
/// Figures that need a server process which has just started.
pub(crate) const OF_FRESH_PROCESSES: [&str; 2] = [MEMORY, PEAK];

const fn figure(key: &'static str, label: &'static str) -> Figure {
    Figure { key, label }
}

const CPU: Figure = figure("server_cpu_us_per_op", "CPU per call, µs");
const P50: Figure = figure("p50_us", "p50, µs");
const P99: Figure = figure("p99_us", "p99, µs");
const BYTES: Figure = figure(MEMORY, "memory each, bytes");
const BYTES_A_KEY: Figure = figure(MEMORY, "memory a key, bytes");
const WRITES: Figure = figure("writes_per_s", "writes answered a second");
const OTHER_WRITE: Figure = figure("other_write_cpu_us", "CPU per write that concerns none, µs");
const WAKE_TIME: Figure = figure("wake_all_ms", "time until all are awake, ms");
const WAKE_CPU: Figure = figure("wake_cpu_us_per_unit", "CPU per waking, µs");
const LAST_EVENT: Figure = figure("last_event_ms", "time until the last has an event, ms");
const EVENT_CPU: Figure = figure("event_cpu_us", "CPU per event and subscriber, µs");
const LAST_STATE: Figure = figure("last_state_ms", "time until the last has its state, ms");
const STATE_CPU: Figure = figure("state_cpu_us", "CPU per subscriber, µs");
const PEAK_MB: Figure = figure(PEAK, "peak memory of the server, MB");
const ALL_WRITTEN: Figure = figure("all_ms", "time until all are answered, ms");
const PING_P50: Figure = figure("p50_us", "p50 of a ping, µs");
const PING_MAX: Figure = figure("max_us", "slowest of 101 pings, µs");
const SAVED: Figure = figure("save_mb_per_s", "saved, MB/s of state: more is better");
const SAVE_CPU: Figure = figure("save_cpu_ms", "CPU to save, ms");
const RESTORED: Figure = figure("restore_mb_per_s", "restored, MB/s of state: more is better");
const RESTORE_CPU: Figure = figure("restore_cpu_ms", "CPU to restore, ms");

/// The client's certificate and its key.
const CLIENT: (&str, &str) = ("certs/client.pem", "certs/client-key.pem");

/// Every load, in the table's order. "AxB" is A connections with B calls in flight on each.
pub(crate) static LOADS: &[Load] = &[
    Load::new("ping 1x1", &["-scenario", "status-ping"], &[CPU, P50]),
    Load::new("kv-get 1x1", &["-scenario", "kv-get"], &[CPU, P50]),
    Load::new("ping 1x64", &["-scenario", "status-ping", "-inflight", "64"], &[CPU]),
    Load::new("kv-get 1x64", &["-scenario", "kv-get", "-inflight", "64"], &[CPU]),
    Load::new(
        "ping 4x16, HashiCorp's client",
        &["-scenario", "status-ping", "-conns", "4", "-inflight", "16", "-client", "hashicorp"],
        &[CPU],
    ),
    Load::new(
        "kv-get 4x16, HashiCorp's client",
        &["-scenario", "kv-get", "-conns", "4", "-inflight", "16", "-client", "hashicorp"],
        &[CPU],
    ),
    Load::new("ping 16x16", &["-scenario", "status-ping", "-conns", "16", "-inflight", "16"], &[P99]),
    Load::new("kv-get 16x16", &["-scenario", "kv-get", "-conns", "16", "-inflight", "16"], &[P99]),
    Load::new("kv-get of 64 KiB 1x1", &["-scenario", "kv-get-64k"], &[CPU]),
    Load::new("kv-put 1x64", &["-scenario", "kv-put", "-inflight", "64"], &[CPU]),
    Load::new(
        "service nodes, 100 instances, 1x4: made anew",
        &["-scenario", "service-nodes", "-inflight", "4", "-anew"],
        &[CPU],
    ),
    Load::new(
        "service nodes, 100 instances, 1x4: nothing changed",
        &["-scenario", "service-nodes", "-inflight", "4"],
        &[CPU],
    ),
    Load::new("health, 100 instances, 1x4: made anew", &["-scenario", "health", "-inflight", "4", "-anew"], &[CPU]),
    Load::new("health, 100 instances, 1x4: nothing changed", &["-scenario", "health", "-inflight", "4"], &[CPU]),
    Load::new(
        "reads beside 10,000 writes/s",
        &["-scenario", "reads-and-writes", "-rate", "10000"],
        &[P50, P99, WRITES],
    ),
    Load::new("accept, ping, close", &["-scenario", "accept", "-conns", "8"], &[CPU]),
    Load::new("accept, ping, close: TLS 1.3, full", &["-scenario", "accept", "-conns", "8", "-tls", "byte"], &[CPU])
        .on(Port::Tls),
    Load::new(
        "accept, ping, close: TLS 1.3, resumed",
        &["-scenario", "accept", "-conns", "8", "-tls", "byte", "-resume"],
        &[CPU],
    )
    .on(Port::Tls),
    Load::new(
        "accept, ping, close: mTLS, full",
        &["-scenario", "accept", "-conns", "8", "-tls", "byte", "-cert", CLIENT.0, "-key", CLIENT.1],
        &[CPU],
    )
    .on(Port::MutualTls),
    Load::new(
        "accept, ping, close: mTLS by ALPN, full",
        &["-scenario", "accept", "-conns", "8", "-tls", "alpn", "-cert", CLIENT.0, "-key", CLIENT.1],
        &[CPU],
    )
    .on(Port::MutualTls),
    Load::new("gRPC features 1x1", &["-scenario", "grpc-features"], &[CPU]).on(Port::Grpc),
    Load::new("gRPC features 1x64", &["-scenario", "grpc-features", "-inflight", "64"], &[CPU]).on(Port::Grpc),
    Load::new("gRPC health 1x1, byte 8 of the server port", &["-scenario", "grpc-health"], &[CPU, P50])
        .on(Port::GrpcBesideBare),
    Load::new("gRPC health 1x64, byte 8 of the server port", &["-scenario", "grpc-health", "-inflight", "64"], &[CPU])
        .on(Port::GrpcBesideBare),
    Load::new("gRPC stream 1x1, byte 8 of the server port", &["-scenario", "grpc-stream"], &[CPU, P50])
        .on(Port::GrpcBesideBare),
    Load::new("gRPC stream 1x64, byte 8 of the server port", &["-scenario", "grpc-stream", "-inflight", "64"], &[CPU])
        .on(Port::GrpcBesideBare),
    Load::new("idle connection, bare", &["-scenario", "idle"], &[BYTES]).with_units(5_000),
    Load::new("idle connection, one used stream", &["-scenario", "idle-used-stream"], &[BYTES]).with_units(5_000),
    Load::new("idle connection in TLS, bare", &["-scenario", "idle", "-tls", "byte"], &[BYTES])
        .on(Port::Tls)
        .with_units(2_000),
    Load::new("idle connection in TLS, one used stream", &["-scenario", "idle-used-stream", "-tls", "byte"], &[BYTES])
        .on(Port::Tls)
        .with_units(2_000),
    Load::new("idle gRPC connection, one call made", &["-scenario", "grpc-idle"], &[BYTES])
        .on(Port::Grpc)
        .with_units(5_000),
    Load::new("idle gRPC connection in TLS, one call made", &["-scenario", "grpc-idle", "-tls", "alpn"], &[BYTES])
        .on(Port::GrpcTls)
        .with_units(2_000),
    Load::new("# parked queries, identical", IDENTICAL, &[BYTES, WAKE_TIME, WAKE_CPU]).with_units(10_000),
    Load::new("# parked queries, distinct keys", DISTINCT, &[BYTES, OTHER_WRITE, WAKE_TIME, WAKE_CPU])
        .with_units(10_000),
    Load::new("# parked queries, identical", IDENTICAL, &[BYTES, WAKE_TIME, WAKE_CPU]).with_units(100_000),
    Load::new("# parked queries, distinct keys", DISTINCT, &[BYTES, OTHER_WRITE, WAKE_TIME, WAKE_CPU])
        .with_units(100_000),
    Load::new("# subscribers on one connection", SUBSCRIBERS, &[BYTES, LAST_EVENT, EVENT_CPU])
        .with_units(1_000)
        .without_floor(),
    Load::new("# subscribers on own connections", OWN_CONNECTIONS, &[BYTES, LAST_EVENT, EVENT_CPU])
        .with_units(1_000)
        .without_floor(),
    Load::new("# subscribers on 10 connections", TEN_CONNECTIONS, &[BYTES, LAST_EVENT, EVENT_CPU])
        .with_units(10_000)
        .without_floor(),
    Load::new("# subscribers return on 10 connections", RETURNING, &[LAST_STATE, STATE_CPU, PEAK_MB])
        .with_units(10_000)
        .without_floor(),
    Load::new("# subscribers return on own connections", RETURNING_ALONE, &[LAST_STATE, STATE_CPU, PEAK_MB])
        .with_units(10_000)
        .without_floor(),
    Load::new("# writes of 500 KB at once on one session", &["-scenario", "large-writes"], &[ALL_WRITTEN, CPU])
        .with_units(200),
    Load::new("ping beside # answers of 8 MB that nobody reads", &["-scenario", "unread"], &[PING_P50, PING_MAX])
        .with_units(1_000)
        .without_floor(),
    Load::new("# keys of 64 bytes loaded", LOADED, &[CPU, BYTES_A_KEY]).with_units(1_000_000),
    Load::new("# keys in a snapshot", SNAPSHOT, &[SAVED, SAVE_CPU, RESTORED, RESTORE_CPU])
        .with_units(1_000_000)
        .without_floor(),
];

/// Parked queries on distinct keys. The generator first makes 2,000 writes that concern none of them, and checks that none is answered.
const DISTINCT: &[&str] = &["-scenario", "parked", "-conns", "10", "-keys", "distinct", "-others", "2000"];
const IDENTICAL: &[&str] = &["-scenario", "parked", "-conns", "10", "-keys", "identical"];
const SUBSCRIBERS: &[&str] = &["-scenario", "subscribers"];
const OWN_CONNECTIONS: &[&str] = &["-scenario", "subscribers", "-own"];
const TEN_CONNECTIONS: &[&str] = &["-scenario", "subscribers", "-conns", "10"];
/// Subscribers with an index of before the restart, all at once, on a server that has just started.
const RETURNING: &[&str] = &["-scenario", "subscribers", "-returning", "-conns", "10"];
const RETURNING_ALONE: &[&str] = &["-scenario", "subscribers", "-returning", "-own"];
const LOADED: &[&str] = &["-scenario", "kv-load", "-conns", "2", "-inflight", "128"];
const SNAPSHOT: &[&str] = &["-scenario", "snapshot", "-conns", "2", "-inflight", "128"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_is_named_by_how_many_there_are() {
        let load = Load::new("# keys", &[], &[]).with_units(1_000_000);
        assert_eq!(load.title(None, false), "1,000,000 keys");
        assert_eq!(load.title(None, true), "100,000 keys");
        assert_eq!(load.title(Some(12), true), "12 keys");
        assert_eq!(Load::new("ping 1x1", &[], &[]).title(Some(5), false), "ping 1x1");
    }

    #[test]
    fn no_two_loads_are_called_the_same() {
        let titles: std::collections::BTreeSet<_> = LOADS.iter().map(|load| load.title(None, false)).collect();
        assert_eq!(titles.len(), LOADS.len());
    }
}
