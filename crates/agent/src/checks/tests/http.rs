use tokio::io::AsyncWriteExt;

use super::{Status::*, *};
use crate::outbound::test_targets::{http_server, listen, read_request};

fn http(url: String) -> CheckType {
    CheckType { http: url.into(), ..periodic() }
}

fn with_headers(check: CheckType, headers: &[(&str, &str)]) -> CheckType {
    let header = headers.iter().map(|&(name, value)| (name.into(), Some(vec![value.into()]))).collect();
    CheckType { header: Some(header), ..check }
}

#[tokio::test]
async fn the_status_code_decides() {
    for (line, status) in [
        ("200 OK", Passing),
        ("299 Fine", Passing),
        ("429 Too Many Requests", Warning),
        ("302 Found", Critical),
        ("503 Busy", Critical),
    ] {
        let (address, _) = http_server(move |_| format!("{line}\r\n\r\nbody")).await;
        let output = format!("HTTP GET http://{address}/up: {line} Output: body");
        assert_eq!(run(http(format!("http://{address}/up"))).await, (status, output));
    }
}

#[tokio::test]
async fn the_request_has_consuls_defaults_or_the_checks_own_parts() {
    let (address, mut requests) = http_server(|_| "200 OK\r\n\r\n".into()).await;
    run(http(format!("http://{address}"))).await;
    let fields = "Connection: close\r\nUser-Agent: Consul Health Check\r\nAccept: text/plain, text/*, */*";
    assert_eq!(requests.recv().await.unwrap(), format!("GET / HTTP/1.1\r\nHost: {address}\r\n{fields}\r\n\r\n"));

    let check =
        CheckType { method: "POST".into(), body: "{}".into(), ..http(format!("http://u:p%40@{address}/a?b=c")) };
    let (_, output) = run(with_headers(check, &[("Host", "web.test"), ("User-Agent", "own"), ("Accept", "a/b")])).await;
    let fields = "Accept: a/b\r\nUser-Agent: own\r\nAuthorization: Basic dTpwQA==\r\nContent-Length: 2";
    let expected = format!("POST /a?b=c HTTP/1.1\r\nHost: web.test\r\nConnection: close\r\n{fields}\r\n\r\n{{}}");
    assert_eq!(requests.recv().await.unwrap(), expected);
    assert_eq!(output, format!("HTTP POST http://u:***@{address}/a?b=c: 200 OK Output: "));
}

#[tokio::test]
async fn an_invalid_request_is_critical() {
    let (_socket, address) = refusing();
    let url = format!("http://{address}/");
    let cases = [
        (http(url.clone()), format!("Get \"{url}\": dial tcp {address}: connect: connection refused")),
        (http("/up".into()), "Get \"/up\": unsupported protocol scheme \"\"".into()),
        (CheckType { method: "A B".into(), ..http(url.clone()) }, "net/http: invalid method \"A B\"".into()),
        (
            with_headers(http(url.clone()), &[("A", "b\r\nC: d")]),
            format!("Get \"{url}\": net/http: invalid header field value for \"A\""),
        ),
    ];
    for (check, output) in cases {
        assert_eq!(run(check).await, (Critical, output));
    }
}

#[tokio::test]
async fn redirects_are_followed_without_credentials_for_another_host() {
    let (target, mut at_target) = http_server(|_| "200 OK\r\n\r\nmoved".into()).await;
    for (code, start) in [(302, "GET /new"), (307, "PUT /new")] {
        let location = target.replace("127.0.0.1", "localhost");
        let (address, _) = http_server(move |_| format!("{code} Go\r\nLocation: http://{location}/new\r\n\r\n")).await;
        let check = CheckType { method: "PUT".into(), body: "data".into(), ..http(format!("http://{address}/")) };
        let check = with_headers(check, &[("Authorization", "secret"), ("X-Plain", "kept")]);
        assert_eq!(run(check.clone()).await, (Passing, format!("HTTP PUT http://{address}/: 200 OK Output: moved")));
        let request = at_target.recv().await.unwrap();
        assert!(request.starts_with(start) && request.contains("kept") && !request.contains("secret"), "{request}");
        assert_eq!(request.ends_with("data"), code == 307);
        let output = format!("HTTP PUT http://{address}/: {code} Go Output: ");
        assert_eq!(run(CheckType { disable_redirects: true, ..check }).await, (Critical, output));
    }
}

#[tokio::test]
async fn a_circle_of_redirects_ends_after_ten_requests() {
    let (address, requests) = http_server(|_| "302 Found\r\nLocation: /again\r\n\r\n".into()).await;
    assert_eq!(
        run(http(format!("http://{address}/"))).await,
        (Critical, "Get \"/again\": stopped after 10 redirects".into())
    );
    assert_eq!(requests.len(), 10);
}

#[tokio::test]
async fn a_silent_target_times_out() {
    let (_listener, address) = listen().await;
    let output = format!(
        "Get \"http://{address}/\": context deadline exceeded (Client.Timeout exceeded while awaiting headers)"
    );
    assert_eq!(run(CheckType { timeout: SHORT, ..http(format!("http://{address}/")) }).await, (Critical, output));
}

/// With a timeout of an hour, the test ends only if the size limits end the check.
#[tokio::test]
async fn an_endless_body_or_head_is_cut_off() {
    for (head, status, end) in
        [("HTTP/1.1 200 OK\r\n\r\n", Passing, "Output: xxxx"), ("HTTP/1.1 200 OK\r\nA: ", Critical, "too large")]
    {
        let (listener, address) = listen().await;
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            read_request(&mut stream).await;
            stream.write_all(head.as_bytes()).await.unwrap();
            while stream.write_all(&[b'x'; 8192]).await.is_ok() {}
        });
        let check = CheckType {
            timeout: Duration::from_secs(3600).into(),
            output_max_size: 4,
            ..http(format!("http://{address}/"))
        };
        let (result, output) = run(check).await;
        assert!(result == status && output.ends_with(end), "{output}");
    }
}

#[tokio::test]
async fn the_output_hides_the_password_of_an_invalid_url() {
    let (_socket, address) = refusing();
    for start in [
        "http://u:Zq8x/Tr4v",
        "http://u:Zq8x?Tr4v",
        "http://u:Zq8x#Tr4v",
        "u:Zq8x/Tr4v",
        "http//u:Zq8x",
        "//u:Zq8x",
        "u:Zq8x://Tr4v",
    ] {
        let (_, output) = run(http(format!("{start}@{address}/"))).await;
        assert!(output.contains("u:***@") && !output.contains("Zq8x") && !output.contains("Tr4v"), "{output}");
    }
    let (_, output) = run(http(format!("http://u:Zq8x@{address}/Tr4v@host/"))).await;
    assert!(!output.contains(&address.to_string()) && !output.contains("Tr4v"), "{output}");
    let url = format!("http://{address}/users/a@b");
    assert!(run(http(url.clone())).await.1.contains(&url));
}
