//! Calls that a server makes itself: answered by its own handlers, by its leader, or in another datacenter.
use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, OnceLock, Weak},
    time::Instant,
};

use bytes::Bytes;
use parking_lot::Mutex;
use proconsul_netrpc::{Answer, Call, Fault, HandlerFuture, Reply, ReplyTo, SendAnswer, encoded};
use proconsul_structs::Method;
use proconsul_types::{CallInfo, MethodRow, WireText};
use serde::{Serialize, de::DeserializeOwned};
use tokio::sync::oneshot;

/// Handlers of a server's methods, with the forwarding in front of them.
pub type Entrance = dyn Fn(Call<'_>) -> HandlerFuture + Send + Sync;

/// Way of a server's own calls. They pass no rate limit. Clones share the way.
#[derive(Clone, Default)]
pub struct OwnCalls(Arc<OnceLock<Weak<Entrance>>>);

impl OwnCalls {
    /// Leads calls to `entrance` while it lives. Only the first one counts.
    pub fn connect(&self, entrance: &Arc<Entrance>) {
        self.0.get_or_init(|| Arc::downgrade(entrance));
    }

    /// Calls a method as a client would, with the request's datacenter and token. A blocking query waits.
    ///
    /// # Errors
    /// The method's own error, or no server that may answer is reached.
    pub async fn call<M>(&self, request: &M::Request) -> Result<M::Reply, Fault>
    where
        M: Method<Request: Serialize, Reply: DeserializeOwned>,
    {
        let answer = self.exchange(M::ROW, M::INDEX, encoded(request)?).await?;
        proconsul_msgpack::from_bytes(&answer).map_err(|error| Fault::answer(error.to_string()))
    }

    async fn exchange(&self, method: &'static MethodRow, method_index: u16, body: Bytes) -> Result<Bytes, Fault> {
        let peer = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let info = CallInfo { method, method_index, peer, received: Instant::now(), deadline: None };
        let begun = self.0.get().and_then(Weak::upgrade).ok_or(WireText::NO_SERVERS)?(Call { info, body: &body });
        let parking = match begun.await? {
            Answer::Now(Reply::Encoded(answer)) => return Ok(answer),
            Answer::Now(Reply::Value(value)) => return encoded(&*value),
            Answer::Later(parking) => parking,
        };
        let (sender, receiver) = oneshot::channel();
        let parked = parking.park(ReplyTo::new(Arc::new(OneAnswer(Mutex::new(Some(sender)))), 0));
        let answer = receiver.await.map_err(|_| WireText::SHUTTING_DOWN)?;
        parked.done(answer.is_ok());
        answer
    }
}

/// Receiver of one parked call's answer.
struct OneAnswer(Mutex<Option<oneshot::Sender<Result<Bytes, Fault>>>>);

impl SendAnswer for OneAnswer {
    fn send(&self, _: u64, answer: Result<Bytes, Fault>) {
        if let Some(sender) = self.0.lock().take() {
            let _caller_went = sender.send(answer);
        }
    }
}
