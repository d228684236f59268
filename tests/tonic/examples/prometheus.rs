//! The program of `docs/develop/metrics.md`: a server of both RPC systems that serves its metrics to Prometheus.
use std::time::Duration;

use metrics_exporter_prometheus::{Matcher, PrometheusBuilder};
use proconsul_rpc::{Method, Result, Server, ServerBuilder};

/// Installs the recorder, and serves `/metrics` on the server's own port.
fn with_prometheus(builder: ServerBuilder) -> Result<ServerBuilder> {
    // Without buckets, the exporter writes summaries, which Prometheus cannot add up over instances.
    let seconds = [0.0001, 0.0003, 0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1.0, 5.0, 20.0, 100.0];
    let mut prometheus = PrometheusBuilder::new();
    for prefix in ["grpc.", "http."] {
        prometheus = prometheus.set_buckets_for_metric(Matcher::Prefix(prefix.into()), &seconds)?;
    }
    let prometheus = prometheus.install_recorder()?;

    // The exporter keeps every sample until the next scrape or upkeep.
    let upkeep = prometheus.clone();
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(Duration::from_secs(5)).await;
            upkeep.run_upkeep();
        }
    });
    let router = axum::Router::new().route("/metrics", axum::routing::get(async move || prometheus.render()));
    Ok(builder.public_http(["/metrics"], router))
}

async fn serve(address: &str) -> Result<Server> {
    let price = Method::repeatable("Shop.Price", async |_, item: String| match item.as_str() {
        "bread" => Ok(3),
        _ => Err(format!("there is no {item}").into()),
    });
    Ok(with_prometheus(Server::builder())?.service(price).bind(address).await?)
}

#[tokio::main]
async fn main() -> Result<()> {
    let server = serve("127.0.0.1:0").await?;
    println!("scrape http://{}/metrics", server.address());
    std::future::pending().await
}

#[cfg(test)]
mod tests {
    use proconsul_rpc::Client;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

    const PAGE: &str = include_str!("../../../docs/develop/metrics.md");

    fn blocks(language: &'static str) -> impl Iterator<Item = &'static str> {
        PAGE.split("```").filter_map(move |part| part.strip_prefix(language)?.strip_prefix('\n'))
    }

    #[test]
    fn the_page_shows_this_program() {
        assert!(
            blocks("rust").count() > 0 && blocks("rust").all(|block| include_str!("prometheus.rs").contains(block))
        );
    }

    #[tokio::test]
    async fn a_scrape_has_the_lines_of_the_page() {
        let server = super::serve("127.0.0.1:0").await.unwrap();
        let client = Client::builder().servers([server.address()]).service_name("shop").build().await.unwrap();
        assert_eq!(client.call::<u32>("Shop.Price", &"bread").await.unwrap(), 3);
        client.call::<u32>("Shop.Price", &"cake").await.unwrap_err();
        HealthClient::new(client.channel()).check(HealthCheckRequest { service: "bank".into() }).await.unwrap_err();

        // The second scrape has the request of the first.
        let mut scrape = String::new();
        for _ in 0..2 {
            let mut socket = tokio::net::TcpStream::connect(server.address()).await.unwrap();
            socket.write_all(b"GET /metrics HTTP/1.1\r\nHost: shop\r\nConnection: close\r\n\r\n").await.unwrap();
            socket.read_to_string(&mut scrape).await.unwrap();
        }
        let shown = Vec::from_iter(blocks("text").flat_map(str::lines));
        assert!(!shown.is_empty());
        for line in shown {
            assert!(scrape.lines().any(|scraped| scraped == line), "{line} is not in:\n{scrape}");
        }
    }
}
