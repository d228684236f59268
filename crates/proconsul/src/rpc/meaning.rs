//! Explanations of replies that are ambiguous by themselves.
//!
//! Source: Consul 1.21's endpoints, which return the result of the state machine. The state machine has a result only for conditional
//! changes.
use serde_json::Value;

/// Explanation of a reply.
struct Meaning {
    method: &'static str,
    /// Field of the request, and its values, for which the explanation holds.
    asked: (&'static str, &'static [&'static str]),
    reply: ReplyPattern,
    says: &'static str,
}

/// Pattern of an ambiguous reply.
#[derive(Clone, Copy)]
enum ReplyPattern {
    False,
    /// An empty text.
    Empty,
    /// A list of errors of a transaction's steps.
    Errors,
}

const ANY: (&str, &[&str]) = ("", &[""]);

const fn row(
    method: &'static str,
    asked: (&'static str, &'static [&'static str]),
    reply: ReplyPattern,
    says: &'static str,
) -> Meaning {
    Meaning { method, asked, reply, says }
}

/// Every reply that is easily misunderstood. The first row that matches applies.
const MEANINGS: &[Meaning] = &[
    row(
        "KVS.Apply",
        ("Op", &["set"]),
        ReplyPattern::False,
        "It succeeded: the key is set. A server returns true only for conditional changes.",
    ),
    row(
        "KVS.Apply",
        ("Op", &["delete", "delete-tree"]),
        ReplyPattern::False,
        "It succeeded: the key is not there, or no longer. A server returns true only for conditional changes.",
    ),
    row(
        "KVS.Apply",
        ("Op", &["cas"]),
        ReplyPattern::False,
        "Nothing was changed: DirEnt.ModifyIndex does not match the key's current index; 0 sets it only if it does not exist.",
    ),
    row(
        "KVS.Apply",
        ("Op", &["delete-cas"]),
        ReplyPattern::False,
        "Nothing was deleted: DirEnt.ModifyIndex does not match the key's current index.",
    ),
    row(
        "KVS.Apply",
        ("Op", &["lock"]),
        ReplyPattern::False,
        "It is not locked: another session holds the key, or the lock delay after the last one has not passed.",
    ),
    row(
        "KVS.Apply",
        ("Op", &["unlock"]),
        ReplyPattern::False,
        "Nothing was unlocked: DirEnt.Session does not hold the key.",
    ),
    row(
        "Session.Apply",
        ("Op", &["destroy"]),
        ReplyPattern::Empty,
        "It succeeded: the session is destroyed. Only creating a session returns an ID.",
    ),
    row(
        "Intention.Apply",
        ANY,
        ReplyPattern::Empty,
        "It succeeded. Intentions that are stored by source and destination have no ID to return.",
    ),
    row(
        "ConfigEntry.Apply",
        ("Op", &["upsert-cas"]),
        ReplyPattern::False,
        "Nothing was changed: ModifyIndex does not match the entry's current index; 0 stores it only if it does not exist.",
    ),
    row(
        "FederationState.Apply",
        ("Op", &["delete"]),
        ReplyPattern::False,
        "It succeeded: the state is deleted. A server returns true only for upsert.",
    ),
    row(
        "Operator.AutopilotSetConfiguration",
        ("CAS", &["true"]),
        ReplyPattern::False,
        "Nothing was changed: Config.ModifyIndex does not match the configuration's current index.",
    ),
    row(
        "Operator.AutopilotSetConfiguration",
        ANY,
        ReplyPattern::False,
        "It succeeded: the configuration is set. A server returns true only for CAS changes.",
    ),
    row(
        "Txn.Apply",
        ANY,
        ReplyPattern::Errors,
        "Nothing was changed: a transaction is atomic, and some of its operations failed (Errors).",
    ),
    row("Txn.Read", ANY, ReplyPattern::Errors, "Nothing was read: operations of the transaction failed (Errors)."),
    row("Status.Leader", ANY, ReplyPattern::Empty, "There is no leader now."),
    row("Catalog.VirtualIPForService", ANY, ReplyPattern::Empty, "The service has no virtual IP."),
];

/// Explains an ambiguous reply; `None` if the reply is clear.
pub(super) fn of(method: &str, request: &Value, reply: &Value) -> Option<&'static str> {
    let fits = |meaning: &&Meaning| {
        let (field, values) = meaning.asked;
        let asked = match request.get(field) {
            Some(Value::String(text)) => text.clone(),
            Some(value) if !value.is_null() => value.to_string(),
            _ => String::new(),
        };
        let bare = match meaning.reply {
            ReplyPattern::False => *reply == Value::Bool(false),
            ReplyPattern::Empty => reply.as_str() == Some(""),
            ReplyPattern::Errors => {
                reply.get("Errors").and_then(Value::as_array).is_some_and(|errors| !errors.is_empty())
            }
        };
        meaning.method == method && values.contains(&asked.as_str()) && bare
    };
    MEANINGS.iter().find(fits).map(|meaning| meaning.says)
}

#[cfg(test)]
mod tests {
    use proconsul_structs::METHODS;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_bare_reply_is_told_by_what_was_asked() {
        for (method, request, reply, says) in [
            ("KVS.Apply", json!({"Op": "set"}), json!(false), "succeeded"),
            ("KVS.Apply", json!({"Op": "delete-tree"}), json!(false), "succeeded"),
            ("KVS.Apply", json!({"Op": "cas"}), json!(false), "Nothing was changed"),
            ("KVS.Apply", json!({"Op": "delete-cas"}), json!(false), "Nothing was deleted"),
            ("KVS.Apply", json!({"Op": "lock"}), json!(false), "not locked"),
            ("KVS.Apply", json!({"Op": "unlock"}), json!(false), "Nothing was unlocked"),
            ("Session.Apply", json!({"Op": "destroy"}), json!(""), "succeeded"),
            ("Operator.AutopilotSetConfiguration", json!({}), json!(false), "succeeded"),
            ("Operator.AutopilotSetConfiguration", json!({"CAS": true}), json!(false), "Nothing was changed"),
            (
                "Txn.Apply",
                json!({"Ops": []}),
                json!({"Results": null, "Errors": [{"OpIndex": 0}]}),
                "Nothing was changed",
            ),
        ] {
            let said = of(method, &request, &reply);
            assert!(said.is_some_and(|said| said.contains(says)), "{method} {request}: {said:?}");
        }
    }

    #[test]
    fn a_reply_that_says_it_itself_is_left_alone() {
        for (method, request, reply) in [
            ("KVS.Apply", json!({"Op": "cas"}), json!(true)),
            ("KVS.Apply", json!({"Op": "lock"}), json!(true)),
            ("Session.Apply", json!({"Op": "create"}), json!("an-id")),
            ("Txn.Apply", json!({}), json!({"Results": [], "Errors": null})),
            ("Txn.Apply", json!({}), json!({"Results": [], "Errors": []})),
        ] {
            assert_eq!(of(method, &request, &reply), None, "{method} {request}");
        }
    }

    #[test]
    fn every_row_is_about_a_method_that_there_is() {
        for meaning in MEANINGS {
            assert!(METHODS.iter().any(|row| row.name == meaning.method), "{}", meaning.method);
        }
    }
}
