use std::{
    io::{BufRead, BufReader},
    net::{TcpListener, UdpSocket},
    os::unix::net::UnixDatagram,
};

use metrics::{counter, gauge, histogram, with_local_recorder};

use super::*;
use crate::series::RAW_SAMPLES_MAX;

const PATIENCE: Option<Duration> = Some(Duration::from_secs(30));

/// Sinks with a recorder of their own.
struct Fixture(Sinks, MemoryRecorder, Names);

impl Fixture {
    fn new(settings: &MetricsSettings) -> Self {
        Self(Sinks::start(settings).unwrap().unwrap(), MemoryRecorder::keeping_raw_samples(), Names::new(settings, "h"))
    }

    fn flush(&mut self, record: impl FnOnce()) {
        with_local_recorder(&self.1, record);
        self.0.flush(&self.1, &self.2, false);
    }
}

fn one_of_each() {
    counter!("c", "op" => "a b|c\n").increment(2);
    gauge!("g").set(1.5);
    histogram!("s").record(0.25);
    histogram!("rpc.server.call").record(1.0);
}

fn sorted(receive: impl FnOnce(&mut [u8]) -> std::io::Result<usize>) -> Vec<String> {
    let mut datagram = [0; 2048];
    let length = receive(&mut datagram).unwrap();
    let mut lines: Vec<_> = str::from_utf8(&datagram[..length]).unwrap().lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

const STATSD: [&str; 3] = ["consul.c.a_b_c_:2|c", "consul.h.g:1.5|g", "consul.s:0.250000|ms"];

#[test]
fn statsd_gets_each_change_once() {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(PATIENCE).unwrap();
    let statsd_address = Some(socket.local_addr().unwrap().to_string());
    let mut sinks = Fixture::new(&MetricsSettings { statsd_address, ..Default::default() });
    sinks.flush(one_of_each);
    assert_eq!(sorted(|into| socket.recv(into)), STATSD);
    sinks.flush(|| counter!("c", "op" => "a b|c\n").increment(3));
    assert_eq!(sorted(|into| socket.recv(into)), ["consul.c.a_b_c_:3|c"]);
}

#[test]
fn statsite_gets_the_same_lines_over_tcp_and_a_flood_of_samples_with_its_rate() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let statsite_address = Some(listener.local_addr().unwrap().to_string());
    let mut sinks = Fixture::new(&MetricsSettings { statsite_address, ..Default::default() });
    sinks.flush(one_of_each);
    sinks.flush(|| (0..4 * RAW_SAMPLES_MAX).for_each(|_| histogram!("s").record(2.0)));
    drop(sinks);
    let mut lines: Vec<_> = BufReader::new(listener.accept().unwrap().0).lines().map(Result::unwrap).collect();
    let flood = lines.split_off(STATSD.len());
    lines.sort();
    assert_eq!(lines, STATSD);
    assert_eq!(flood, ["consul.s:2.000000|ms|@0.250000"; RAW_SAMPLES_MAX]);
}

#[test]
fn dogstatsd_gets_tags_and_no_host_name() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("dsd.socket");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(PATIENCE).unwrap();
    let (dogstatsd_addr, dogstatsd_tags) = (Some(format!("unix://{}", path.display())), vec!["env:test".to_owned()]);
    Fixture::new(&MetricsSettings { dogstatsd_addr, dogstatsd_tags, ..Default::default() }).flush(one_of_each);
    let expected = ["consul.c:2|c|#env:test,op:a_b_c_", "consul.g:1.5|g|#env:test", "consul.s:0.250000|ms|#env:test"];
    assert_eq!(sorted(|into| socket.recv(into)), expected);
}

#[test]
fn an_invalid_address_fails_the_start_only_without_retries() {
    let mut settings = MetricsSettings { dogstatsd_addr: Some("no port".to_owned()), ..Default::default() };
    assert!(Sinks::start(&settings).is_ok());
    settings.retry_failed_connection = false;
    assert!(matches!(Sinks::start(&settings), Err(TelemetryError::Sink { key: "dogstatsd_addr", .. })));
}
