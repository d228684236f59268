use tokio::io::AsyncWriteExt;

use super::{Status::*, *};
use crate::outbound::{
    exchange::{self, Failure, Limits},
    test_targets::{http_server, listen, read_request},
};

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
    let fields = "Connection: close\r\nUser-Agent: Consul Health Check\r\nAccept: text/plain, text/*, */*\r\nAccept-Encoding: gzip";
    assert_eq!(requests.recv().await.unwrap(), format!("GET / HTTP/1.1\r\nHost: {address}\r\n{fields}\r\n\r\n"));

    let check =
        CheckType { method: "POST".into(), body: "{}".into(), ..http(format!("http://u:p%40@{address}/a?b=c")) };
    let (_, output) = run(with_headers(check, &[("Host", "web.test"), ("User-Agent", "own"), ("Accept", "a/b")])).await;
    let fields =
        "Accept: a/b\r\nUser-Agent: own\r\nAuthorization: Basic dTpwQA==\r\nContent-Length: 2\r\nAccept-Encoding: gzip";
    let expected = format!("POST /a?b=c HTTP/1.1\r\nHost: web.test\r\nConnection: close\r\n{fields}\r\n\r\n{{}}");
    assert_eq!(requests.recv().await.unwrap(), expected);
    assert_eq!(output, format!("HTTP POST http://u:***@{address}/a?b=c: 200 OK Output: "));
}

#[tokio::test]
async fn a_body_in_gzip_is_decoded_up_to_the_limit_unless_the_check_chooses_its_coding() {
    let gzip = |plain: &[u8]| {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        std::io::Write::write_all(&mut encoder, plain).unwrap();
        encoder.finish().unwrap()
    };
    let beyond_the_limit = [gzip(&vec![b'a'; 1 << 20]).repeat(9), gzip(b"end")].concat();
    let (listener, address) = listen().await;
    for (body, headers, end) in [
        (gzip(b"up"), &[][..], "Output: up"),
        (beyond_the_limit, &[], "aaaa"),
        (b"as it is".to_vec(), &[("Accept-Encoding", "gzip")], "Output: as it is"),
        (b"no gzip at all".to_vec(), &[], "Output: "),
    ] {
        let serve = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            read_request(&mut stream).await;
            let response = [b"HTTP/1.1 200 OK\r\nContent-Encoding: gzip\r\n\r\n", &body[..]].concat();
            let _client_may_leave = stream.write_all(&response).await;
        };
        let ((status, output), ()) = tokio::join!(run(with_headers(http(format!("http://{address}")), headers)), serve);
        assert!(status == Passing && output.ends_with(end), "{output}");
    }
}

#[tokio::test]
async fn header_names_are_sent_as_they_are_written() {
    let (address, mut requests) = http_server(|_| "200 OK\r\n\r\n".into()).await;
    let check = CheckType { body: "\r\nX-Api-Key: body".into(), ..http(format!("http://{address}")) };
    run(with_headers(
        check,
        &[("X-API-KEY", "k"), ("x-api-key", "l"), ("Connection", "te"), ("x_token", "t"), ("host", "web.test")],
    ))
    .await;
    let request = requests.recv().await.unwrap();
    for line in
        ["X-API-KEY: k\r", "x-api-key: l\r", "Connection: te\r", "x_token: t\r", "Host: web.test\r", "X-Api-Key: body"]
    {
        assert!(request.contains(&format!("\n{line}")), "{request}");
    }
}

#[tokio::test]
async fn the_path_and_the_query_are_sent_as_they_are_written() {
    let (address, mut requests) = http_server(|_| "200 OK\r\n\r\n".into()).await;
    for (written, sent) in
        [("/a/../b/./%2e?c='d'#e", "/a/../b/./%2e?c='d'"), ("?a", "/?a"), ("/a\\b c?{d}", "/a%5Cb%20c?{d}")]
    {
        run(http(format!("http://{address}{written}"))).await;
        assert_eq!(requests.recv().await.unwrap().split(' ').nth(1), Some(sent));
    }
}

/// Each response is in the socket before the request is written, and the target has closed its side.
#[tokio::test]
async fn a_response_counts_if_go_accepts_it_even_before_the_request() {
    let many_fields = format!("HTTP/1.1 200 OK\r\n{}\r\nok", "Set-Cookie: a=b\r\n".repeat(20_000));
    for (response, expected) in [
        ("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok and more", "200 OK ok"),
        ("HTTP/1.1 200 OK\nA: b\n\nok", "200 OK ok"),
        ("HTTP/2.0   200 Fi\x01ne\r\n\r\nok", "200 Fine ok"),
        ("HTTP/1.1 200 OK\r\nServed By: web\r\nContent-Length : 1\r\nA: b\r\n\tc\r\n\r\nok", "200 OK ok"),
        ("HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok", "200 OK 2\r\nok"),
        ("HTTP/1.1 200 OK\r\nContent-Length: 1\r\nTransfer-Encoding: Chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n", "200 OK ok"),
        ("HTTP/1.1 200 OK\r\nContent-Length: 9\r\nContent-Length: 9\r\n\r\nok", "200 OK ok"),
        ("HTTP/1.1 103 Early Hints\r\nLink: a\r\n\r\nHTTP/1.1 200 OK\r\n\r\nok", "200 OK ok"),
        (&many_fields, "200 OK ok"),
        ("HTTP/1.1 200 OK\r\n", "EOF"),
        ("SSH-2.0-OpenSSH\r\n", "malformed HTTP response \"SSH-2.0-OpenSSH\""),
        ("HTTP/2 200 OK\r\n\r\n", "malformed HTTP version \"HTTP/2\""),
        ("HTTP/1.1 200 OK\r\nok\r\n\r\n", "malformed MIME header line: \"ok\""),
        ("HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n", "multiple Content-Length headers"),
        ("HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip\r\n\r\n", "unsupported transfer encoding: \"gzip\""),
    ] {
        let (stream, mut target) = tokio::io::duplex(1 << 20);
        target.write_all(response.as_bytes()).await.unwrap();
        drop(target);
        let deadline = tokio::time::Instant::now() + Duration::from_secs(3600);
        let limits = Limits { deadline, kept_bytes: 100, follows_redirects: false };
        let outcome = match exchange::http1(Box::new(stream), ::http::Request::default(), limits).await {
            Ok(response) => {
                format!("{} {}", response.status_text(), String::from_utf8(response.body.into_bytes()).unwrap())
            }
            Err(Failure::Other(text)) => text,
            Err(Failure::TimedOut) => "timeout".into(),
        };
        assert!(outcome.ends_with(expected), "{response:.80}: {outcome}");
    }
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

#[tokio::test]
async fn the_zone_of_an_ipv6_address_is_accepted_and_not_sent() {
    let (address, mut requests) = http_server(|request| {
        let host = request.lines().find_map(|line| line.strip_prefix("Host: ")).unwrap();
        match request.split(' ').nth(1).unwrap() {
            "/a%25" => "302 Found\r\nLocation: /b\r\n\r\n".into(),
            "/b" => format!("302 Found\r\nLocation: http://{}/c\r\n\r\n", host.replace(']', "%251]")),
            _ => "200 OK\r\n\r\n".into(),
        }
    })
    .await;
    // The mapped form of 127.0.0.1 also works where the loopback has no IPv6 address.
    let host = address.replace("127.0.0.1", "[::ffff:7f00:1]");
    let url = format!("http://{}/a%25", host.replace(']', "%25lo]"));
    let outcome = run(with_headers(http(url.clone()), &[("Cookie", "a")])).await;
    assert_eq!(outcome, (Passing, format!("HTTP GET {url}: 200 OK Output: ")));
    for (path, has_cookie) in [("/a%25", true), ("/b", true), ("/c", false)] {
        let request = requests.recv().await.unwrap();
        assert!(request.starts_with(&format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n")), "{request}");
        assert_eq!(request.contains("Cookie"), has_cookie, "{request}");
    }
}
