use tokio::{io::AsyncWriteExt, net::UnixListener};

use super::{Status::*, *};
use crate::outbound::test_targets::{assert_killed, read_request};

pub(super) fn script(args: &[&str]) -> CheckType {
    CheckType { script_args: Some(args.iter().map(|&arg| arg.into()).collect()), ..periodic() }
}

#[tokio::test]
async fn the_exit_code_decides_and_both_outputs_are_kept() {
    let cases = [
        (script(&["sh", "-c", "echo out; echo err >&2"]), Passing, "out\nerr\n"),
        (script(&["echo", "$HOME;", "*"]), Passing, "$HOME; *\n"),
        (script(&["sh", "-c", "exit 1"]), Warning, ""),
        (script(&["sh", "-c", "exit 2"]), Critical, ""),
        (script(&["sh", "-c", "kill -9 $$"]), Critical, ""),
        (CheckType { output_max_size: 4, ..script(&["echo", "abcdef"]) }, Passing, "Captured 4 of 7 bytes\n...\ndef\n"),
        (script(&["no-such-program"]), Critical, "exec: \"no-such-program\": executable file not found in $PATH"),
        (script(&["/no/such/program"]), Critical, "fork/exec /no/such/program: no such file or directory"),
    ];
    for (check, status, output) in cases {
        assert_eq!(run(check).await, (status, output.into()));
    }
}

#[tokio::test]
async fn a_script_is_killed_with_its_children_at_its_timeout() {
    // The second script exits at once, but its child holds the output open.
    for line in ["sleep 600 & echo $!; wait", "sleep 600 & echo $!"] {
        let (status, output) =
            run(CheckType { timeout: Duration::from_secs(2).into(), ..script(&["sh", "-c", line]) }).await;
        assert_eq!(status, Critical);
        assert_killed(output.strip_prefix("Timed out (2s) running check\n\n").expect(&output)).await;
    }
}

/// Runs a Docker check against a daemon that sends these responses, and returns its requests too.
async fn run_in_container(responses: &[&str]) -> ((Status, String), Vec<String>) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("daemon.sock");
    let listener = UnixListener::bind(&path).unwrap();
    let daemon = async {
        let mut requests = Vec::new();
        for response in responses {
            let (mut stream, _) = listener.accept().await.unwrap();
            requests.push(read_request(&mut stream).await);
            stream.write_all(format!("HTTP/1.1 {response}").as_bytes()).await.unwrap();
        }
        requests
    };
    let check = CheckType { docker_container_id: "a/../b".into(), ..script(&["check", "-v"]) };
    let (tls, host) = (TlsClient::new(|| None), format!("unix://{}", path.display()));
    tokio::join!(run_with(check, &tls, &host), daemon)
}

#[tokio::test]
async fn a_docker_check_creates_starts_and_inspects_an_exec() {
    const CREATED: &str = "201 Created\r\n\r\n{\"Id\":\"e1\"}";
    for (code, status) in [("0", Passing), ("1", Warning), ("2", Critical), ("null", Critical)] {
        let inspected = format!("200 OK\r\n\r\n{{\"ExitCode\":{code}}}");
        let (outcome, requests) = run_in_container(&[CREATED, "200 OK\r\n\r\noutput", &inspected]).await;
        assert_eq!(outcome, (status, "output".into()));
        let lines: Vec<_> = requests.iter().map(|request| request.split(" HTTP/").next().unwrap()).collect();
        assert_eq!(lines, ["POST /containers/a%2F..%2Fb/exec", "POST /exec/e1/start", "GET /exec/e1/json"]);
        assert!(requests[0].ends_with(r#""Cmd":["check","-v"]}"#), "{}", requests[0]);
    }
    let failures: [(&[&str], &str); 4] = [
        (&["404 Not Found\r\n\r\n"], "create exec failed for unknown container a/../b"),
        (&["500 Oops\r\n\r\nwhy"], "create exec failed for container a/../b with status 500: why"),
        (&["201 Created\r\n\r\n{"], "create exec response for container a/../b cannot be parsed"),
        (&[CREATED, "409 Conflict\r\n\r\n"], "start exec failed since container a/../b is paused or stopped"),
    ];
    for (responses, output) in failures {
        assert_eq!(run_in_container(responses).await.0, (Critical, output.into()));
    }
}
