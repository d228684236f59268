//! The trait that a method with blocking queries implements, and the handler that replies at once or parks the query.
use std::{
    hash::{DefaultHasher, Hasher},
    num::NonZeroU64,
    sync::Arc,
    time::Duration,
};

use proconsul_netrpc::{Answer, Encode, Fault, Park, Reply, decode, encoded};
use proconsul_state::{Snapshot, WatchSet, acl::ANONYMOUS_SECRET};
use proconsul_structs::{HasQueryMeta, Method, RpcInfo, Token, query::QueryMeta};
use proconsul_trace::Span;
use proconsul_types::Outcome;
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::Instant;

use super::{
    parked::{Cost, ErasedQuery, Evaluated, FirstEvaluation, Parking, Version},
    shared::{Key, Moment, Need},
};
use crate::{
    Context, Leadership, Rights, View,
    call::{Admitted, Attempt, Form, Handler, Response, Servable},
};

/// Result of a query on one snapshot.
pub struct Found<Reply> {
    /// Answer, with its index in the metadata.
    pub reply: Reply,
    /// True if the resource exists. A query for a missing resource goes by the index of a whole table, and keeps waiting when
    /// only that index moves.
    pub something: bool,
    /// Second index: a wait also ends when it moves. It covers changes of the answer that the first index, which is Consul's,
    /// does not show.
    pub also: Option<u64>,
}

/// Method that reads, and may wait for a change of its answer.
pub trait Query: Send + Sync + 'static {
    /// Row and types of the method.
    type Method: Method<Request: DeserializeOwned + RpcInfo, Reply: Serialize + HasQueryMeta + Send + 'static>;

    /// Answers from one snapshot, and adds everything that the answer depends on to `watches`. Every change of the answer must
    /// touch a watch and raise the index.
    ///
    /// # Errors
    /// The request cannot be served. The fault is the answer, and ends the wait.
    fn evaluate(
        &self,
        view: View<'_>,
        request: &<Self::Method as Method>::Request,
        watches: &mut WatchSet,
    ) -> Result<Found<<Self::Method as Method>::Reply>, Fault>;

    /// Answer to a caller without access, where Consul sends an empty reply instead of an error. It does not read the store, and
    /// has no query metadata.
    fn instead(&self, _: &Rights, _: &<Self::Method as Method>::Request) -> Option<<Self::Method as Method>::Reply> {
        None
    }

    /// False if the token is not resolved, so that an unknown one is no error. The view's permissions allow nothing then.
    fn needs_rights(&self, _: &<Self::Method as Method>::Request) -> bool {
        true
    }

    /// Hash of an answer without its metadata. A waiting query whose fingerprint stays the same keeps waiting, whatever its index.
    fn fingerprint(&self, _: &<Self::Method as Method>::Reply) -> Option<u64> {
        None
    }

    /// Counts a call that is answered or parked.
    fn count(&self, _: &<Self::Method as Method>::Request) {}

    /// Converts the reply to the form that is encoded.
    fn encodable(
        &self,
        _: &<Self::Method as Method>::Request,
        reply: <Self::Method as Method>::Reply,
    ) -> Box<dyn Encode + Send> {
        Box::new(reply)
    }

    /// True if the answer depends only on the snapshot, on the questions that [`evaluate`](Self::evaluate) asks of the permissions, and on
    /// the request without its token and wait time. `MinQueryIndex` may decide only on "not modified". Blocking
    /// queries with different tokens then share evaluations.
    fn is_shareable(&self) -> bool {
        false
    }

    /// Index of the answer, if it can be found without making the answer, and if the answer depends only on its watches and this
    /// index. Answers of such queries are cached until a watch fires or the index changes.
    fn index(&self, _: View<'_>, _: &<Self::Method as Method>::Request) -> Option<u64> {
        None
    }
}

/// Hashes the encoding of a part of an answer, for [`Query::fingerprint`].
pub(crate) fn fingerprint_of(part: &impl Serialize) -> Option<u64> {
    let mut hasher = DefaultHasher::new();
    hasher.write(&proconsul_msgpack::to_vec(part).ok()?);
    Some(hasher.finish())
}

/// Creates the handler of a query.
pub fn query<Q: Query<Method: Servable>>(context: &Arc<Context>, query: Q) -> Handler<Q::Method> {
    Handler::new(Arc::new(BoundQuery { context: Arc::clone(context), query }))
}

struct BoundQuery<Q> {
    context: Arc<Context>,
    query: Q,
}

type RequestOf<Q> = <<Q as Query>::Method as Method>::Request;
type ReplyOf<Q> = <<Q as Query>::Method as Method>::Reply;

impl<Q: Query> Form<Q::Method> for Arc<BoundQuery<Q>> {
    fn arrive(&self, context: &Context) {
        context.lot.count_query();
    }

    fn needs_token(&self, request: &RequestOf<Q>) -> bool {
        self.query.needs_rights(request)
    }

    fn run(&self, call: Admitted<'_>, request: RequestOf<Q>) -> Attempt<Response> {
        let response = self.respond(&call, &request).inspect(|_| self.query.count(&request));
        Attempt::Ready(response.map_err(Into::into))
    }
}

impl<Q: Query> BoundQuery<Q> {
    fn respond(self: &Arc<Self>, call: &Admitted<'_>, request: &RequestOf<Q>) -> Result<Response, Fault> {
        if let Some(reply) = self.query.instead(&call.rights, request) {
            return Ok(Response::typed(reply));
        }
        let Some(body) = call.body else {
            let found = self.look(request, &call.rights, &self.context.store.snapshot(), &mut WatchSet::off())?;
            return Ok(Response::typed(found.reply));
        };
        let key = (Q::Method::INDEX, body);
        let answer = match request.query_options().filter(|options| options.min_query_index > 0) {
            None => Answer::Now(self.answer_now(request, &call.rights, key)?),
            Some(options) => {
                let evaluate = |at: &Moment, need: Need<'_>, watches: &mut WatchSet| {
                    self.evaluate_request((request, body), at, need, watches)
                };
                let until = wait_until(call.deadline, self.context.lot.times().wait_for(options.max_query_time));
                answer_or_park(&self.context, Arc::clone(self) as _, key, (options.min_query_index, until), &evaluate)?
            }
        };
        Ok(Response::Wire(answer))
    }
}

/// Evaluates one request on a snapshot.
type Evaluate<'a> = &'a dyn Fn(&Moment, Need<'_>, &mut WatchSet) -> Result<Evaluated, Fault>;

/// Replies if the query's index is above `past`, the client's `MinQueryIndex`. Otherwise parks the query until then.
fn answer_or_park(
    context: &Context,
    query: Arc<dyn ErasedQuery>,
    (method, body): (u16, &[u8]),
    (past, until): (u64, Instant),
    evaluate: Evaluate<'_>,
) -> Result<Answer, Fault> {
    let parked_queries = &context.lot;
    if let Some(parking) = parked_queries.join(method, body, until) {
        return Ok(parked(parking));
    }
    let (moment, mut watches) = (parked_queries.shared().now(&context.store), WatchSet::new());
    let need = Need { ends_wait: &|version| version.index > past, always_replies: false, oldest_index: None };
    let Evaluated { version: Version { content, also, .. }, cost, reply } = evaluate(&moment, need, &mut watches)?;
    if let Some(reply) = reply {
        return Ok(Answer::Now(reply));
    }
    let first = FirstEvaluation { at: moment.snapshot.index, content, also, watches, cost };
    Ok(parked(Parking::new(Arc::clone(parked_queries), query, (method, body), past, until, first)))
}

/// Returns the answer of a query that waits. In a recorded call, the wait is a span.
fn parked(parking: impl Park + 'static) -> Answer {
    let answer = Answer::Later(Box::new(parking));
    let span = Span::child("blocking query");
    if span.is_recording() { answer.when_done(move |_| drop(span)) } else { answer }
}

/// End of the wait. The caller's own deadline may come first.
fn wait_until(deadline: Option<std::time::Instant>, wait: Duration) -> Instant {
    let until = Instant::now() + wait;
    deadline.map_or(until, |deadline| until.min(deadline.into()))
}

impl<Q: Query> BoundQuery<Q> {
    /// Fingerprint of a result. All missing resources have the same one.
    fn content(&self, found: &Found<ReplyOf<Q>>) -> Option<NonZeroU64> {
        if found.something {
            self.query.fingerprint(&found.reply).and_then(NonZeroU64::new)
        } else {
            Some(NonZeroU64::MAX)
        }
    }

    /// Evaluates a query that may wait, or takes another token's evaluation. `body` is the encoded `request`.
    fn evaluate_request(
        &self,
        (request, body): (&RequestOf<Q>, &[u8]),
        at: &Moment,
        need: Need<'_>,
        watches: &mut WatchSet,
    ) -> Result<Evaluated, Fault> {
        let rights = self.watch_rights(request, &at.snapshot, watches)?;
        if let Some(reply) = self.query.instead(&rights, request) {
            // The caller has lost its access, which ends the wait.
            let version = Version { index: u64::MAX, content: None, also: 0 };
            return Ok(Evaluated { version, cost: Cost::Cheap, reply: Some(Reply::value(reply)) });
        }
        let evaluate = |rights: &Rights, watches: &mut WatchSet| {
            let (cost, found) = Cost::of(|| self.look(request, rights, &at.snapshot, watches));
            let found = found?;
            let version = Version {
                index: found.reply.meta().index,
                content: self.content(&found),
                also: found.also.unwrap_or(0),
            };
            let reply = need.replies(version).then(|| Reply::Value(self.query.encodable(request, found.reply)));
            Ok(Evaluated { version, cost, reply })
        };
        // With ACLs off, equal queries are one entry anyway. A dry run must report the accesses of each token.
        let is_shared =
            self.query.is_shareable() && rights.authorizer().is_some() && !self.context.authorizers.reports_accesses();
        let options = request.query_options().filter(|_| is_shared);
        match options.and_then(|options| Key::new(Q::Method::INDEX, body, options)) {
            Some(key) => self.context.lot.shared().find_or_evaluate(key, (at, need), (&rights, watches), &evaluate),
            None => evaluate(&rights, watches),
        }
    }

    /// Answers at once, from the cache if possible.
    fn answer_now(
        &self,
        request: &RequestOf<Q>,
        rights: &Rights,
        (method, body): (u16, &[u8]),
    ) -> Result<Reply, Fault> {
        let cache = self.context.lot.cache();
        let snapshot = self.context.store.snapshot();
        let view = View { context: &self.context, at: &snapshot, rights };
        // A follower's answers tell their age, which changes all the time.
        let index = self.context.leadership.leads().then(|| self.query.index(view, request)).flatten();
        let index = index.filter(|_| rights.allows_all() || !self.context.authorizers.reports_accesses());
        // The token is part of the request, and the version of its permissions part of the index that a cached answer must have.
        let index = index.and_then(|index| Some(index ^ rights.version()?));
        if let Some(answer) = index.and_then(|index| cache.find(method, body, index)) {
            return Ok(Reply::Encoded(answer));
        }
        let mut watches = if index.is_some() { WatchSet::new() } else { WatchSet::off() };
        let found = self.look(request, rights, &snapshot, &mut watches)?;
        let is_leaders = found.reply.meta().last_contact == Duration::ZERO.into() && found.reply.meta().known_leader;
        let reply = self.query.encodable(request, found.reply);
        let Some(index) = index.filter(|_| is_leaders) else { return Ok(Reply::Value(reply)) };
        let encoded = encoded(&*reply)?;
        cache.keep((method, body), (snapshot.index, index), &watches, &encoded);
        Ok(Reply::Encoded(encoded))
    }

    /// Permissions of a query that may wait. When they change, the query is evaluated again.
    fn watch_rights(&self, request: &RequestOf<Q>, at: &Snapshot, watches: &mut WatchSet) -> Result<Rights, Fault> {
        if self.query.needs_rights(request) {
            self.context.authorizers.watching(request.token(), at, watches)
        } else {
            Ok(Rights::none())
        }
    }

    fn look(
        &self,
        request: &RequestOf<Q>,
        rights: &Rights,
        at: &Snapshot,
        watches: &mut WatchSet,
    ) -> Result<Found<ReplyOf<Q>>, Fault> {
        let view = View { context: &self.context, at, rights };
        let mut found = self.query.evaluate(view, request, watches)?;
        complete(found.reply.meta_mut(), &*self.context.leadership, request.token());
        Ok(found)
    }
}

/// Completes the metadata with what every answer has.
pub(crate) fn complete(meta: &mut QueryMeta, leadership: &dyn Leadership, token: Option<&Token>) {
    if leadership.leads() {
        meta.known_leader = true;
    } else {
        meta.known_leader = !leadership.facts().leader.is_empty();
        meta.last_contact = leadership.last_contact().unwrap_or_default().into();
    }
    // Anonymous callers do not learn that something was hidden.
    meta.results_filtered_by_acls &= !is_anonymous(token);
    // A client would repeat a query with an index of zero at once, forever.
    meta.index = meta.index.max(1);
}

/// True without a token, and for the anonymous token's well-known secret.
pub(super) fn is_anonymous(token: Option<&Token>) -> bool {
    token.is_none_or(|token| token.is_anonymous() || token.reveal() == ANONYMOUS_SECRET)
}

impl<Q: Query> ErasedQuery for BoundQuery<Q> {
    fn evaluate(&self, body: &[u8], at: &Moment, need: Need<'_>, watches: &mut WatchSet) -> Result<Evaluated, Fault> {
        self.evaluate_request((&decode(body)?, body), at, need, watches)
    }

    fn may_wait(&self) -> bool {
        !self.context.leadership.is_behind_leader()
    }
}
