//! Headless browser, driven by the DevTools protocol over a pipe. Messages are JSON, each ended by a zero byte. A pipe needs neither
//! a port nor a WebSocket, and the browser exits when it closes.
//!
//! Starting a browser costs more than most tests do. Tests that run at the same time therefore share one process, and each has a
//! browser context of its own in it, with separate storage, cookies and cache.
use std::{
    collections::{HashMap, VecDeque},
    env,
    io::{self, BufRead, BufReader, Read, Write},
    path::{Path, PathBuf},
    process::{Child, ChildStdin, Command, Stdio},
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
        mpsc::{self, Receiver, Sender},
    },
    thread,
    time::Instant,
};

use proconsul_testkit::PATIENCE;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{PROMPTLY, page::Page};

/// Names of the browser's binary.
const NAMES: [&str; 5] = ["chromium", "chromium-browser", "google-chrome", "google-chrome-stable", "chrome"];

/// Shell command that connects the pipe to descriptors 3 and 4 and discards the browser's standard output.
const PIPE_REDIRECT: &str = "exec \"$0\" \"$@\" 3<&0 4>&1 </dev/null >/dev/null";

/// Flags for a browser without window, background network traffic and stored data. The sandbox is off, as it fails for root and in
/// most containers; the browser shows only the project's own page. The pages of all tests run as if they were in the foreground.
const FLAGS: [&str; 17] = [
    "--headless=new",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--disable-extensions",
    "--disable-background-networking",
    "--disable-background-timer-throttling",
    "--disable-backgrounding-occluded-windows",
    "--disable-renderer-backgrounding",
    "--disable-component-update",
    "--disable-sync",
    // Each window would start processes for its address bar and toolbar, and a spare one.
    "--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup,WebUIOmniboxFullPopup,InitialWebUI,WebUIReloadButton,\
     PreloadTopChromeWebUI,SpareRendererForSitePerProcess",
    "--no-first-run",
    "--no-startup-window",
    "--no-default-browser-check",
    "--password-store=basic",
    "--remote-debugging-pipe",
];

/// The process that the running tests use. The last of them stops it.
static SHARED: Mutex<Weak<Process>> = Mutex::new(Weak::new());

/// Id of the next call.
static NEXT_ID: AtomicU64 = AtomicU64::new(1);

/// One test's context in the browser; disposed of when dropped.
pub(crate) struct Browser {
    process: Arc<Process>,
    context: Value,
    /// Both ends of the channel for this test's responses and events.
    inbox: Sender<Value>,
    from: Receiver<Value>,
    /// Events that arrived while a response was awaited.
    events: VecDeque<Value>,
}

impl Browser {
    /// Creates a context, and starts a browser if none runs.
    pub(crate) fn start() -> Self {
        let program = installed().expect("Chromium is installed, or PROCONSUL_BROWSER names a browser");
        let (inbox, from) = mpsc::channel();
        let process = Process::shared(&program);
        let mut browser = Self { process, context: Value::Null, inbox, from, events: VecDeque::new() };
        browser.context = browser.call(None, "Target.createBrowserContext", json!({}))["browserContextId"].take();
        browser
    }

    /// Opens an empty page.
    pub(crate) fn page(&mut self) -> Page<'_> {
        Page::new(self)
    }

    /// Opens an empty tab, and returns its session.
    pub(crate) fn open_tab(&mut self) -> String {
        let empty = json!({"url": "about:blank", "browserContextId": self.context});
        let target = self.call(None, "Target.createTarget", empty)["targetId"].take();
        let attached = self.call(None, "Target.attachToTarget", json!({"targetId": target, "flatten": true}));
        let session = attached["sessionId"].as_str().expect("a session").to_owned();
        self.process.inboxes.lock().unwrap().sessions.insert(session.clone(), self.inbox.clone());
        session
    }

    /// Calls a DevTools method of the browser, or of the page with this `session`. Events that arrive meanwhile are kept.
    pub(crate) fn call(&mut self, session: Option<&str>, method: &str, params: Value) -> Value {
        self.try_call(session, method, params).unwrap_or_else(|error| panic!("{method}: {error}"))
    }

    /// Like [`call`](Self::call), but returns the browser's error.
    pub(crate) fn try_call(&mut self, session: Option<&str>, method: &str, params: Value) -> Result<Value, String> {
        let sent = self.send(session, method, params);
        let id = sent.unwrap_or_else(|error| panic!("{method}: the browser is gone: {error}\n{}", self.stderr_text()));
        let deadline = Instant::now() + PATIENCE;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let Ok(message) = self.from.recv_timeout(left) else {
                panic!("{method}: the browser does not answer\n{}", self.stderr_text());
            };
            if message["id"] != id {
                self.events.push_back(message);
                continue;
            }
            return if message["error"].is_null() {
                Ok(message["result"].clone())
            } else {
                Err(message["error"].to_string())
            };
        }
    }

    /// Removes and returns the events so far that match `wanted`.
    pub(crate) fn events(&mut self, wanted: impl Fn(&Value) -> bool) -> Vec<Value> {
        self.events.extend(self.from.try_iter());
        let (picked, rest): (VecDeque<Value>, _) = self.events.drain(..).partition(wanted);
        self.events = rest;
        picked.into()
    }

    /// Sends a call, and returns the id that its response will have.
    fn send(&self, session: Option<&str>, method: &str, params: Value) -> io::Result<u64> {
        let id = NEXT_ID.fetch_add(1, Relaxed);
        let mut message = json!({"id": id, "method": method, "params": params});
        if let Some(session) = session {
            message["sessionId"] = session.into();
        }
        self.process.inboxes.lock().unwrap().calls.insert(id, self.inbox.clone());
        let mut to = self.process.to.lock().unwrap();
        to.as_mut().expect("it runs until it is dropped").write_all(format!("{message}\0").as_bytes())?;
        Ok(id)
    }

    /// Output of the browser on its standard error.
    fn stderr_text(&self) -> String {
        self.process.stderr.lock().unwrap().try_iter().collect::<Vec<_>>().join("\n")
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // An error means that the browser is gone, and the context with it.
        let _sent = self.send(None, "Target.disposeBrowserContext", json!({"browserContextId": self.context}));
    }
}

/// Running browser; stopped when dropped.
struct Process {
    child: Child,
    to: Mutex<Option<ChildStdin>>,
    inboxes: Arc<Mutex<Inboxes>>,
    /// Disconnected when the browser has closed its end of the pipe.
    closed: Mutex<Receiver<()>>,
    stderr: Mutex<Receiver<String>>,
    _profile: TempDir,
}

/// The tests that messages belong to: a response by the id of its call, an event by the session of its page.
#[derive(Default)]
struct Inboxes {
    calls: HashMap<u64, Sender<Value>>,
    sessions: HashMap<String, Sender<Value>>,
}

impl Process {
    fn shared(program: &Path) -> Arc<Self> {
        let mut shared = SHARED.lock().unwrap();
        let process = shared.upgrade().unwrap_or_else(|| Arc::new(Self::start(program)));
        *shared = Arc::downgrade(&process);
        process
    }

    fn start(program: &Path) -> Self {
        let profile = tempfile::tempdir().expect("a folder for its profile");
        let mut child = Command::new("sh")
            .args(["-c", PIPE_REDIRECT])
            .arg(program)
            .args(FLAGS)
            .arg(format!("--user-data-dir={}", profile.path().display()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("a shell starts it");
        let inboxes = Arc::default();
        let closed = Mutex::new(deliver(child.stdout.take().expect("it is piped"), Arc::clone(&inboxes)));
        let stderr = Mutex::new(lines(child.stderr.take().expect("it is piped")));
        let to = Mutex::new(child.stdin.take());
        Self { child, to, inboxes, closed, stderr, _profile: profile }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.to.lock().unwrap().take()); // the browser exits when the pipe closes
        let _closed = self.closed.lock().unwrap().recv_timeout(PROMPTLY);
        let _ended = self.child.kill();
        let _status = self.child.wait();
    }
}

/// The browser to use.
fn installed() -> Option<PathBuf> {
    if let Some(named) = env::var_os("PROCONSUL_BROWSER") {
        return Some(named.into());
    }
    let path = env::var_os("PATH")?;
    let found = |name: &str| env::split_paths(&path).map(|dir| dir.join(name)).find(|file: &PathBuf| is_program(file));
    NAMES.into_iter().find_map(found)
}

fn is_program(file: &Path) -> bool {
    file.is_file()
}

/// Delivers the messages that a browser writes to their tests. The returned channel is disconnected after the last message.
fn deliver(output: impl Read + Send + 'static, inboxes: Arc<Mutex<Inboxes>>) -> Receiver<()> {
    let (open, closed) = mpsc::channel();
    thread::spawn(move || {
        let pieces = BufReader::new(output).split(0).map_while(Result::ok);
        for message in pieces.filter_map(|piece| serde_json::from_slice::<Value>(&piece).ok()) {
            let mut inboxes = inboxes.lock().unwrap();
            let inbox = match message["id"].as_u64() {
                Some(id) => inboxes.calls.remove(&id),
                None => message["sessionId"].as_str().and_then(|session| inboxes.sessions.get(session).cloned()),
            };
            if let Some(inbox) = inbox {
                let _sent = inbox.send(message); // its test may have finished
            }
        }
        drop(open);
    });
    closed
}

fn lines(output: impl Read + Send + 'static) -> Receiver<String> {
    let (heard, lines) = mpsc::channel();
    thread::spawn(move || BufReader::new(output).lines().map_while(Result::ok).try_for_each(|line| heard.send(line)));
    lines
}
