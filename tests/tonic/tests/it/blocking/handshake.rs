//! A TLS handshake yields after the server's first flight. Its worker may then run a handler that blocks.
use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use futures_util::{StreamExt, stream};
use proconsul_rpc::{Client, Listener, Method, TestCa};
use tokio::{
    io::{AsyncWrite, join},
    net::{TcpListener, tcp::OwnedWriteHalf},
    sync::Notify,
};

use super::{ANY_PORT, FilesClient, Gate, Machine, PATIENCE, Worker};

/// Wakes a task at its first write. tokio runs that task next, on the same worker.
struct WakesAtWrite(OwnedWriteHalf, Option<Arc<Notify>>);

impl AsyncWrite for WakesAtWrite {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if let Some(task) = self.1.take() {
            task.notify_one();
        }
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

#[tokio::test]
async fn a_tls_handshake_does_not_wait_for_a_handler_that_blocks() {
    let (machine, gate, ca) = (Machine::new(), Gate::new(), TestCa::new().unwrap());
    let (handler_waits, handshake_writes) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
    let shared = (Arc::clone(&gate), Arc::clone(&handler_waits), Arc::clone(&handshake_writes));
    let blocking = Method::once("Slow.Block", move |_, _: u8| {
        let (gate, handler_waits, handshake_writes) = shared.clone();
        async move {
            handler_waits.notify_one();
            handshake_writes.notified().await;
            gate.block();
            Ok(0_u8)
        }
    });
    let listener = Arc::new(machine.run(TcpListener::bind(ANY_PORT)).await.unwrap());
    let address = listener.local_addr().unwrap();
    // Only two connections are accepted, so that a client cannot get around a stuck handshake by dialling again.
    let accepted = stream::iter([None, Some(handshake_writes)]).then(move |task| {
        let listener = Arc::clone(&listener);
        async move {
            let (input, output) = listener.accept().await?.0.into_split();
            io::Result::Ok(join(input, WakesAtWrite(output, task)))
        }
    });
    let incoming = Listener::incoming(accepted.chain(stream::pending()));
    let builder = Worker(None).builder().service(blocking).tls(ca.server().unwrap());
    let _server = machine.run(builder.listen(incoming)).await.unwrap();
    let connect = async || {
        let builder = Client::builder().servers([address]).connect_timeout(PATIENCE * 2).hold(PATIENCE * 2);
        builder.tls(ca.client("shop").unwrap()).build().await.unwrap()
    };

    let first = connect().await;
    let call = async { assert_eq!(first.call::<u8>("Slow.Block", &0).await.unwrap(), 0) };
    let second = FilesClient::new(&connect().await);
    let probe = tokio::spawn(async move {
        handler_waits.notified().await;
        second.say("ping".into()).await.unwrap();
    });
    assert!(gate.lets_through("a handshake", call, async { probe.await.unwrap() }).await);
}
