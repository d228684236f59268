//! The local syslog daemon, in the form that Go's `log/syslog` sends to it.
use std::{
    io::{self, Write},
    os::unix::net::{UnixDatagram, UnixStream},
    path::PathBuf,
};

use jiff::{Timestamp, tz::TimeZone};
use time::{OffsetDateTime, UtcOffset};
use tracing::Level;

/// Sockets at which a daemon may listen.
const SOCKETS: [&str; 3] = ["/dev/log", "/var/run/syslog", "/var/run/log"];

/// Names of the facilities from number 0 on. `LOCAL0` to `LOCAL7` follow at 16.
const FACILITIES: [&str; 12] =
    ["KERN", "USER", "MAIL", "DAEMON", "AUTH", "SYSLOG", "LPR", "NEWS", "UUCP", "CRON", "AUTHPRIV", "FTP"];

/// Returns the number of a facility, whose name may be in any case.
pub(super) fn facility(name: &str) -> Option<u8> {
    match name.to_ascii_uppercase().as_bytes() {
        [b'L', b'O', b'C', b'A', b'L', digit @ b'0'..=b'7'] => Some(16 + digit - b'0'),
        name => (0..).zip(FACILITIES).find(|(_, known)| known.as_bytes() == name).map(|(number, _)| number),
    }
}

/// Converts a time to the zone of `TZ` or of the system. A header has no field for the zone, so a daemon reads it as local time
/// (RFC 3164, section 4.1.2).
pub(super) fn local(time: OffsetDateTime) -> OffsetDateTime {
    let seconds =
        Timestamp::from_second(time.unix_timestamp()).ok().map(|at| TimeZone::system().to_offset(at).seconds());
    seconds.and_then(|seconds| time.checked_to_offset(UtcOffset::from_whole_seconds(seconds).ok()?)).unwrap_or(time)
}

/// Formats the beginning of a message. Tag and severities are Consul's, so that rules of the daemon keep matching.
pub(super) fn header(facility: u8, level: Level, time: OffsetDateTime) -> String {
    let severity = match level {
        Level::ERROR => 3,
        Level::WARN => 4,
        Level::INFO => 5,
        Level::DEBUG => 6,
        Level::TRACE => 7,
    };
    let (month, day, (hour, minute, second)) = (time.month().to_string(), time.day(), time.to_hms());
    let (priority, process) = (facility * 8 + severity, std::process::id());
    format!("<{priority}>{month:.3} {day:>2} {hour:02}:{minute:02}:{second:02} consul[{process}]: ")
}

/// Connection to the daemon. It is made again after a failure, as a daemon that restarts has a new socket.
pub(super) struct Syslog {
    paths: Vec<PathBuf>,
    socket: Option<Socket>,
}

pub(super) enum Socket {
    Datagram(UnixDatagram),
    Stream(UnixStream),
}

impl Default for Syslog {
    fn default() -> Self {
        Self { paths: SOCKETS.map(PathBuf::from).into(), socket: None }
    }
}

impl Syslog {
    pub(super) fn connect(&self) -> io::Result<Socket> {
        let connect = |path: &PathBuf| {
            let datagram = UnixDatagram::unbound().and_then(|socket| socket.connect(path).map(|()| socket));
            datagram.map(Socket::Datagram).or_else(|_| UnixStream::connect(path).map(Socket::Stream)).ok()
        };
        self.paths.iter().find_map(connect).ok_or_else(|| io::ErrorKind::NotConnected.into())
    }
}

impl Socket {
    fn send(&mut self, message: &[u8]) -> io::Result<()> {
        match self {
            Self::Datagram(socket) => socket.send(message).map(drop),
            Self::Stream(socket) => socket.write_all(message),
        }
    }
}

/// Each write is one message.
impl Write for Syslog {
    fn write(&mut self, message: &[u8]) -> io::Result<usize> {
        if self.socket.as_mut().is_none_or(|socket| socket.send(message).is_err()) {
            self.socket = None;
            let socket = self.connect()?;
            self.socket.insert(socket).send(message)?;
        }
        Ok(message.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::line::{Form, Line};

    #[test]
    fn a_message_has_consuls_priority_and_tag() {
        let names = ["LOCAL0", "local7", "daemon", "LOCAL8", ""];
        assert_eq!(names.map(facility), [Some(16), Some(23), Some(3), None, None]);
        let expected = format!("<133>Jan  1 00:00:00 consul[{}]: ", std::process::id());
        assert_eq!(header(16, Level::INFO, OffsetDateTime::UNIX_EPOCH), expected);
    }

    #[test]
    fn only_the_header_has_the_time_and_the_level_unless_the_message_is_json() {
        let message = |form| {
            let sent = String::from_utf8(Line::own(Level::WARN, "a [b] c").for_output(form, Some(16))).unwrap();
            sent.strip_prefix("<132>").unwrap().split_once("]: ").unwrap().1.to_owned()
        };
        assert_eq!(message(Form::Hclog), "agent: a [b] c\n");
        assert!(message(Form::Json).starts_with(r#"{"@level":"warn","@message":"a [b] c""#));
    }

    #[test]
    fn a_header_has_the_local_time_with_daylight_saving() {
        const ZONE: &str = "CET-1CEST,M3.5.0,M10.5.0/3";
        if std::env::var_os("TZ").is_none_or(|zone| zone != ZONE) {
            // The zone belongs to the process, so the test starts again in a process of its own.
            let mut again = std::process::Command::new(std::env::current_exe().unwrap());
            let output = again.arg("a_header_has_the_local_time").env("TZ", ZONE).output().unwrap();
            assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
            return;
        }
        for (seconds, expected) in [(1_704_065_400, "<133>Jan  1 00:30:00 "), (1_719_792_000, "<133>Jul  1 02:00:00 ")]
        {
            let header = header(16, Level::INFO, local(OffsetDateTime::from_unix_timestamp(seconds).unwrap()));
            assert!(header.starts_with(expected), "{header}");
        }
    }

    #[test]
    fn a_daemon_that_restarts_is_reached_again() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log");
        let mut syslog = Syslog { paths: vec![path.clone()], socket: None };
        assert!(syslog.write_all(b"lost").is_err());
        for message in [b"one", b"two"] {
            let (daemon, mut received) = (UnixDatagram::bind(&path).unwrap(), [0; 3]);
            syslog.write_all(message).unwrap();
            daemon.set_nonblocking(true).unwrap();
            daemon.recv(&mut received).unwrap();
            assert_eq!(&received, message);
            // Closing is not enough. A process that another test is just starting has a copy of the socket, which would take the
            // next message.
            daemon.shutdown(std::net::Shutdown::Both).unwrap();
            std::fs::remove_file(&path).unwrap();
        }
    }
}
