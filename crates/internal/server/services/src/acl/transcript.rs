//! Records the ACL checks that a read makes, with their results.
//!
//! A read depends on its caller only through these checks. If another caller's permissions give the same result for every check, the read
//! would produce the same reply for that caller. So one reply can serve many tokens, without any rule about which tokens are equivalent.
use std::{mem, sync::Arc};

use parking_lot::Mutex;
use proconsul_msgpack::GoStr;

use crate::{Access, Authorizer, Rights};

/// Questions of one transcript, at most. The reply of a read that asks more is not shared.
const QUESTIONS_MAX: usize = 65_536;

/// Number of the latest questions that are searched for a repetition. A list of instances asks for a node and a service in turn.
const COMPARED_MAX: usize = 4;

/// Questions to the permissions of a caller, with their answers.
pub(crate) struct Transcript(Box<[(Question, bool)]>);

impl Transcript {
    /// Runs `read` with these permissions, and records its questions. There is no transcript if `read` asked too much, or asked who the
    /// caller is.
    pub(crate) fn record<T>(rights: &Rights, read: impl FnOnce(&Rights) -> T) -> (T, Option<Self>) {
        let Some(authorizer) = rights.authorizer() else { return (read(rights), None) };
        let recorder = Arc::new(Recorder { authorizer: Arc::clone(authorizer), asked: Mutex::new(Some(Vec::new())) });
        let result = read(&Rights::new(Arc::clone(&recorder) as _));
        let asked = recorder.asked.lock().take();
        (result, asked.map(|asked| Self(asked.into())))
    }

    /// True if these permissions give the recorded answer to every question.
    pub(crate) fn holds_for(&self, rights: &Rights) -> bool {
        proconsul_budget::spend(self.0.len() / 8);
        let agrees = |authorizer: &Arc<dyn Authorizer>| {
            self.0.iter().all(|(question, answer)| question.ask(&**authorizer) == *answer)
        };
        rights.authorizer().is_some_and(agrees)
    }

    /// Memory of the transcript in bytes, without the names, which it shares with the state store.
    pub(crate) fn bytes(&self) -> usize {
        size_of_val(&*self.0)
    }
}

/// One call of a method of [`Authorizer`].
#[derive(PartialEq)]
enum Question {
    Allows(OwnedAccess),
    AllowsAll,
    ReadsEveryNode,
    AllowsServicePrefix(GoStr),
    AllowsImported(OwnedAccess),
}

impl Question {
    fn ask(&self, authorizer: &dyn Authorizer) -> bool {
        match self {
            Self::Allows(access) => authorizer.allows(access.borrowed()),
            Self::AllowsAll => authorizer.allows_all(),
            Self::ReadsEveryNode => authorizer.reads_every_node(),
            Self::AllowsServicePrefix(prefix) => authorizer.allows_service_prefix(prefix),
            Self::AllowsImported(access) => authorizer.allows_imported(access.borrowed()),
        }
    }
}

/// An [`Access`] that owns its name. Only the accesses that lists ask for have such a form.
#[derive(PartialEq)]
enum OwnedAccess {
    KeyRead(GoStr),
    KeyList(GoStr),
    NodeRead(GoStr),
    NodeReadAll,
    ServiceRead(GoStr),
    ServiceReadAll,
}

impl OwnedAccess {
    fn new(access: Access<'_>) -> Option<Self> {
        Some(match access {
            Access::KeyRead(key) => Self::KeyRead(key.clone()),
            Access::KeyList(prefix) => Self::KeyList(prefix.clone()),
            Access::NodeRead(node) => Self::NodeRead(node.clone()),
            Access::NodeReadAll => Self::NodeReadAll,
            Access::ServiceRead(service) => Self::ServiceRead(service.clone()),
            Access::ServiceReadAll => Self::ServiceReadAll,
            _ => return None,
        })
    }

    fn borrowed(&self) -> Access<'_> {
        match self {
            Self::KeyRead(key) => Access::KeyRead(key),
            Self::KeyList(prefix) => Access::KeyList(prefix),
            Self::NodeRead(node) => Access::NodeRead(node),
            Self::NodeReadAll => Access::NodeReadAll,
            Self::ServiceRead(service) => Access::ServiceRead(service),
            Self::ServiceReadAll => Access::ServiceReadAll,
        }
    }
}

/// Authorizer that notes the answers of another authorizer.
struct Recorder {
    authorizer: Arc<dyn Authorizer>,
    /// `None` once the read has asked a question that cannot be recorded.
    asked: Mutex<Option<Vec<(Question, bool)>>>,
}

impl Recorder {
    fn note(&self, question: Option<Question>, answer: bool) -> bool {
        let mut asked = self.asked.lock();
        *asked = mem::take(&mut *asked).zip(question).and_then(|(mut asked, question)| {
            let entry = (question, answer);
            if !asked.iter().rev().take(COMPARED_MAX).any(|earlier| *earlier == entry) {
                asked.push(entry);
            }
            (asked.len() <= QUESTIONS_MAX).then_some(asked)
        });
        answer
    }

    /// Discards the transcript: the reply may depend on who the caller is.
    fn discard(&self) {
        *self.asked.lock() = None;
    }
}

impl Authorizer for Recorder {
    fn allows(&self, access: Access<'_>) -> bool {
        self.note(OwnedAccess::new(access).map(Question::Allows), self.authorizer.allows(access))
    }

    fn allows_all(&self) -> bool {
        self.note(Some(Question::AllowsAll), self.authorizer.allows_all())
    }

    fn reads_every_node(&self) -> bool {
        self.note(Some(Question::ReadsEveryNode), self.authorizer.reads_every_node())
    }

    fn allows_service_prefix(&self, prefix: &GoStr) -> bool {
        self.note(Some(Question::AllowsServicePrefix(prefix.clone())), self.authorizer.allows_service_prefix(prefix))
    }

    fn allows_imported(&self, read_all: Access<'_>) -> bool {
        self.note(OwnedAccess::new(read_all).map(Question::AllowsImported), self.authorizer.allows_imported(read_all))
    }

    fn has_exact_rule(&self, access: Access<'_>) -> bool {
        self.discard();
        self.authorizer.has_exact_rule(access)
    }

    fn accessor(&self) -> Option<GoStr> {
        self.discard();
        self.authorizer.accessor()
    }

    fn version(&self) -> Option<u64> {
        self.discard();
        self.authorizer.version()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Permissions to read the keys that begin with this byte, and nothing else.
    struct KeysOf(u8);

    impl Authorizer for KeysOf {
        fn allows(&self, access: Access<'_>) -> bool {
            matches!(access, Access::KeyRead(key) if key.as_bytes().first() == Some(&self.0))
        }

        fn accessor(&self) -> Option<GoStr> {
            Some("someone".into())
        }
    }

    fn keys_of(first: u8) -> Rights {
        Rights::new(Arc::new(KeysOf(first)))
    }

    fn reads(rights: &Rights, key: &str) -> bool {
        rights.allows(Access::KeyRead(&key.into()))
    }

    #[test]
    fn a_transcript_holds_only_for_permissions_that_give_every_answer() {
        let (seen, transcript) = Transcript::record(&keys_of(b'a'), |rights| [reads(rights, "b"), reads(rights, "c")]);
        let transcript = transcript.unwrap();
        assert_eq!(seen, [false, false]);
        assert!(transcript.holds_for(&keys_of(b'a')) && transcript.holds_for(&keys_of(b'z')));
        assert!(!transcript.holds_for(&keys_of(b'c')), "this caller may see more");
        assert!(!transcript.holds_for(&Rights::default()));

        let transcript = Transcript::record(&keys_of(b'a'), |rights| reads(rights, "a")).1.unwrap();
        assert!(!transcript.holds_for(&keys_of(b'z')), "this caller may see less");
    }

    #[test]
    fn a_read_that_asks_what_cannot_be_repeated_has_no_transcript() {
        let reads: [fn(&Rights); 5] = [
            |rights| _ = rights.accessor(),
            |rights| _ = rights.is_anonymous(),
            |rights| _ = rights.version(),
            |rights| _ = rights.allows(Access::AclWrite),
            |rights| (0..=QUESTIONS_MAX).for_each(|key| _ = reads(rights, &key.to_string())),
        ];
        for (at, read) in reads.into_iter().enumerate() {
            let (_, transcript) = Transcript::record(&keys_of(b'a'), |rights| (read(rights), rights.allows_all()));
            assert!(transcript.is_none(), "read {at}");
        }
    }
}
