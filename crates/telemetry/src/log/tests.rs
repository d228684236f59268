use std::fs;

use parking_lot::Mutex;

use super::*;

/// Console that keeps what is written.
#[derive(Clone, Default)]
struct Screen(Arc<Mutex<Vec<u8>>>);

impl Write for Screen {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Runs `events` under a log, and returns the lines of its console.
fn console(settings: &LogSettings, form: Form, events: impl FnOnce(&Log)) -> Vec<String> {
    // The cache of interests is the process's, so these tests take turns.
    static TURN: Mutex<()> = Mutex::new(());
    let (_turn, screen) = (TURN.lock(), Screen::default());
    let log = Log::start(settings, screen.clone(), form).unwrap();
    tracing::subscriber::with_default(tracing_subscriber::registry().with(LogLayer(log.clone())), || events(&log));
    log.wait_until_written(Duration::from_secs(30));
    String::from_utf8(screen.0.lock().clone()).unwrap().lines().map(str::to_owned).collect()
}

fn without_time(line: &str) -> &str {
    line.split_once("Z ").unwrap().1
}

fn hostile_event(_: &Log) {
    let _span = tracing::info_span!("conn", id = 7).entered();
    let name = "a\n[ERROR] \x1b[2J\"b\"";
    tracing::warn!(target: "proconsul_raft::node", peer = %"10.0.0.1:8300", shown = %name, name, "no {name}");
}

#[test]
fn an_event_is_one_line_in_every_form_whatever_its_text() {
    let (raw, quoted) = (r#"a\n[ERROR] \u{1b}[2J"b""#, r#""a\n[ERROR] \u{1b}[2J\"b\"""#);
    for (form, expected) in [
        (
            Form::Hclog,
            format!("[WARN]  agent.server.raft: no {raw}: id=7 peer=10.0.0.1:8300 shown={quoted} name={quoted}"),
        ),
        (
            Form::Spans { colours: false },
            format!(" WARN conn{{id=7}}: proconsul_raft::node: no {raw} peer=10.0.0.1:8300 shown={raw} name={quoted}"),
        ),
    ] {
        let lines = console(&LogSettings::default(), form, hostile_event);
        assert_eq!(lines.iter().map(|line| without_time(line)).collect::<Vec<_>>(), [expected]);
    }
}

#[test]
fn log_json_gives_hclogs_objects_on_the_console_and_in_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("a.log");
    let settings = LogSettings { json: true, file: Some(file.clone()), ..LogSettings::default() };
    let lines = console(&settings, Form::Hclog, hostile_event);
    assert_eq!(fs::read_to_string(file).unwrap().lines().collect::<Vec<_>>(), lines);
    let object: serde_json::Value = serde_json::from_str(&lines[0]).unwrap();
    assert!(lines[0].starts_with(r#"{"@level":"warn","@message":"no a\n"#), "{lines:?}");
    assert!(object["@module"] == "agent.server.raft" && object["id"] == 7, "{object}");
    assert_eq!(object["@timestamp"].as_str().unwrap().len(), "2026-01-02T03:04:05.678901Z".len());
}

#[test]
fn the_level_changes_at_run_time_unless_it_is_invalid() {
    let lines = console(&LogSettings::default(), Form::Hclog, |log| {
        for level in ["info", "DEBUG", "a=b=c", "ERR"] {
            let is_set = log.set_level(level).is_ok();
            tracing::debug!(level, is_set, "seen");
        }
    });
    let lines: Vec<_> = lines.iter().map(|line| without_time(line)).collect();
    assert_eq!(
        lines,
        ["[DEBUG] agent: seen: level=DEBUG is_set=true", "[DEBUG] agent: seen: level=a=b=c is_set=false"]
    );
}

#[test]
fn a_monitor_has_its_own_level_and_a_stalled_one_harms_no_other() {
    let lines = console(&LogSettings::default(), Form::Hclog, |log| {
        let (stalled, mut reading) =
            (log.monitor(Level::DEBUG, true).unwrap(), log.monitor(Level::DEBUG, false).unwrap());
        for at in 0..2 * MONITOR_LINES_MAX {
            tracing::trace!("too fine");
            tracing::debug!(target: "h2::codec", "a header with a token");
            tracing::debug!(at, "seen");
            let line = reading.try_recv().unwrap();
            assert_eq!(without_time(str::from_utf8(&line).unwrap()), format!("[DEBUG] agent: seen: at={at}\n"));
        }
        assert_eq!((stalled.len(), reading.len()), (MONITOR_LINES_MAX, 0));
    });
    assert_eq!(lines, [""; 0]);
}

#[test]
fn monitors_are_limited_and_a_closed_one_makes_room() {
    console(&LogSettings::default(), Form::Hclog, |log| {
        let mut monitors: Vec<_> = (0..MONITORS_MAX).map(|_| log.monitor(Level::INFO, false).unwrap()).collect();
        assert!(matches!(log.monitor(Level::INFO, false), Err(LogError::TooManyMonitors)));
        monitors.pop();
        assert!(log.monitor(Level::INFO, false).is_ok());
    });
}
