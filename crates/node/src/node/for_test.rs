//! A node for the tests of an application.
use proconsul_config::{
    Mode,
    internal::{FLAGS, Flags},
};

use super::{Node, Observability};
use crate::StartError;

/// With `server = 0`, the operating system also chooses the ports of HTTP and DNS.
const FREE_PORTS: &str = "ports { server = 0, serf_lan = 0, serf_wan = -1, grpc_tls = -1, admin = -1 }";

impl Node {
    /// Starts a server for a test: on free ports of 127.0.0.1, with its data in memory, and as its own leader. Any number of them can run at
    /// once. `config` is further configuration in HCL, such as `acl { enabled = true }`, or empty.
    ///
    /// [`http_endpoints`](Self::http_endpoints), [`dns_addresses`](Self::dns_addresses) and [`addresses`](Self::addresses) tell the ports.
    ///
    /// # Errors
    /// [`StartError::TestConfig`], or as [`start`](Self::start).
    pub async fn start_for_test(config: &str) -> Result<Self, StartError> {
        // Only as a flag does 0 ask for a free gRPC port.
        let set =
            FLAGS.iter().filter(|flag| flag.name == "grpc-port").map(|flag| (flag, vec!["0".to_owned()])).collect();
        let flags = Flags {
            mode: Mode::Dev,
            set,
            fragments: vec![FREE_PORTS.to_owned(), config.to_owned()],
            ..Flags::default()
        };
        let config = proconsul_config::internal::read_with(&[], flags)
            .map_err(|error| StartError::TestConfig(Box::new(error)))?;
        Self::start(config, Observability::default()).await
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpStream,
    };

    use super::*;

    async fn request(node: &Node, line: &str) -> String {
        let mut socket = TcpStream::connect(node.http_endpoints()[0].address.to_string()).await.unwrap();
        socket.write_all(format!("{line} HTTP/1.0\r\nContent-Length: 1\r\n\r\nx").as_bytes()).await.unwrap();
        let mut response = String::new();
        socket.read_to_string(&mut response).await.unwrap();
        response
    }

    #[tokio::test]
    async fn nodes_for_tests_run_side_by_side_and_serve_at_once() {
        let open = Node::start_for_test("").await.unwrap();
        let guarded = Node::start_for_test(r#"acl { enabled = true, default_policy = "deny" }"#).await.unwrap();
        assert!(request(&open, "PUT /v1/kv/a").await.contains("\r\n\r\ntrue"));
        assert!(request(&guarded, "PUT /v1/kv/a").await.starts_with("HTTP/1.0 403"));

        let ports = |node: &Node| [node.addresses().rpc, node.addresses().grpc.unwrap(), node.dns_addresses()[0]];
        assert!(ports(&open).iter().all(|port| port.ip().is_loopback() && ![8300, 8502, 8600].contains(&port.port())));
        assert!(ports(&guarded).iter().all(|port| !ports(&open).contains(port)));
        tokio::join!(open.stop(Duration::ZERO), guarded.stop(Duration::ZERO));
    }

    #[tokio::test]
    async fn a_wrong_key_is_named() {
        let Err(error) = Node::start_for_test("nonsense = 1").await else { panic!("the node has started") };
        assert!(error.to_string().contains("nonsense"), "{error}");
    }
}
