//! The warning about a `method_config` whose name misses a called service only by its package or its separator.
use proconsul_rpc::{Client, MethodConfig};

use crate::fixture::*;

#[tokio::test(start_paused = true)]
async fn a_name_with_another_package_or_separator_has_one_warning() {
    // With a single dispatcher, tracing would let the thread of another test decide that nobody wants these events.
    let _second_dispatcher = tracing::Dispatch::new(tracing_subscriber::registry());
    let (server, _) = in_memory(builder()).await;
    let wrong = ["Echo", "other.Echo", "echo.Echo.Say", "Echo/Say", "Session/Tracestate", "shop.Session"];
    let right = ["", "echo.Echo", "/echo.Echo/Say", "echo.Echo/Chat", "Session", "Session.Tracestate", "Other"];
    for (name, expected) in wrong.map(|name| (name, 1)).into_iter().chain(right.map(|name| (name, 0))) {
        let log = tempfile::NamedTempFile::new().unwrap();
        let logger = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_writer(log.reopen().unwrap());
        let _logging = tracing::subscriber::set_default(logger.finish());
        let client =
            Client::builder().in_memory(&server).method_config(name, MethodConfig::new()).build().await.unwrap();
        for _ in 0..2 {
            say(client.channel(), "").await.unwrap();
            SessionClient::new(&client).tracestate().await.unwrap();
        }
        let warnings = std::fs::read_to_string(log.path()).unwrap().matches("a method_config does not apply").count();
        assert_eq!(warnings, expected, "{name:?}");
    }
}
