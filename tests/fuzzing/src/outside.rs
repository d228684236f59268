//! What programs outside the cluster send: targets of checks, HTTP/2 clients, the clouds' APIs and Vault.
use super::Seed;

/// Input: the head of a check target's response. Where the reads end changes nothing.
pub fn response_head(data: &[u8]) {
    proconsul_agent::check_response_head(data);
}

/// Input: the frames of an HTTP/2 client of the HTTP API. Where the reads end changes nothing.
pub fn http2_paths(data: &[u8]) {
    proconsul_http::check_http2_frames(data);
}

/// Input: an entry of `retry_join`, a kubeconfig file, a reply of a cloud or a name server, or a configuration or an error of Vault.
pub fn outside_services(data: &[u8]) {
    proconsul_discover::parse_untrusted(data);
    proconsul_vault::fuzz(data);
}

/// Seeds of these three targets.
pub fn outside_seeds() -> Vec<Seed> {
    let heads = [
        "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok",
        "HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n",
        "HTTP/1.1 200\nServed By: web\n\n",
        "HTTP/1.1 204 No Content\r\nA: b\r\n c\r\n\r\n",
        "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\n\r\n",
        "HTTP/1.1 302 Found\r\nLocation: /a\r\nLocation: /b\r\n\r\n",
        "HTTP/1.1  503  Busy\r\nContent-Length: 1\r\nContent-Length: 1\r\n\r\n",
        "HTTP/2.0 200 OK\r\n\r\n",
        "HTTP/1.1 200 OK\r\nA: \x01\r\n: b\r\n\r\n",
        "SSH-2.0-OpenSSH\r\n",
    ];
    let replies: [&[u8]; 12] = [
        b"provider=aws tag_key=role tag_value=\"a b=c\"",
        b"provider=k8s label_selector=\"app=consul\" host_network=true",
        b"provider=srv service=consul domain=example.test",
        b"<Response><Errors><Error><Code>Denied</Code></Error></Errors></Response>",
        b"clusters:\n- name: a\n  cluster: {server: 'https://127.0.0.1'}\ncurrent-context: &x a\n",
        b"\0\x01\x81\x80\0\x01\0\x01\0\0\0\0\x01a\0\0\x21\0\x01\xc0\x0c\0\x21\0\x01\0\0\0\x01\0\x08\0\0\0\0\x20\x6d\xc0\x0c",
        br#"{"error":{"code":"AuthorizationFailed"}}"#,
        br#"{"errors":["permission denied for secret"]}"#,
        br#"{"Address":"http://127.0.0.1:1","Token":"t","RootPKIPath":"r","IntermediatePKIPath":"i"}"#,
        br#"{"Address":"unix://a","AuthMethod":{"Type":"approle","Params":{"role_id":"r"}},"IntermediatePKIPath":"i"}"#,
        b"[profile a]\nregion: 'r' # c\ns3 =\n  endpoint_url = b\n",
        b"a: &a {b: [c]}\nd: {<<: [*a], e: *a}\n",
    ];
    let frame =
        |kind: u8, flags: u8, payload: &[u8]| [&[0, 0, payload.len() as u8, kind, flags, 0, 0, 0, 1], payload].concat();
    let requests = ["/", "/v1/kv/a", "/v1/catalog/nodes?filter=Node==\"a\"", "/v1/kv/<a>", "/v1/kv/a b"]
        .into_iter()
        .flat_map(|path| {
            let block = [&[0x82, 0x87, 0x44, path.len() as u8], path.as_bytes()].concat();
            let (first, rest) = block.split_at(4);
            [[frame(4, 0, &[]), frame(1, 5, &block)].concat(), [frame(1, 1, first), frame(9, 4, rest)].concat()]
        });
    let seeds = |target, inputs: Vec<Vec<u8>>| {
        inputs.into_iter().enumerate().map(move |(number, input)| Seed {
            target,
            name: format!("sample-{number}"),
            input,
        })
    };
    let heads = seeds("response_head", heads.map(Vec::from).into());
    heads
        .chain(seeds("http2_paths", requests.collect()))
        .chain(seeds("outside_services", replies.map(Vec::from).into()))
        .collect()
}
