//! `proconsul decode`: prints the traffic of a server port from a recording.
mod body; // content as JSON
mod filter; // selection of events
mod line; // formats an event as a line of text
mod object; // formats an event as JSON
pub(crate) mod protobuf; // messages by their descriptors
mod secret; // hides tokens and keys

use std::{
    fs::File,
    io::{self, BufWriter, Read, Write},
    path::PathBuf,
};

use anyhow::{Context, Result};
use clap::{Args, ValueEnum};
use proconsul_decode::{
    Direction,
    input::{self, Item, Options},
};

use self::{body::Bodies, filter::Filter};

/// Arguments of `proconsul decode`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Recording to decode: pcap or pcapng, optionally gzipped; output of tcpdump, tshark, Wireshark, xxd, hexdump or od; a
    /// cassette; -: standard input.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Server port in a capture; may be given more than once.
    #[arg(long, value_name = "PORT", default_values_t = [8300], value_parser = crate::number::whole::<u16>)]
    port: Vec<u16>,
    /// Sender of the bytes, if the input does not show it. Default: guessed from the bytes. A > or < before a line of hex takes
    /// precedence.
    #[arg(long, value_name = "WHO")]
    from: Option<Sender>,
    /// Show only this connection, by its number; may be given more than once.
    #[arg(long, value_name = "N", value_parser = crate::number::whole::<u64>)]
    conn: Vec<u64>,
    /// Show only this stream, by its number; may be given more than once.
    #[arg(long, value_name = "N", value_parser = crate::number::whole::<u32>)]
    stream: Vec<u32>,
    /// Show only calls, raft messages and gRPC calls whose name contains this text, ignoring case.
    #[arg(long, value_name = "PATTERN")]
    method: Option<String>,
    /// Show only calls and messages, no frames.
    #[arg(long)]
    calls: bool,
    /// Detail of the bodies: none, short (one line, cut, without zeros), full. JSON has full bodies or none.
    #[arg(long, value_name = "HOW", default_value = "short")]
    bodies: Detail,
    /// Print bodies in their wire format: durations as nanoseconds.
    #[arg(long)]
    wire_json: bool,
    /// Show tokens, keys and other secrets, which are hidden otherwise.
    #[arg(long)]
    secrets: bool,
}

/// Sender of bytes.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Sender {
    /// The side that opened the connection.
    Client,
    /// The side that accepted the connection.
    Server,
}

/// Part of a body that is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Detail {
    None,
    Short,
    Full,
}

pub(crate) fn run(arguments: &Arguments, json: bool) -> Result<()> {
    let source: Box<dyn Read + Send> = if arguments.file.as_os_str() == "-" {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(&arguments.file).with_context(|| format!("failed to open {}", arguments.file.display()))?)
    };
    let direction = arguments.from.map(|from| match from {
        Sender::Client => Direction::ToServer,
        Sender::Server => Direction::ToClient,
    });
    let options = Options { ports: arguments.port.clone(), direction };
    let filter = Filter::new(&arguments.conn, &arguments.stream, arguments.method.as_deref(), arguments.calls);
    let bodies = Bodies::new(arguments.wire_json, arguments.secrets);
    let mut out = BufWriter::new(io::stdout().lock());
    let mut written = Ok(());
    let (mut encrypted, mut events, mut shown) = (false, 0_u64, 0_u64);
    let read = input::read(source, &options, &mut |item| {
        encrypted |= matches!(&item, Item::Event(event) if matches!(event.what, proconsul_decode::EventKind::Tls(_)));
        let hidden = matches!(&item, Item::Event(event) if !filter.shows(event));
        if let Item::Event(_) = item {
            events += 1;
            shown += u64::from(!hidden);
        }
        if written.is_ok() {
            written = match &item {
                _ if hidden => Ok(()),
                Item::Event(event) if json => writeln!(out, "{}", object::event(event, &bodies, arguments.bodies)),
                Item::Event(event) => line::event(&mut out, event, &bodies, arguments.bodies),
                Item::Note(note) if json => writeln!(out, "{}", object::note(note)),
                Item::Note(note) => writeln!(out, "-- {note}"),
            };
        }
    });
    let written = written.and_then(|()| out.flush());
    // A closed pipe (`| head`) is no error.
    if let Err(error) = written
        && error.kind() != io::ErrorKind::BrokenPipe
    {
        return Err(error).context("failed to write the output");
    }
    read.with_context(|| format!("failed to decode {}", arguments.file.display()))?;
    if events > 0 && shown == 0 {
        eprintln!("Nothing in it matches --conn, --stream or --method; without them {events} lines are shown.");
    }
    if encrypted {
        eprintln!(
            "TLS is not decrypted, with or without a key log: its records are named and that is all. Record where it is plain, \
             or decrypt it with another tool and decode the plain bytes."
        );
    }
    Ok(())
}
