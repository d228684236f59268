//! Servers and processes for tests.
use std::{path::Path, time::Duration};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    sync::mpsc,
};

use super::dial::Stream;

pub(crate) async fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

/// Reads one HTTP/1.1 request with its body.
pub(crate) async fn read_request(stream: &mut dyn Stream) -> String {
    let mut request = Vec::new();
    while !request.ends_with(b"\r\n\r\n") {
        request.push(stream.read_u8().await.unwrap());
    }
    let head = String::from_utf8(request).unwrap();
    let length =
        head.lines().find_map(|line| line.strip_prefix("Content-Length: ")).map_or(0, |length| length.parse().unwrap());
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await.unwrap();
    head + str::from_utf8(&body).unwrap()
}

/// Serves HTTP/1.1. `respond` maps a request to the text that follows `HTTP/1.1 `. Returns the address, and the requests.
pub(crate) async fn http_server(respond: impl Fn(&str) -> String + Send + 'static) -> (String, mpsc::Receiver<String>) {
    let (listener, address) = listen().await;
    let (sender, requests) = mpsc::channel(64);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let request = read_request(&mut stream).await;
            let response = format!("HTTP/1.1 {}", respond(&request));
            let _ = sender.try_send(request);
            let _ = stream.write_all(response.as_bytes()).await;
        }
    });
    (address, requests)
}

/// Waits until a file ends with a newline, and returns its text.
pub(crate) async fn written(file: &Path) -> String {
    loop {
        match std::fs::read_to_string(file) {
            Ok(text) if text.ends_with('\n') => return text,
            _ => tokio::time::sleep(Duration::from_millis(10)).await,
        }
    }
}

fn is_running(pid: &str) -> bool {
    if cfg!(target_os = "linux") {
        return std::fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "));
    }
    let state = std::process::Command::new("ps").args(["-o", "stat=", "-p", pid]).output().unwrap().stdout;
    state.trim_ascii().first().is_some_and(|letter| *letter != b'Z')
}

/// Fails unless the process is gone, or a zombie, within a minute.
pub(crate) async fn assert_killed(pid: &str) {
    for _ in 0..6000 {
        if !is_running(pid.trim()) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("process {pid} still runs");
}
