//! Builds the gRPC request with which a materialized view subscribes to a topic of Consul's event stream.
use proconsul_msgpack::GoStr;
use proconsul_proto::pbsubscribe::{NamedSubject, SubscribeRequest, Topic, subscribe_request::Subject};
pub(super) use proconsul_structs::__private::folded;
use proconsul_structs::Token;

use crate::shared_token::for_request;

/// Builds a request to subscribe to `topic`. `named` selects one service or config entry by its name and its peered cluster. With `None`,
/// the request is for all events of the topic.
pub(super) fn subscription(
    topic: Topic,
    named: Option<(&GoStr, &GoStr)>,
    datacenter: &GoStr,
    token: &Token,
) -> SubscribeRequest {
    let subject = match named {
        Some((key, peer)) => {
            Subject::NamedSubject(NamedSubject { key: text(key), peer_name: text(peer), ..NamedSubject::default() })
        }
        None => Subject::WildcardSubject(true),
    };
    SubscribeRequest {
        topic: topic.into(),
        token: text(for_request(token).reveal()),
        datacenter: text(datacenter),
        subject: Some(subject),
        ..SubscribeRequest::default()
    }
}

/// Converts a string for protobuf, which allows only UTF-8. The conversion loses nothing in practice, because a server
/// that streams events has only UTF-8 names in its catalog.
fn text(text: &GoStr) -> String {
    text.to_str_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_subscription_without_a_token_leaves_room_for_the_channels() {
        let sent = |token| subscription(Topic::ServiceList, None, &GoStr::EMPTY, &token).token;
        assert_eq!([Token::default(), Token::new(""), Token::new("own")].map(sent), ["", "anonymous", "own"]);
    }
}
